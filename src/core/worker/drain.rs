//! The first wait before a task's stop signal: until no node sends it new connections. The leader confirms that
//! (`dispatch::removals`). The second wait, for its open connections, is in [`connections`](super::connections).

use super::{Managed, Phase, Worker};
use crate::model::TaskState;
use crate::{Mono, TaskId};
use std::collections::BTreeSet;
use std::time::Duration;

/// The wait when a removal cannot be confirmed. A push to all nodes takes some 10 ms.
pub const DRAIN: Duration = Duration::from_millis(700);
/// The longest wait for a confirmation. A leader change and a daemon restart fit in.
pub const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

impl Managed {
    pub(super) fn begin_drain(&mut self, now: Mono) {
        // Connections to a task in another's network namespace go to that one.
        let is_reachable = !self.task.attachments.is_empty() || !self.task.host_ports.is_empty();
        self.phase = if !is_reachable || self.status.state < TaskState::Running {
            Phase::Draining { until: now, awaits_leader: false }
        } else if self.dropped {
            Phase::Draining { until: now + DRAIN, awaits_leader: false }
        } else {
            Phase::Draining { until: now + CONFIRM_TIMEOUT, awaits_leader: true }
        };
    }
}

impl Worker {
    /// The tasks whose removal from load balancing the leader is to confirm, with [`Input::Removed`](super::Input).
    pub fn draining(&self) -> BTreeSet<TaskId> {
        let awaits = |managed: &Managed| matches!(managed.phase, Phase::Draining { awaits_leader: true, .. });
        self.tasks.iter().filter(|(_, managed)| awaits(managed)).map(|(id, _)| *id).collect()
    }

    pub(super) fn removed(&mut self, now: Mono, tasks: &[TaskId], confirmed: bool) {
        let until = if confirmed { now } else { now + DRAIN };
        for id in tasks {
            if let Some(managed) = self.tasks.get_mut(id)
                && matches!(managed.phase, Phase::Draining { awaits_leader: true, .. })
            {
                managed.phase = Phase::Draining { until, awaits_leader: false };
            }
        }
    }
}
