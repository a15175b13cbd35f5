//! How a service is reached: its addresses and published ports.

use super::{Policy, Route};
use crate::NetworkId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::IpAddr;

/// API `EndpointSpec.Mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EndpointMode {
    /// One virtual address for all tasks.
    #[default]
    Vip,
    /// The name answers with the addresses of the tasks.
    Dnsrr,
}

/// Transport of a published port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Protocol {
    #[default]
    Tcp,
    Udp,
    Sctp,
}

impl Protocol {
    pub fn name(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
            Self::Sctp => "sctp",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        [Self::Tcp, Self::Udp, Self::Sctp].into_iter().find(|protocol| protocol.name() == name)
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name().fmt(f)
    }
}

/// Beyond the API: which task a new connection to a virtual address or a published port goes to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Balance {
    /// Each in turn.
    #[default]
    RoundRobin,
    /// The same for one address of a client, by whichever node; few clients move when tasks come and go.
    SourceHash,
    /// That with the fewest open ones through the same node.
    LeastConnections,
    /// In turn among those on the same node, or else in the same zone, or else anywhere. Feature level 3.
    Nearest,
}

impl Balance {
    pub const NAMES: [(&'static str, Self); 4] = [
        ("round-robin", Self::RoundRobin),
        ("source-hash", Self::SourceHash),
        ("least-connections", Self::LeastConnections),
        ("nearest", Self::Nearest),
    ];

    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize].0
    }
}

/// Where a published port listens (API `PublishMode`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PublishMode {
    /// On every node.
    #[default]
    Ingress,
    /// On the nodes of the tasks.
    Host,
}

/// API `EndpointPortConfig`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PortConfig {
    pub name: String,
    pub protocol: Protocol,
    pub target_port: u16,
    /// 0 asks for a free one from 30000-32767 (swarmkit's port allocator).
    pub published_port: u16,
    pub mode: PublishMode,
    /// Beyond the API: only this address of the node answers.
    pub host_ip: Option<IpAddr>,
    /// Beyond the API: each connection begins with a header of the PROXY protocol, version 2.
    #[serde(default)]
    pub proxy_protocol: bool,
}

impl PortConfig {
    /// The target that this TCP port had among `earlier`, if nothing but that has changed.
    pub fn earlier_target(&self, earlier: &[Self]) -> Option<u16> {
        let is_same = |old: &&Self| **old == Self { target_port: old.target_port, ..self.clone() };
        let is_moved = self.protocol == Protocol::Tcp && self.mode == PublishMode::Ingress && !earlier.contains(self);
        earlier.iter().find(is_same).filter(|_| is_moved && self.published_port != 0).map(|old| old.target_port)
    }
}

/// Whether two addresses to listen at have one in common: none or an unspecified one (`0.0.0.0`, `::`) is all of them.
pub fn addresses_meet(one: Option<IpAddr>, other: Option<IpAddr>) -> bool {
    let all = |ip: Option<IpAddr>| ip.is_none_or(|ip| ip.is_unspecified());
    one == other || all(one) || all(other)
}

impl PortConfig {
    /// Whether one host can't listen for both. A port without a number meets none.
    pub fn meets(&self, other: &Self) -> bool {
        self.published_port != 0
            && (self.protocol, self.published_port) == (other.protocol, other.published_port)
            && addresses_meet(self.host_ip, other.host_ip)
    }

    /// Whether two services can't have both: at ports in host mode the scheduler keeps their tasks apart instead.
    pub fn excludes(&self, other: &Self) -> bool {
        let both_host = self.mode == PublishMode::Host && other.mode == PublishMode::Host;
        !both_host && self.meets(other)
    }
}

/// API `EndpointSpec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointSpec {
    pub mode: EndpointMode,
    pub ports: Vec<PortConfig>,
    #[serde(default)]
    pub balance: Balance,
    /// Who may connect to its tasks.
    #[serde(default)]
    pub policy: Option<Policy>,
    /// Extension: HTTP routes. Feature level 2.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<Route>,
}

/// A service's address on one network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VirtualIp {
    pub network: NetworkId,
    /// Of IPv4 where the network has that.
    pub addr: IpAddr,
    /// That of IPv6, on a network with both.
    #[serde(default)]
    pub addr6: Option<IpAddr>,
}

impl VirtualIp {
    /// One for each family of the network.
    pub fn addrs(&self) -> impl Iterator<Item = IpAddr> + use<> {
        std::iter::once(self.addr).chain(self.addr6)
    }
}

/// What the allocator gave a service (API `Service.Endpoint`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// The endpoint spec this answers.
    pub spec: EndpointSpec,
    /// Same order as the spec's, published ports filled in.
    pub ports: Vec<PortConfig>,
    pub vips: Vec<VirtualIp>,
    /// Feature level 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named: Vec<NamedEndpoint>,
    /// Why something of the spec is not served yet, in words; empty when all is.
    pub pending_reason: String,
}

/// Named endpoints of one service.
pub const ENDPOINTS_MAX: usize = 8;

/// The addresses of an [`EndpointProbe`](super::EndpointProbe)'s tasks. It has no VIPs if its service has none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedEndpoint {
    pub name: String,
    pub vips: Vec<VirtualIp>,
}

impl Endpoint {
    /// The service's own, and those of its named endpoints.
    pub fn all_vips(&self) -> impl Iterator<Item = &VirtualIp> {
        self.vips.iter().chain(self.named.iter().flat_map(|named| &named.vips))
    }
}
