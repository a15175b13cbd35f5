//! Tells how far a service has got that was just started, for a controller that waits for it.

use super::services::{overdue, permanent_failure, reasons};
use super::{down_node, is_serving, replicas};
use crate::WallTime;
use crate::dependency::release;
use crate::model::{Service, Task, TaskState, UpdateConfig};
use crate::plan::ended_slots;
use crate::store::View;

/// Ordered by how long it is worth waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Readiness {
    /// It will not run unless somebody changes something.
    Failed,
    /// No node is at work on it: it waits for a dependency, a volume or room.
    Blocked,
    /// Its tasks fail or are late, which may pass once another service is ready.
    Failing,
    Starting,
}

/// `None` once the service runs, or has completed if it is meant to. Otherwise with the reason.
pub fn readiness(view: &View, service: &Service, now: WallTime) -> Option<(Readiness, String)> {
    if service.spec.schedule.is_some() || service.stopped.is_some() {
        return None;
    }
    if let Some(why) = permanent_failure(view, service) {
        return Some((Readiness::Failed, why));
    }
    let tasks = || view.tasks_of_service(service.id).filter(|task| task.is_wanted());
    let (up, wanted) = replicas(view, service);
    if service.spec.mode.is_job() || service.spec.runs_with_release() || release::is_awaited(view, service) {
        if release::has_completed(view, service) {
            return None;
        } else if release::has_failed(view, service) {
            return Some((Readiness::Failed, reasons(view, service, now)));
        } else if tasks().any(|task| is_serving(view, task) && task.restarts.total == 0) {
            return Some((Readiness::Starting, "it has not completed yet".to_owned()));
        }
    } else {
        let done = ended_slots(view, service).iter().filter(|task| service.spec.has_succeeded(task)).count() as u64;
        if up + done >= wanted && (wanted > 0 || !service.spec.mode.is_global()) && service.paused.is_none() {
            // As in an update, a task counts once it has stayed up for the monitor time.
            let monitor = service.spec.update.as_ref().map_or(UpdateConfig::default().monitor, |it| it.monitor);
            let new = tasks().filter(|task| task.up_since.is_some_and(|since| now.since(since) < monitor));
            let readiness =
                if new.map(|task| task.restarts.total).min()? > 0 { Readiness::Failing } else { Readiness::Starting };
            return Some((readiness, "it has only just started".to_owned()));
        }
    }
    let is_at_work = |task: &Task| task.status.state >= TaskState::Assigned && down_node(view, task).is_none();
    let readiness = match tasks().any(|task| is_at_work(task) && (!is_serving(view, task) || task.is_one_shot())) {
        true if overdue(view, service, up, now).is_some() || tasks().all(|task| task.restarts.total > 0) => {
            Readiness::Failing
        }
        true => Readiness::Starting,
        false => Readiness::Blocked,
    };
    Some((readiness, reasons(view, service, now)))
}
