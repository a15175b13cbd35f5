//! Why a task that is wanted does not run yet, in words a person can act on.
//!
//! What the managers or the agent found out stands in the task's status. The rest is read from the snapshot
//! when somebody asks, so that it is never out of date and costs no write. It decides nothing.

use super::absence::{Stay, stay};
use super::given_up::{given_up, left_behind};
use super::once;
use super::preflight;
use super::sidecars;
use super::slots::{SlotKey, slots};
use super::start::{Hold, hold};
use super::update::is_under_way;
use super::version::is_current;
use crate::dispatch::conditions::network_fault;
use crate::model::{Availability, Node, NodeState, Service, ServiceMode, Task, TaskState, UpdateState};
use crate::store::View;
use crate::{WallTime, volume};
use std::time::Duration;

/// Why `task` is not up though it is wanted; `None` when it is up and its node's network works, or is not
/// wanted to run.
pub fn waiting_reason(view: &View, task: &Task, now: WallTime) -> Option<String> {
    if !task.is_wanted() {
        return None;
    }
    if let Some(reason) = on_absent_node(view, task, now) {
        return Some(reason);
    }
    if task.is_up() {
        return network_fault(view, task);
    }
    let told = Some(task.status.err.clone()).filter(|err| !err.is_empty());
    let node = task.node.and_then(|id| view.node(id));
    told.or_else(|| match task.status.state {
        TaskState::New => Some("waiting for address allocation".to_owned()),
        TaskState::Pending => Some("waiting to be scheduled".to_owned()),
        TaskState::Assigned => Some(at_node(task, node, "to accept it")),
        TaskState::Ready if task.paused => Some("waiting for the service to be unpaused".to_owned()),
        TaskState::Ready if task.desired < TaskState::Running => held(view, task, now),
        TaskState::Ready => Some(at_node(task, node, "to start it")),
        TaskState::Accepted | TaskState::Preparing | TaskState::Starting => Some(at_work(task, node)),
        TaskState::Running => {
            sidecars::awaited(view, task).or(Some("running, but not yet healthy or ready".to_owned()))
        }
        // A job's is done.
        TaskState::Complete if task.job_iteration.is_some() => None,
        TaskState::Complete | TaskState::Shutdown | TaskState::Failed | TaskState::Rejected => {
            Some("exited; waiting for the orchestrator".to_owned())
        }
        TaskState::Remove | TaskState::Orphaned => None,
    })
}

/// Why a task on a node that is down has not been replaced.
fn on_absent_node(view: &View, task: &Task, now: WallTime) -> Option<String> {
    let node = task.node?;
    let down = || format!("node {} is down", view.node_name(node));
    Some(match stay(view, view.service(task.service)?, task)? {
        Stay::Volume(name) => volume::waiting_for(view, &name, node, "is down"),
        Stay::Never => format!("{}, and replace-after is never; drain or remove the node to replace this task", down()),
        // Its replacement could not start anywhere else.
        Stay::Until(_) if volume::host_anchor(view, task) == Some(node) => {
            format!("waiting for its host directory on {}, which is down", view.node_name(node))
        }
        Stay::Until(due) => format!("{}; this task is replaced in {}", down(), seconds(due.since(now))),
    })
}

fn name(node: &Node) -> String {
    node.display_name()
}

/// The next move is its node's.
fn at_node(task: &Task, node: Option<&std::sync::Arc<Node>>, what: &str) -> String {
    match (node, task.node) {
        (Some(node), _) => match node.status.state {
            NodeState::Ready => format!("waiting for node {} {what}", name(node)),
            NodeState::Down => format!("its node {} is down", name(node)),
            NodeState::Unknown => format!("its node {} has not connected yet", name(node)),
            NodeState::Disconnected => format!("its node {} is disconnected", name(node)),
        },
        (None, _) => "its node was removed".to_owned(),
    }
}

/// Its agent is at it and says how far it is; a node that is lost says nothing.
fn at_work(task: &Task, node: Option<&std::sync::Arc<Node>>) -> String {
    match node.map(|node| node.status.state) {
        Some(NodeState::Ready) if !task.status.message.is_empty() => task.status.message.clone(),
        Some(NodeState::Ready | NodeState::Down | NodeState::Unknown | NodeState::Disconnected) | None => {
            at_node(task, node, "to continue")
        }
    }
}

