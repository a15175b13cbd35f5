//! How far an update or a rollback has come.

use super::{Rollout, RolloutStep, TaskPhase, Tone, phase};
use crate::model::{Service, UpdateState};
use crate::plan::{is_current, update_message};
use crate::store::View;
use crate::{TaskId, WallTime};
use std::collections::BTreeMap;

/// `None` unless a rollout is under way or has paused.
pub fn rollout(service: &Service, now: WallTime) -> Option<Rollout> {
    let update = service.update_status.as_ref()?;
    let can_promote = update.state == UpdateState::Updating && service.canaries().is_some();
    let status = match update.state {
        UpdateState::Paused => Tone::Bad.labelled("update paused"),
        UpdateState::RollbackPaused => Tone::Bad.labelled("rollback paused"),
        UpdateState::RollbackStarted => Tone::Warn.labelled("rolling back"),
        UpdateState::Updating if can_promote && update.canary_since.is_some() => {
            Tone::Info.labelled("canary awaits promotion")
        }
        UpdateState::Updating if can_promote => Tone::Info.labelled("starting the canary"),
        UpdateState::Updating => Tone::Info.labelled("updating"),
        UpdateState::Completed | UpdateState::RollbackCompleted => return None,
    };
    Some(Rollout {
        status: status.because(update_message(service, now).unwrap_or_default()),
        started_at: update.started.0,
        can_promote,
        can_roll_back: matches!(update.state, UpdateState::Updating | UpdateState::Paused),
    })
}

/// For each slot of the service, the task that shows how far `rollout` is there.
pub fn rollout_steps(view: &View, service: &Service, rollout: &Rollout) -> BTreeMap<TaskId, RolloutStep> {
    let mut by_slot = BTreeMap::new();
    for task in view.tasks_of_service(service.id) {
        let step = match (phase(view, task), is_current(view, service, task)) {
            (TaskPhase::Running, true) if task.is_up() => RolloutStep::Updated,
            (TaskPhase::Failed, true) if task.status.timestamp.0 >= rollout.started_at => RolloutStep::Failed,
            (TaskPhase::Waiting | TaskPhase::Running, true) => RolloutStep::Starting,
            (TaskPhase::Waiting | TaskPhase::Running, false) => RolloutStep::Old,
            _ => continue,
        };
        let slot = (task.slot, task.node.filter(|_| task.slot == 0));
        let shown = by_slot.entry(slot).or_insert((step, task.id));
        *shown = (step, task.id).min(*shown);
    }
    by_slot.into_values().map(|(step, task)| (task, step)).collect()
}
