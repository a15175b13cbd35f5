//! Slots in which nothing is tried any more, in words: what a person looks for who sees fewer tasks than were asked for,
//! or older ones.

use super::global::wants_task;
use super::job::{is_done, is_job};
use super::restart::{is_finished, may_restart, policy};
use super::slots::{Slot, SlotKey, slots};
use super::update::is_under_way;
use super::version::is_current;
use crate::model::{RestartCondition, RestartPolicy, Service, ServiceMode, ServiceRole, Task, TaskState};
use crate::store::View;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The last task of the slot, where it is what the service asks for now and ended for good.
pub(super) fn ended_for_good<'a>(view: &View, service: &Service, slot: &'a Slot) -> Option<&'a Arc<Task>> {
    slot.newest().filter(|newest| {
        !newest.is_wanted() && is_current(view, service, newest) && !may_restart(&policy(view, service, newest), newest)
    })
}

/// It keeps an older task up: of the new spec none stayed up.
pub(super) fn stays_behind<'a>(view: &View, service: &Service, slot: &'a Slot) -> Option<&'a Arc<Task>> {
    let is_old = slot.has_wanted() && slot.wanted().all(|task| !is_current(view, service, task));
    ended_for_good(view, service, slot).filter(|_| is_old)
}

/// Slots whose tasks are of the version before, though the update is over.
pub(super) fn left_behind(view: &View, service: &Service, slots: &BTreeMap<SlotKey, Slot>) -> Option<String> {
    let ended: Vec<&Arc<Task>> = slots.values().filter_map(|slot| stays_behind(view, service, slot)).collect();
    let (behind, stay) = (ended.len(), if ended.len() == 1 { "stays" } else { "stay" });
    let why = why(view, service, &ended);
    (behind > 0).then(|| format!("{behind} of {} slots {stay} on the previous version: {why}", slots.len()))
}

/// As [`left_behind`], for a service as it is stored.
pub fn slots_left_behind(view: &View, service: &Service) -> Option<String> {
    left_behind(view, service, &slots(view, service))
}

/// The last task of each slot in which nothing runs and nothing will. A job's completed slots are left out.
pub fn ended_slots(view: &View, service: &Service) -> Vec<Arc<Task>> {
    last_tasks(view, service, &slots(view, service)).into_iter().cloned().collect()
}

/// Whether the service is a server, and its present version has ended for good in some slot.
pub fn is_stopped_server(view: &View, service: &Service) -> bool {
    service.spec.role() == Some(ServiceRole::Server)
        && ended_slots(view, service).iter().any(|task| is_current(view, service, task))
}

/// Whether a deploy should start the service again, as `compose up` would: it is a server or has run like one, and has
/// ended for good in some slot.
pub fn has_quit(view: &View, service: &Service) -> bool {
    let watch = service.spec.update.clone().unwrap_or_default().monitor;
    let is_undeclared = service.spec.role() == Some(ServiceRole::Undeclared);
    let has_quit = |task: &Arc<Task>| is_current(view, service, task) && task.has_quit_serving(watch);
    is_stopped_server(view, service) || is_undeclared && ended_slots(view, service).iter().any(has_quit)
}

fn last_tasks<'a>(view: &View, service: &Service, slots: &'a BTreeMap<SlotKey, Slot>) -> Vec<&'a Arc<Task>> {
    let belongs = |key: SlotKey| match key {
        SlotKey::Number(_) => true,
        SlotKey::Pod(..) => !super::sidecars::has_ended(view, key),
        SlotKey::Node(id) => view.node(id).is_some_and(|node| wants_task(service, node)),
    };
    let over = slots.iter().filter(|(key, slot)| belongs(**key) && is_finished(view, service, slot) && !is_done(slot));
    let ended = over.filter_map(|(_, slot)| slot.newest());
    // An update replaces what it has not come to.
    let ended = ended.filter(|task| !is_under_way(service) || is_current(view, service, task));
    ended.collect()
}

/// Slots in which nothing runs and nothing will.
pub(super) fn given_up(view: &View, service: &Service) -> Option<String> {
    let slots = slots(view, service);
    let expected = match service.spec.mode {
        ServiceMode::Replicated { .. } => view.wanted_replicas(service).unwrap_or(0),
        ServiceMode::ReplicatedJob { total_completions, .. } => total_completions,
        ServiceMode::Global | ServiceMode::GlobalJob => slots.len() as u64,
    };
    let ended = last_tasks(view, service, &slots);
    if ended.is_empty() {
        return None;
    }
    let what = if is_job(service) { "runs" } else { "slots" };
    let is_server = service.spec.role() == Some(ServiceRole::Server);
    let how = match !is_server && ended.iter().all(|task| task.status.state == TaskState::Complete) {
        true if ended.len() == 1 => "has finished",
        true => "have finished",
        false => "will not be restarted",
    };
    let (count, why, name) = (ended.len(), why(view, service, &ended), &service.spec.name);
    let fact = format!("{count} of {expected} {what} {how}: {why}");
    // A trial is gone by the time that a user reads this.
    let origin = crate::model::stack_of(&service.spec.labels).and_then(|stack| view.data_origin(stack));
    if origin.is_some_and(|origin| origin.is_trial) {
        return Some(fact);
    }
    Some(format!("{fact}; run \"swarm service update --force {name}\" to start again"))
}

/// Why none of the tasks is followed by another, and the last error among them.
fn why(view: &View, service: &Service, ended: &[&Arc<Task>]) -> String {
    let mut causes: BTreeMap<String, usize> = BTreeMap::new();
    for task in ended {
        *causes.entry(cause(&policy(view, service, task), task)).or_default() += 1;
    }
    let several = causes.len() > 1;
    let causes = causes.into_iter().map(|(cause, count)| if several { format!("{count} {cause}") } else { cause });
    let causes = causes.collect::<Vec<String>>().join(", ");
    let failed = ended.iter().filter(|task| !task.status.err.is_empty());
    let error = failed.max_by_key(|task| (task.ended, task.id)).map(|task| &task.status.err);
    error.map_or(causes.clone(), |error| format!("{causes}; last error: {error}"))
}

fn cause(policy: &RestartPolicy, task: &Task) -> String {
    let max = policy.max_attempts;
    match (policy.condition, task.status.state == TaskState::Complete) {
        (_, false) if task.cancelled.is_some() => "stopped before it had completed".to_owned(),
        (RestartCondition::None, true) => "completed, with restart condition none".to_owned(),
        (RestartCondition::None, false) => "failed, with restart condition none".to_owned(),
        (RestartCondition::OnFailure, true) => "completed, with restart condition on-failure".to_owned(),
        (RestartCondition::OnFailure, false) if task.is_failed_script() => {
            "its first run failed, and its file sets no \"restart\"".to_owned()
        }
        (RestartCondition::OnFailure | RestartCondition::Any, _) if policy.window.is_zero() => {
            format!("restart attempts exhausted ({} of {max})", task.restarts.total)
        }
        (RestartCondition::OnFailure | RestartCondition::Any, _) => {
            format!("restart attempts exhausted ({max} within {} s)", policy.window.as_secs_f64())
        }
    }
}
