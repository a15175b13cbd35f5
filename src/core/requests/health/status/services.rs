//! The verdict on a service.

use super::super::progress::{ServiceProgress, State, Verdict};
use super::super::replicas;
use super::{Judge, Status, Tone};
use crate::model::{RunState, Service, TaskState, UpdateState};
use crate::plan::{is_current, service_reason};
use crate::store::View;
use crate::{WallTime, schedule};

impl Judge {
    /// `progress` is that of the service as it stands, without a change in mind.
    pub fn service(&self, view: &View, service: &Service, progress: &ServiceProgress, now: WallTime) -> Status {
        self.settle(of_progress(view, service, progress, now), self.services.get(&service.id))
    }

    /// The ID of the task whose log is most likely to say what is wrong. A task of an earlier version never is.
    pub fn suspect(&self, view: &View, service: &Service, progress: &ServiceProgress) -> Option<String> {
        if let Some(suspect) = &progress.suspect {
            return Some(suspect.id.clone());
        }
        // A task that runs may still fail its requests, or be about to crash again.
        self.services.get(&service.id).filter(|problem| problem.tone == Tone::Bad)?;
        let current = view.tasks_of_service(service.id).filter(|task| is_current(view, service, task));
        let started = current.filter(|task| matches!(task.status.state, TaskState::Running | TaskState::Failed));
        let last = started.max_by_key(|task| (task.status.state == TaskState::Failed, task.meta.created.index))?;
        Some(last.id.to_string())
    }
}

fn of_progress(view: &View, service: &Service, progress: &ServiceProgress, now: WallTime) -> Status {
    let (up, _) = replicas(view, service);
    let update = service.update_status.as_ref().map(|status| status.state);
    let short = || if up > 0 { Tone::Warn.labelled("degraded") } else { Tone::Bad.labelled("down") };
    let under_way = |otherwise: &str| {
        Tone::Info.labelled(match update {
            _ if view.holder(service.id).is_some() => "restoring",
            Some(UpdateState::RollbackStarted) => "rolling back",
            Some(UpdateState::Updating) if service.canaries().is_some() => "canary",
            Some(UpdateState::Updating) => "updating",
            _ => otherwise,
        })
    };
    let is_update_paused = matches!(update, Some(UpdateState::Paused | UpdateState::RollbackPaused));
    let status = match progress.state {
        State::Working | State::Blocked if progress.is_late && view.holder(service.id).is_none() => short(),
        State::Working => under_way(if up > 0 && progress.is_job { "running" } else { "starting" }),
        State::Blocked => under_way("waiting"),
        State::Failing if progress.is_job => Tone::Warn.labelled("failing"),
        State::Failing => short(),
        State::Watching | State::Ready | State::RolledBack if let Some(fault) = &progress.route_fault => {
            return Tone::Bad.labelled("unreachable").because(&fault.text);
        }
        State::Watching => under_way("starting"),
        State::Ready | State::RolledBack => Tone::Ok.labelled("healthy"),
        State::Failed if up > 0 && is_update_paused => Tone::Warn.labelled("update paused"),
        State::Failed if up > 0 => short(),
        State::Failed => Tone::Bad.labelled("failed"),
        State::Scheduled => return of_schedule(service, now),
        State::Idle if service.is_asleep() => {
            return Tone::Neutral.labelled("asleep").because("the next request to one of its routes starts a task");
        }
        State::Idle => Tone::Neutral.labelled("no replicas"),
        State::Canary => Tone::Info.labelled("canary"),
        State::Completed => Tone::Neutral.labelled("completed"),
        State::Stopped if service.stopped.is_some() => Tone::Neutral.labelled("stopped"),
        State::Paused | State::Stopped => Tone::Neutral.labelled("paused"),
    };
    let obstacle = progress.reason.as_ref().filter(|_| progress.state.verdict() < Verdict::Live);
    let reason = service_reason(view, service).or_else(|| Some(obstacle?.text.clone()));
    status.because(reason.unwrap_or_default())
}

fn of_schedule(service: &Service, now: WallTime) -> Status {
    match service.runs.ended.first() {
        _ if !service.runs.active.is_empty() => Tone::Info.labelled("running"),
        Some(last) if last.state == RunState::Failed => Tone::Warn.labelled("failed").because(&last.error),
        _ if schedule::next_run(service, now).is_some() => Tone::Neutral.labelled("scheduled"),
        _ => Tone::Neutral.labelled("suspended"),
    }
}
