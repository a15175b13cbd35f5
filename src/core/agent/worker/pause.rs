//! Tasks of a paused service: a running container is frozen, and one that has not started is held back.
//!
//! [`PauseState::Changing`] is reported, and so recorded, before the freezer is touched. A daemon that dies in between
//! therefore knows afterwards that it has to set the freezer again, whichever way is wanted by then.

use super::{Command, Effects, Managed, Phase, Worker};
use crate::model::PauseState;
use crate::{Cause, Mono, Reason, TaskId};
use std::time::Duration;

/// Between attempts, when the kernel could not freeze or thaw a container.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The state of [`Command::Freeze`] for one task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Freezing {
    #[default]
    Idle,
    InFlight,
    RetryAt(Mono),
}

fn state_of(paused: bool) -> PauseState {
    if paused { PauseState::Paused } else { PauseState::Unpaused }
}

impl Managed {
    fn set_pause(&mut self, pause: PauseState, out: &mut Effects) {
        self.status.pause = pause;
        if !self.dropped {
            out.statuses.push((self.task.id, self.status.clone()));
        }
    }
}

impl Worker {
    /// Brings every task to the pause state that is wanted.
    pub(super) fn follow_pauses(&mut self, now: Mono, out: &mut Effects) {
        for (id, managed) in &mut self.tasks {
            let frozen = managed.task.paused;
            if managed.status.pause == state_of(frozen) || managed.status.state.is_terminal() {
                continue;
            }
            match (managed.phase, managed.freezing) {
                (Phase::Preparing | Phase::Prepared, _) => managed.set_pause(state_of(frozen), out),
                (Phase::Running, Freezing::RetryAt(at)) if now < at => {
                    out.wake_at = Some(out.wake_at.map_or(at, |other| other.min(at)));
                }
                // A `post_start` command cannot be run in a frozen container.
                (Phase::Running, Freezing::Idle | Freezing::RetryAt(_)) if managed.hooked => {
                    managed.freezing = Freezing::InFlight;
                    managed.set_pause(PauseState::Changing, out);
                    out.commands.push(Command::Freeze { task: *id, frozen });
                }
                // Stopping a container thaws it.
                _ => {}
            }
        }
    }

    pub(super) fn frozen(&mut self, now: Mono, id: TaskId, frozen: bool, error: Option<String>, out: &mut Effects) {
        let Some(managed) = self.tasks.get_mut(&id).filter(|managed| managed.phase == Phase::Running) else { return };
        if let Some(error) = error {
            managed.freezing = Freezing::RetryAt(now + RETRY_INTERVAL);
            let verb = if frozen { "pause" } else { "unpause" };
            managed.status.set_reason(Cause::Freezer.with(format!("cannot {verb} the task: {error}")));
            managed.status.bound();
            return managed.set_pause(PauseState::Changing, out);
        }
        managed.freezing = Freezing::Idle;
        if managed.status.cause == Cause::Freezer {
            managed.status.set_reason(Reason::default());
        }
        managed.set_pause(state_of(frozen), out);
    }

    /// Whether the task's container runs and is not frozen, so that its probes mean something.
    pub fn may_probe(&self, id: TaskId) -> bool {
        self.tasks.get(&id).is_some_and(|it| it.phase == Phase::Running && it.status.pause == PauseState::Unpaused)
    }
}
