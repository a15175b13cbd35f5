//! Sends a commit to the sessions that it concerns.
//!
//! Every node must learn of a new peer, so `n` joins would cost `n²` messages. In a large cluster, new peers are
//! therefore batched: a node gets them with its next update, or else when the batch ends. A peer that was changed or
//! removed is never held back.

use super::{Assignments, Dispatch, Effects, Message, SessionId, Touched};
use crate::fabric::Fanout;
use crate::{Mono, NodeId};
use std::collections::BTreeSet;
use std::time::Duration;

/// A batch lasts [`BATCH_STEP`] for every so many sessions: no time in a small cluster, and half a second at 1,000.
const SESSIONS_PER_STEP: usize = 32;
const BATCH_STEP: Duration = Duration::from_millis(16);

#[derive(Debug, Default)]
pub(super) struct NewPeers {
    is_pending: bool,
    not_before: Mono,
}

impl NewPeers {
    pub fn due(&self) -> Option<Mono> {
        self.is_pending.then_some(self.not_before)
    }
}

impl Dispatch {
    pub(super) fn deliver(&mut self, now: Mono, fanout: &Fanout, touched: &Touched, out: &mut Effects) {
        self.new_peers.is_pending |= fanout.peers_added;
        let ends_batch = self.new_peers.due().is_some_and(|due| due <= now);
        if ends_batch {
            let steps = u32::try_from(self.sessions.len() / SESSIONS_PER_STEP).unwrap_or(u32::MAX);
            self.new_peers = NewPeers { is_pending: false, not_before: now + BATCH_STEP * steps };
        }
        let sessions: BTreeSet<SessionId> = if ends_batch || touched.contents || fanout.is_for_everyone() {
            self.sessions.keys().copied().collect()
        } else {
            touched.nodes.iter().copied().chain(fanout.nodes()).filter_map(|node| self.session_of(node)).collect()
        };
        let view = &self.view;
        for id in sessions {
            let Some(open) = self.sessions.get_mut(&id).filter(|open| view.node(open.node).is_some()) else { continue };
            let fabric = open.network.follow(fanout, &self.topology);
            if let Some(change) = &fabric {
                open.acks.sent(view, change);
            }
            let mut changes = Assignments { index: view.index(), fabric, ..Assignments::default() };
            if touched.contents || touched.nodes.contains(&open.node) {
                open.tasks.update(view, &mut changes);
            }
            out.sends.extend(changes.if_any().map(|changes| (id, Message::Assign(changes))));
        }
    }

    pub(super) fn session_of(&self, node: NodeId) -> Option<SessionId> {
        self.nodes.get(&node)?.session
    }
}
