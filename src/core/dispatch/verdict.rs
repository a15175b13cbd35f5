//! Decides a node's state from its session, gossip and the cluster's settings.
//!
//! - `Ready` while it has a session.
//! - `Disconnected` once a ready node announces that it will be back. The restart grace counts from `status.since`, so
//!   it continues under a new leader.
//! - `Down` when the session is lost and gossip agrees, or [`SESSION_DEADLINE`] after the session was lost; but never
//!   during the restart grace, nor before three periods of a raised heartbeat period have passed in silence.

use super::{Dispatch, Liveness, Presence};
use crate::model::{ClusterSpec, NodeState, NodeStatus};
use crate::store::View;
use crate::{Mono, WallTime};
use std::time::Duration;

/// Nodes send heartbeats at least this often. A longer `heartbeat_period` only delays the verdict, so changing it
/// affects open sessions, and leases and leader changes stay as fast as with the default.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Heartbeat periods that a node may stay silent when the period is raised (swarmkit's grace period multiplier).
const SILENT_PERIODS: u32 = 3;
/// A new leader waits this long for a node that gossip does not see: gossip's verdict is already seconds old.
pub const TAKEOVER_GRACE: Duration = Duration::from_millis(1000);
/// A node without a session is down after this even if gossip still sees it.
pub const SESSION_DEADLINE: Duration = Duration::from_secs(15);

const STOPPED: &str = "the daemon was stopped and is expected back";
const LOCKED: &str = "the manager is waiting for its unlock key (run \"swarm unlock\" on it)";

/// How often nodes are told to send heartbeats.
pub fn heartbeat_interval(view: &View) -> Duration {
    let period = view.cluster().map(|cluster| cluster.spec.heartbeat_period);
    period.unwrap_or(HEARTBEAT_INTERVAL_MAX).min(HEARTBEAT_INTERVAL_MAX)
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
}

impl Timeouts {
    fn of(spec: &ClusterSpec) -> Self {
        let raised = spec.heartbeat_period > HEARTBEAT_INTERVAL_MAX;
        let silence = if raised { spec.heartbeat_period.saturating_mul(SILENT_PERIODS) } else { Duration::ZERO };
        Self { restart_grace: spec.restart_grace(), silence }
    }
}

impl Dispatch {
    pub(super) fn timeouts(&self) -> Timeouts {
        match self.view.cluster() {
            Some(cluster) => Timeouts::of(&cluster.spec),
            None => Timeouts::of(&ClusterSpec::default()),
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
            (true, _) => SESSION_DEADLINE,
            (false, None) => TAKEOVER_GRACE,
            (false, Some(_)) => Duration::ZERO,
        };
        let lost = self.lost_since + wait + self.allowance;
        lost.max(self.last_heard + timeouts.silence).max(self.grace_end(timeouts))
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
        let seen_by_gossip = !matches!(self.gossip, Some(Liveness::Down | Liveness::Restarting));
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
