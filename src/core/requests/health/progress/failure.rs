//! The ways in which a service fails for good.

use super::super::replicas;
use super::super::restarts::is_recycled;
use super::super::services::{failed_job, has_failed, stopped_update};
use super::service::CRASH_MEMORY;
use super::slots::Slots;
use super::{ServiceProgress, State};
use crate::dependency::began_too_early;
use crate::model::{FailureAction, Service, Task, TaskState, UpdateState, UpdateStatus};
use crate::plan::{self, ended_slots, is_current, service_reason};
use crate::store::View;
use crate::{Cause, Reason};
use std::collections::BTreeSet;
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
pub fn automatic_rollback(service: &Service, since: Option<u64>) -> Option<&UpdateStatus> {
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

/// Why the cluster has rolled the service back.
pub(super) fn of_rollback(view: &View, service: &Service, status: &UpdateStatus) -> Reason {
    let tasks = view.tasks_of_service(service.id).filter(|task| task.spec_version == service.previous_spec_version);
    of_update(status, tasks.filter(|task| has_failed(task)).max_by_key(|task| task.ended_index))
}

/// A task that a project's service has started after the log index `since`, and that has crashed soon after. An update
/// watches each task only for its own `monitor` time, and a first deploy has no update.
pub(super) fn crash<'a>(view: &'a View, service: &Service, slots: &Slots, since: u64) -> Option<&'a Arc<Task>> {
    let config = service.spec.update.clone().unwrap_or_default();
    if service.spec.compose.is_none() || slots.must_complete || config.failure_action == FailureAction::Continue {
        return None;
    }
    let has_crashed = |task: &&Arc<Task>| {
        let is_fault = match task.status.state {
            TaskState::Failed => !matches!(task.status.cause, Cause::ContainerLost | Cause::LeaseExpired),
            TaskState::Complete => !service.spec.has_succeeded(task) && !is_recycled(task),
            _ => false,
        };
        // Once the leader has dealt with it, which may have begun a rollback. A sidecar fails when its pod ends.
        is_fault
            && !task.is_wanted()
            && task.network_of.is_none()
            && task.meta.created.index > since
            && task.lifetime().is_none_or(|lifetime| lifetime <= CRASH_MEMORY.max(config.monitor))
            && is_current(view, service, task)
            && !began_too_early(view, service, task)
    };
    let crashed: Vec<&Arc<Task>> = view.tasks_of_service(service.id).filter(has_crashed).collect();
    let crashed_slots = crashed.iter().map(|task| task.replica()).collect::<BTreeSet<_>>().len();
    let is_too_many = crashed_slots as f32 / slots.wanted.max(1) as f32 > config.max_failure_ratio;
    crashed.into_iter().max_by_key(|task| task.ended_index).filter(|_| is_too_many)
}

/// What has made a change of the service fail, without the state that this has left it in and without advice, because a
/// rollback outdates both. `None` if it has not failed. `found` is its progress since the log index `since`.
pub fn cause_of_failure(view: &View, service: &Service, found: &ServiceProgress, since: u64) -> Option<Reason> {
    if let Some(status) = automatic_rollback(service, Some(since)) {
        return Some(of_rollback(view, service, status));
    }
    let reason = found.reason.clone().filter(|_| found.state == State::Failed)?;
    let of_task =
        || last_failure(view, service).filter(|task| task.status.cause == reason.cause).map(|task| task.failure());
    Some(paused_update(service).and_then(|status| status.verdict.clone()).or_else(of_task).unwrap_or(reason))
}

/// Of a job that has given up a slot, once its other tasks have ended.
pub(super) fn of_job(slots: &Slots) -> Option<Reason> {
    let last = slots.given_up.iter().max_by_key(|task| task.ended_index).filter(|_| slots.open.is_empty())?;
    let cause = if last.status.state == TaskState::Rejected { last.status.cause } else { Cause::JobFailed };
    let error = if last.status.err.is_empty() { "its task was stopped" } else { &last.status.err };
    Some(cause.with(format!("the job failed, {} of {} completed: {error}", slots.done.len(), slots.wanted)))
}
