//! `min_available`: limits how many of a service's replicas the cluster stops of its own accord.

use super::restart::ground;
use super::slots::Ground;
use super::update::is_under_way;
use super::version::is_current;
use crate::model::{NodeState, Service, Task};
use crate::store::View;
use crate::{NodeId, ServiceId, TaskId};
use std::collections::{BTreeMap, BTreeSet};

/// A numbered slot, or the node of a global task.
type Replica = (u64, Option<NodeId>);

/// The service's tasks that take traffic.
pub fn serving(view: &View, service: ServiceId) -> impl Iterator<Item = &Task> {
    let is_ready = |id: NodeId| view.node(id).is_some_and(|node| node.status.state == NodeState::Ready);
    let tasks = view.tasks_of_service(service).map(|task| &**task);
    tasks.filter(move |task| task.is_wanted() && view.is_serving(task) && task.node.is_some_and(is_ready))
}

/// Counts the replicas that are up while tasks are chosen to stop.
#[derive(Clone, Debug, Default)]
pub struct Allowance {
    minimum: u64,
    /// Empty for a service without a minimum.
    up: BTreeMap<TaskId, Replica>,
    /// Up as far as is known, on nodes that are not connected. They do not count, and may not be given up for free.
    unsure: BTreeSet<TaskId>,
}

impl Allowance {
    pub fn of(view: &View, service: &Service) -> Self {
        let Some(minimum) = service.spec.min_available else { return Self::default() };
        let replica = |task: &Task| (task.id, (task.slot, task.node.filter(|_| task.slot == 0)));
        let up: BTreeMap<TaskId, Replica> = serving(view, service.id).map(replica).collect();
        let is_unsure = |task: &Task| {
            view.is_serving(task)
                && !up.contains_key(&task.id)
                && task.node.is_some_and(|node| !view.is_node_lost(node))
        };
        let unsure = view.tasks_of_service(service.id).filter(|task| is_unsure(task)).map(|task| task.id).collect();
        Self { minimum, up, unsure }
    }

    /// Whether these tasks may stop now. If so, they no longer count. A task that is not up may always stop.
    pub fn take<'a>(&mut self, tasks: impl IntoIterator<Item = &'a Task>) -> bool {
        if self.minimum == 0 {
            return true;
        }
        let stopped: BTreeSet<TaskId> = tasks.into_iter().map(|task| task.id).collect();
        let (before, after) = (self.replicas(&BTreeSet::new()), self.replicas(&stopped));
        let is_allowed = after >= self.minimum || after == before && self.unsure.is_disjoint(&stopped);
        self.up.retain(|id, _| !is_allowed || !stopped.contains(id));
        is_allowed
    }

    fn replicas(&self, except: &BTreeSet<TaskId>) -> u64 {
        let left = self.up.iter().filter(|(id, _)| !except.contains(id));
        left.map(|(_, replica)| replica).collect::<BTreeSet<_>>().len() as u64
    }
}

/// What the minimum is holding back, unless a replica that is coming up will end the wait.
pub fn held_back(view: &View, service: &Service) -> Option<String> {
    let minimum = service.spec.min_available.filter(|_| !view.moves_start_first(service))?;
    let up = Allowance::of(view, service).replicas(&BTreeSet::new());
    let is_starting = |task: &Task| {
        task.is_wanted() && task.up_since.is_none() && task.node.is_some_and(|node| !view.is_node_lost(node))
    };
    if up > minimum || view.tasks_of_service(service.id).any(|task| is_starting(task)) {
        return None;
    }
    let what = serving(view, service.id).find_map(|task| match ground(view, service, task) {
        Ground::Leaving => Some(format!("leaving {}", view.node_name(task.node?))),
        _ => (is_under_way(service) && !is_current(view, service, task)).then(|| "the update".to_owned()),
    })?;
    Some(format!("{what} waits: {up} replicas are up, and min-available is {minimum}; bring another up, or lower it"))
}
