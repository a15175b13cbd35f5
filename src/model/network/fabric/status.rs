//! What the data path of a node counts, for people: per peer and per network.

use crate::{NetworkId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Packets dropped, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drops {
    /// No endpoint has the destination address.
    pub no_route: u64,
    /// The destination's node is not a known peer.
    pub no_peer: u64,
    /// A task's packet to the outside that answers no known flow, when too many were searched for.
    pub no_flow: u64,
    /// The source address does not belong to the peer it came from.
    pub spoofed: u64,
    /// Of a network that is not built here.
    pub unknown_network: u64,
    /// Not WireGuard, or of no peer of ours.
    pub foreign: u64,
    /// Not IP, not our header, or too long.
    pub malformed: u64,
    /// Seen before, or too late to tell.
    pub replayed: u64,
    /// Failed authentication, or no session.
    pub undecryptable: u64,
    /// The kernel refused it on its way in.
    pub not_delivered: u64,
    /// The kernel refused it on its way out.
    pub not_sent: u64,
}

impl Drops {
    /// The reasons that have occurred, in words, and how often.
    pub fn by_reason(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let all = [
            ("no route", self.no_route),
            ("no peer", self.no_peer),
            ("no flow", self.no_flow),
            ("spoofed", self.spoofed),
            ("unknown network", self.unknown_network),
            ("foreign", self.foreign),
            ("malformed", self.malformed),
            ("replayed", self.replayed),
            ("undecryptable", self.undecryptable),
            ("not delivered", self.not_delivered),
            ("not sent", self.not_sent),
        ];
        all.into_iter().filter(|(_, packets)| *packets > 0)
    }
}

impl std::ops::AddAssign for Drops {
    fn add_assign(&mut self, other: Self) {
        self.no_route += other.no_route;
        self.no_peer += other.no_peer;
        self.no_flow += other.no_flow;
        self.spoofed += other.spoofed;
        self.unknown_network += other.unknown_network;
        self.foreign += other.foreign;
        self.malformed += other.malformed;
        self.replayed += other.replayed;
        self.undecryptable += other.undecryptable;
        self.not_delivered += other.not_delivered;
        self.not_sent += other.not_sent;
    }
}

/// What policies have refused on one network of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Denials {
    /// All, since the daemon has started.
    pub packets: u64,
    /// Those of the last hour, as many as are remembered.
    pub flows: Vec<Denial>,
}

/// Refused packets from one address to one port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial {
    pub from: IpAddr,
    pub to: IpAddr,
    /// `5432/tcp`, or a protocol that has no ports.
    pub port: String,
    pub packets: u64,
    /// Since the last.
    pub age: Duration,
}

/// Ways to hand many packets to the kernel as one. None depends on another, or on what a peer has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offloads {
    /// The devices of networks hand over TCP in packets of up to 64 KiB.
    pub tso: bool,
    /// They hand over and take UDP in the same way.
    pub uso: bool,
    /// They take TCP over IPv4 in packets of more than 64 KiB.
    pub big_tcp: bool,
    /// Containers can send such packets, past the devices.
    pub big_tso: bool,
    /// The socket takes rows of datagrams.
    pub gso: bool,
    /// It hands over rows of datagrams.
    pub gro: bool,
}

impl Offloads {
    pub const ALL: Self = Self { tso: true, uso: true, big_tcp: true, big_tso: true, gso: true, gro: true };
}

/// One peer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PeerStatus {
    pub name: String,
    /// Where it was last heard from.
    pub endpoint: SocketAddr,
    /// The node that forwards what is sent to it, unless the path is direct.
    pub relay: Option<NodeId>,
    /// `None` while the path does not reply, and for a peer of an earlier release.
    pub round_trip: Option<Duration>,
    /// Bytes of its datagrams that this node has forwarded to others.
    pub relayed_bytes: u64,
    /// Since the session in use was agreed on; `None` without a session.
    pub last_handshake: Option<Duration>,
    /// Since anything authentic arrived from it. A peer that has been silent for long is probed.
    pub silence: Duration,
    /// What is sent to it now is sealed with AES-256-GCM, not with ChaCha20-Poly1305.
    pub aes_gcm: bool,
    /// Bytes of the largest packet that probes have brought there; `None` until they have.
    pub path_mtu: Option<u16>,
    /// Shards that have a working session with it.
    pub lanes: usize,
    /// Bytes of containers' packets.
    pub rx_bytes: u64,
    pub tx_bytes: u64,
    /// Of packets from or to this peer.
    pub drops: Drops,
}

impl PeerStatus {
    /// The data path probes a peer after 11 s of silence, so several probes have had no response by this time.
    pub const SILENCE_MAX: Duration = Duration::from_secs(14);

    pub fn is_silent(&self) -> bool {
        self.last_handshake.is_none() || self.silence > Self::SILENCE_MAX
    }
}

/// One network that is built here.
#[derive(Clone, Debug)]
pub struct NetworkStatus {
    pub name: String,
    pub overlay_id: u32,
    /// Bytes of the largest packet.
    pub mtu: u32,
    /// The peers that are reached without the tunnel.
    pub routed_peers: Vec<NodeId>,
    pub rx_packets: u64,
    pub tx_packets: u64,
}

/// How the host's name servers answer the queries of its containers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum NameServers {
    /// They answer, or nothing has asked them.
    #[default]
    Working,
    /// They have answered, and now fail test queries too.
    Failing,
    /// As `Failing`, but they never have. The host may be cut off on purpose.
    NeverWorked,
    /// The resolver did not respond.
    Unknown,
}

/// The whole data path.
#[derive(Clone, Debug, Default)]
pub struct FabricStatus {
    /// `FabricState::index` that was applied last.
    pub applied_index: u64,
    pub peers: BTreeMap<NodeId, PeerStatus>,
    pub networks: BTreeMap<NetworkId, NetworkStatus>,
    /// What of the network could not be built, in words.
    pub troubles: Vec<String>,
    pub name_servers: NameServers,
    /// Threads of the data path.
    pub shards: usize,
    /// Those that are on; `tso` and `uso` are known once there is a network.
    pub offloads: Offloads,
    /// Of packets that could not be put down to a peer.
    pub drops: Drops,
}
