//! What the store derives about volumes when it applies a change.

use super::View;
use crate::model::*;
use crate::{NodeId, ServiceId, TaskId, VolumeId, feature, spec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Paths in [`Service::image_volumes`].
const IMAGE_VOLUMES_MAX: usize = 64;
/// Entries of [`Volume::given_up`].
const GIVEN_UP_MAX: usize = 16;

/// The node's report after these differences.
pub(super) fn reported(view: &View, node: NodeId, changed: &Copies, gone: &[String]) -> Disk {
    let mut disk =
        view.disk(node).map_or_else(|| Disk::new(node), |old| Disk { is_outdated: false, ..(**old).clone() });
    let Disk { copies, owners, .. } = &mut disk;
    gone.iter().for_each(|name| drop(copies.remove(name)));
    for (name, copy) in changed {
        let disowned = copies.get(name).is_some_and(|old| old.disowned && old.stamp.lineage == copy.stamp.lineage)
            && !has_recorded_data(view, node, name, copy);
        copies.insert(name.clone(), HeldCopy { disowned, ..copy.clone() });
    }
    owners.retain(|name, _| copies.get(name).is_some_and(|copy| copy.content != CopyContent::Removed));
    for name in changed.iter().filter(|(_, copy)| copy.content != CopyContent::Removed).map(|(name, _)| name) {
        if let Some(owner) = view.volume_owner(name).filter(|_| !owners.contains_key(name)) {
            owners.insert(name.clone(), owner.to_owned());
        }
    }
    disk
}

/// Whether the copy is the recorded one, or was delivered from it. A move may put it in the place of a copy of the same
/// lineage that was given up, such as that of a clone. It must not inherit that standing, or no record would follow it.
fn has_recorded_data(view: &View, node: NodeId, name: &str, HeldCopy { stamp, .. }: &HeldCopy) -> bool {
    let Some(record) = view.volume_by_name(name).filter(|_| feature::level(view) >= 4) else { return false };
    record.current.as_ref().is_some_and(|current| {
        let is_delivered = stamp.origin == CopyOrigin::Move && stamp.generation > current.generation;
        stamp.lineage == current.lineage && (node == record.node || is_delivered)
    })
}

/// Completes a record that is being written: it names the disk of its node, and keeps the copies that were given up,
/// also under an earlier record of the name.
pub(super) fn keep_disks(view: &View, old: Option<&Volume>, new: &mut Volume) {
    if old.is_none_or(|old| old.node != new.node || old.is_released()) {
        new.disk = view.disk(new.node).and_then(|disk| disk.id);
    }
    let is_listed = |one: &&GivenUpCopy| new.given_up.iter().any(|it| (it.disk, it.lineage) == (one.disk, one.lineage));
    let earlier: Vec<GivenUpCopy> =
        old.iter().flat_map(|old| &old.given_up).filter(|it| !is_listed(it)).copied().collect();
    new.given_up.splice(..0, earlier);
    new.given_up.drain(..new.given_up.len().saturating_sub(GIVEN_UP_MAX));
}

/// The new [`Volume::given_up`] of the volumes that a user has removed from `node`, or that a move has replaced there. A
/// volume that is created there again continues the lineage, and must not count as given up.
pub(super) fn without_removed(view: &View, node: NodeId, changed: &Copies) -> Vec<(VolumeId, Vec<GivenUpCopy>)> {
    let disk = view.disk(node).and_then(|disk| disk.id);
    let left = |(name, copy): (&String, &HeldCopy)| {
        let is_replaced = |record: &Volume| !record.given_up.is_empty() && has_recorded_data(view, node, name, copy);
        let record = view
            .volumes
            .get(&VolumeId::of(name))
            .filter(|it| copy.content == CopyContent::Removed || is_replaced(it))?;
        let others = record.given_up.iter().filter(|it| (Some(it.disk), it.lineage) != (disk, copy.stamp.lineage));
        Some((record.id, others.copied().collect()))
    };
    changed.iter().filter_map(left).collect()
}

impl View {
    /// The stack that a named volume belongs to: as recorded with one of its copies, or else that of its oldest task.
    pub fn volume_owner<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let recorded = self.copies(name).find_map(|(node, _)| self.disk(node)?.owners.get(name));
        let first = || self.tasks_of_volume(VolumeId::of(name)).min_by_key(|task| task.meta.created.index);
        recorded.map(String::as_str).or_else(|| stack_of(&first()?.service_labels))
    }
}

