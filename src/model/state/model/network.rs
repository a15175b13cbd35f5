//! Networks of the cluster.

use super::{Family, IpamSubnet, Labels, Meta, Policy, Subnet, overlap};
use crate::NetworkId;
use ipnet::{IpNet, Ipv6Net};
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
    /// Containers are stations on a link that their hosts have ([`PARENT_OPTION`]), with addresses from the cluster.
    Macvlan,
    /// The same, kept by one host as a bridge is.
    LocalMacvlan,
    /// As the two macvlans, but containers have the MAC address of the host's link. Feature level 3.
    Ipvlan,
    LocalIpvlan,
    /// Each node runs the plugins of a CNI configuration ([`CNI_OPTION`]), which choose the addresses. Feature level 3.
    Cni,
}

/// How a network differs from a plain overlay, bridge or macvlan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wiring {
    #[default]
    Plain,
    /// An overlay that leaves out the tunnel where the hosts' own network carries its packets.
    Routed,
    IpvlanL2,
    IpvlanL3,
    Cni,
}

impl NetworkDriver {
    /// As the API has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Overlay => "overlay",
            Self::Host => "host",
            Self::None => "null",
            Self::Bridge => "bridge",
            Self::Macvlan | Self::LocalMacvlan => "macvlan",
            Self::Ipvlan | Self::LocalIpvlan => "ipvlan",
            Self::Cni => "cni",
        }
    }

    /// The cluster gives out its addresses.
    pub fn is_of_cluster(self) -> bool {
        matches!(self, Self::Overlay | Self::Macvlan | Self::Ipvlan | Self::Cni)
    }

    /// One host keeps it and gives out its addresses.
    pub fn is_of_host(self) -> bool {
        matches!(self, Self::Bridge | Self::LocalMacvlan | Self::LocalIpvlan)
    }

    /// Whoever is on it is on a link of the host itself.
    pub fn is_exposed(self) -> bool {
        !matches!(self, Self::Overlay | Self::None | Self::Bridge)
    }
}

/// Driver option of a macvlan: the link of the host that it is on (as Docker's).
pub const PARENT_OPTION: &str = "parent";
/// Driver option of an ipvlan: `l2` or `l3` (as Docker's).
pub const IPVLAN_MODE_OPTION: &str = "ipvlan_mode";
/// Driver option of a CNI network: the `name` in a configuration of the node.
pub const CNI_OPTION: &str = "config";
/// Driver option of an overlay: `true` for [`Wiring::Routed`].
pub const ROUTED_OPTION: &str = "routed";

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
    /// No IPv4 beside it.
    pub ipv6_only: bool,
    /// For a family that has none here a subnet is drawn.
    pub ipam: Vec<IpamSubnet>,
    pub policy: Option<Policy>,
}

impl NetworkSpec {
    pub fn has(&self, family: Family) -> bool {
        family.pick(!self.ipv6_only, self.ipv6)
    }

    /// Whether the subnets of `family` are for us to choose.
    pub fn draws(&self, family: Family) -> bool {
        self.has(family) && self.ipam.iter().all(|ipam| ipam.given().family() != family)
    }

    /// Whether both may have the same addresses. Overlays are apart whatever their addresses are; but any task may come
    /// to be on the network of published ports, and macvlans may be on one wire.
    pub fn may_overlap(&self, other: &Self) -> bool {
        let is_apart = |spec: &&Self| spec.driver == NetworkDriver::Overlay && spec.wiring() == Wiring::Plain;
        [self, other].iter().all(|spec| is_apart(spec) && !spec.ingress)
    }

    pub fn wiring(&self) -> Wiring {
        let has = |option, value| self.driver_options.get(option).is_some_and(|given| given == value);
        match self.driver {
            NetworkDriver::Overlay if has(ROUTED_OPTION, "true") => Wiring::Routed,
            NetworkDriver::Ipvlan | NetworkDriver::LocalIpvlan if has(IPVLAN_MODE_OPTION, "l3") => Wiring::IpvlanL3,
            NetworkDriver::Ipvlan | NetworkDriver::LocalIpvlan => Wiring::IpvlanL2,
            NetworkDriver::Cni => Wiring::Cni,
            _ => Wiring::Plain,
        }
    }

