//! The state of one service.

use super::super::services::{has_failed, overdue, reasons};
use super::super::{down_node, replicas};
use super::slots::Slots;
use super::{ServiceProgress, SlotProgress, State, Suspect, advance, failure, routes};
use crate::dependency::{self, release};
use crate::model::{Service, Task, TaskState, UpdateState, stack_of};
use crate::plan::{self, ended_slots, held_back, is_current, service_reason, waiting_reason};
use crate::store::View;
use crate::{Cause, Reason, WallTime, schedule};
use std::sync::Arc;
use std::time::Duration;

/// Slots that are described one by one.
const SLOTS_MAX: usize = 10;
/// A task that crashes after running for longer than this is not held against its version.
pub(super) const CRASH_MEMORY: Duration = Duration::from_secs(60);

/// Judges the present version of the service. `since` is as in [`super::Change`].
pub fn of_service(view: &View, service: &Service, since: Option<u64>, now: WallTime) -> ServiceProgress {
    let is_scheduled = service.spec.schedule.is_some();
    let slots = if is_scheduled { Slots::default() } else { Slots::count(view, service, since.is_some()) };
    let watch = watch_left(view, service, &slots, now);
    let (state, reason) = judge(view, service, &slots, since, watch, now);
    let is_open = state.verdict() == super::Verdict::Pending;
    let is_restart = |task: &Arc<Task>| task.restarts.total > 0;
    let rollback = service.update_status.as_ref().filter(|status| match status.state {
        UpdateState::RollbackPaused => true,
        UpdateState::RollbackStarted => since.is_none_or(|since| status.started_index > since),
        UpdateState::RollbackCompleted => since.is_some_and(|since| status.started_index > since),
        UpdateState::Updating | UpdateState::Paused | UpdateState::Completed => false,
    });
    ServiceProgress {
        id: service.id.to_string(),
        name: service.spec.name.clone(),
        state,
        is_job: service.spec.mode.is_job(),
        is_rollback: rollback.is_some(),
        is_late: is_open && shortfall(view, service, now).is_some_and(|short| short.late_since.is_some()),
        has_restarted: slots.open.iter().any(is_restart) || slots.done.iter().all(is_restart) && !slots.done.is_empty(),
        done: slots.done.len() as u64,
        wanted: slots.wanted,
        slots: describe(view, service, &slots, now),
        update: update_note(view, service, &slots, since),
        watch_seconds: watch.filter(|_| state == State::Watching).map(|left| left.as_millis().div_ceil(1000) as u64),
        suspect: suspect(view, service, since).filter(|_| state.verdict() < super::Verdict::Live),
        route_fault: routes::fault(view, service, now),
        advance: advance::of(view, service, &slots, state),
        reason,
    }
}

fn judge(
    view: &View,
    service: &Service,
    slots: &Slots,
    since: Option<u64>,
    watch: Option<Duration>,
    now: WallTime,
) -> (State, Option<Reason>) {
    if let Some(halted) = halted(view, service, slots, now) {
        return halted;
    }
    if let Some(reason) = failed(view, service, slots, since) {
        return (State::Failed, Some(reason));
    }
    if !slots.is_complete() || slots.wanted == 0 && has_live_tasks(view, service) {
        return (activity(view, service, slots, now), Some(obstacle(view, service, slots, now)));
    }
    if canaries_wait(service) {
        let state = if service.canary_analysis().is_some() { State::Working } else { State::Canary };
        let message = service.update_status.as_ref().map(|status| status.message.as_str());
        return (state, message.map(|message| Cause::CanaryUndecided.with(message)));
    }
    let rollback = failure::automatic_rollback(service, since);
    if watch.is_some() {
        // The change has failed already, so nobody may take its rollback for a success.
        return (if rollback.is_some() { State::Working } else { State::Watching }, None);
    }
    if let Some(status) = rollback {
        return (
            State::RolledBack,
            Some(failure::of_rollback(view, service, status).reworded(|text| format!("service rolled back: {text}"))),
        );
    }
    let state = match slots.done.iter().all(|task| task.status.state.is_terminal()) {
        true if slots.wanted == 0 && !service.spec.mode.is_job() => State::Idle,
        true => State::Completed,
        false => State::Ready,
    };
    (state, None)
}

