//! Decides a node's state from its session, gossip and the cluster's settings.
//!
//! - `Ready` while it has a session.
//! - `Disconnected` once a ready node announces that it will be back. The restart grace counts from `status.since`, so
//!   it continues under a new leader.
//! - `Down` when the session is lost and gossip agrees, or [`SESSION_DEADLINE`] after the session was lost; but never
//!   during the restart grace, nor before three periods of a raised heartbeat period have passed in silence.
//!   In large clusters, [`overload_grace`] extends the waits for a node that gossip has not lost.

use super::{Dispatch, Liveness, Presence};
use crate::model::{ClusterSpec, NodeState, NodeStatus};
use crate::store::View;
use crate::{Mono, NodeId, WallTime};
use std::time::Duration;

/// Nodes send heartbeats at least this often, apart from [slow ones](super::slow_heartbeats).
/// A longer `heartbeat_period` only delays the verdict, so changing it
/// affects open sessions, and leases and leader changes stay as fast as with the default.
pub(super) const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Heartbeat periods that a node may stay silent when the period is raised (swarmkit's grace period multiplier).
const SILENT_PERIODS: u32 = 3;
/// A new leader waits this long for a node that gossip does not see: gossip's verdict is already seconds old.
pub const TAKEOVER_GRACE: Duration = Duration::from_millis(1000);
/// A node without a session is down after this even if gossip still sees it.
pub const SESSION_DEADLINE: Duration = Duration::from_secs(15);

/// [`overload_grace`] grows by one step for every so many nodes.
const NODES_PER_GRACE_STEP: usize = 32;
const GRACE_STEP: Duration = Duration::from_millis(500);

const STOPPED: &str = "the daemon was stopped and is expected back";
const LOCKED: &str = "the manager is waiting for its unlock key (run \"swarm unlock\" on it)";

/// How often nodes are told to send heartbeats.
pub fn heartbeat_interval(view: &View) -> Duration {
    let period = view.cluster().map(|cluster| cluster.spec.heartbeat_period);
    period.unwrap_or(HEARTBEAT_INTERVAL_MAX).min(HEARTBEAT_INTERVAL_MAX)
}

/// How much longer each end of a session waits for the other while gossip still sees it.
///
/// The leader's backlog grows with the cluster. Giving up on a peer that is merely busy adds to that backlog: a new
/// session needs the whole state, and the tasks of a node that is declared down are rescheduled.
pub fn overload_grace(nodes: usize) -> Duration {
    GRACE_STEP * u32::try_from(nodes / NODES_PER_GRACE_STEP).unwrap_or(u32::MAX)
}

/// A running restart grace, on this leader's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Grace {
    /// `status.since` of the disconnected node.
    since: WallTime,
    /// When this leader first saw that status, and how much of the grace had passed by then.
    seen: Mono,
    used: Duration,
}

/// The cluster settings that verdicts depend on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    restart_grace: Duration,
    /// Shortest silence before a node is down; zero with the default heartbeat period.
    silence: Duration,
    pub overload_grace: Duration,
    last_arrival: Mono,
}

impl Timeouts {
    fn of(spec: &ClusterSpec, nodes: usize, last_arrival: Mono) -> Self {
        let raised = spec.heartbeat_period > HEARTBEAT_INTERVAL_MAX;
        let silence = if raised { spec.heartbeat_period.saturating_mul(SILENT_PERIODS) } else { Duration::ZERO };
        Self { restart_grace: spec.restart_grace(), silence, overload_grace: overload_grace(nodes), last_arrival }
    }
}

impl Dispatch {
    /// Gives the node's session the overload grace, or takes it away if gossip has lost the node.
    pub(super) fn update_overload_grace(&mut self, now: Mono, node: NodeId) {
        let grace = self.timeouts().overload_grace;
        if let Some(presence) = self.nodes.get(&node)
            && let Some(session) = presence.session
            && let Some(open) = self.sessions.get_mut(&session)
        {
            // The part that has passed stays: a deadline in the past would look like a stall of this process.
            let passed = open.overload_grace.saturating_sub(open.expires_at().since(now));
            open.overload_grace = if presence.is_seen_by_gossip() { grace.max(passed) } else { passed };
            self.deadlines.watch(session, open.expires_at());
        }
    }

