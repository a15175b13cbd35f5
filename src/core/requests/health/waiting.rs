//! Counts a service's waiting tasks by reason, from a fixed set, so that a reason can be the value of a metric's label.
//! [`waiting_reason`](crate::plan::waiting_reason) gives the full text.

use super::down_node;
use crate::dependency::gate;
use crate::dispatch::conditions::has_dead_ports;
use crate::model::{Service, Task, TaskState};
use crate::store::View;
use crate::{Cause, WallTime};
use std::collections::BTreeMap;

/// Every reason that [`waiting_tasks`] can return.
pub const WAITING_REASONS: [&str; 17] = [
    "dependency",
    "allocation",
    "scheduling",
    "volume",
    "resources",
    "ports",
    "constraints",
    "no_node",
    "node_down",
    "preparing",
    "restart_delay",
    "predecessor",
    "paused",
    "starting",
    "not_ready",
    "network",
    "exited",
];

/// The number of wanted tasks that are not up, by reason.
pub fn waiting_tasks(view: &View, service: &Service, now: WallTime) -> BTreeMap<&'static str, u64> {
    let is_gated = gate(view, service).is_err();
    let mut counts = BTreeMap::new();
    for task in view.tasks_of_service(service.id).filter(|task| task.is_wanted()) {
        if let Some(reason) = reason(view, task, is_gated, now) {
            *counts.entry(reason).or_default() += 1;
        }
    }
    counts
}

fn reason(view: &View, task: &Task, is_gated: bool, now: WallTime) -> Option<&'static str> {
    Some(match task.status.state {
        state if state.is_terminal() && task.job_iteration.is_some() => return None,
        _ if down_node(view, task).is_some() => "node_down",
        TaskState::New if is_gated || !task.spec.network_of.is_empty() => "dependency",
        TaskState::New => "allocation",
        TaskState::Pending => match task.status.cause {
            Cause::Volume => "volume",
            Cause::Resources => "resources",
            Cause::Ports => "ports",
            Cause::Constraints => "constraints",
            Cause::NoNode => "no_node",
            _ => "scheduling",
        },
        TaskState::Assigned | TaskState::Accepted | TaskState::Preparing => "preparing",
        TaskState::Ready if task.paused => "paused",
        TaskState::Ready if task.start_after.is_some_and(|due| due > now) => "restart_delay",
        TaskState::Ready if task.desired < TaskState::Running => "predecessor",
        TaskState::Ready | TaskState::Starting => "starting",
        TaskState::Running if !task.is_up() => "not_ready",
        TaskState::Running if has_dead_ports(view, task) => "network",
        TaskState::Complete | TaskState::Shutdown | TaskState::Failed | TaskState::Rejected => "exited",
        TaskState::Running | TaskState::Remove | TaskState::Orphaned => return None,
    })
}