/// The states in which the cluster starts no task now.
fn halted(view: &View, service: &Service, slots: &Slots, now: WallTime) -> Option<(State, Option<Reason>)> {
    let (state, reason) = if let Some((run, stack)) = view.holder(service.id) {
        let state = match (run.order.is_part_of_deploy(), stack.step.has_ended()) {
            (false, _) => State::Blocked,
            (true, false) => State::Working,
            (true, true) => State::Failed,
        };
        (state, Cause::Restore.with(service_reason(view, service)?))
    } else if service.stopped.is_some() {
        (State::Stopped, Cause::Stopped.with("the service is stopped, so the change is not running"))
    } else if service.paused.is_some() && (slots.is_complete() || service.spec.mode.is_job()) {
        (State::Paused, Cause::Paused.with("paused; changes take effect when it is unpaused"))
    } else if service.paused.is_some() {
        (State::Stopped, Cause::Paused.with("the service is paused, so the change is not running"))
    } else if service.spec.schedule.is_some() {
        let next = schedule::next_run(service, now).map_or("suspended".to_owned(), WallTime::rfc3339);
        (State::Scheduled, format!("scheduled, next run: {next}").into())
    } else {
        return None;
    };
    Some((state, Some(reason)))
}

fn failed(view: &View, service: &Service, slots: &Slots, since: Option<u64>) -> Option<Reason> {
    if let Some(status) = failure::paused_update(service) {
        // Its tasks have recovered, which makes no success of the change that paused it.
        if since.is_none() && slots.is_complete() {
            return None;
        }
        let what = if status.state == UpdateState::Paused { "update" } else { "rollback" };
        let reason = failure::of_update(status, failure::last_failure(view, service));
        return Some(reason.reworded(|text| format!("service {what} paused: {text}")));
    }
    if let Some(reason) = failure::permanent_failure(view, service) {
        let runs_on = slots.open.iter().any(|task| task.status.state == TaskState::Running);
        let verdict = if runs_on { "is not ready" } else { "cannot run" };
        return Some(reason.reworded(|text| format!("the service {verdict}: {text}")));
    }
    let crash = || Some(failure::crash(view, service, slots, since?)?.failure());
    failure::of_job(slots).filter(|_| service.spec.mode.is_job()).or_else(crash)
}

pub(super) fn canaries_wait(service: &Service) -> bool {
    service.canaries().is_some() && service.update_status.as_ref().is_some_and(|status| status.canary_since.is_some())
}

fn has_live_tasks(view: &View, service: &Service) -> bool {
    let is_live = |task: &Task| task.occupies_node() && task.node.is_some_and(|node| !view.is_node_lost(node));
    view.tasks_of_service(service.id).any(|task| is_live(task))
}

/// What is left of the time for which the newest task has to stay up. `None` once it is over.
fn watch_left(view: &View, service: &Service, slots: &Slots, now: WallTime) -> Option<Duration> {
    let running = || slots.done.iter().filter(|task| !task.status.state.is_terminal());
    running().next()?;
    let monitor = service.update_config().monitor;
    let status = service.update_status.as_ref();
    // A task that crashes after 12 s must not pass by staying up for 5 s.
    let crashed = view.tasks_of_service(service.id).filter(|task| has_failed(task) && is_current(view, service, task));
    let lifetimes = crashed.filter_map(|task| task.lifetime());
    let longest = lifetimes.filter(|time| *time <= CRASH_MEMORY).max().unwrap_or_default();
    let left = |task: &Arc<Task>| {
        let up_since = task.up_since?;
        // The leader has watched it, on the clock that stamped it.
        if task.restarts.total == 0
            && status.and_then(|status| status.completed).is_some_and(|end| end >= up_since + monitor)
        {
            return None;
        }
        let period = if task.restarts.total > 0 { monitor + longest } else { monitor };
        // More than the whole period is left only by a clock that is behind the leaders' time.
        Some((up_since + period).since(now)).filter(|left| !left.is_zero() && *left <= period + monitor)
    };
    let is_updating = status.is_some_and(|it| matches!(it.state, UpdateState::Updating | UpdateState::RollbackStarted));
    running().filter_map(left).max().or(is_updating.then_some(Duration::ZERO))
}

/// For a service that lacks tasks of its present version.
fn activity(view: &View, service: &Service, slots: &Slots, now: WallTime) -> State {
    let is_at_work = |task: &Task| task.status.state >= TaskState::Assigned && down_node(view, task).is_none();
    if slots.open.iter().any(|task| is_at_work(task)) {
        let is_first_run = |task: &Arc<Task>| slots.must_complete && task.is_up() && task.restarts.total == 0;
        let is_late = || overdue(view, service, replicas(view, service).0, now).is_some();
        let is_failing = slots.open.iter().all(|task| task.restarts.total > 0) || is_late();
        return if is_failing && !slots.open.iter().any(is_first_run) { State::Failing } else { State::Working };
    }
    // The leader has yet to act, or a node to finish with a task of the earlier version.
    let is_held = !slots.open.is_empty() || !slots.given_up.is_empty() || service_reason(view, service).is_some();
    if is_held && !plan::is_pulling(view, service) { State::Blocked } else { State::Working }
}

