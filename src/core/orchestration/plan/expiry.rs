//! Ends what has a limited time: one-off jobs, the services of a stack that has expired, and tasks with a deadline.

use super::Plan;
use crate::WallTime;
use crate::control;
use crate::model::{Service, TaskState, stack_of};
use crate::store::{Change, View};
use std::time::Duration;

/// How long a one-off job waits for its client to attach. That includes the pull of its image.
const ATTACH_TIME: Duration = Duration::from_secs(15 * 60);
/// How long one that has ended stays, so that its client can read the exit code. The client usually removes it.
const RESULT_TIME: Duration = Duration::from_secs(10 * 60);
/// The longest run. It ends a shell whose client has gone.
const RUN_TIME: Duration = Duration::from_secs(24 * 3600);

pub(super) fn expire(view: &View, service: &Service, now: WallTime, plan: &mut Plan) {
    let stack = stack_of(&service.spec.labels).and_then(|name| view.stack_by_name(name));
    match stack.and_then(|stack| stack.expires).into_iter().chain(one_off_expiry(view, service)).min() {
        Some(due) if due > now => plan.wake(due),
        Some(_) => plan.add(control::remove_service(view, service.id, now).map(|txn| txn.changes).unwrap_or_default()),
        None => {}
    }
}

/// Cancels the tasks that have run past the service's deadline. The wait for a node or an image does not count.
pub(super) fn enforce_deadline(view: &View, service: &Service, now: WallTime, plan: &mut Plan) {
    let Some(deadline) = service.spec.deadline.filter(|_| service.paused.is_none()) else { return };
    let wanted = view.tasks_of_service(service.id).filter(|task| task.is_wanted());
    for task in wanted.filter(|task| matches!(task.status.state, TaskState::Starting | TaskState::Running)) {
        // Both times are the leader's. The node's clock may be wrong.
        let due = task.up_since.unwrap_or(task.meta.updated.wall) + deadline;
        if due > now {
            plan.wake(due);
        } else if !plan.is_full() {
            let reason = format!("exceeded its deadline of {} s", deadline.as_secs_f64());
            plan.add(vec![Change::TaskCancelled { task: task.id, reason }]);
        }
    }
}

fn one_off_expiry(view: &View, service: &Service) -> Option<WallTime> {
    service.spec.task.one_off.as_ref()?;
    let tasks = || view.tasks_of_service(service.id);
    let ended = tasks().map(|task| task.ended.unwrap_or(task.meta.updated.wall)).max();
    Some(match ended.filter(|_| tasks().all(|task| !task.is_wanted())) {
        Some(ended) => ended + RESULT_TIME,
        None => service.meta.created.wall + if service.awaits_client { ATTACH_TIME } else { RUN_TIME },
    })
}
