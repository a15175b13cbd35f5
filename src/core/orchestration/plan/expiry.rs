//! Removes what was created for a limited time: one-off jobs, and the services of a stack that has expired.

use super::Plan;
use crate::WallTime;
use crate::control;
use crate::model::{Service, stack_of};
use crate::store::View;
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

fn one_off_expiry(view: &View, service: &Service) -> Option<WallTime> {
    service.spec.task.one_off.as_ref()?;
    let tasks = || view.tasks_of_service(service.id);
    let ended = tasks().map(|task| task.ended.unwrap_or(task.meta.updated.wall)).max();
    Some(match ended.filter(|_| tasks().all(|task| !task.is_wanted())) {
        Some(ended) => ended + RESULT_TIME,
        None => service.meta.created.wall + if service.awaits_client { ATTACH_TIME } else { RUN_TIME },
    })
}
