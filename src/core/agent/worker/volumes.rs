//! A task does not start on a local named volume while another one that mounts it is still stopping.
//!
//! The leader keeps this order within a slot. Only the node can keep it across services, as when a stack is removed
//! and deployed again, and for a task that the leader gave up while the node was cut off.

use super::{Effects, Managed, Phase, Worker};
use crate::model::{Task, TaskState};
use crate::{Mono, TaskId, WallTime, spec};

/// Whether the task was being started on a new volume. It names no copy that the node could check, so a second start
/// would not notice that the volume has been lost or moved since. Its successor is assigned with the recorded copy.
pub(super) fn may_have_written_unchecked(task: &Task) -> bool {
    task.status.state == TaskState::Starting && spec::stamped_volumes(task).values().any(Option::is_none)
}

impl Managed {
    /// Its container may still run, and is to end.
    fn is_stopping(&self) -> bool {
        match self.phase {
            Phase::Draining { .. } | Phase::Stopping => true,
            Phase::Starting | Phase::Running => self.dropped || !self.task.is_wanted(),
            Phase::Preparing | Phase::Prepared | Phase::Ended | Phase::Cleaning => false,
        }
    }
}

impl Worker {
    /// Starts the prepared tasks that have mounts. Runs after an input has been taken whole, so that it sees every
    /// task that the same assignment stops.
    pub(super) fn start_with_mounts(&mut self, now: Mono, wall: WallTime, out: &mut Effects) {
        let is_due = |managed: &Managed| {
            managed.phase == Phase::Prepared && managed.task.desired == TaskState::Running && managed.may_start(now)
        };
        let due = self.tasks.iter().filter(|(_, managed)| is_due(managed));
        let due: Vec<(TaskId, Option<String>)> = due.map(|(id, managed)| (*id, self.blocker(managed))).collect();
        for (id, blocker) in due {
            match blocker {
                None => self.start(wall, id, out),
                Some(reason) if self.tasks.get(&id).is_some_and(|managed| managed.status.err == reason) => {}
                Some(reason) => self.report(wall, id, TaskState::Ready, "ready", reason, out),
            }
        }
    }

    fn blocker(&self, waiting: &Managed) -> Option<String> {
        let mounted = spec::local_volumes(&waiting.task);
        self.tasks.values().filter(|other| other.is_stopping()).find_map(|other| {
            let theirs = spec::local_volumes(&other.task);
            let shared = mounted.iter().find(|volume| theirs.iter().any(|their| their.id == volume.id))?;
            Some(format!("waiting for {} to stop, which uses volume {}", other.task.name(), shared.name))
        })
    }
}
