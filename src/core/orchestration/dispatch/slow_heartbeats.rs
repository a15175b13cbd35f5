//! Lets the nodes of a large cluster send fewer heartbeats, so that the leader gets about 100 a second in all.
//!
//! A node chooses its interval and announces it. One that holds a lease never does. When gossip loses a node with a long
//! interval, its silence proves nothing yet: the leader asks for a heartbeat, and waits as long as for any other node.

use super::verdict::HEARTBEAT_INTERVAL_MAX;
use super::{Dispatch, Effects, Message, SessionId};
use crate::{Mono, NodeId};
use std::time::Duration;

const HEARTBEATS_PER_SECOND: usize = 100;
/// A NAT may forget a UDP flow after 30 s.
pub const SLOW_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// The interval for a node without leases. `None` if the cluster is too small for a longer one than usual.
pub fn slow_interval(nodes: usize) -> Option<Duration> {
    let interval = Duration::from_secs(nodes.div_ceil(HEARTBEATS_PER_SECOND) as u64).min(SLOW_INTERVAL_MAX);
    (interval > HEARTBEAT_INTERVAL_MAX).then_some(interval)
}

impl Dispatch {
    pub(super) fn slow_down(&mut self, session: SessionId, interval: Duration) {
        if let Some(open) = self.sessions.get_mut(&session) {
            open.announced_slack = interval.min(SLOW_INTERVAL_MAX).saturating_sub(HEARTBEAT_INTERVAL_MAX);
        }
    }

    /// Gossip has lost the node.
    pub(super) fn challenge(&mut self, now: Mono, node: NodeId, out: &mut Effects) {
        let Some(session) = self.session_of(node) else { return };
        if let Some(open) = self.sessions.get_mut(&session).filter(|open| !open.slack.is_zero()) {
            open.slack = open.slack.min(now.since(open.last_heard));
            out.sends.push((session, Message::Challenge));
        }
    }
}
