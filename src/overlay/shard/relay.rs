//! Datagrams on their way through a relay.
//!
//! The sender seals a datagram for its peer as usual, and sends that inside its session with the relay, behind the peer's
//! ID. The relay passes it on inside its own session with the peer, behind the sender's ID. So a relay serves only nodes
//! that it has a session with, and has no key for what it forwards. It forwards only on a direct path.

use super::packet::{HEADER_BYTES, Header};
use super::socket::Outbox;
use std::net::SocketAddr;
use std::ops::Range;
use swarm_model::NodeId;
use swarm_model::path::Route;

const ID_BYTES: usize = 16;
/// Bytes that a relay takes from each packet: our header, an ID and another seal.
pub(super) const OVERHEAD: u16 = 68;

/// Where a datagram came from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    /// Of the relay, if there is one.
    pub address: SocketAddr,
    /// The relay, and the sender that it has named.
    pub relayed: Option<(NodeId, NodeId)>,
}

impl Source {
    pub fn route(self) -> Route {
        self.relayed.map_or(Route::Direct(self.address), |(relay, _)| Route::Relay(relay))
    }

    /// Sends the first `bytes` of the outbox's space back.
    pub fn reply(self, bytes: usize, outbox: &mut Outbox) {
        match self.relayed {
            Some((relay, sender)) => outbox.relay(bytes, relay, sender, false),
            None => outbox.queue(bytes, self.address),
        }
    }
}

/// A relay that this node could use.
#[derive(Clone, Copy, Debug)]
pub(super) struct Relay {
    pub node: NodeId,
    /// The address at which it sees this node.
    pub sees: Option<SocketAddr>,
}

/// What has yet to be sealed for the next hop. The buffers keep their capacity.
#[derive(Default)]
pub(super) struct Queue {
    bytes: Vec<u8>,
    /// The next hop, and whether the datagram must not be fragmented.
    entries: Vec<(NodeId, bool, Range<usize>)>,
}

impl Queue {
    /// `other` is the final receiver or, with `is_forwarded`, the first sender.
    pub fn push(&mut self, next: NodeId, other: NodeId, datagram: &[u8], is_forwarded: bool, is_probe: bool) {
        let start = self.bytes.len();
        self.bytes.extend([0; HEADER_BYTES].into_iter().chain(other.to_bytes()));
        self.bytes.extend_from_slice(datagram);
        Header::Relay { is_forwarded, is_probe }.write(&mut self.bytes[start..]);
        self.entries.push((next, is_probe, start..self.bytes.len()));
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn drain(&mut self, mut send: impl FnMut(NodeId, &[u8], bool)) {
        self.entries.drain(..).for_each(|(next, is_probe, range)| send(next, &self.bytes[range], is_probe));
        self.bytes.clear();
    }
}

/// The ID and the datagram behind a [`Header::Relay`].
pub(super) fn split(body: &[u8]) -> Option<(NodeId, &[u8])> {
    let (id, datagram) = body.split_first_chunk::<ID_BYTES>()?;
    Some((NodeId(u128::from_be_bytes(*id)), datagram))
}
