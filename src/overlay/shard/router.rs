//! The way of a packet: from the device of a network to the peer that has its destination, and from a peer that has its
//! source to the device. Nothing here allocates, waits or logs for a packet.

use super::arrivals::{Arrivals, Way};
use super::daemon::Daemon;
use super::flow::Flows;
use super::lanes::Role;
use super::offload::{Arrived, BIG_BYTES_MAX, Coalescer, FRAME_AT, segment, set_hop_limit, split};
use super::packet::{HEADER_BYTES, Inner};
use super::peer::Received;
use super::peers::Peers;
use super::relay::Source;
use super::socket::{DATAGRAM_BYTES_MAX, Outbox, PacketSocket};
use crate::slots::{DOORS, door};
use crate::tun::Tun;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;
use swarm_model::fabric::{Drops, Offloads};
use swarm_model::model::Subnet;

/// Packets sent for one network before the others and the socket get their turn: about a millisecond, as a turn of the
/// socket takes at most. A quarter of it costs eight streams 3 to 5 %.
const PACKETS_PER_TURN: usize = 1024;
/// Datagrams per tick that are sent in search of a flow: enough to wake stalled connections after a restart, too few for
/// a flood to be multiplied.
const SEARCHES_PER_TICK: usize = 4096;

/// Of a reply to a client, once it has named its door: what Linux sends with.
const HOP_LIMIT: u8 = 64;

/// A network, as the data path knows it.
pub(super) struct Network {
    pub tun: Tun,
    pub subnets: Vec<Subnet>,
    /// Remote addresses and the slots of their peers.
    pub routes: BTreeMap<IpAddr, u32>,
    /// On the network of published ports.
    flows: Option<Arc<Flows>>,
    pub rx_packets: u64,
    pub tx_packets: u64,
}

impl Network {
    pub fn new(tun: Tun, subnets: Vec<Subnet>, flows: Option<Arc<Flows>>) -> Self {
        Self { tun, subnets, routes: BTreeMap::new(), flows, rx_packets: 0, tx_packets: 0 }
    }

    /// The flows, if `addr` is that of a client of a published port.
    fn flows_of(&self, addr: IpAddr) -> Option<&Flows> {
        self.flows.as_deref().filter(|_| !self.subnets.iter().any(|subnet| subnet.net.contains(&addr)))
    }

    /// Whether the peer in `slot` may send from the source of `packet`.
    fn admits(&self, packet: &Inner<'_>, slot: u32) -> bool {
        if let Some(flows) = self.flows_of(packet.src) {
            flows.learn(packet, slot);
            return true;
        }
        let is_there = |addr| self.routes.get(&addr) == Some(&slot);
        // Every host has the gateway's address, and may complain from it about what was sent its way.
        let was_sent_there = |about: Inner<'_>| is_there(about.dst) || self.flows_of(about.dst).is_some();
        is_there(packet.src)
            || (self.subnets.iter().any(|own| own.gateway == packet.src)
                && packet.complaint().is_some_and(was_sent_there))
    }
}

pub(super) struct Router {
    pub role: Role,
    pub peers: Peers,
    pub networks: BTreeMap<u32, Network>,
    pub outbox: Outbox,
    /// Of packets that cannot be put down to a peer.
    pub drops: Drops,
    pub daemon: Option<Daemon>,
    searches: usize,
    /// One datagram that a relay has forwarded.
    forwarded: Vec<u8>,
    /// One frame on its way out.
    outgoing: Vec<u8>,
    /// One packet on its way in.
    incoming: Vec<u8>,
    arrivals: Arrivals,
}

impl Router {
    pub fn new(role: Role, peers: Peers, outbox: Outbox) -> Self {
        Self {
            role,
            peers,
            networks: BTreeMap::new(),
            outbox,
            drops: Drops::default(),
            daemon: None,
            searches: 0,
            forwarded: Vec::new(),
            outgoing: vec![0; HEADER_BYTES + BIG_BYTES_MAX],
            incoming: vec![0; DATAGRAM_BYTES_MAX],
            arrivals: Arrivals::new(),
        }
    }

