//! What the network of a node must look like: peers, networks, services and their endpoints.
//!
//! Derived from committed state by managers, sent to every node as a whole once and as differences
//! after, and brought about by the crate `overlay`. Level-triggered: a state says everything.

mod catalog;
mod delta;
mod derive;
mod digest;
mod exposure;
mod fanout;
mod follow;
#[cfg(test)]
mod follow_tests;
mod outages;
mod routing;
mod status;
pub mod trace;

pub use catalog::{Catalog, Doubt, Doubts, Member};
pub use delta::{FabricDelta, diff};
pub use derive::derive;
pub use derive::receives;
pub use digest::{Digests, Omitted};
pub use fanout::{Fanout, Subscriber, Topology};
pub use follow::follow;
pub use outages::Outages;
pub use routing::{NodeProxy, Routing};
pub use status::{Denial, Denials, Drops, FabricStatus, NameServers, NetworkStatus, Offloads, PeerStatus};

use crate::model::{
    Balance, EndpointMode, NetworkAllocation, NetworkSpec, Policy, PortConfig, Subnet, TaskAttachment, VirtualIp,
    Wiring,
};
use crate::{NetworkId, NodeId, ServiceId, TaskId};
use imbl::OrdMap;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// Default UDP port of the overlay.
pub const PORT_DEFAULT: u16 = 4789;

/// A host of the overlay.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FabricPeer {
    pub name: String,
    /// Where its overlay listens (UDP).
    pub endpoint: SocketAddr,
    pub wireguard_key: [u8; 32],
    /// Data goes sealed with AES-256-GCM, if both processors have it.
    #[serde(default)]
    pub aes_gcm: bool,
    /// Feature level 3. Without it the peer neither answers path probes nor relays.
    #[serde(default)]
    pub location: Option<crate::location::Location>,
}

/// A network, as allocated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FabricNetwork {
    pub name: String,
    pub subnet: IpNet,
    /// Address of the resolver and the way out; the same on every node.
    pub gateway: IpAddr,
    /// Never 0, below 2^24.
    pub overlay_id: u32,
    pub internal: bool,
    pub ingress: bool,
    /// Bytes of the largest packet, where that is to be less than what the way between the hosts takes.
    #[serde(default)]
    pub mtu_max: Option<u32>,
    /// Its subnets beside the first.
    #[serde(default)]
    pub further: Vec<Subnet>,
    /// Of a macvlan or ipvlan: the link of the host that it is on. Of a CNI network: the name of its configuration.
    #[serde(default)]
    pub parent: Option<String>,
    /// Feature level 3.
    #[serde(default)]
    pub wiring: Wiring,
    #[serde(default)]
    pub policy: Option<Policy>,
}

impl FabricNetwork {
    /// A network with what it was given.
    pub fn of(spec: &NetworkSpec, given: &NetworkAllocation) -> Self {
        Self {
            name: spec.name.clone(),
            subnet: given.subnet,
            gateway: given.gateway,
            overlay_id: given.overlay_id,
            internal: spec.internal,
            ingress: spec.ingress,
            mtu_max: spec.mtu_max(),
            further: given.further.clone(),
            parent: spec.parent().cloned(),
            wiring: spec.wiring(),
            policy: spec.policy.clone(),
        }
    }

    pub fn subnets(&self) -> impl Iterator<Item = Subnet> + Clone {
        std::iter::once(Subnet { net: self.subnet, gateway: self.gateway }).chain(self.further.iter().copied())
    }

    /// The subnet that `addr` is in.
    pub fn subnet_of(&self, addr: IpAddr) -> Option<Subnet> {
        self.subnets().find(|subnet| subnet.net.contains(&addr))
    }
}

/// A service as its clients see it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FabricService {
    pub name: String,
    pub mode: EndpointMode,
    pub vips: Vec<VirtualIp>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named: Vec<crate::model::NamedEndpoint>,
    /// Names it answers to besides its own, by network.
    pub aliases: BTreeMap<NetworkId, Vec<String>>,
    /// Published ports with their numbers; host-mode ones are in the endpoints.
    pub ports: Vec<PortConfig>,
    #[serde(default)]
    pub balance: Balance,
    #[serde(default)]
    pub policy: Option<Policy>,
    /// The stack it belongs to; empty: none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// Of a one-off job: the name by which policies know it. Feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acts_for: Option<String>,
    #[serde(default, skip_serializing_if = "Routing::is_empty")]
    pub routing: Routing,
    /// The TCP ports that the last update has moved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_targets: Vec<EarlierTarget>,
}

/// Tasks of `version` listen on `earlier`, where those of the present version listen on `present`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlierTarget {
    pub version: u64,
    pub present: u16,
    pub earlier: u16,
}

/// A task that can be reached.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FabricEndpoint {
    pub service: ServiceId,
    pub node: NodeId,
    /// `web.1.<id>`.
    pub name: String,
    /// Networks and addresses; the ingress network among them when the service publishes there.
    pub attachments: Vec<TaskAttachment>,
    /// New connections may go to it: running, ready and not about to stop.
    pub receives: bool,
    /// Ports bound on its node.
    pub host_ports: Vec<PortConfig>,
    /// With its template expanded. Empty: the default, which every node computes from the task's ID.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub hostname: String,
    /// It was told to stop, so its replacement takes over its hostname and slot name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopping: bool,
    /// An update or a move has brought it in, and it does not listen yet. Clients of a published port may wait for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_awaited: bool,
    /// It writes to a volume whose standby is promoted if its node stays out of reach.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fails_over: bool,
    /// The task's, if its service has routes or published ports; otherwise 0.
    #[serde(default)]
    pub spec_version: u64,
    /// The named endpoints of its service that lead to it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub passes: Vec<String>,
}

/// Everything a node's network needs to know. A copy costs nothing, and comparing it costs what was changed since.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FabricState {
    /// Log index it was derived from.
    pub index: u64,
    /// The node itself among them, as the others know it.
    pub peers: OrdMap<NodeId, FabricPeer>,
    pub networks: OrdMap<NetworkId, FabricNetwork>,
    pub services: OrdMap<ServiceId, FabricService>,
    pub endpoints: OrdMap<TaskId, FabricEndpoint>,
    /// Feature level 3.
    #[serde(default)]
    pub proxy: NodeProxy,
}
