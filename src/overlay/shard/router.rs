//! The way of a packet: from the device of a network to the peer that has its destination, and from a peer that has its
//! source to the device. Nothing here allocates, waits or logs for a packet.

use super::flow::Flows;
use super::offload::{Coalescer, FRAME_AT, PACKET_BYTES_MAX, segment};
use super::packet::{HEADER_BYTES, Inner};
use super::peers::Peers;
use super::socket::{DATAGRAM_BYTES_MAX, Outbox};
use crate::tun::Tun;
use ipnet::Ipv4Net;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Instant;
use swarm_core::fabric::Drops;

/// Packets sent for one network before the others and the socket get their turn: some hundred microseconds.
const PACKETS_PER_TURN: usize = 256;
/// Datagrams per tick that are sent in search of a flow: enough to wake stalled connections after a restart, too few for
/// a flood to be multiplied.
const SEARCHES_PER_TICK: usize = 4096;

/// A network, as the data path knows it.
pub(super) struct Network {
    pub tun: Tun,
    subnet: Ipv4Net,
    ingress: bool,
    /// Remote addresses and the slots of their peers.
    pub routes: BTreeMap<Ipv4Addr, u32>,
    flows: Flows,
    pub rx_packets: u64,
    pub tx_packets: u64,
}

impl Network {
    pub fn new(tun: Tun, subnet: Ipv4Net, ingress: bool) -> Self {
        Self { tun, subnet, ingress, routes: BTreeMap::new(), flows: Flows::new(), rx_packets: 0, tx_packets: 0 }
    }

    /// Whether `addr` is that of a client of a published port.
    fn is_client(&self, addr: Ipv4Addr) -> bool {
        self.ingress && !self.subnet.contains(&addr)
    }

    /// Whether the peer in `slot` may send from the source of `packet`.
    fn admits(&mut self, packet: &Inner<'_>, slot: u32) -> bool {
        if self.is_client(packet.src) {
            self.flows.learn(packet, slot);
            return true;
        }
        self.routes.get(&packet.src) == Some(&slot)
    }
}

pub(super) struct Router {
    pub peers: Peers,
    pub networks: BTreeMap<u32, Network>,
    pub outbox: Outbox,
    /// Of packets that cannot be put down to a peer.
    pub drops: Drops,
    searches: usize,
    /// One frame on its way out.
    outgoing: Vec<u8>,
    /// One packet on its way in.
    incoming: Vec<u8>,
    arrivals: Arrivals,
}

impl Router {
    pub fn new(peers: Peers, outbox: Outbox) -> Self {
        Self {
            peers,
            networks: BTreeMap::new(),
            outbox,
            drops: Drops::default(),
            searches: 0,
            outgoing: vec![0; HEADER_BYTES + PACKET_BYTES_MAX],
            incoming: vec![0; DATAGRAM_BYTES_MAX],
            arrivals: Arrivals { coalescer: Coalescer::new(), way: None },
        }
    }

    pub fn tick(&mut self, now: Instant) {
        self.searches = 0;
        self.peers.tick(now, &mut self.outbox);
    }

    /// Sends what the device of a network has, for one turn.
    ///
    /// # Errors
    /// The device is gone.
    pub fn read_device(&mut self, overlay_id: u32) -> io::Result<()> {
        let mut packets = 0;
        while packets < PACKETS_PER_TURN
            && let Some(network) = self.networks.get_mut(&overlay_id)
        {
            packets += match network.tun.file.read(&mut self.outgoing[FRAME_AT..]) {
                Ok(bytes) => self.send(overlay_id, FRAME_AT + bytes).unwrap_or(1),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.raw_os_error() == Some(libc::EBADFD) => return Err(error),
                // A packet that the kernel cannot describe in a frame.
                Err(_) => dropped(&mut self.drops.malformed).unwrap_or(1),
            };
        }
        Ok(())
    }