    /// The host's link or CNI configuration that containers are attached to, if they are not on a network of our own.
    pub fn parent(&self) -> Option<&String> {
        self.driver_options.get(if self.driver == NetworkDriver::Cni { CNI_OPTION } else { PARENT_OPTION })
    }

    /// What was asked for the subnet that `addr` is in.
    pub fn ipam_of(&self, addr: IpAddr) -> Option<&IpamSubnet> {
        self.ipam.iter().find(|ipam| ipam.subnet.contains(&addr))
    }

    /// The part of one of its subnets that addresses are drawn from.
    pub fn range_of(&self, subnet: &Subnet) -> IpNet {
        self.ipam_of(subnet.gateway).and_then(|ipam| ipam.range).unwrap_or(subnet.net)
    }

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
    /// The first; of IPv4 where the network has that.
    pub subnet: IpNet,
    /// First address of the subnet unless the user chose one; answered by every node.
    pub gateway: IpAddr,
    /// Tells networks apart inside the tunnel; unique in the cluster, never 0, below 2^24.
    pub overlay_id: u32,
    /// Its other subnets. They only ever become more.
    #[serde(default)]
    pub further: Vec<Subnet>,
}

impl NetworkAllocation {
    /// The subnets that `spec` names, the one of IPv4 that was `drawn` for it, and one of IPv6 if it lacks that.
    /// `None` when that is none at all.
    pub fn of(id: NetworkId, spec: &NetworkSpec, drawn: Option<IpNet>, overlay_id: u32) -> Option<Self> {
        // Unique local addresses are made of random bits (RFC 4193, section 3.2), as ids are: there is no pool to keep.
        let unique = Ipv6Net::new_assert((0xfd << 120 | (id.0 % (1 << 56)) << 64).into(), 64);
        let drawn = drawn.into_iter().chain(spec.draws(Family::V6).then_some(unique.into()));
        let mut all: Vec<Subnet> = spec.ipam.iter().map(IpamSubnet::given).chain(drawn.map(Subnet::of)).collect();
        all.sort_by_key(Subnet::family);
        let (first, further) = all.split_first()?;
        Some(Self { subnet: first.net, gateway: first.gateway, overlay_id, further: further.to_vec() })
    }

    pub fn subnets(&self) -> impl Iterator<Item = Subnet> + Clone {
        std::iter::once(Subnet { net: self.subnet, gateway: self.gateway }).chain(self.further.iter().copied())
    }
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

impl Network {
    /// Those it has; until then, those it is going to have for certain.
    pub fn subnets(&self) -> impl Iterator<Item = Subnet> + Clone {
        let asked = self.spec.ipam.iter().filter(|_| self.allocation.is_none()).map(IpamSubnet::given);
        self.allocation.iter().flat_map(NetworkAllocation::subnets).chain(asked)
    }

    /// What no container gets: what the subnets of `family` keep for themselves, and all auxiliary addresses.
    pub fn reserved(&self, family: Family) -> impl Iterator<Item = IpAddr> {
        let subnets = self.subnets().filter(move |subnet| subnet.family() == family);
        let auxiliary = self.spec.ipam.iter().flat_map(|ipam| ipam.auxiliary.values().copied());
        subnets.flat_map(|subnet| subnet.reserved()).chain(auxiliary)
    }

    /// The subnet that `addr` is in.
    pub fn subnet_of(&self, addr: IpAddr) -> Option<Subnet> {
        self.subnets().find(|subnet| subnet.net.contains(&addr))
    }

    pub fn overlaps(&self, other: &IpNet) -> bool {
        self.subnets().any(|own| overlap(&own.net, other))
    }
}

/// The hardware address of a container's link: locally administered, and made of the end of its first address as Docker's
/// engine long did, so that it is known without asking the container's host.
pub fn mac_address(addr: IpAddr) -> [u8; 6] {
    let wide = match addr {
        IpAddr::V4(addr) => addr.to_ipv6_mapped(),
        IpAddr::V6(addr) => addr,
    };
    let [.., a, b, c, d] = wide.octets();
    [0x02, 0x42, a, b, c, d]
}
