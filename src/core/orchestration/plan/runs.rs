//! Runs of scheduled jobs: when one has ended, and what becomes of its tasks. `job` and `restart` plan each active run
//! as they plan an unscheduled job.

use super::Plan;
use super::global::wants_task;
use super::job::{is_complete, is_done};
use super::restart::is_finished;
use super::slots::{Slot, SlotKey, slots};
use super::task::desire;
use super::version::is_current;
use crate::WallTime;
use crate::model::*;
use crate::schedule::Edit;
use crate::store::View;
use std::time::Duration;

/// A run of a global job waits this long for a node that is down, and then fails.
const NODE_TIMEOUT: Duration = Duration::from_secs(60);

/// Ends the runs that are over, then starts what is due.
pub(super) fn advance(view: &View, service: &Service, now: WallTime, plan: &mut Plan) {
    let Some(schedule) = &service.spec.schedule else { return };
    let mut edit = Edit::of(service);
    for run in &service.runs.active {
        match outcome(view, &service.at_iteration(run.iteration), now, plan) {
            Some(Ok(())) => edit.end(run.iteration, RunState::Succeeded, String::new(), now),
            Some(Err(error)) => edit.end(run.iteration, RunState::Failed, error, now),
            None => {}
        }
    }
    // A preview's job would repeat production's work, such as its invoices, with the same keys.
    if !schedule.in_previews && stack_of(&service.spec.labels).is_some_and(|stack| view.is_disposable(stack)) {
        edit.switch_off();
    } else if let Some(next) = (!view.is_drill()).then(|| edit.advance(schedule, now)).flatten() {
        plan.wake(next);
    }
    plan.add(edit.change().into_iter().collect());
}

/// The result of the job's iteration; `None` while it goes on.
fn outcome(view: &View, service: &Service, now: WallTime, plan: &mut Plan) -> Option<Result<(), String>> {
    let slots = slots(view, service);
    let mut errors = Vec::new();
    for (key, slot) in slots.iter().filter(|(_, slot)| !is_done(slot)) {
        let node = match key {
            SlotKey::Node(id) => view.node(*id),
            SlotKey::Number(_) | SlotKey::Pod(..) => None,
        };
        match node.filter(|node| node.status.state == NodeState::Down) {
            _ if !slot.has_wanted() => errors.extend(slot.newest().map(|task| error_of(view, task))),
            Some(node) if node.status.since + NODE_TIMEOUT <= now => {
                errors.push(format!("node {} is down", node.display_name()));
            }
            down => {
                down.into_iter().for_each(|node| plan.wake(node.status.since + NODE_TIMEOUT));
                return None;
            }
        }
    }
    let is_over = |slot: &Slot| is_done(slot) || is_finished(view, service, slot);
    let is_whole = match service.spec.mode {
        ServiceMode::ReplicatedJob { total_completions, .. } => {
            slots.values().filter(|slot| is_over(slot)).count() as u64 >= total_completions
        }
        ServiceMode::GlobalJob | ServiceMode::Global | ServiceMode::Replicated { .. } => {
            let mut nodes = view.nodes().filter(|node| wants_task(service, node));
            nodes.all(|node| slots.get(&SlotKey::Node(node.id)).is_some_and(is_over))
        }
    };
    is_whole.then(|| match errors.as_slice() {
        [] if slots.is_empty() && service.is_suspended() => Err("the job was scaled to 0".to_owned()),
        [] if slots.is_empty() => Err("no available node matches its constraints and platform".to_owned()),
        [] => Ok(()),
        [only] => Err(only.clone()),
        [first, ..] => Err(format!("{} of {} tasks failed, the first with: {first}", errors.len(), slots.len())),
    })
}

fn error_of(view: &View, task: &Task) -> String {
    let error = if task.status.err.is_empty() { "the task was stopped" } else { &task.status.err };
    task.node.map_or_else(|| error.to_owned(), |node| format!("{error} on {}", view.node_name(node)))
}

/// Stops the tasks of ended runs and removes those of old ones, which keep their logs until then. In an active run,
/// removes outdated tasks that still wait: the update may be what lets them start.
pub(super) fn retire(view: &View, service: &Service, plan: &mut Plan) {
    let limit = view.cluster().map_or(ClusterSpec::default().task_history_limit, |c| c.spec.task_history_limit);
    let kept = || service.runs.ended.iter().take(usize::try_from(limit).unwrap_or(usize::MAX).max(1));
    for task in view.tasks_of_service(service.id).filter(|task| task.desired < TaskState::Remove) {
        let desired = if service.is_active_iteration(task.job_iteration) {
            let waits =
                task.is_wanted() && (task.status.state < TaskState::Assigned || task.desired < TaskState::Running);
            (waits && !is_current(view, service, task)).then_some(TaskState::Remove)
        } else if kept().any(|run| Some(run.iteration) == task.job_iteration) {
            task.is_wanted().then_some(if is_complete(task) { TaskState::Complete } else { TaskState::Shutdown })
        } else {
            Some(TaskState::Remove)
        };
        plan.add(desired.map(|desired| desire(task, desired)).into_iter().collect());
        if desired.is_some() && plan.is_full() {
            return;
        }
    }
}