    pub fn tick(&mut self, now: Instant) {
        self.searches = 0;
        match &mut self.role {
            Role::First(lanes) => {
                self.peers.begin_searches(now);
                lanes.tick(&mut self.peers, &mut self.outbox);
            }
            Role::Further(_) => self.peers.by_slot.values_mut().for_each(|peer| peer.prove(now, &mut self.outbox)),
        }
        self.peers.tick(now, &mut self.outbox);
        self.daemon.iter_mut().for_each(|daemon| daemon.tick(now, &self.peers));
    }

    pub fn flush(&mut self) {
        self.peers.send_relayed(&mut self.outbox);
        self.outbox.flush();
    }

    /// Sends what other shards have no lane for, for one turn.
    pub fn read_passed(&mut self) {
        let mut packets = 0;
        while packets < PACKETS_PER_TURN
            && let Role::First(lanes) = &self.role
            && let Ok(end) = lanes.passed.recv(&mut self.outgoing)
            && let Some(overlay_id) = self.outgoing.first_chunk()
        {
            packets += self.send(u32::from_ne_bytes(*overlay_id), end).unwrap_or(1);
        }
    }

    /// Sends what the device of a network has, for one turn. Returns the number of packets.
    ///
    /// # Errors
    /// The device is gone.
    pub fn read_device(&mut self, overlay_id: u32) -> io::Result<usize> {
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
        Ok(packets)
    }

    /// The same of the bypass, which all networks share.
    pub fn read_bypass(&mut self, socket: &PacketSocket) -> usize {
        let mut packets = 0;
        while packets < PACKETS_PER_TURN {
            packets += match socket.read(&mut self.outgoing[FRAME_AT..]) {
                Ok((overlay_id, bytes)) => self.send(overlay_id, FRAME_AT + bytes),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => dropped(&mut self.drops.malformed),
            }
            .unwrap_or(1);
        }
        packets
    }

    /// Sends the frame in `outgoing`, which ends at `end`. The number of its packets; `None` when it was dropped.
    fn send(&mut self, overlay_id: u32, end: usize) -> Option<usize> {
        let Self { role, networks, peers, outbox, drops, searches, outgoing, .. } = self;
        let network = networks.get_mut(&overlay_id)?;
        let inner = outgoing.get(HEADER_BYTES..end).and_then(Inner::parse).or_else(|| dropped(&mut drops.malformed))?;
        let slot = match network.routes.get(&inner.dst) {
            Some(slot) => Some(*slot),
            // What the kernel says of itself on any link with IPv6.
            None if inner.dst.is_multicast() => return None,
            None => network.flows_of(inner.dst).or_else(|| dropped(&mut drops.no_route))?.find(&inner),
        };
        let by_door = network.flows_of(inner.dst).map(|_| inner.hop_limit);
        if let Role::Further(first) = role
            && !slot.and_then(|slot| peers.by_slot.get(&slot)).is_some_and(|peer| peer.is_proven())
        {
            let passed = split(&mut outgoing[..end], |piece| {
                piece[..size_of_val(&overlay_id)].copy_from_slice(&overlay_id.to_ne_bytes());
                drops.not_sent += u64::from(first.send(piece).is_err());
            });
            passed.or_else(|| dropped(&mut drops.malformed))?;
            return Some(end.div_ceil(super::MTU_DEFAULT.into()));
        }
        if by_door.is_some() {
            set_hop_limit(&mut outgoing[HEADER_BYTES..end], HOP_LIMIT);
        }
        let sent = match slot {
            Some(slot) => {
                let peer = peers.by_slot.get_mut(&slot).or_else(|| dropped(&mut drops.no_peer))?;
                segment(&mut outgoing[..end], overlay_id, |plain| peer.send(plain, outbox))
            }
            // A reply whose flow was forgotten (this daemon has been restarted, and the client waits for the
            // server) goes to every peer of its door. The one it came by knows the connection and passes it on; all
            // others drop it. The client's next packet brings the memory back.
            None => segment(&mut outgoing[..end], overlay_id, |plain| {
                if *searches < SEARCHES_PER_TICK {
                    *searches += 1 + peers.by_slot.len() / DOORS.len();
                    let there = peers.by_slot.iter_mut().filter(|(slot, _)| by_door == Some(door(**slot)));
                    there.filter(|(_, peer)| peer.has_session()).for_each(|(_, peer)| peer.send(plain, outbox));
                } else {
                    drops.no_flow += 1;
                }
            }),
        };
        peers.send_relayed(outbox);
        network.tx_packets += sent.or_else(|| dropped(&mut drops.malformed))? as u64;
        sent
    }

