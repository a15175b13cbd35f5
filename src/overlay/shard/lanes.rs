//! More than one shard. The kernel spreads the flows of a network over the shards by a hash, and shard k has sessions of
//! its own with shard k of each peer: a *lane*.
//!
//! Only the first shard has a port that is known. It tells the peers the ports of the others, which then call each other
//! at the same time, and so get through firewalls that let answers in. Frames for a peer that a shard has no working
//! lane to are passed to the first: hosts need neither the same number of shards nor more open ports.

use super::peers::Peers;
use super::socket::Outbox;
use super::{Command, Mailbox};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::unix::net::UnixDatagram;
use swarm_model::fabric::FabricPeer;
use swarm_model::path::Route;

/// What a shard is among the others.
pub(super) enum Role {
    First(Lanes),
    /// With the way to the first. A datagram there is a frame behind the id of its network.
    Further(UnixDatagram),
}

/// What the first shard has of the others.
pub(super) struct Lanes {
    pub passed: UnixDatagram,
    pub ports: Vec<u16>,
    /// And the peers that each was told of, by slot.
    others: Vec<(Mailbox, BTreeMap<u32, FabricPeer>)>,
}

impl Lanes {
    pub fn new(passed: UnixDatagram) -> Self {
        Self { passed, ports: Vec::new(), others: Vec::new() }
    }

    pub fn add(&mut self, port: u16, mailbox: Mailbox) {
        self.ports.push(port);
        self.others.push((mailbox, BTreeMap::new()));
    }

    /// Tells the peers of our shards, and our shards of theirs. What finds no room is told with the next tick.
    pub fn tick(&mut self, peers: &mut Peers, outbox: &mut Outbox) {
        peers.by_slot.values_mut().for_each(|peer| peer.tell_lanes(&self.ports, outbox));
        for (number, (mailbox, told)) in self.others.iter_mut().enumerate() {
            let lane = |slot: &u32| {
                let peer = peers
                    .by_slot
                    .get(slot)
                    .filter(|peer| peer.has_session() && matches!(peer.route(), Route::Direct(_)))?;
                let endpoint = SocketAddr::new(peer.endpoint.ip(), *peer.lanes.get(number)?);
                Some((peer.node, FabricPeer { name: String::new(), endpoint, location: None, ..peer.known }))
            };
            told.retain(|slot, _| lane(slot).is_some() || !mailbox.offer(Command::RemovePeer { slot: *slot }));
            for (slot, (node, peer)) in peers.by_slot.keys().filter_map(|slot| Some((*slot, lane(slot)?))) {
                if told.get(&slot) != Some(&peer) && mailbox.offer(Command::Peer { slot, node, peer: peer.clone() }) {
                    told.insert(slot, peer);
                }
            }
        }
    }
}
