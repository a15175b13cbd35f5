//! What the JSON writers take besides the store's objects, and the description of a binary for an upgrade.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use swarm_model::model::{self, Family, Subnet};
use swarm_model::{ClusterId, NodeId, Sensitive};

/// API `LocalNodeState`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SwarmState {
    /// In no swarm.
    #[default]
    Inactive,
    /// Joining, not in yet.
    Pending,
    Active,
    /// A manager that waits for its unlock key.
    Locked,
    /// Was in a swarm and cannot be: `SwarmStatus::error` says why.
    Error,
}

/// A manager as this node sees it now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManagerPeer {
    pub node: NodeId,
    /// Where other nodes reach it.
    pub addr: SocketAddr,
    pub reachable: bool,
}

/// This node's place in the swarm. Cheap to ask; reads no store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SwarmStatus {
    pub state: SwarmState,
    pub error: String,
    pub cluster: Option<ClusterId>,
    pub node: Option<NodeId>,
    /// The address this node advertises.
    pub addr: Option<IpAddr>,
    /// This node is a manager and its store can be asked.
    pub manager: bool,
    pub leader: Option<NodeId>,
    /// All managers known to this node, itself included when it is one.
    pub managers: Vec<ManagerPeer>,
    /// On a manager: the nodes that its gossip does not reach.
    pub unreachable: BTreeSet<NodeId>,
}

/// The texts of the join tokens.
#[derive(Clone, Debug)]
pub struct JoinTokens {
    pub worker: Sensitive<String>,
    pub manager: Sensitive<String>,
}

/// Something that happened to what this host keeps (API `EventMessage`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalEvent {
    /// `image`, `container` or `volume`.
    pub kind: &'static str,
    /// `pull`, `tag`, `start`, `die`, ...
    pub action: String,
    pub id: String,
    pub attributes: BTreeMap<String, String>,
    pub time_ns: i64,
}

/// A container's place on a network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerNetwork {
    pub name: String,
    pub id: String,
    pub addr: IpAddr,
    pub prefix_len: u8,
    pub gateway: Option<IpAddr>,
    /// Its further names there.
    pub aliases: Vec<String>,
    /// On a network with both families: its address of IPv6, and the subnet of that.
    pub addr6: Option<(IpAddr, Subnet)>,
    pub interface: model::InterfaceConfig,
}

impl ContainerNetwork {
    /// Its address of `family`, the length of the prefix and the gateway, as the API has them: empty where there is none.
    pub fn of_family(&self, family: Family) -> (String, u8, String) {
        let second = self.addr6.map(|(addr, subnet)| (addr, subnet.net.prefix_len(), Some(subnet.gateway)));
        let mut both = std::iter::once((self.addr, self.prefix_len, self.gateway)).chain(second);
        let found = both.find(|(addr, ..)| Family::of(*addr) == family && !addr.is_unspecified());
        let text = |addr: IpAddr| addr.to_string();
        found
            .map(|(addr, prefix_len, gateway)| (text(addr), prefix_len, gateway.map(text).unwrap_or_default()))
            .unwrap_or_default()
    }
}

/// The largest binary that a node accepts.
pub const BINARY_BYTES_MAX: u64 = 256 << 20;

/// Describes a binary before it is sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BinaryOffer {
    /// In lower-case hex.
    pub sha256: String,
    pub size: u64,
    /// As `uname -m`.
    pub architecture: String,
}

/// What `swarm daemon --self-check` prints. Older versions read it, so fields may only be added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SelfCheck {
    pub version: String,
    pub feature_level: u32,
}