/// Why the service is not complete.
fn obstacle(view: &View, service: &Service, slots: &Slots, now: WallTime) -> Reason {
    let is_gated = || release::awaited(view, service).is_some() || dependency::gate(view, service).is_err();
    let of_task = |task: &Arc<Task>| match task.status.state {
        _ if down_node(view, task).is_some() => Some(Cause::NodeDown),
        TaskState::Running if !task.is_up() => Some(Cause::NotReady),
        _ if task.restarts.total > 0 => Some(failure::last_failure(view, service)?.status.cause),
        _ => Some(task.status.cause).filter(|cause| !cause.is_other()),
    };
    let cause = if held_back(view, service).is_some() {
        Cause::MinAvailable
    } else if slots.done.is_empty() && is_gated() {
        Cause::Dependency
    } else {
        slots.open.iter().find_map(of_task).unwrap_or_default()
    };
    if slots.must_complete && slots.open.iter().any(|task| task.is_up()) {
        return cause.with("it has not completed yet");
    }
    cause.with(reasons(view, service, now))
}

fn describe(view: &View, service: &Service, slots: &Slots, now: WallTime) -> Vec<SlotProgress> {
    let mut open: Vec<&Arc<Task>> = slots.open.iter().collect();
    open.sort_by_key(|task| task.status.state);
    let is_project = service.spec.compose.is_some();
    let of_slot = |task: &Arc<Task>| {
        let reason = match task.status.state {
            // These are steps of every start, and would be the last line of a slow one.
            TaskState::Assigned | TaskState::Ready if is_project => None,
            TaskState::Starting if is_project => {
                task.status.container.as_ref().filter(|it| it.pid != 0).map(|_| task.status.message.clone())
            }
            TaskState::Accepted | TaskState::Preparing | TaskState::Starting if down_node(view, task).is_none() => {
                task.status.reason().map(|reason| reason.text)
            }
            _ => waiting_reason(view, task, now),
        };
        SlotProgress {
            name: match task.node.filter(|_| task.slot == 0) {
                Some(node) => view.node_name(node),
                None => format!("{}/{}", task.slot, slots.wanted),
            },
            state: task.status.state.as_str().to_owned(),
            reason: reason.unwrap_or_default(),
        }
    };
    open.into_iter().take(SLOTS_MAX).map(of_slot).collect()
}

fn update_note(view: &View, service: &Service, slots: &Slots, since: Option<u64>) -> Option<String> {
    if let Some(status) = failure::automatic_rollback(service, since) {
        return Some(format!("service rollback: {}", failure::of_update(status, None)));
    }
    service.update_status.as_ref().filter(|status| status.state == UpdateState::Updating && !slots.is_complete())?;
    service_reason(view, service)
}

/// The task that has ended last since the change, or else one that does not become ready.
fn suspect(view: &View, service: &Service, since: Option<u64>) -> Option<Suspect> {
    let rank = |task: &Task| match task.status.state {
        TaskState::Failed | TaskState::Complete if !service.spec.has_succeeded(task) => {
            let is_news = since.is_some_and(|since| task.ended_index > since) || is_current(view, service, task);
            is_news.then_some((1, task.ended_index))
        }
        TaskState::Starting | TaskState::Running if task.is_wanted() && !task.is_up() => {
            Some((0, task.meta.created.index))
        }
        _ => None,
    };
    let ranked = view.tasks_of_service(service.id).filter_map(|task| Some((rank(task)?, task)));
    let (_, task) = ranked.max_by_key(|(rank, _)| *rank)?;
    Some(Suspect::of(task))
}

/// A service has fewer replicas than it should, of whichever version.
pub(in super::super) struct Shortfall {
    /// Since when replicas have been missing that are not just starting.
    pub late_since: Option<WallTime>,
}

/// `None` if each slot serves or has completed. Not for jobs.
pub(in super::super) fn shortfall(view: &View, service: &Service, now: WallTime) -> Option<Shortfall> {
    let (up, wanted) = replicas(view, service);
    if up >= wanted || service.spec.mode.is_job() {
        return None;
    }
    let (completed, failed): (Vec<_>, Vec<_>) =
        ended_slots(view, service).into_iter().partition(|task| service.spec.has_succeeded(task));
    if up + completed.len() as u64 >= wanted {
        return None;
    }
    let failures = failed.iter().map(|task| task.ended.unwrap_or(now));
    let late_since = failures.chain(overdue(view, service, up, now)).chain(timed_out(view, service)).min();
    Some(Shortfall { late_since })
}

/// When the stack's newest release has given up waiting for the service.
fn timed_out(view: &View, service: &Service) -> Option<WallTime> {
    let stack = view.stack_by_name(stack_of(&service.spec.labels)?)?;
    let release = stack.revisions.first()?.release.as_ref()?;
    let failure = release.failure.as_ref()?;
    release.ended.filter(|_| failure.service == service.spec.name && failure.reason.cause == Cause::Timeout)
}
