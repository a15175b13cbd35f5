//! Brings a backup's volume records up to date, so that no service restarts on a copy that a later move left behind.

use super::{Survivor, is_newer};
use crate::model::{Task, Volume};
use crate::store::{Change, Object, View};
use crate::volume::{claims, has_started};
use crate::{NodeId, VolumeId, copies, spec};
use std::collections::BTreeMap;

type Records = BTreeMap<VolumeId, Volume>;

/// Cancels the moves that were under way, and points each record at the node where a task last used the volume after
/// the backup, whether or not that task can be adopted.
pub(super) fn update_records(backup: &View, survivors: &[Survivor]) -> Vec<Change> {
    let mut records = Records::new();
    // A move may have been completed since, also one back to an old copy: no copy may be overwritten on old knowledge.
    for volume in backup
        .volumes()
        .filter(|volume| volume.moving.is_some() || !volume.stale.is_empty() || volume.stream().is_some())
    {
        records.insert(volume.id, copies::after_recovery(backup, volume, "a restore"));
    }
    let known = survivors.iter().filter(|survivor| backup.node(survivor.node).is_some());
    let mut writers: Vec<_> = known.flat_map(|one| one.tasks.iter().map(move |task| (one.node, &**task))).collect();
    writers.retain(|(_, task)| is_newer(backup, task) && has_started(task));
    writers.sort_by_key(|(_, task)| task.meta.created.index);
    for (node, task) in &writers {
        follow(backup, *node, task, &mut records);
    }
    record_new_volumes(backup, &writers, &mut records);
    let write = |record: Volume| match backup.volume(record.id).or(backup.released_volume(record.id)) {
        Some(_) => Change::Replace(Object::Volume(record.into())),
        None => Change::Create(Object::Volume(record.into())),
    };
    records.into_values().map(write).chain(copies::outdate_reports(backup)).collect()
}

/// Points the records of the volumes that the backup's service owns, and that `reported` really mounted, at `node`.
fn follow(backup: &View, node: NodeId, reported: &Task, records: &mut Records) {
    let Some(service) = backup.service(reported.service) else { return };
    let task = Task { spec: service.spec.task.clone().into(), ..reported.clone() };
    let mounted = spec::local_volumes(reported);
    // A replica that was added later had a copy of its own.
    let slot = backup.tasks_of_service(service.id).find(|task| task.is_wanted()).map_or(1, |task| task.slot);
    for claim in claims(backup, &task) {
        // After an earlier recovery, a task from before an adoption can have a higher log index than the backup.
        let adopted = backup.volume(claim.id).and_then(|record| Some(record.current.as_ref()?.adopted));
        if reported.volumes.get(&claim.name).is_some_and(|used| Some(used.lineage) == adopted) {
            continue;
        }
        if claim.is_owner && (claim.per_slot || reported.slot == slot) && mounted.iter().any(|one| one.id == claim.id) {
            let new = || Volume { owner: service.spec.name.clone(), ..Volume::new(&claim.name, node) };
            let record = records
                .entry(claim.id)
                .or_insert_with(|| backup.volume(claim.id).map_or_else(new, |old| (**old).clone()));
            *record.forks.get_mut(&service.spec.name).unwrap_or(&mut record.node) = node;
        }
    }
}

/// Records the volumes that the backup does not know and that were used on one node only, so that their service finds
/// them when it is deployed again.
fn record_new_volumes(backup: &View, writers: &[(NodeId, &Task)], records: &mut Records) {
    let mut found: BTreeMap<VolumeId, Option<Volume>> = BTreeMap::new();
    for (node, task) in writers.iter().filter(|(_, task)| task.slot != 0) {
        let is_placed =
            |one: &spec::LocalVolume<'_>| spec::is_opted_out(&task.spec.container, one.source) == Some(false);
        for mounted in spec::local_volumes(task).into_iter().filter(is_placed) {
            let new = Volume { owner: task.service_name.clone(), ..Volume::new(&mounted.name, *node) };
            found.entry(mounted.id).or_insert(Some(new)).take_if(|first| first.node != *node);
        }
    }
    for record in found.into_values().flatten().filter(|record| backup.volume(record.id).is_none()) {
        records.entry(record.id).or_insert(record);
    }
}