fn held(view: &View, task: &Task, now: WallTime) -> Option<String> {
    let service = view.service(task.service)?;
    let run = task.job_iteration.filter(|_| service.spec.schedule.is_some()).map(|run| service.at_iteration(run));
    let service = run.as_ref().unwrap_or(service);
    if let Some(other) = once::not_over(view, service, task) {
        return Some(until_over(view, other));
    }
    let slots = slots(view, service);
    let slot = slots.values().find(|slot| slot.tasks.iter().any(|other| other.id == task.id))?;
    let words = match hold(view, service, slot, task, now) {
        Some((until, Hold::Delay)) => format!("restarts in {}", seconds(until.since(now))),
        Some((until, Hold::Stopping(other))) => {
            let left = seconds(until.since(now));
            format!("waiting for {} to stop, at most {left}", other.name())
        }
        Some((_, Hold::Dependency(name))) => format!("waiting for service {name} to start again"),
        None => "prepared; waiting for the orchestrator".to_owned(),
    };
    Some(words)
}

/// It may run only once this one is over.
fn until_over(view: &View, other: &Task) -> String {
    let node = other.node.and_then(|id| view.node(id));
    match (node, crate::lease::task_over_after(other)) {
        (Some(node), _) if node.status.state == NodeState::Ready => {
            format!("waiting for {} on node {} to terminate", other.name(), name(node))
        }
        (_, Some(after)) => {
            let lost =
                node.map_or("its node was removed".to_owned(), |node| format!("node {} is unreachable", name(node)));
            format!(
                "waiting for {} to terminate: {lost}, and the task may keep running there for up to {} after that",
                other.name(),
                seconds(after)
            )
        }
        (_, None) => format!("waiting for {} to terminate", other.name()),
    }
}

/// Whole seconds, rounded up: never "in 0 s" for what is still to come.
fn seconds(time: Duration) -> String {
    format!("{} s", time.as_millis().div_ceil(1000))
}

/// Why `service` has fewer tasks than its user may expect, or stands still; `None` when neither is so.
pub fn service_reason(view: &View, service: &Service) -> Option<String> {
    if let Some(holder) = view.holder(service.id) {
        return Some(super::held::reason(holder));
    }
    if service.stopped.is_some() {
        return Some("stopped until \"swarm compose start\" or its next deploy".to_owned());
    }
    if service.paused.is_some() {
        return Some(format!("paused until \"swarm service unpause {}\"", service.spec.name));
    }
    if !service.endpoint.pending_reason.is_empty() {
        return Some(service.endpoint.pending_reason.clone());
    }
    if let Some(awaited) = crate::dependency::release::awaited(view, service).filter(|_| is_under_way(service)) {
        return Some(format!("the update is waiting for {}", awaited.reason));
    }
    if let Some(reason) = super::availability::held_back(view, service) {
        return Some(reason);
    }
    if let Some(status) = &service.update_status {
        match status.state {
            UpdateState::Paused | UpdateState::RollbackPaused => return Some(status.message.clone()),
            UpdateState::Updating if service.canaries().is_some() => return Some(status.message.clone()),
            UpdateState::Updating | UpdateState::RollbackStarted => {
                let outdated =
                    view.tasks_of_service(service.id).filter(|t| t.is_wanted() && !is_current(view, service, t));
                if let Some(reason) = outdated.into_iter().find_map(|old| preflight::waiting_for(view, service, old)) {
                    return Some(reason);
                }
            }
            UpdateState::Completed | UpdateState::RollbackCompleted => {
                if let Some(behind) = left_behind(view, service, &slots(view, service)) {
                    return Some(behind);
                }
            }
        }
    }
    if service.spec.schedule.is_some() {
        return crate::schedule::problem(service);
    }
    given_up(view, service).or_else(|| match service.spec.mode {
        ServiceMode::Global | ServiceMode::GlobalJob => nowhere(view, service),
        ServiceMode::Replicated { .. } | ServiceMode::ReplicatedJob { .. } => None,
    })
}

/// A global service has no task that could say that no node fits.
fn nowhere(view: &View, service: &Service) -> Option<String> {
    let placement = &service.spec.task.placement;
    let all = view.nodes().count();
    let fitting: Vec<_> = view.nodes().filter(|node| crate::constraint::fits(placement, node)).collect();
    if fitting.is_empty() {
        return Some(format!("no node fits: {all} do not match its constraints or platform"));
    }
    let takes = |node: &&&std::sync::Arc<Node>| {
        node.status.state == NodeState::Ready && node.spec.availability == Availability::Active
    };
    let has_task = slots(view, service).keys().any(|key| !matches!(key, SlotKey::Number(_)));
    let away = fitting.len();
    (!has_task && fitting.iter().filter(takes).count() == 0)
        .then(|| format!("no node fits: {away} that match are down, paused or drained"))
}
