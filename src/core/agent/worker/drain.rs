//! The first wait before a task's stop signal: until no node sends it new connections. The leader confirms that
//! (`dispatch::removals`). The second wait, for its open connections, is in [`connections`](super::connections).

use super::{Command, Effects, Managed, Phase, Worker};
use crate::model::TaskState;
use crate::{Mono, TaskId};
use std::collections::BTreeSet;
use std::time::Duration;

/// The wait when a removal cannot be confirmed. A push to all nodes takes some 10 ms.
pub const DRAIN: Duration = Duration::from_millis(700);
/// The wait for a confirmation. A leader change and a daemon restart fit in.
pub const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// While nodes are only slow, the wait goes on until this long after the leader last said so, up to [`SLOW_TIMEOUT`].
pub(super) const EXTENSION: Duration = Duration::from_secs(3);
pub(super) const SLOW_TIMEOUT: Duration = Duration::from_secs(30);

impl Managed {
    pub(super) fn begin_drain(&mut self, now: Mono) {
        // Connections to a task in another's network namespace go to that one.
        let is_reachable = !self.task.attachments.is_empty() || !self.task.host_ports.is_empty();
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

    /// Signals the tasks whose drain is over, and says when the next one is. A sidecar also waits for the drain of the
    /// task whose network it shares, because it may be what serves that task's connections.
    pub(super) fn drained(&mut self, now: Mono, out: &mut Effects) {
        let waits = |managed: &Managed| matches!(managed.phase, Phase::Draining { until, .. } if now < until);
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
                let grace = managed.task.spec.container.stop_grace();
                out.commands.push(Command::Stop { task: *id, grace });
            }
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
