//! Releases volumes that hold nothing but project files, so that their tasks can leave a node.
//!
//! A writable mount of project files is a volume, because a container may keep data there. Most never do. A node reports
//! such a copy as empty until it has been written to, and then it binds its tasks like any other volume.

use super::Plan;
use super::rebalance::follower;
use crate::model::{Availability, CopyContent, Service, Task, Volume};
use crate::store::View;
use crate::{WallTime, control, scheduler, volume};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn release(view: &View, service: &Service, now: WallTime, plan: &mut Plan) {
    if service.spec.task.container.files.is_empty() {
        return;
    }
    for task in view.tasks_of_service(service.id).filter(|task| task.is_wanted()) {
        let must_leave = |record: &&Volume| {
            view.node(record.node).is_none_or(|node| {
                view.is_node_lost(node.id)
                    || node.spec.availability == Availability::Drain
                    || !scheduler::fits(&follower(service, task).spec.placement, node)
            })
        };
        let records = volume::placed_volumes(task).filter_map(|mounted| view.volume(mounted.id));
        if !records.map(|record| &**record).any(|record| must_leave(&record)) {
            continue;
        }
        if let Some(group) = unwritten_group(view, task) {
            return plan.add(group.flat_map(|record| control::volume::give_up(view, record, now).changes).collect());
        }
    }
}

/// The records of the task's volumes and of those of all tasks that share one, if none of them has data. Otherwise some
/// of these tasks have to stay, and the others would no longer share a directory with them.
fn unwritten_group<'a>(view: &'a View, task: &'a Arc<Task>) -> Option<impl Iterator<Item = &'a Arc<Volume>>> {
    let (mut group, mut left) = (BTreeMap::new(), vec![task]);
    while let Some(task) = left.pop() {
        for mounted in volume::placed_volumes(task) {
            let Some(record) = view.volume(mounted.id) else { continue };
            let copy = view.disk(record.node).and_then(|disk| disk.copies.get(&record.name));
            let is_unwritten = copy.is_some_and(|copy| copy.content == CopyContent::Empty)
                && task.spec.container.has_files_in(mounted.source);
            if !is_unwritten || record.moving.is_some() || !record.forks.is_empty() {
                return None;
            }
            if group.insert(record.id, record).is_none() {
                left.extend(view.tasks_of_volume(record.id).filter(|other| other.is_wanted()));
            }
        }
    }
    Some(group.into_values())
}
