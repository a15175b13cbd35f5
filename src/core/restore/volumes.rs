//! Brings a backup's volume records up to date, so that no service restarts on a copy that a later move left behind.

use super::Survivor;
use crate::model::{Task, Volume};
use crate::store::{Change, Object, View};
use crate::volume::{claims, has_started};
use crate::{VolumeId, feature};
use std::collections::BTreeMap;

/// Cancels the moves that were under way, and points each record at the node where a task last used the volume after
/// the backup, whether or not that task can be adopted.
pub(super) fn update_records(backup: &View, survivors: &[Survivor]) -> Vec<Change> {
    if !feature::active(backup) {
        return Vec::new();
    }
    let mut records: BTreeMap<VolumeId, Volume> = BTreeMap::new();
    for volume in backup.volumes() {
        // It may have been completed since. Resuming it would copy the old data over the new.
        let Some(moving) = &volume.moving else { continue };
        let error = format!("the move to {} was cancelled by a restore", backup.node_name(moving.to));
        records.insert(volume.id, Volume { moving: None, error, ..(**volume).clone() });
    }
    let known = survivors.iter().filter(|survivor| backup.node(survivor.node).is_some());
    let mut writers: Vec<_> = known.flat_map(|one| one.tasks.iter().map(move |task| (one.node, &**task))).collect();
    writers.retain(|(_, task)| task.meta.created.index > backup.index() && has_started(task));
    writers.sort_by_key(|(_, task)| task.meta.created.index);
    for (node, reported) in writers {
        let Some(service) = backup.service(reported.service) else { continue };
        let task = Task { spec: service.spec.task.clone().into(), ..reported.clone() };
        for claim in claims(backup, &task).into_iter().filter(|claim| claim.is_owner) {
            let stored =
                || backup.volume(claim.id).map_or_else(|| Volume::new(&claim.name, node), |old| (**old).clone());
            let record = records.entry(claim.id).or_insert_with(stored);
            *record.forks.get_mut(&service.spec.name).unwrap_or(&mut record.node) = node;
            record.stale.retain(|holder| *holder != node);
        }
    }
    let write = |record: Volume| match backup.volume(record.id).or(backup.released_volume(record.id)) {
        Some(_) => Change::Replace(Object::Volume(record.into())),
        None => Change::Create(Object::Volume(record.into())),
    };
    records.into_values().map(write).collect()
}
