//! Counts the slots that have the present version of a service.

use crate::NodeId;
use crate::dependency::release;
use crate::dispatch::conditions::has_dead_ports;
use crate::model::{Availability, NodeState, Service, ServiceMode, Task, TaskState};
use crate::plan::{ended_slots, is_current};
use crate::store::View;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// See [`Task::replica`].
type Replica = (u64, Option<NodeId>);

#[derive(Debug, Default)]
pub(super) struct Slots {
    /// The newest task of each slot that is ready, or has completed.
    pub done: Vec<Arc<Task>>,
    /// The newest task of the present version in each of the other slots that has one.
    pub open: Vec<Arc<Task>>,
    /// The last task of each slot that has ended without success, and gets no other.
    pub given_up: Vec<Arc<Task>>,
    pub wanted: u64,
    /// Tasks of an earlier version, or more tasks than it should have, are still wanted.
    pub has_surplus: bool,
    /// A running task is not done.
    pub must_complete: bool,
}

/// Whether the service has done its work only when its tasks have exited with 0.
pub(super) fn must_complete(view: &View, service: &Service) -> bool {
    service.spec.mode.is_job() || service.spec.runs_with_release() || release::is_awaited(view, service)
}

impl Slots {
    /// With `is_change`, a global service's slots on nodes that are away are left out: they get the change on their return.
    pub fn count(view: &View, service: &Service, is_change: bool) -> Self {
        let must_complete = must_complete(view, service);
        let is_global = service.spec.mode.is_global();
        // While canaries wait, the other slots are meant to have the earlier version.
        let awaits_promotion = super::service::canaries_wait(service);
        let is_present = |task: &Task| match service.job {
            Some(job) => task.job_iteration == Some(job.iteration),
            None => awaits_promotion || is_current(view, service, task),
        };
        let is_away = |task: &Task| {
            let Some(node) = task.node.and_then(|id| view.node(id)) else { return task.node.is_some() };
            let takes_tasks = node.status.state == NodeState::Ready && node.spec.availability == Availability::Active;
            !takes_tasks && !is_present(task)
                || is_change && service.job.is_none() && node.status.state == NodeState::Down
        };
        let counts = |task: &Task| !is_global || task.node.is_some() && !is_away(task);

        let mut all: BTreeSet<Replica> = BTreeSet::new();
        let mut newest: BTreeMap<Replica, Arc<Task>> = BTreeMap::new();
        let mut has_surplus = false;
        // A job's task that has completed is not wanted any more, and has done its slot.
        let holds_slot = |task: &Task| task.is_wanted() || task.desired == TaskState::Complete;
        for task in view.tasks_of_service(service.id).filter(|task| holds_slot(task) && counts(task)) {
            if !is_present(task) {
                has_surplus |= service.job.is_none();
                all.extend(service.job.is_none().then(|| task.replica()));
                continue;
            }
            all.insert(task.replica());
            let known = newest.entry(task.replica()).or_insert_with(|| Arc::clone(task));
            if known.meta.created.index < task.meta.created.index {
                *known = Arc::clone(task);
            }
        }
        let mut slots = Self { must_complete, has_surplus, ..Self::default() };
        for task in ended_slots(view, service).into_iter().filter(|task| counts(task)) {
            all.insert(task.replica());
            if is_present(&task) && !newest.contains_key(&task.replica()) {
                if service.spec.has_succeeded(&task) { &mut slots.done } else { &mut slots.given_up }.push(task);
            }
        }
        for task in newest.into_values() {
            let has_completed = task.status.state == TaskState::Complete && service.spec.has_succeeded(&task);
            let is_done = has_completed || !must_complete && is_ready(view, &task);
            if is_done { &mut slots.done } else { &mut slots.open }.push(task);
        }
        slots.wanted = match service.spec.mode {
            ServiceMode::Replicated { .. } => view.wanted_replicas(service).unwrap_or(0),
            ServiceMode::ReplicatedJob { total_completions, .. } => total_completions,
            // One that has never had a task has not begun, or no node takes it.
            ServiceMode::Global | ServiceMode::GlobalJob if all.is_empty() && service.update_status.is_none() => 1,
            ServiceMode::Global | ServiceMode::GlobalJob => all.len() as u64,
        };
        // A sidecar has as many slots as its main service, which has none before its first task.
        if let Some(main) = view.main_of(service).filter(|main| main.stopped.is_none() && !main.spec.mode.is_job()) {
            slots.wanted = slots.wanted.max(main.wanted_replicas().unwrap_or(0));
        }
        let running = slots.done.iter().filter(|task| !task.status.state.is_terminal()).count() + slots.open.len();
        slots.has_surplus |= running as u64 > slots.wanted;
        slots
    }

    pub fn is_complete(&self) -> bool {
        self.done.len() as u64 >= self.wanted && !self.has_surplus
    }
}

fn is_ready(view: &View, task: &Task) -> bool {
    task.is_up() && task.node.is_some_and(|node| !view.is_node_lost(node)) && !has_dead_ports(view, task)
}