/// [`Task::volumes`] of a task that is assigned to `node`.
pub(super) fn expected(view: &View, task: &Task, node: NodeId) -> BTreeMap<String, CurrentCopy> {
    let current = |mounted: spec::LocalVolume<'_>| {
        let is_placed = spec::is_opted_out(&task.spec.container, mounted.source) == Some(false);
        let record = view.volume(mounted.id).filter(|record| is_placed && record.node == node)?;
        Some((mounted.name, record.current.clone()?))
    };
    spec::local_volumes(task).into_iter().filter_map(current).collect()
}

/// The task's service and node, if the task's status makes that node the service's new [`Service::host_node`].
pub(super) fn new_host_node(view: &View, task: TaskId) -> Option<(ServiceId, NodeId)> {
    let task = view.task(task).filter(|task| spec::writes_host_directory(&task.spec.container))?;
    let service = view.service(task.service).filter(|service| service.host_node != task.node)?;
    let has_run = matches!(task.status.state, TaskState::Running | TaskState::Complete) || task.can_serve_unchecked();
    let has_one_node = match spec::is_singleton(&service.spec) {
        true => feature::level(view) >= 3,
        false => {
            let mut replicas = view.tasks_of_service(service.id).filter(|other| other.is_wanted());
            feature::level(view) >= 5
                && task.spec.container.keep_data
                && spec::stays_together(&service.spec)
                && replicas.all(|other| other.node == task.node)
        }
    };
    (has_run && task.is_wanted() && has_one_node).then_some((service.id, task.node?))
}

/// The services whose [`Service::host_disk`] has become known, or is now that of another node, each with its old node,
/// its new one and that disk. A node that is merely down keeps them, since the other may be a clone.
pub(super) fn host_disks(view: &View) -> Vec<(ServiceId, NodeId, NodeId, crate::DiskId)> {
    let changed = |service: &Arc<Service>| {
        let old = service.host_node?;
        let Some(disk) = service.host_disk else { return Some((service.id, old, old, view.disk(old)?.id?)) };
        let is_member = |node: NodeId| view.node(node).is_some_and(|node| !node.has_left());
        let mut disks = view.disks().filter(|_| !is_member(old));
        let new = disks.find(|other| other.id == Some(disk) && is_member(other.node))?;
        Some((service.id, old, new.node, disk))
    };
    view.services().filter_map(changed).collect()
}

/// The node on which a removed service of this name left its host directory.
pub(super) fn recorded_host_node(view: &View, service: &str) -> Option<NodeId> {
    view.disks.values().find(|disk| disk.removed_services.iter().any(|name| name == service)).map(|disk| disk.node)
}

/// Adds the mounts that the task's node has given it for the `VOLUME` paths in its status, so that they bind it.
pub(super) fn keep_image_volumes(task: &mut Task) {
    let (container, paths) = (&task.spec.container, &task.status.image_volumes);
    if container.keep_data && paths.iter().any(|path| container.mounts.iter().all(|mount| mount.target != *path)) {
        Arc::make_mut(&mut task.spec).container.keep_image_volumes(&task.service_name, paths);
    }
}

/// The task's service and its new [`Service::image_volumes`], if the task's status adds to them. None is ever dropped,
/// because a rollback may bring its image back.
pub(super) fn new_image_volumes(view: &View, task: TaskId) -> Option<(ServiceId, Vec<String>)> {
    let task = view.task(task).filter(|task| task.spec.container.keep_data)?;
    let known = &view.service(task.service)?.image_volumes;
    let added = task.status.image_volumes.iter().filter(|path| !known.contains(path));
    let all: Vec<String> = known.iter().chain(added).take(IMAGE_VOLUMES_MAX).cloned().collect();
    (all.len() > known.len()).then_some((task.service, all))
}

/// The paths of the volumes that an earlier service of this name has left. O(volumes).
pub(super) fn recorded_image_volumes(view: &View, service: &str) -> Vec<String> {
    let paths: BTreeSet<String> = view.volumes().filter_map(|volume| kept_volume_path(service, &volume.name)).collect();
    paths.into_iter().take(IMAGE_VOLUMES_MAX).collect()
}
