//! Releases volumes that hold nothing but project files, so that their tasks can leave a node.
//!
//! A writable mount of project files is a volume, because a container may keep data there. Most never do. A node reports
//! such a copy as empty until it has been written to, and then it binds its tasks like any other volume.

use super::Plan;
use super::rebalance::follower;
use crate::model::{Availability, GiveUpReason, Service, Task, Volume};
use crate::store::{ObjectRef, View};
use crate::{NodeId, VolumeId, WallTime, control, copies, group, volume};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn release(view: &View, service: &Service, now: WallTime, plan: &mut Plan) {
    let released = due(view, service);
    plan.add(
        released
            .iter()
            .flat_map(|it| control::volume::give_up(view, it, GiveUpReason::Unwritten, now).changes)
            .collect(),
    );
}

/// Whether the leader's next step releases the volume, so that it keeps no task on its node.
pub fn is_about_to_be_released(view: &View, volume: VolumeId) -> bool {
    view.users(ObjectRef::Volume(volume)).any(|service| due(view, service).iter().any(|it| it.id == volume))
}

fn due<'a>(view: &'a View, service: &Service) -> Vec<&'a Volume> {
    if service.spec.task.container.files.is_empty() {
        return Vec::new();
    }
    for task in view.tasks_of_service(service.id).filter(|task| task.is_wanted()) {
        let is_waiting = task.node.is_none();
        let must_leave = |record: &Volume| {
            view.node(record.node).is_none_or(|node| {
                view.is_node_lost(node.id)
                    || node.spec.availability == Availability::Drain
                    || group::has_lost_manager(service, task, node)
                    || node.spec.availability == Availability::Pause && is_waiting
                    || !crate::constraint::fits(&follower(service, task).spec.placement, node)
            })
        };
        let is_damaged = |record: &Volume| is_waiting && !must_leave(record) && copies::problem(view, record).is_some();
        let nodes: BTreeSet<NodeId> = records(view, task).map(|record| record.node).collect();
        let is_stuck =
            is_waiting && nodes.len() > 1 || records(view, task).any(|record| must_leave(record) || is_damaged(record));
        let missed_host = missed_host_directory(view, service, task);
        if !is_stuck && missed_host.is_none() {
            continue;
        }
        let Group { unwritten, data_nodes } = Group::of(view, task);
        // Data on another node would keep the task from the host directory all the same.
        if !is_stuck && data_nodes.iter().any(|node| Some(*node) != missed_host) {
            continue;
        }
        let is_in_the_way = |record: &&Volume| match data_nodes.len() {
            _ if is_damaged(record) => true,
            // Some tasks have to stay there, and the others would no longer share a directory with them.
            _ if data_nodes.contains(&record.node) => false,
            0 => true,
            // The files follow the data, as after a restore on another node.
            1 if data_nodes.iter().all(|node| !view.is_node_lost(*node)) => true,
            // With data on several nodes, they would go back and forth.
            _ => must_leave(record),
        };
        let released: Vec<&Volume> = unwritten.into_values().filter(is_in_the_way).collect();
        if !released.is_empty() {
            return released;
        }
    }
    Vec::new()
}

/// The node of a host directory that the task, or its replacement in an update, mounts while its volumes are elsewhere.
/// A task that is up to date and has a node stays, because its hosts may share that path.
fn missed_host_directory(view: &View, service: &Service, task: &Task) -> Option<NodeId> {
    if task.node.is_some() && super::is_current(view, service, task) {
        return None;
    }
    let is_elsewhere = |host: &NodeId| {
        volume::claims(view, task).iter().filter_map(|claim| view.volume(claim.id)).any(|record| record.node != *host)
    };
    let can_go = |host: &NodeId| {
        volume::obstacle(view, *host).is_none()
            && view.node(*host).is_some_and(|node| crate::constraint::fits(&service.spec.task.placement, node))
    };
    volume::shared_host(view, service).filter(is_elsewhere).filter(can_go)
}

fn records<'a>(view: &'a View, task: &'a Task) -> impl Iterator<Item = &'a Volume> {
    volume::placed_volumes(task).filter_map(|mounted| view.volume(mounted.id)).map(|record| &**record)
}

/// What binds a task, and all tasks that share project files with it.
#[derive(Default)]
struct Group<'a> {
    unwritten: BTreeMap<VolumeId, &'a Volume>,
    /// The nodes of their other volumes and their host directories.
    data_nodes: BTreeSet<NodeId>,
}

impl<'a> Group<'a> {
    fn of(view: &'a View, task: &'a Task) -> Self {
        let (mut group, mut seen, mut left) = (Self::default(), BTreeSet::new(), vec![task]);
        while let Some(task) = left.pop() {
            group.data_nodes.extend(volume::host_node(view, task));
            for record in records(view, task).filter(|record| seen.insert(record.id)) {
                if copies::is_unwritten(view, record) {
                    group.unwritten.insert(record.id, record);
                    left.extend(
                        view.tasks_of_volume(record.id).filter(|other| other.is_wanted()).map(|other| &**other),
                    );
                } else {
                    group.data_nodes.insert(record.node);
                }
            }
        }
        group
    }
}
