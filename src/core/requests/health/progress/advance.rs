//! Tells progress from a stall, for timeouts.

use super::service::canaries_wait;
use super::slots::Slots;
use super::{Advance, State};
use crate::model::{Service, Task, TaskState};
use crate::plan;
use crate::store::View;
use std::hash::Hash;
use std::time::Duration;

/// How far a task is. While it is being prepared, its message says how much has been pulled.
pub(super) fn step(task: &Task) -> impl Hash {
    let message = (task.status.state == TaskState::Preparing).then_some(&task.status.message);
    (task.id, task.status.state, task.up_since, message)
}

pub(super) fn of(view: &View, service: &Service, slots: &Slots, state: State) -> Advance {
    let first_attempts = || slots.done.iter().chain(&slots.open).filter(|task| task.restarts.total == 0);
    let status = service.update_status.as_ref().filter(|status| status.completed.is_none());
    let of_tasks = Advance::mark_of(first_attempts().map(|task| step(task)));
    let of_service = (service.spec_written.index, status.map(|status| status.canary_step));

    let container = &service.spec.task.container;
    let mut allowance = container.readiness.as_ref().map_or(Duration::ZERO, |probe| probe.start_period);
    if let Some(analysis) = service.canary_analysis().filter(|_| canaries_wait(service)) {
        allowance = analysis.interval;
    } else if status.is_some() {
        allowance += service.update_config().delay;
        // Only while an old task is stopping, so that it does not prolong the wait for a port that never opens.
        let stopping = view.tasks_of_service(service.id).find(|task| !task.is_wanted() && task.occupies_node());
        let grace = stopping.and_then(|task| container.stop_grace_period.or(task.recipe().map(|_| task.stop_grace())));
        allowance += grace.unwrap_or_default();
    }

    // A health check has a limit of its own, and a job takes as long as it takes.
    let is_working = |task: &Task| {
        let is_running_job = slots.must_complete && task.status.state == TaskState::Running;
        (task.status.state == TaskState::Starting || is_running_job)
            && task.node.is_some_and(|node| !view.is_node_lost(node))
    };
    let is_being_filled = state == State::Working && view.holder(service.id).is_some();
    Advance {
        mark: Advance::mark_of([(of_tasks, of_service)]),
        allowance_ms: u64::try_from(allowance.as_millis()).unwrap_or(u64::MAX),
        is_busy: first_attempts().any(|task| is_working(task)) || plan::is_pulling(view, service) || is_being_filled,
        is_trying: state == State::Watching || slots.open.iter().any(|task| is_working(task)),
    }
}
