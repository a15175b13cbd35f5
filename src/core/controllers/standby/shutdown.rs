//! Tells a node that is shutting down when it may stop.
//!
//! The orchestrator stops the tasks of its volumes that have a standby. Each group then gets a last round, and is switched
//! over if the standby's node can run it. The node waits for as long as it is told to, and gives up if it hears nothing.

use super::{Operation, Request};
use crate::controller::{Effects, Now};
use crate::store::View;
use crate::{Mono, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Well below the time for which a node waits without a message.
const NOTICE_INTERVAL: Duration = Duration::from_secs(2);

/// What each node was last told, and when.
#[derive(Debug, Default)]
pub(super) struct Notices(BTreeMap<NodeId, (bool, Mono)>);

impl Notices {
    pub fn wake(&mut self, now: Now, view: &View, is_safe: impl Fn(NodeId) -> bool, effects: &mut Effects<Request>) {
        let mut earlier = std::mem::take(&mut self.0);
        for node in view.nodes().filter(|node| node.is_shutting_down()).map(|node| node.id) {
            let may_stop = is_safe(node);
            let is_recent = |(told, at): &(bool, Mono)| *told == may_stop && now.mono.since(*at) < NOTICE_INTERVAL;
            let notice = earlier.remove(&node).filter(is_recent).unwrap_or_else(|| {
                effects.call(Request::Node(node, Operation::Shutdown { may_stop }));
                (may_stop, now.mono)
            });
            effects.wake_at(notice.1 + NOTICE_INTERVAL);
            self.0.insert(node, notice);
        }
    }
}
