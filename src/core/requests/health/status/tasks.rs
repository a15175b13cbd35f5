//! The verdict on a task.

use super::{Judge, Status, TaskPhase, Tone};
use crate::model::{Health, Task, TaskState};
use crate::store::View;

pub fn phase(view: &View, task: &Task) -> TaskPhase {
    match task.status.state {
        TaskState::Failed | TaskState::Rejected => TaskPhase::Failed,
        state if state.is_terminal() => TaskPhase::Ended,
        _ if task.node.is_some_and(|node| view.is_node_lost(node)) => TaskPhase::Lost,
        _ if !task.is_wanted() => TaskPhase::Stopping,
        TaskState::Running => TaskPhase::Running,
        _ => TaskPhase::Waiting,
    }
}

impl Judge {
    /// It has no reason, because each task has its own already.
    pub fn task(&self, view: &View, task: &Task) -> Status {
        let state = task.status.state;
        let health = task.status.container.as_ref().map(|container| container.health);
        let own = match phase(view, task) {
            TaskPhase::Failed => return Tone::Bad.labelled(state.as_str()),
            TaskPhase::Ended => return Tone::Neutral.labelled(state.as_str()),
            TaskPhase::Lost => Tone::Bad.labelled("lost"),
            TaskPhase::Stopping => Tone::Neutral.labelled("stopping"),
            TaskPhase::Running if health == Some(Health::Unhealthy) => Tone::Bad.labelled("unhealthy"),
            TaskPhase::Running if task.is_up() || task.job_iteration.is_some() => Tone::Ok.labelled("running"),
            TaskPhase::Running => Tone::Warn.labelled("not ready"),
            // Docker's state "ready" means prepared, and not started yet.
            TaskPhase::Waiting if state == TaskState::Ready => Tone::Warn.labelled("waiting"),
            TaskPhase::Waiting if state == TaskState::Pending => Tone::Warn.labelled("pending"),
            TaskPhase::Waiting => Tone::Info.labelled(state.as_str()),
        };
        self.settle(own, None)
    }
}
