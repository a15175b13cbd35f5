//! What the daemon's log says about tasks, and the names behind the IDs in its fields.

use std::sync::{Mutex, PoisonError};
use swarm_core::fabric::FabricState;
use swarm_core::model::{Health, Task, TaskState, TaskStatus};
use tracing::{info, warn};

/// Workers have no store, but the network state names every node and this node's tasks.
static NETWORK: Mutex<Option<FabricState>> = Mutex::new(None);

pub(crate) fn learn_names(state: &FabricState) {
    *NETWORK.lock().unwrap_or_else(PoisonError::into_inner) = Some(state.clone());
}

/// The name for the value of a log field `node` or `task`, if that is a known ID.
pub fn name_of(field: &str, id: &str) -> Option<String> {
    let state = NETWORK.lock().unwrap_or_else(PoisonError::into_inner);
    match field {
        "node" => Some(state.as_ref()?.peers.get(&id.parse::<swarm_core::NodeId>().ok()?)?.name.clone()),
        "task" => Some(state.as_ref()?.endpoints.get(&id.parse::<swarm_core::TaskId>().ok()?)?.name.clone()),
        _ => None,
    }
}

/// Logs the step of a task on this node from its current status to `new`.
pub(crate) fn task_changed(task: &Task, new: &TaskStatus) {
    let (service, old) = (&task.service_name, &task.status);
    let ready = |status: &TaskStatus| status.container.as_ref().and_then(|container| container.ready);
    match new.state {
        TaskState::Running if old.state != new.state => {
            info!(service, task = task.name(), image = task.spec.container.image, "task started");
        }
        TaskState::Running if (ready(old), ready(new)) == (Some(true), Some(false)) => {
            warn!(service, task = task.name(), error = new.err, "task is no longer ready");
        }
        _ if old.state == new.state => {}
        TaskState::Complete => info!(service, task = task.name(), "task completed"),
        TaskState::Shutdown if old.state == TaskState::Running => {
            info!(service, task = task.name(), exit_code = exit_code(new), "task stopped");
        }
        TaskState::Failed | TaskState::Rejected => task_failed(task, new, None),
        _ => {}
    }
}

/// `node` is `None` for this one.
pub fn task_failed(task: &Task, status: &TaskStatus, node: Option<&str>) {
    let container = status.container.as_ref();
    let what = match container {
        Some(container) if container.oom_killed => "task ran out of memory",
        Some(container) if container.health == Health::Unhealthy => "task failed its health check",
        Some(container) if container.exit_code.is_some() => "task failed",
        Some(_) | None => "task could not start",
    };
    let limit = task.spec.resources.limit_memory_bytes;
    let memory_limit = container.filter(|container| container.oom_killed && limit > 0).map(|_| limit);
    let (service, exit_code) = (&task.service_name, exit_code(status));
    warn!(service, task = task.name(), node, exit_code, memory_limit, error = status.err, "{what}");
}

fn exit_code(status: &TaskStatus) -> Option<i32> {
    status.container.as_ref()?.exit_code
}
