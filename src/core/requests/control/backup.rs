//! Backup targets, requests to run a duty now, and the start of a restore.

use super::{Refusal, txn};
use crate::backup::{Subject, default_target, find_target, passphrase, subjects};
use crate::model::*;
use crate::schedule::Calendar;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use crate::unit::Unit;
use crate::{NodeId, ServiceId, VolumeId, WallTime, feature, spec, volume};

const TARGETS_MAX: usize = 16;
const IS_DRILL: &str = "this cluster is a restore drill, which writes no backups; if it is to replace the original, run \
                        \"swarm backup end-drill\"";

/// A cluster's first target becomes its default.
pub fn create_target(view: &View, mut target: BackupTarget, now: WallTime) -> Result<Txn, Refusal> {
    if view.backup_target(target.id).is_some() {
        return Err(Refusal::Exists(format!("backup target {} already exists", target.name)));
    }
    if view.backup_targets().count() >= TARGETS_MAX {
        return Err(Refusal::Invalid(format!("a cluster has at most {TARGETS_MAX} backup targets")));
    }
    if view.backup_targets().next().is_none() && feature::level(view) >= 5 {
        target.set_default(true);
    }
    check(view, &target)?;
    let mut all = take_default(view, &target, now);
    all.changes.push(Change::Create(target.into()));
    Ok(all)
}

/// Ends another target's turn as the default, if `target` is to have it.
fn take_default(view: &View, target: &BackupTarget, now: WallTime) -> Txn {
    let mut all = txn(now, Vec::new(), Vec::new());
    if let Some(other) = default_target(view).filter(|other| other.id != target.id && target.default_policy.is_some()) {
        all.preconditions.push(Precondition::Version(ObjectRef::BackupTarget(other.id), other.meta.version));
        all.changes.push(Change::Replace(BackupTarget { default_policy: None, ..other.clone() }.into()));
    }
    all
}

/// `target` has the version that it was read at.
pub fn update_target(view: &View, mut target: BackupTarget, now: WallTime) -> Result<Txn, Refusal> {
    let old = find_target(view, &target.name)?;
    if feature::level(view) >= 5 {
        target.access.earlier_passphrases = passphrase::earlier(&old.access, &target.access.passphrase);
    }
    check(view, &target)?;
    // What the records say is not true of another address.
    let records = view.repositories().filter(|it| it.target == old.name && old.access.address != target.access.address);
    let mut changes: Vec<Change> = records.map(|record| Change::Delete(ObjectRef::Repository(record.id))).collect();
    let unchanged = Precondition::Version(ObjectRef::BackupTarget(old.id), target.meta.version);
    let mut all = take_default(view, &target, now);
    changes.push(Change::Replace(target.into()));
    all.append(txn(now, vec![unchanged], changes));
    Ok(all)
}

fn check(view: &View, target: &BackupTarget) -> Result<(), Refusal> {
    if view.is_drill() && !target.paused {
        return Err(Refusal::NotNow(IS_DRILL.to_owned()));
    }
    spec::backup_target(target)?;
    if target.default_policy.is_some() {
        feature::require_level(view, 5, "a default backup target")?;
    }
    let schedule = Schedule { cron: target.schedule.clone(), ..Schedule::default() };
    Calendar::check(&schedule).map_err(|error| Refusal::Invalid(format!("backup target {}: {error}", target.name)))?;
    // Each would apply its retention to the other's snapshots.
    match view.backup_targets().find(|other| other.id != target.id && other.access.address == target.access.address) {
        Some(other) => Err(Refusal::Exists(format!("backup target {} has the same address", other.name))),
        None => Ok(()),
    }
}

/// Its snapshots stay.
pub fn remove_target(view: &View, name: &str, now: WallTime) -> Result<Txn, Refusal> {
    let target = find_target(view, name)?;
    let uses = |service: &Service| !service.removing && service.spec.backups.iter().any(|it| it.target == name);
    if let Some(service) = view.services().find(|service| uses(service)) {
        let service = &service.spec.name;
        return Err(Refusal::Exists(format!(
            "backup target {name} is in use by service {service}; remove its x-backup first"
        )));
    }
    if let Some(subject) =
        subjects(view).values().find(|subject| subject.target.id == target.id && subject.owner.is_some())
    {
        return Err(Refusal::Exists(format!(
            "backup target {name} is the default, and backs up volume {}; make another target the default, or run \
             \"swarm backup target update --no-default {name}\"",
            subject.volume
        )));
    }
    Ok(txn(now, Vec::new(), vec![Change::Delete(ObjectRef::BackupTarget(target.id))]))
}

