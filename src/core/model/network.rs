//! Networks of the cluster.

use super::{Labels, Meta};
use crate::NetworkId;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

/// What kind of network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum NetworkDriver {
    /// Encrypted, between all hosts.
    #[default]
    Overlay,
    /// The host's own network namespace.
    Host,
    /// No network but loopback.
    None,
    /// Between the containers of one host, which keeps it itself: never in the cluster's store.
    Bridge,
}

/// One subnet a user asked for (API `IPAMConfig`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IpamSubnet {
    pub subnet: IpNet,
    pub gateway: Option<IpAddr>,
    /// What is drawn comes from this part; an address that is asked for may be any of the subnet.
    pub range: Option<IpNet>,
    /// Addresses that something else has, by its name: never given out.
    pub auxiliary: BTreeMap<String, IpAddr>,
}

impl IpamSubnet {
    /// All of a subnet.
    pub fn of(subnet: IpNet) -> Self {
        Self { subnet, gateway: None, range: None, auxiliary: BTreeMap::new() }
    }
}

/// Driver option of a network: bytes of the largest packet on it, where that is to be less than what the way between
/// the hosts takes (as Docker's).
pub const MTU_OPTION: &str = "com.docker.network.driver.mtu";

/// Driver option of a bridge: the address of the host at which ports are published where nobody names one (as Docker's).
pub const HOST_BINDING_OPTION: &str = "com.docker.network.bridge.host_binding_ipv4";

/// API `NetworkCreateRequest`. Hosts keep theirs in files, as JSON: a field that is missing there has its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkSpec {
    pub name: String,
    pub labels: Labels,
    pub driver: NetworkDriver,
    pub driver_options: BTreeMap<String, String>,
    /// No way out of the network.
    pub internal: bool,
    /// Standalone containers may join.
    pub attachable: bool,
    /// The network of published ports.
    pub ingress: bool,
    pub ipv6: bool,
    /// Empty: drawn from the cluster's pools.
    pub ipam: Vec<IpamSubnet>,
}

impl NetworkSpec {
    /// What [`MTU_OPTION`] says.
    pub fn mtu_max(&self) -> Option<u32> {
        self.driver_options.get(MTU_OPTION)?.parse().ok()
    }

    /// What [`HOST_BINDING_OPTION`] says.
    pub fn host_binding(&self) -> Option<Ipv4Addr> {
        self.driver_options.get(HOST_BINDING_OPTION)?.parse().ok()
    }
}

/// What the allocator gave a network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkAllocation {
    pub subnet: IpNet,
    /// First address of the subnet unless the user chose one; answered by every node.
    pub gateway: IpAddr,
    /// Tells networks apart inside the tunnel; unique in the cluster, never 0, below 2^24.
    pub overlay_id: u32,
}

/// The stored network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    pub id: NetworkId,
    pub meta: Meta,
    pub spec: NetworkSpec,
    /// `None`: waits for the allocator, `pending_reason` says why.
    pub allocation: Option<NetworkAllocation>,
    /// Why the allocator could not serve it yet; empty when it has or has not looked.
    pub pending_reason: String,
    /// Removed by its user, and there only until the tasks that stop have left it.
    pub removing: bool,
}

/// The hardware address of a container's link: locally administered, and made of its IP address as Docker's engine long
/// did, so that it is known without asking the container's host.
pub fn mac_address(addr: Ipv4Addr) -> [u8; 6] {
    let [a, b, c, d] = addr.octets();
    [0x02, 0x42, a, b, c, d]
}