    /// Takes a datagram off the wire. `Some` when a packet of it is on its way to a device, by the next `deliver`.
    pub fn receive(&mut self, datagram: &mut [u8], from: SocketAddr) -> Option<()> {
        self.take(datagram, Source { address: from, relayed: None })
    }

    fn take(&mut self, datagram: &mut [u8], from: Source) -> Option<()> {
        let Self { networks, peers, outbox, drops, incoming, arrivals, daemon, forwarded, .. } = self;
        // boringtun panics at what does not fit the buffer.
        let sender = peers.sender(datagram, from, outbox).filter(|_| datagram.len() <= incoming.len());
        let (slot, peer) = sender.or_else(|| dropped(&mut drops.foreign))?;
        let (overlay_id, packet, partial) = match peer.receive(datagram, from, incoming, outbox)? {
            Received::Packet { overlay_id, packet, partial } => (overlay_id, packet, partial),
            Received::Daemon(datagram) => {
                daemon.as_ref()?.deliver(peer.node, datagram);
                return None;
            }
            Received::Relay { other, datagram, is_forwarded: false, is_probe } => {
                peer.relayed_bytes += datagram.len() as u64;
                outbox.relayed.push(other, peer.node, datagram, true, is_probe);
                peers.send_relayed(outbox);
                return None;
            }
            Received::Relay { other, datagram, is_forwarded: true, .. } => {
                let (mut inner, from) =
                    (std::mem::take(forwarded), Source { relayed: Some((peer.node, other)), ..from });
                datagram.clone_into(&mut inner);
                let taken = self.take(&mut inner, from);
                self.forwarded = inner;
                return taken;
            }
        };
        let (way, mut arrived) = (Way { slot, overlay_id }, Arrived::new(packet, partial));
        // What joins a frame has the peer, network, addresses and ports of its first packet, which was checked.
        if arrivals.join(way, arrived, to_devices(networks, drops)) {
            return Some(());
        }
        let network = networks.get_mut(&overlay_id).or_else(|| dropped(&mut peer.drops.unknown_network))?;
        let inner = Inner::parse(packet).or_else(|| dropped(&mut peer.drops.malformed))?;
        if !network.admits(&inner, slot) {
            return dropped(&mut peer.drops.spoofed);
        }
        let is_to_client = network.flows_of(inner.dst).is_some();
        arrived.hop_limit = (network.flows.is_some() && !is_to_client).then(|| door(slot));
        // What goes on to a client leaves by a card, which cuts the usual frames itself but not a big one.
        let big_tcp = network.tun.offloads.big_tcp && !is_to_client;
        arrivals.begin(way, arrived, Offloads { big_tcp, ..network.tun.offloads }, to_devices(networks, drops));
        Some(())
    }

    /// Hands over what has been received; nothing waits for packets that may follow.
    pub fn deliver(&mut self) {
        self.arrivals.end_all(to_devices(&mut self.networks, &mut self.drops));
    }
}

/// Writes a frame to the device of its network.
fn to_devices(networks: &mut BTreeMap<u32, Network>, drops: &mut Drops) -> impl FnMut(u32, &mut Coalescer) {
    move |overlay_id, frame| {
        let Some(network) = networks.get_mut(&overlay_id) else { return };
        let (taken, lost) = frame.finish(|frame| network.tun.writer().write(frame).ok() == Some(frame.len()));
        network.rx_packets += taken as u64;
        drops.not_delivered += lost as u64;
    }
}

fn dropped<T>(counter: &mut u64) -> Option<T> {
    *counter += 1;
    None
}