    /// Sends the frame in `outgoing`, which ends at `end`. The number of its packets; `None` when it was dropped.
    fn send(&mut self, overlay_id: u32, end: usize) -> Option<usize> {
        let Self { networks, peers, outbox, drops, searches, outgoing, .. } = self;
        let network = networks.get_mut(&overlay_id)?;
        let inner = outgoing.get(HEADER_BYTES..end).and_then(Inner::parse).or_else(|| dropped(&mut drops.malformed))?;
        let slot = match network.routes.get(&inner.dst) {
            Some(slot) => Some(*slot),
            None if network.is_client(inner.dst) => network.flows.find(&inner),
            None => return dropped(&mut drops.no_route),
        };
        let sent = match slot {
            Some(slot) => {
                let peer = peers.by_slot.get_mut(&slot).or_else(|| dropped(&mut drops.no_peer))?;
                segment(&mut outgoing[..end], overlay_id, |plain| peer.send(plain, outbox))
            }
            // A reply whose flow was forgotten (this daemon has been restarted, and the client waits for the
            // server) goes to every peer. The one it came by knows the connection and passes it on; all
            // others drop it. The client's next packet brings the memory back.
            None => segment(&mut outgoing[..end], overlay_id, |plain| {
                if *searches < SEARCHES_PER_TICK {
                    *searches += peers.by_slot.len();
                    let reached = peers.by_slot.values_mut().filter(|peer| peer.has_session());
                    reached.for_each(|peer| peer.send(plain, outbox));
                } else {
                    drops.no_flow += 1;
                }
            }),
        };
        network.tx_packets += sent.or_else(|| dropped(&mut drops.malformed))? as u64;
        sent
    }

    /// Takes a datagram off the wire. `Some` when a packet of it is on its way to a device, by the next `deliver`.
    pub fn receive(&mut self, datagram: &[u8], from: SocketAddr) -> Option<()> {
        let Self { networks, peers, outbox, drops, incoming, arrivals, .. } = self;
        // boringtun panics at what does not fit the buffer.
        let sender = peers.sender(datagram, from, outbox).filter(|_| datagram.len() <= incoming.len());
        let (slot, peer) = sender.or_else(|| dropped(&mut drops.foreign))?;
        let (overlay_id, packet, partial) = peer.receive(datagram, from, incoming, outbox)?;
        // What joins a frame has the peer, network, addresses and ports of its first packet, which was checked.
        if partial && arrivals.way == Some((slot, overlay_id)) && arrivals.coalescer.append(packet) {
            return Some(());
        }
        arrivals.deliver(networks, drops);
        let network = networks.get_mut(&overlay_id).or_else(|| dropped(&mut peer.drops.unknown_network))?;
        let inner = Inner::parse(packet).or_else(|| dropped(&mut peer.drops.malformed))?;
        if !network.admits(&inner, slot) {
            return dropped(&mut peer.drops.spoofed);
        }
        arrivals.coalescer.begin(packet, partial, network.tun.offloads.uso);
        arrivals.way = Some((slot, overlay_id));
        Some(())
    }

    /// Hands over what has been received; nothing waits for packets that may follow.
    pub fn deliver(&mut self) {
        self.arrivals.deliver(&mut self.networks, &mut self.drops);
    }
}

/// The frame that is not written yet.
struct Arrivals {
    coalescer: Coalescer,
    /// The slot it is from and the network it is for.
    way: Option<(u32, u32)>,
}

impl Arrivals {
    fn deliver(&mut self, networks: &mut BTreeMap<u32, Network>, drops: &mut Drops) {
        let Some(network) = self.way.take().and_then(|(_, overlay_id)| networks.get_mut(&overlay_id)) else { return };
        let (frame, packets) = self.coalescer.finish();
        match network.tun.file.write(frame) {
            Ok(bytes) if bytes == frame.len() => network.rx_packets += packets as u64,
            Ok(_) | Err(_) => drops.not_delivered += packets as u64,
        }
    }
}

fn dropped<T>(counter: &mut u64) -> Option<T> {
    *counter += 1;
    None
}
