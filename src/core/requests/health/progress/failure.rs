//! The ways in which a service fails for good.

use super::super::replicas;
use super::super::services::{failed_job, has_failed, stopped_update};
use super::slots::Slots;
use crate::model::{Service, Task, TaskState, UpdateState, UpdateStatus};
use crate::plan::{self, ended_slots, is_current, service_reason};
use crate::store::View;
use crate::{Cause, Reason};
use std::sync::Arc;

/// Why the service will not run as specified unless somebody changes something.
///
/// Jobs and updates in progress have verdicts of their own, such as a rollback.
pub fn permanent_failure(view: &View, service: &Service) -> Option<Reason> {
    if let Some(failure) = failed_job(view, service) {
        return Some(Cause::Dependency.with(failure));
    }
    let is_overdue = |task: &Task| task.is_wanted() && task.status.is_overdue() && is_current(view, service, task);
    let overdue = view.tasks_of_service(service.id).find(|task| is_overdue(task));
    let overdue = overdue.map(|task| Cause::NotReady.with(&task.status.err));
    if let Some(failure) = overdue.or_else(|| Some(Cause::Dependency.with(plan::pod_failure(view, service)?))) {
        return plan::roll_back_overdue(view, service).is_none().then_some(failure);
    }
    let is_updating = service.update_status.as_ref().is_some_and(|status| status.completed.is_none());
    let last = last_failure(view, service);
    let cause = last.map_or(Cause::Exited, |task| task.status.cause);
    if !is_updating && plan::is_stopped_server(view, service) {
        return Some(cause.with(service_reason(view, service)?));
    }
    let last = last.filter(|_| !service.spec.mode.is_job() && !is_updating)?;
    let (up, wanted) = replicas(view, service);
    if up >= wanted {
        return Some(cause.with(stopped_update(view, service)?));
    }
    if ended_slots(view, service).iter().any(|task| has_failed(task) && is_current(view, service, task)) {
        return Some(cause.with(service_reason(view, service)?));
    }
    // A registry that cannot be reached may come back, so that is not among them.
    let is_hopeless = matches!(cause, Cause::CannotExec | Cause::ImageRefused | Cause::ImageMissing);
    last.status.reason().filter(|_| up == 0 && is_hopeless && last.ended_index > service.spec_written.index)
}

/// The task of the present version that has failed last.
pub(super) fn last_failure<'a>(view: &'a View, service: &Service) -> Option<&'a Arc<Task>> {
    let failed = view.tasks_of_service(service.id).filter(|task| has_failed(task) && is_current(view, service, task));
    failed.max_by_key(|task| task.ended_index)
}

pub(super) fn paused_update(service: &Service) -> Option<&UpdateStatus> {
    let is_paused = |status: &&UpdateStatus| matches!(status.state, UpdateState::Paused | UpdateState::RollbackPaused);
    service.update_status.as_ref().filter(is_paused)
}

/// The rollback that the cluster has begun by itself after the log index `since`.
pub(super) fn automatic_rollback(service: &Service, since: Option<u64>) -> Option<&UpdateStatus> {
    let status = service.update_status.as_ref()?;
    (status.is_automatic && status.started_index > since?).then_some(status)
}

/// Why an update was paused or rolled back. Its status names the task that has failed, and `failed` has the error.
pub(super) fn of_update(status: &UpdateStatus, failed: Option<&Arc<Task>>) -> Reason {
    let is_paused = matches!(status.state, UpdateState::Paused | UpdateState::RollbackPaused);
    let mut reason = status.verdict.clone().unwrap_or_default();
    if is_paused || reason.text.is_empty() {
        reason.text.clone_from(&status.message);
    }
    let is_of_task =
        !matches!(reason.cause, Cause::NotReady | Cause::CanaryRejected) && (status.failures > 0 || !is_paused);
    match failed.filter(|task| is_of_task && !task.status.err.is_empty()) {
        Some(task) => reason.reworded(|text| format!("{text}: {}", task.status.err)),
        None => reason,
    }
}

/// Of a job that has given up a slot, once its other tasks have ended.
pub(super) fn of_job(slots: &Slots) -> Option<Reason> {
    let last = slots.given_up.iter().max_by_key(|task| task.ended_index).filter(|_| slots.open.is_empty())?;
    let cause = if last.status.state == TaskState::Rejected { last.status.cause } else { Cause::JobFailed };
    let error = if last.status.err.is_empty() { "its task was stopped" } else { &last.status.err };
    Some(cause.with(format!("the job failed, {} of {} completed: {error}", slots.done.len(), slots.wanted)))
}
