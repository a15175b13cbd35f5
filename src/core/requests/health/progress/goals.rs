//! What a command can wait for apart from running services: their end, their pause, and one run of a scheduled job.

use super::advance::step;
use super::{Advance, Finding, Judged, Progress, Verdict};
use crate::model::{NodeState, PauseState, RunState, Service, Task, TaskState};
use crate::plan::waiting_reason;
use crate::store::View;
use crate::warning::WarningCode;
use crate::{Cause, NodeId, Reason, WallTime};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Nodes named in one message at most.
const NAMED_MAX: usize = 10;

fn done() -> Judged {
    Judged { progress: Progress { verdict: Verdict::Done, ..Progress::default() }, ..Judged::default() }
}

fn failed(reason: Reason) -> Judged {
    let failures = vec![Finding { reason, ..Finding::default() }];
    Judged { progress: Progress { verdict: Verdict::Failed, failures, ..Progress::default() }, ..Judged::default() }
}

fn pending(reason: Reason, advance: Advance) -> Judged {
    let waiting = Some(Finding { reason, ..Finding::default() });
    Judged { progress: Progress { waiting, advance, ..Progress::default() }, ..Judged::default() }
}

/// Whether these tasks have ended, and none follows them. Their services may be gone.
pub fn ended<'a>(view: &View, tasks: impl Iterator<Item = &'a Arc<Task>>) -> Judged {
    // One that has exited and is still wanted may be restarted, unless it has completed a job.
    let has_ended = |task: &Task| {
        let is_completion = task.job_iteration.is_some() && task.status.state == TaskState::Complete;
        task.status.state.is_terminal() && (!task.is_wanted() || is_completion)
    };
    let left: Vec<&Arc<Task>> = tasks.filter(|task| !has_ended(task)).collect();
    let is_lost = |task: &&&Arc<Task>| task.node.is_some_and(|node| view.is_node_lost(node));
    match left.iter().find(|task| !is_lost(task)) {
        Some(task) => {
            let advance = Advance { mark: Advance::mark_of([left.len()]), ..Advance::default() };
            pending(format!("waiting for {} to end", task.name()).into(), advance)
        }
        None if left.is_empty() => done(),
        None => failed(Cause::NodeDown.with("tasks on a node that is down may still be running")),
    }
}

/// Whether the nodes have frozen all tasks of the service, or thawed them.
pub fn paused(view: &View, service: &Service, is_paused: bool) -> Judged {
    let name = &service.spec.name;
    let verb = if is_paused { "pause" } else { "unpause" };
    if service.paused.is_some() != is_paused {
        return failed(format!("the {verb} of {name} was undone by another request").into());
    }
    // Each node that has not confirmed, with the reason if one is known.
    let mut awaited: BTreeMap<NodeId, &str> = BTreeMap::new();
    // Nodes that are down, and have only tasks that the cluster has given up.
    let mut lost: BTreeMap<NodeId, &str> = BTreeMap::new();
    let mut unconfirmed = 0_usize;
    let is_down = |id: NodeId| view.node(id).is_none_or(|node| node.status.state == NodeState::Down);
    for task in view.tasks_of_service(service.id).filter(|task| task.status.state >= TaskState::Assigned) {
        let Some(node) = task.node.filter(|_| !task.status.state.is_terminal()) else { continue };
        let is_stopping = !task.is_wanted();
        // A task is thawed in order to stop, so a pause waits for its end.
        let has_confirmed = match is_paused {
            true => task.status.pause == PauseState::Paused && !is_stopping,
            false => task.status.pause == PauseState::Unpaused || is_stopping,
        };
        let reason = match (is_down(node), is_stopping) {
            _ if has_confirmed => continue,
            (true, true) => {
                lost.insert(node, "down");
                continue;
            }
            (true, false) => "down",
            (false, true) => "a task is stopping",
            (false, false) if task.status.pause == PauseState::Changing => &task.status.err,
            (false, false) => "",
        };
        unconfirmed += 1;
        let known = awaited.entry(node).or_default();
        *known = reason.max(known);
    }
    if awaited.is_empty() {
        let mut judged = done();
        if !lost.is_empty() {
            let text = format!("tasks of {name} that were replaced may still be running on {}", list(view, &lost));
            judged.warnings.insert(WarningCode::Incomplete.with(text));
        }
        return judged;
    }
    let text = format!("the {verb} of {name} is not confirmed by {}", list(view, &awaited));
    match awaited.keys().all(|node| is_down(*node)) {
        true => failed(Cause::NodeDown.with(text)),
        false => pending(text.into(), Advance { mark: Advance::mark_of([unconfirmed]), ..Advance::default() }),
    }
}

fn list(view: &View, nodes: &BTreeMap<NodeId, &str>) -> String {
    let named = nodes.iter().take(NAMED_MAX).map(|(node, reason)| match *reason {
        "" => view.node_name(*node),
        reason => format!("{} ({reason})", view.node_name(*node)),
    });
    let named = named.collect::<Vec<_>>().join(", ");
    match nodes.len() {
        1 => format!("node {named}"),
        count if count <= NAMED_MAX => format!("nodes {named}"),
        count => format!("nodes {named} and {} more", count - NAMED_MAX),
    }
}

/// Whether this run of a scheduled job has succeeded.
pub fn of_run(view: &View, job: &Service, iteration: u64, now: WallTime) -> Judged {
    let subject = format!("run {iteration} of {}", job.spec.name);
    let run = job.runs.active.iter().chain(&job.runs.ended).find(|run| run.iteration == iteration);
    let Some(run) = run else {
        return failed(format!("{subject} is no longer recorded, so its result is unknown").into());
    };
    match run.state {
        RunState::Succeeded => done(),
        RunState::Replaced => failed(format!("{subject} was replaced by a later run").into()),
        RunState::Failed => failed(Cause::JobFailed.with(format!("{subject} failed: {}", run.error))),
        RunState::Running => {
            let of_run = |task: &&Arc<Task>| task.job_iteration == Some(iteration) && task.is_wanted();
            let tasks = || view.tasks_of_service(job.id).filter(of_run);
            let is_busy = tasks().any(|task| matches!(task.status.state, TaskState::Starting | TaskState::Running));
            let reason = tasks().find_map(|task| waiting_reason(view, task, now));
            let advance =
                Advance { mark: Advance::mark_of(tasks().map(|task| step(task))), is_busy, ..Advance::default() };
            pending(reason.unwrap_or_else(|| "its tasks do not start".to_owned()).into(), advance)
        }
    }
}
