//! The first wait before a task's stop signal: until no node sends it new connections. The leader confirms that
//! (`dispatch::removals`). The second wait, for its open connections, is in [`connections`](super::connections).

use super::{Command, Effects, Managed, Phase, Worker};
use crate::connections::DRAIN;
use crate::model::TaskState;
use crate::{Mono, TaskId, WallTime};
use std::collections::BTreeSet;
use std::time::Duration;

/// The wait for a confirmation. A leader change and a daemon restart fit in.
pub const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// While nodes are only slow, the wait goes on until this long after the leader last said so, up to [`SLOW_TIMEOUT`].
pub(super) const EXTENSION: Duration = Duration::from_secs(3);
pub(super) const SLOW_TIMEOUT: Duration = Duration::from_secs(30);

impl Managed {
    fn is_ending(&self) -> bool {
        matches!(self.phase, Phase::Draining { .. } | Phase::Stopping)
    }

    pub(super) fn begin_drain(&mut self, now: Mono) {
        let is_sidecar = self.task.network_of.is_some() && self.task.job_iteration.is_none();
        let is_reachable = is_sidecar || !self.task.attachments.is_empty() || !self.task.host_ports.is_empty();
        let may_have_traffic = self.status.state >= TaskState::Running || self.task.compose.is_some();
        self.phase = if !is_reachable || !may_have_traffic {
            Phase::Draining { until: now, awaited_since: None }
        } else if self.dropped {
            Phase::Draining { until: now + DRAIN, awaited_since: None }
        } else {
            Phase::Draining { until: now + CONFIRM_TIMEOUT, awaited_since: Some(now) }
        };
    }
}

impl Worker {
    /// The tasks whose removal from load balancing the leader is to confirm, with [`Input::Removed`](super::Input).
    pub fn draining(&self) -> BTreeSet<TaskId> {
        let awaits = |managed: &Managed| matches!(managed.phase, Phase::Draining { awaited_since: Some(_), .. });
        self.tasks.iter().filter(|(_, managed)| awaits(managed)).map(|(id, _)| *id).collect()
    }

    /// Signals the tasks whose drain is over, and says when the next one is. A sidecar stops after its main
    /// task, which may need it until its last write.
    pub(super) fn drained(&mut self, now: Mono, out: &mut Effects) {
        let waits = |managed: &Managed| managed.is_ending() && managed.held_exit.is_none();
        let waiting: BTreeSet<TaskId> = self.tasks.iter().filter(|(_, it)| waits(it)).map(|(id, _)| *id).collect();
        for (id, managed) in &mut self.tasks {
            let Phase::Draining { until, awaited_since } = managed.phase else { continue };
            if now < until {
                out.wake_at = Some(out.wake_at.map_or(until, |at| at.min(until)));
            } else if managed.task.network_of.is_none_or(|owner| !waiting.contains(&owner)) {
                if awaited_since.is_some() {
                    tracing::warn!(task = %id, "stopping a task that other nodes may still send connections to");
                }
                managed.phase = Phase::Stopping;
                let grace = managed.task.stop_grace();
                out.commands.push(Command::Stop { task: *id, grace });
            }
        }
    }

    /// Whether a sidecar of the task is still stopping. It keeps the pod's addresses and ports in use, so the managers
    /// must not hear of the main task's end yet.
    pub(super) fn has_stopping_sidecar(&self, main: TaskId) -> bool {
        self.tasks.values().any(|other| other.task.network_of == Some(main) && other.is_ending())
    }

    /// Ends the main tasks whose last sidecar has stopped.
    pub(super) fn release_exits(&mut self, now: Mono, wall: WallTime, out: &mut Effects) {
        let held = self.tasks.iter_mut().filter_map(|(id, managed)| Some((*id, managed.held_exit.take()?)));
        for (id, exit) in held.collect::<Vec<_>>() {
            self.observed(now, wall, id, exit, out);
        }
    }

    pub(super) fn removing(&mut self, now: Mono, tasks: &[TaskId]) {
        for id in tasks {
            if let Some(Managed { phase: Phase::Draining { until, awaited_since: Some(since) }, .. }) =
                self.tasks.get_mut(id)
            {
                *until = (now + EXTENSION).clamp(*until, *since + SLOW_TIMEOUT);
            }
        }
    }

    pub(super) fn removed(&mut self, now: Mono, tasks: &[TaskId], confirmed: bool) {
        let until = if confirmed { now } else { now + DRAIN };
        for id in tasks {
            if let Some(managed) = self.tasks.get_mut(id)
                && matches!(managed.phase, Phase::Draining { awaited_since: Some(_), .. })
            {
                managed.phase = Phase::Draining { until, awaited_since: None };
            }
        }
    }
}