    pub(super) fn timeouts(&self) -> Timeouts {
        let [nodes, ..] = self.view.counts();
        match self.view.cluster() {
            Some(cluster) => Timeouts::of(&cluster.spec, nodes, self.last_arrival),
            None => Timeouts::of(&ClusterSpec::default(), nodes, self.last_arrival),
        }
    }
}

impl Presence {
    /// Starts or ends the restart grace as the committed `status` says.
    pub(super) fn track_grace(&mut self, now: Mono, wall: WallTime, status: &NodeStatus, timeouts: Timeouts) {
        if status.state != NodeState::Disconnected {
            self.grace = None;
        } else if self.grace.is_none_or(|grace| grace.since != status.since) {
            // A grace that no leader ended ran out while the whole cluster was stopped or locked. It starts again.
            let used = Some(wall.since(status.since)).filter(|used| *used < timeouts.restart_grace);
            self.grace = Some(Grace { since: status.since, seen: now, used: used.unwrap_or_default() });
        }
    }

    /// When a node without a session is down, depending on whether gossip still sees it.
    pub(super) fn down_at(&self, seen_by_gossip: bool, timeouts: Timeouts) -> Mono {
        let wait = match (seen_by_gossip, &self.opened) {
            // The node may use up one grace on an attempt that fails.
            (true, _) => SESSION_DEADLINE + timeouts.overload_grace * 2,
            (false, None) => TAKEOVER_GRACE,
            (false, Some(_)) => Duration::ZERO,
        };
        let mut lost = self.lost_since + wait + self.allowance;
        if seen_by_gossip {
            // While nodes are still finding this leader, the missing ones may be waiting for their turn.
            lost = lost.max(timeouts.last_arrival + timeouts.overload_grace * 2);
        }
        lost.max(self.last_heard + timeouts.silence).max(self.grace_end(timeouts))
    }

    fn is_seen_by_gossip(&self) -> bool {
        !matches!(self.gossip, Some(Liveness::Down | Liveness::Restarting))
    }

    fn grace_end(&self, timeouts: Timeouts) -> Mono {
        self.grace.map(|grace| grace.seen + timeouts.restart_grace.saturating_sub(grace.used)).unwrap_or_default()
    }

    /// The state and message that the node should have; `None` keeps the `committed` state.
    pub(super) fn verdict(&self, now: Mono, committed: NodeState, timeouts: Timeouts) -> Option<(NodeState, String)> {
        if self.session.is_some() && !self.restarting {
            return Some((NodeState::Ready, String::new()));
        }
        let announced = match self.gossip {
            Some(Liveness::Locked) => Some(LOCKED),
            Some(Liveness::Restarting) => Some(STOPPED),
            Some(Liveness::Up | Liveness::Down) | None => self.restarting.then_some(STOPPED),
        };
        let seen_by_gossip = self.is_seen_by_gossip();
        let is_due = self.session.is_none() && now >= self.down_at(seen_by_gossip, timeouts);
        let down = |message: String| Some((NodeState::Down, message));
        match (committed, is_due) {
            (NodeState::Ready, _) | (NodeState::Disconnected, false) if announced.is_some() => {
                announced.map(|message| (NodeState::Disconnected, message.to_owned()))
            }
            (_, false) => None,
            (NodeState::Disconnected, true) if announced == Some(LOCKED) => down(LOCKED.to_owned()),
            (NodeState::Disconnected, true) => down(format!(
                "did not reconnect within the restart grace period of {} s",
                timeouts.restart_grace.as_secs()
            )),
            (_, true) if seen_by_gossip => down(format!("no session for {} s", now.since(self.lost_since).as_secs())),
            (_, true) => down("session lost, and unreachable by gossip".to_owned()),
        }
    }
}
