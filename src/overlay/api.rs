//! What callers hand in and get back.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use swarm_model::fabric::{FabricNetwork, Offloads};
use swarm_model::model::{DnsConfig, Family, InterfaceConfig, PortConfig, Subnet, TaskAttachment, Wiring};
use swarm_model::{NetworkId, NodeId, Sensitive};

pub use swarm_model::fabric::PORT_DEFAULT;

/// How a node's fabric is set up.
#[derive(Clone, Debug)]
pub struct FabricOptions {
    /// This node.
    pub node: NodeId,
    /// What must survive a reboot: the last state applied (`fabric.json`).
    pub state_dir: PathBuf,
    /// What must survive the daemon but not a reboot: bind-mounted namespaces, records of attachments.
    pub run_dir: PathBuf,
    /// Unique among the daemons of a host and the same after a restart: names in the kernel are made
    /// from it.
    pub instance: String,
    /// Where WireGuard listens (UDP).
    pub listen: SocketAddr,
    /// This node's address as other nodes know it: what tasks see as the client when the client is
    /// on this node (loopback, another container). The state's comes first; `None`: the listen address.
    pub advertise: Option<IpAddr>,
    /// See [`crate::keys`].
    pub wireguard_private_key: Sensitive<[u8; 32]>,
    /// Where the host's name servers are listed: `/etc/resolv.conf`.
    pub resolv_conf: PathBuf,
    /// Whether this host itself reaches containers at their own addresses. For networks that no other host has: the
    /// subnets must mean nothing else here.
    pub reached_by_host: bool,
    /// Those that may be used, where the kernel has them.
    pub offloads: Offloads,
    /// Threads of the data path, 1 to [`crate::SHARDS_MAX`].
    pub shards: u8,
    /// A program that runs [`crate::holder::main`] when its argument is [`crate::holder::COMMAND`], and for
    /// [`crate::Fabric::start_detached`] likewise [`crate::data_path::main`].
    pub holder: PathBuf,
    /// The namespace that is "the host"; `None` is the process's own. Other values are for tests.
    pub host_netns: Option<PathBuf>,
}

/// What a task needs of the network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachSpec {
    /// In the order of the links: `eth0`, `eth1`, ... Empty: loopback only (the network `none`).
    pub attachments: Vec<TaskAttachment>,
    /// Each network of `attachments`; the task may start before the node's state names them.
    pub networks: BTreeMap<NetworkId, FabricNetwork>,
    pub hostname: String,
    /// What follows `hostname` in the full name; empty: nothing.
    #[serde(default)]
    pub domainname: String,
    /// Ports to open on this node for this task alone. Those in ingress mode are ignored: they come
    /// with the state.
    pub host_ports: Vec<PortConfig>,
    pub dns: DnsConfig,
    /// Lines for /etc/hosts, `IP host [alias...]`. `host-gateway` in place of an address is this node's.
    pub extra_hosts: Vec<String>,
    /// Further names of its own addresses in /etc/hosts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub own_names: Vec<String>,
    /// Published TCP ports lead to the address of its hostname, as under Compose.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub publishes_hostname: bool,
    /// What it is found by on its networks beside what the node's state says: for containers that no manager knows of.
    #[serde(default)]
    pub names: BTreeMap<NetworkId, Vec<String>>,
    /// The settings of those interfaces that have any.
    #[serde(default)]
    pub interfaces: BTreeMap<NetworkId, InterfaceConfig>,
    #[serde(default)]
    pub sharing: Sharing,
    /// Used in place of a new namespace, for a task whose user namespace has to own it.
    #[serde(skip)]
    pub netns: Option<EmptyNetns>,
}

/// A container on bridge and overlay networks is attached to two fabrics, which share its namespace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sharing {
    #[default]
    Alone,
    /// This fabric has made the namespace. Its resolver passes the names that it does not know to the guest's.
    Owner,
    /// This one adds links to the namespace in [`AttachSpec::netns`]. Its default routes come after the owner's.
    Guest { has_other_way_out: bool },
}

impl Sharing {
    pub fn is_guest(self) -> bool {
        matches!(self, Self::Guest { .. })
    }
}

impl AttachSpec {
    pub(crate) fn has_resolver(&self) -> bool {
        !self.attachments.is_empty() || self.sharing == Sharing::Owner
    }
}

/// A network namespace that the caller has just created.
#[derive(Clone, Debug)]
pub struct EmptyNetns(pub std::sync::Arc<std::os::fd::OwnedFd>);

impl PartialEq for EmptyNetns {
    fn eq(&self, other: &Self) -> bool {
        std::sync::Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for EmptyNetns {}

/// What a task gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attached {
    /// A bind-mounted network namespace, ready: the container's processes join it.
    pub netns: PathBuf,
    /// Text of `/etc/resolv.conf`.
    pub resolv_conf: String,
    /// Text of `/etc/hosts`.
    pub hosts: String,
    /// The name of its interface on each network. On a CNI network the caller has it made.
    pub links: BTreeMap<NetworkId, String>,
}

/// A network, as far as it is built of links and routes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Net {
    pub id: NetworkId,
    pub name: String,
    pub overlay_id: u32,
    pub subnets: Vec<Subnet>,
    pub internal: bool,
    pub ingress: bool,
    /// Bytes of the largest packet, if less than what the way to the peers takes.
    pub mtu_max: Option<u32>,
    /// Of a macvlan, for which nothing is built but the links of containers.
    pub parent: Option<String>,
    pub wiring: Wiring,
}

impl Net {
    pub fn new(id: NetworkId, network: &FabricNetwork) -> Self {
        let FabricNetwork { overlay_id, internal, ingress, mtu_max, wiring, .. } = *network;
        let (name, subnets, parent) = (network.name.clone(), network.subnets().collect(), network.parent.clone());
        Self { id, name, overlay_id, subnets, internal, ingress, mtu_max, parent, wiring }
    }

    pub fn is_routed(&self) -> bool {
        self.wiring == Wiring::Routed
    }

    /// That of its first subnet of `family`; `None`: it has none.
    pub fn gateway(&self, family: Family) -> Option<IpAddr> {
        self.subnets.iter().find(|subnet| subnet.family() == family).map(|subnet| subnet.gateway)
    }

    pub fn has(&self, family: Family) -> bool {
        self.gateway(family).is_some()
    }

    pub fn families(&self) -> impl Iterator<Item = Family> {
        Family::BOTH.into_iter().filter(|family| self.has(*family))
    }

    /// Whether it is `earlier`, with the subnets that it may have got since.
    pub fn continues(&self, earlier: &Self) -> bool {
        self.subnets.starts_with(&earlier.subnets)
            && *earlier == Self { subnets: earlier.subnets.clone(), ..self.clone() }
    }

    /// Tasks on it reach the outside through it.
    pub fn has_way_out(&self) -> bool {
        self.ingress || !self.internal
    }
}
