//! Subnets, and the two families of addresses.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Subnets of one network: each is a route in every container on it.
pub const SUBNETS_MAX: usize = 16;

/// IPv4 or IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Family {
    V4,
    V6,
}

impl Family {
    pub const BOTH: [Self; 2] = [Self::V4, Self::V6];

    pub fn of(addr: IpAddr) -> Self {
        if addr.is_ipv4() { Self::V4 } else { Self::V6 }
    }

    /// That of two things which is for this family.
    pub fn pick<T>(self, v4: T, v6: T) -> T {
        match self {
            Self::V4 => v4,
            Self::V6 => v6,
        }
    }

    pub fn name(self) -> &'static str {
        self.pick("IPv4", "IPv6")
    }

    /// `0.0.0.0` or `::`.
    pub fn unspecified(self) -> IpAddr {
        self.pick([0u8; 4].into(), [0u8; 16].into())
    }
}

/// One subnet that a network has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subnet {
    pub net: IpNet,
    pub gateway: IpAddr,
}

impl Subnet {
    /// With its first address as the gateway.
    pub fn of(net: IpNet) -> Self {
        let first = net.hosts().find(|addr| *addr != net.network());
        Self { net: net.trunc(), gateway: first.unwrap_or(net.network()) }
    }

    pub fn family(&self) -> Family {
        Family::of(self.net.addr())
    }

    /// What no container can have: the first and the last address, and the gateway's.
    pub fn reserved(&self) -> [IpAddr; 3] {
        [self.net.network(), self.net.broadcast(), self.gateway]
    }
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

    /// What the network gets for it.
    pub fn given(&self) -> Subnet {
        let usual = Subnet::of(self.subnet);
        Subnet { gateway: self.gateway.unwrap_or(usual.gateway), ..usual }
    }
}

/// Whether two subnets have an address in common.
pub fn overlap(one: &IpNet, other: &IpNet) -> bool {
    one.contains(other) || other.contains(one)
}
