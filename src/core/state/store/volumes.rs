//! What the store derives about volumes when it applies a change.

use super::View;
use crate::model::*;
use crate::{NodeId, ServiceId, TaskId, feature, spec};
use std::collections::BTreeMap;

/// The node's report after these differences.
pub(super) fn reported(view: &View, node: NodeId, changed: &Copies, gone: &[String]) -> Disk {
    let (meta, mut copies) = view.disk(node).map(|disk| (disk.meta, disk.copies.clone())).unwrap_or_default();
    gone.iter().for_each(|name| drop(copies.remove(name)));
    for (name, copy) in changed {
        let disowned = copies.get(name).is_some_and(|old| old.disowned && old.stamp.lineage == copy.stamp.lineage);
        copies.insert(name.clone(), HeldCopy { disowned, ..copy.clone() });
    }
    let mut owners = view.disk(node).map(|disk| disk.owners.clone()).unwrap_or_default();
    owners.retain(|name, _| copies.get(name).is_some_and(|copy| copy.content != CopyContent::Removed));
    for name in changed.iter().filter(|(_, copy)| copy.content != CopyContent::Removed).map(|(name, _)| name) {
        if let Some(owner) = view.volume_owner(name).filter(|_| !owners.contains_key(name)) {
            owners.insert(name.clone(), owner.to_owned());
        }
    }
    Disk { node, meta, is_outdated: false, copies, owners }
}

impl View {
    /// The stack that a named volume belongs to: as recorded with one of its copies, or else that of its oldest task.
    pub fn volume_owner<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        let recorded = self.copies(name).find_map(|(node, _)| self.disk(node)?.owners.get(name));
        let first = || self.tasks_of_volume(crate::VolumeId::of(name)).min_by_key(|task| task.meta.created.index);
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
    let has_run = matches!(task.status.state, TaskState::Running | TaskState::Complete);
    (has_run && task.is_wanted() && spec::is_singleton(&service.spec) && feature::level(view) >= 3)
        .then_some((service.id, task.node?))
}
