//! The backups that a renamed stack and its volumes have under their former names.
//!
//! A repository is named after its volume or stack, so a rename begins new ones. Readers see the old and the new as one list.
//! Retention and new backups use only the present name, because another stack may have taken the former one.

use super::Location;
use super::manifest::Manifest;
use super::snapshot::Snapshot;
use super::writer::Ancestry;
use crate::model::StackRename;
use crate::store::View;

/// The time in which a volume or a stack had one name.
#[derive(Clone, Debug)]
pub struct Era<'a> {
    pub location: Location,
    own: Ancestry,
    began: Option<&'a StackRename>,
    /// The renames since, newest first. Empty for the present name.
    later: Vec<&'a StackRename>,
}

/// The repositories that have the backups of `location`, oldest first.
pub fn eras<'a>(view: &'a View, location: &Location) -> Vec<Era<'a>> {
    let Some(own) = view.cluster().map(|cluster| Ancestry::of(cluster)) else { return Vec::new() };
    let renames = if location.stack.is_empty() {
        renames_of_volume(view, &location.volume)
    } else {
        view.renames_of(&location.stack)
    };

    let mut location = location.clone();
    let mut eras = Vec::new();
    for count in 0..=renames.len() {
        let began = renames.get(count).copied();
        eras.push(Era { location: location.clone(), own: own.clone(), began, later: renames[..count].to_vec() });
        match began {
            Some(rename) if location.stack.is_empty() => location.volume = rename.old_name(&location.volume),
            Some(rename) => location.stack.clone_from(&rename.from),
            None => {}
        }
    }
    eras.reverse();
    eras
}

/// As [`View::renames_of`].
fn renames_of_volume<'a>(view: &'a View, volume: &str) -> Vec<&'a StackRename> {
    let mut name = volume.to_owned();
    let mut found = Vec::new();
    for rename in view.renames().iter().rev() {
        if let Some(old) = rename.volumes.iter().find(|old| rename.new_name(old) == name) {
            name.clone_from(old);
            found.push(rename);
        } else if rename.volumes.contains(&name) {
            break;
        }
    }
    found
}

fn is_before(snapshot: &Snapshot, rename: &StackRename) -> bool {
    let epoch = snapshot.writer().map(|writer| writer.epoch).unwrap_or_default();
    (epoch, snapshot.index().unwrap_or(0)) <= (rename.epoch, rename.index)
}

impl Era<'_> {
    /// Those of the repository's snapshots that are from this era, described with the present names.
    pub fn select(&self, listed: Vec<Snapshot>) -> Vec<Snapshot> {
        let is_within = |snapshot: &Snapshot| {
            // Another cluster knows nothing of the rename.
            if !self.own.owns(snapshot) {
                return self.later.is_empty();
            }
            self.began.is_none_or(|began| !is_before(snapshot, began))
                && self.later.last().is_none_or(|ended| is_before(snapshot, ended))
        };
        listed.into_iter().filter(is_within).map(|snapshot| self.with_present_names(snapshot)).collect()
    }

    fn with_present_names(&self, mut snapshot: Snapshot) -> Snapshot {
        let Some(newest) = self.later.first() else { return snapshot };
        snapshot.set_stack(&newest.to);
        let Some(mut manifest) = Manifest::of(&snapshot) else {
            snapshot.set_repository(&self.location.volume);
            return snapshot;
        };
        for rename in self.later.iter().rev() {
            let renamed = |name: String| if rename.volumes.contains(&name) { rename.new_name(&name) } else { name };
            manifest.volumes = manifest.volumes.into_iter().map(|(name, named)| (renamed(name), named)).collect();
        }
        Snapshot { tags: manifest.tags(), ..snapshot }
    }
}
