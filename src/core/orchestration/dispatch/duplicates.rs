//! Keeps a second daemon with a copied identity from taking over a node's session.
//!
//! A new session from the address of the open one replaces it at once: the daemon restarted or reconnected. One from
//! another address is a contender, and waits. If the open session goes on sending, two daemons are running and the
//! contender is rejected. If it ends, the host has changed its address and the contender is told to reconnect.

use super::{Dispatch, Effects, Message, SessionId};
use crate::{Mono, NodeId};
use std::net::SocketAddr;
use std::time::Duration;

/// What arrives this soon after a contender may have been sent before it, by the same daemon.
const IN_FLIGHT: Duration = Duration::from_secs(1);

/// A session that waits for the outcome.
#[derive(Clone, Copy, Debug)]
pub(super) struct Contender {
    node: NodeId,
    since: Mono,
}

impl Dispatch {
    /// Holds a new session back if the node has an open one from another address. Returns whether it did.
    pub(super) fn hold_contender(&mut self, now: Mono, session: SessionId, node: NodeId, source: SocketAddr) -> bool {
        let presence = self.nodes.get(&node).filter(|presence| !presence.restarting);
        let open = presence.and_then(|presence| self.sessions.get(&presence.session?));
        let contends = open.is_some_and(|open| open.source != source);
        if contends {
            self.contenders.insert(session, Contender { node, since: now });
        }
        contends
    }

    /// The open `session` was heard at `heard`: rejects the contenders that this proves to be other daemons.
    pub(super) fn reject_contenders(&mut self, session: SessionId, heard: Mono, out: &mut Effects) {
        let Some(open) = self.sessions.get(&session) else { return };
        let margin = IN_FLIGHT + open.allowance;
        let proven = |_: &SessionId, other: &mut Contender| other.node == open.node && heard >= other.since + margin;
        for (id, _) in self.contenders.extract_if(.., proven) {
            let original = open.source;
            let reason = format!("another daemon with this node's identity is running at {}", original.ip());
            out.sends.extend([(id, Message::Duplicate { original }), (id, Message::End { reason })]);
        }
    }

    /// The node's session has ended: its contenders may reconnect.
    pub(super) fn release_contenders(&mut self, node: NodeId, out: &mut Effects) {
        for (id, _) in self.contenders.extract_if(.., |_, contender| contender.node == node) {
            out.sends.push((id, Message::End { reason: "the previous session has ended; reconnect".to_owned() }));
        }
    }
}