/// Makes the duty due for each subject.
pub fn request(view: &View, subjects: &[Subject<'_>], duty: Duty, now: WallTime) -> Result<Txn, Refusal> {
    let mut all = txn(now, Vec::new(), Vec::new());
    for subject in subjects {
        let name = &subject.target.name;
        if view.is_drill() {
            return Err(Refusal::NotNow(IS_DRILL.to_owned()));
        }
        if subject.target.paused {
            let resume = format!("swarm backup target update --resume {name}");
            return Err(Refusal::NotNow(format!("backup target {name} is paused; run \"{resume}\"")));
        }
        let old = subject.record(view);
        let mut new = old.cloned().unwrap_or_else(|| Repository::new(name, &subject.volume));
        new.attempts_mut(duty).requested += 1;
        all.preconditions.extend(old.map(|old| Precondition::Version(ObjectRef::Repository(old.id), old.meta.version)));
        all.changes.push(if old.is_some() { Change::Replace(new.into()) } else { Change::Create(new.into()) });
    }
    Ok(all)
}

/// Lets a restored cluster tell its own snapshots from those that its original goes on writing.
pub fn begin_epoch(cluster: &mut Cluster, now: WallTime) {
    cluster.epochs.push(cluster.next_rewind(now));
}

/// The changes that keep a restored cluster from writing to the targets of its original.
pub fn pause_targets(view: &View) -> impl Iterator<Item = Change> {
    set_paused(view, true)
}

pub(crate) fn set_paused(view: &View, paused: bool) -> impl Iterator<Item = Change> {
    view.backup_targets().map(move |target| Change::Replace(BackupTarget { paused, ..(**target).clone() }.into()))
}

/// Makes the cluster a [drill](Cluster::drill), or a real cluster again, and pauses or resumes all its targets.
pub fn set_drill(view: &View, drill: Option<Outbound>, now: WallTime) -> Result<Txn, Refusal> {
    let is_drill = drill.is_some();
    let old = view.cluster().filter(|cluster| is_drill || cluster.drill.is_some());
    let old = old.ok_or_else(|| Refusal::NotNow("this cluster is not a restore drill".to_owned()))?;
    let is_isolated = drill == Some(Outbound::Blocked);
    let new = Cluster { drill: is_drill.then_some(now), is_isolated, ..(**old).clone() };
    let changes = set_paused(view, is_drill).chain([Change::Replace(Object::Cluster(new.into()))]).collect();
    Ok(txn(now, vec![Precondition::Version(ObjectRef::Cluster, old.meta.version)], changes))
}

/// Begins to restore volumes, each given by its name and its source, on `to`. They are put in place together.
pub fn start_restore(
    view: &View,
    volumes: &[(String, RestoreSource)],
    to: NodeId,
    now: WallTime,
) -> Result<Txn, Refusal> {
    start_held_restore(view, volumes, to, &[], now)
}

/// As [`start_restore`], for a run that stops and starts the `held` services itself.
pub(crate) fn start_held_restore(
    view: &View,
    volumes: &[(String, RestoreSource)],
    to: NodeId,
    held: &[ServiceId],
    now: WallTime,
) -> Result<Txn, Refusal> {
    let mut all = txn(now, vec![Precondition::Present(ObjectRef::Node(to))], Vec::new());
    let id = crate::volume_move::plan::new_id(view, volumes.iter().map(|(name, _)| name));
    for (name, source) in volumes {
        let cannot =
            |why: String| Refusal::NotNow(format!("cannot restore volume {name} on {}: {why}", view.node_name(to)));
        let old = view.volume_by_name(name);
        let mut new = old.map_or_else(|| Volume::new(name, to), |old| (**old).clone());
        if new.moving.is_some() {
            return Err(cannot("it is being moved or restored; wait, or cancel that".to_owned()));
        }
        // A volume is restored in place on a drained node too: its tasks still run there.
        let is_in_place = old.is_some() && new.node == to && crate::image::copies::is_ready(view, to);
        if let Some(obstacle) = volume::obstacle(view, to).filter(|_| !is_in_place) {
            return Err(cannot(format!("that node {obstacle}")));
        }
        if let Some(why) = super::volume::cannot_restore(view, &new, to, held) {
            return Err(cannot(why));
        }
        let is_left = |other: &String| volumes.iter().all(|(name, _)| name != other);
        let is_here = |other: &String| view.volume_by_name(other).is_some_and(|it| !view.is_node_lost(it.node));
        if let Some(other) =
            Unit::tied_to(view, &new).names.iter().find(|it| new.node != to && is_left(it) && is_here(it))
        {
            return Err(cannot(format!("its tasks also need volume {other}; restore both, or stay on their node")));
        }
        let is_intact = old.is_some_and(|old| crate::copies::is_intact(view, old));
        let replaces_intact = is_intact && crate::feature::level(view) >= 5;
        let restore = Some(source.clone());
        new.moving = Some(VolumeMove { id, restore, replaces_intact, ..VolumeMove::new(to, now) });
        new.error.clear();
        crate::volume_move::plan::note_replaced(view, &mut new);
        match old.or(view.released_volume(VolumeId::of(name))) {
            Some(old) => {
                all.preconditions.push(Precondition::Version(ObjectRef::Volume(old.id), old.meta.version));
                all.changes.push(Change::Replace(new.into()));
            }
            None => all.changes.push(Change::Create(new.into())),
        }
    }
    Ok(all)
}
