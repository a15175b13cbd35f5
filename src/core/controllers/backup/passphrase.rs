//! Changes a target's passphrase, so that at every moment one passphrase restores everything.
//!
//! 1. Each repository gets a key for the new passphrase. A state is also sealed with the passphrase of its time, so the
//!    earlier ones are stored in the cluster's repository, sealed with the new one. The old passphrase still opens all.
//! 2. The store takes the new passphrase, which opens all by now.
//! 3. Each repository loses its other keys, and the state is backed up again.
//!
//! Every step can be repeated. A bucket's repositories cannot be listed, so one that the cluster has forgotten keeps its
//! key, and nodes fall back to [`TargetAccess::earlier_passphrases`].

use super::{find_target, subjects};
use crate::control::backup::{request, update_target};
use crate::model::{Advice, BackupTarget, Duty, Problem, ProblemKind, TargetAccess, advise};
use crate::spec::Refusal;
use crate::store::{Txn, View};
use crate::{Sensitive, WallTime, feature};
use std::collections::BTreeSet;

/// Each costs an attempt when a repository rejects the present one.
const EARLIER_MAX: usize = 32;

/// [`TargetAccess::earlier_passphrases`] once `old` has the passphrase `new`.
pub fn earlier(old: &TargetAccess, new: &Sensitive<String>) -> Vec<Sensitive<String>> {
    let all = [&old.passphrase].into_iter().chain(&old.earlier_passphrases);
    all.filter(|passphrase| *passphrase != new).take(EARLIER_MAX).cloned().collect()
}

/// The target as step 2 stores it.
pub fn changed(view: &View, name: &str, passphrase: &Sensitive<String>) -> Result<BackupTarget, Refusal> {
    feature::require_level(view, 5, "changing a target's passphrase")?;
    let old = find_target(view, name)?;
    // A drill and a cluster that is being restored share the target with their original, which would be locked out.
    if old.paused {
        return Err(Refusal::NotNow(format!(
            "backup target {name} is paused, so nothing is written to it; resume it before you change its passphrase"
        )));
    }
    let earlier_passphrases = earlier(&old.access, passphrase);
    let access = TargetAccess { passphrase: passphrase.clone(), earlier_passphrases, ..old.access.clone() };
    crate::spec::target_access(&access)?;
    Ok(BackupTarget { access, has_old_keys: true, ..(**old).clone() })
}

/// Step 2. It asks for a backup of the state, since the latest one has the old passphrase.
pub fn switch(view: &View, name: &str, passphrase: &Sensitive<String>, now: WallTime) -> Result<Txn, Refusal> {
    let mut txn = update_target(view, changed(view, name, passphrase)?, now)?;
    let state = subjects(view).into_values().filter(|subject| subject.target.name == name && subject.owner.is_none());
    txn.append(request(view, &state.collect::<Vec<_>>(), Duty::Backup, now)?);
    Ok(txn)
}

/// Records that step 3 has ended.
pub fn finish(view: &View, name: &str, passphrase: &Sensitive<String>, now: WallTime) -> Result<Txn, Refusal> {
    check_current(view, name, passphrase)?;
    update_target(view, BackupTarget { has_old_keys: false, ..(**find_target(view, name)?).clone() }, now)
}

/// Fails if another change has overtaken this one, which must then remove no key.
pub fn check_current(view: &View, name: &str, passphrase: &Sensitive<String>) -> Result<(), Refusal> {
    match find_target(view, name)?.access.passphrase == *passphrase {
        true => Ok(()),
        false => Err(Refusal::NotNow(format!("another command has changed the passphrase of {name} meanwhile"))),
    }
}

/// The volumes that may have a repository on a target. A record outlives its service.
pub fn known_volumes(view: &View) -> BTreeSet<String> {
    let recorded = view.volumes().chain(view.released_volumes()).map(|record| record.name.clone());
    let former = view.renames().iter().flat_map(|rename| rename.volumes.clone());
    recorded
        .chain(former)
        .chain(view.repositories().map(|record| record.volume.clone()))
        .filter(|name| !name.is_empty())
        .collect()
}

pub(crate) fn problems(view: &View, now: WallTime) -> impl Iterator<Item = Problem> {
    view.backup_targets().filter(|target| target.has_old_keys && !target.paused).map(move |target| {
        let name = &target.name;
        let message = "the change of its passphrase has not ended, so the old one may still open backups".to_owned();
        let remedy = advise!("if the command has stopped, repeat {}", Advice::backup_passphrase("FILE", name));
        Problem::advised(ProblemKind::Backup, name, "passphrase", now, message, remedy)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_change_keeps_each_earlier_passphrase_once() {
        let [first, second, third] = ["first", "second", "third"].map(|text| Sensitive::new(text.to_owned()));
        let access = TargetAccess {
            passphrase: second.clone(),
            earlier_passphrases: vec![first.clone()],
            ..TargetAccess::default()
        };
        assert_eq!(earlier(&access, &third), [second.clone(), first.clone()]);
        assert_eq!(earlier(&access, &second), std::slice::from_ref(&first));
        assert_eq!(earlier(&access, &first), [second]);
    }
}
