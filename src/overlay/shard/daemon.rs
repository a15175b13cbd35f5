//! The first shard's socket to the daemon, whose gossip and connections it carries to peers behind NAT.

use super::packet::{HEADER_BYTES, Header};
use super::peers::Peers;
use super::socket::Outbox;
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};
use swarm_model::NodeId;
use swarm_model::path::TunnelMessage;

/// Datagrams of the daemon before containers get their turn.
const DATAGRAMS_PER_TURN: usize = 256;
const REPEAT: Duration = Duration::from_secs(1);

/// What does not fit the socket is lost, as on a network.
pub(super) struct Daemon {
    pub socket: UnixDatagram,
    buffer: Vec<u8>,
    told: Vec<NodeId>,
    tell_at: Instant,
}

impl Daemon {
    pub fn new(socket: UnixDatagram) -> Self {
        Self { socket, buffer: vec![0; TunnelMessage::BYTES_MAX], told: Vec::new(), tell_at: Instant::now() }
    }

    pub fn deliver(&self, from: NodeId, datagram: &[u8]) {
        let _ = self.socket.send(&TunnelMessage::Datagram(from, datagram).encode());
    }

    /// Sends what the daemon has written, for one turn.
    pub fn read(&mut self, peers: &mut Peers, outbox: &mut Outbox) {
        for _ in 0..DATAGRAMS_PER_TURN {
            let Ok(length) = self.socket.recv(&mut self.buffer) else { return };
            match TunnelMessage::decode(&self.buffer[..length]) {
                Some(TunnelMessage::Datagram(node, datagram)) => {
                    let Some(peer) = peers.of_node(node).filter(|peer| peer.has_session()) else { continue };
                    let mut plain = [&[0; HEADER_BYTES][..], datagram].concat();
                    Header::Daemon.write(&mut plain);
                    peer.send_own(&plain, false, outbox);
                }
                Some(TunnelMessage::Check(node)) => {
                    if let Some(peer) = peers.of_node(node) {
                        peer.check_path(Instant::now());
                    }
                }
                Some(TunnelMessage::Peers(_)) | None => {}
            }
        }
    }

    /// Names the peers that need the tunnel.
    pub fn tick(&mut self, now: Instant, peers: &Peers) {
        let nodes: Vec<NodeId> =
            peers.by_slot.values().filter(|peer| peer.needs_tunnel()).map(|peer| peer.node).collect();
        if nodes != self.told || !nodes.is_empty() && now >= self.tell_at {
            let _ = self.socket.send(&TunnelMessage::Peers(nodes.clone()).encode());
            (self.told, self.tell_at) = (nodes, now + REPEAT);
        }
    }
}
