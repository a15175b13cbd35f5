//! Limits the rate of updates to nodes.
//!
//! After an update that went to many nodes, the next commit waits. Commits that come meanwhile are merged, so a busy
//! cluster gets larger messages instead of more than the leader can deliver. Heartbeats and leases never wait.

use super::{Dispatch, Effects, Input, Message, SessionId};
use crate::model::Task;
use crate::store::View;
use crate::{Mono, NodeId, WallTime};
use std::time::Duration;

/// How long commits wait after an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pacing {
    /// An update to fewer nodes causes no pause.
    pub from_nodes: u32,
    pub pause_per_node: Duration,
}

impl Pacing {
    /// No commit waits. For callers whose clock does not advance.
    pub const OFF: Self = Self { from_nodes: u32::MAX, pause_per_node: Duration::ZERO };
}

impl Default for Pacing {
    fn default() -> Self {
        Self { from_nodes: 32, pause_per_node: Duration::from_micros(500) }
    }
}

#[derive(Debug, Default)]
pub(super) struct Pacer {
    pacing: Pacing,
    paused_until: Mono,
    /// A pause that begins with the next input, and so after the time that the update took to compute.
    next_pause: Option<Duration>,
    /// The newest commit that waits.
    view: Option<View>,
    /// The outcome of a write, which must not overtake the commit that contains it.
    written: Option<bool>,
}

impl Pacer {
    pub fn due(&self) -> Option<Mono> {
        self.view.as_ref().map(|_| self.paused_until)
    }

    pub fn sent(&mut self, sends: &[(SessionId, Message)]) {
        let updates = sends.iter().filter(|(_, message)| matches!(message, Message::Assign(_))).count();
        let nodes = u32::try_from(updates).unwrap_or(u32::MAX);
        if nodes >= self.pacing.from_nodes {
            self.next_pause = Some(self.pacing.pause_per_node * nodes);
        }
    }
}

impl Dispatch {
    /// Replaces the default pacing, so that the simulator can exercise it with few nodes.
    #[must_use]
    pub fn with_pacing(mut self, pacing: Pacing) -> Self {
        self.pacer.pacing = pacing;
        self
    }

    /// The newest commit that has been sent to the nodes.
    pub fn delivered(&self) -> &View {
        &self.view
    }

    /// Whether `newer` must be delivered before `node` opens a session. A node that has just joined must not be taken for
    /// one that was removed, and none may be sent a secret or config that it no longer needs.
    pub fn is_behind_for(&self, node: NodeId, newer: &View) -> bool {
        let needs_contents =
            |task: &Task| !task.status.state.is_terminal() && task.spec.container.contents().next().is_some();
        let has_ended = |task: &Task| newer.task(task.id).is_none_or(|task| task.status.state.is_terminal());
        self.view.node(node).is_some() != newer.node(node).is_some()
            || self.view.tasks_of_node(node).any(|task| needs_contents(task) && has_ended(task))
    }

    /// Delivers the waiting commit if the pause is over, or if `input` must not be decided on an older state.
    pub(super) fn release_before(&mut self, now: Mono, wall: WallTime, input: &Input, out: &mut Effects) {
        if let Some(pause) = self.pacer.next_pause.take() {
            self.pacer.paused_until = self.pacer.paused_until.max(now + pause);
        }
        let newest = self.pacer.view.as_ref();
        let needs_newest =
            matches!((input, newest), (Input::Opened { node, .. }, Some(view)) if self.is_behind_for(*node, view));
        // A node learns what was decided about its tasks before it gets a lease for them.
        let grants_leases = matches!(input, Input::Confirmed { leads: true });
        if needs_newest || grants_leases || matches!(input, Input::Tick) && now >= self.pacer.paused_until {
            self.release(now, wall, out);
        }
    }

    pub(super) fn pace_commit(&mut self, now: Mono, wall: WallTime, view: View, out: &mut Effects) {
        self.pacer.view = Some(view);
        if now >= self.pacer.paused_until {
            self.release(now, wall, out);
        }
    }

    pub(super) fn pace_written(&mut self, now: Mono, committed: bool, out: &mut Effects) {
        match self.pacer.view {
            Some(_) => self.pacer.written = Some(committed),
            None => self.written(now, committed, out),
        }
    }

    fn release(&mut self, now: Mono, wall: WallTime, out: &mut Effects) {
        if let Some(view) = self.pacer.view.take() {
            self.committed(now, wall, view, out);
        }
        if let Some(committed) = self.pacer.written.take() {
            self.written(now, committed, out);
        }
    }
}
