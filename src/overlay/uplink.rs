//! The pair of links between a network's namespace and the host: the way out, and the way in for published ports.

use crate::api::Net;
use crate::error::{FabricError, Result};
use crate::forwarding;
use crate::names::{UPLINK, fnv};
use crate::netlink::{FarEnd, Link, Netlink, Route, everywhere};
use crate::netns::Netns;
use crate::network::{Host, ROUTER6};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use swarm_model::model::Family;

/// Addresses of uplinks, and the host's address on each of them. Link-local (RFC 3927): they mean
/// nothing off this host. The range avoids the addresses clouds and their agents use.
pub(crate) const LINK_POOL: &str = "169.254.192.0/18";
const LINK_POOL_FIRST: u32 = 0xa9fe_c000;
const LINK_POOL_SIZE: u32 = 1 << 14;
/// Before such an address, to make one of IPv6: unique local (RFC 4193), as link-local ones are not forwarded to.
const LINK_PREFIX6: Ipv6Addr = Ipv6Addr::new(0xfd9e, 0x51c7, 0x3ab2, 0, 0, 0, 0, 0);
/// The network's end as the host's neighbour.
const NEIGHBOUR6: IpAddr = IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 2));

/// The uplink carries the host's packets, not the tunnel's: the usual size of Ethernet.
pub(crate) const UPLINK_MTU: u32 = 1500;

/// The addresses of one end of an uplink.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End(pub Ipv4Addr);

impl End {
    /// The host's, the same on all uplinks.
    pub const HOST: Self = Self(Ipv4Addr::new(169, 254, 192, 1));

    pub fn addr(self, family: Family) -> IpAddr {
        family.pick(self.0.into(), (LINK_PREFIX6 | self.0.to_ipv6_compatible()).into())
    }
}

/// Makes the uplink of `net`, whose namespace is `place`, or completes it. Returns the network's end.
pub(crate) async fn build(host: &Host<'_>, net: &Net, place: &Netns, netlink: &Netlink) -> Result<End> {
    let name = host.names.uplink(net.overlay_id);
    if netlink.find(UPLINK).await?.is_none() {
        // What is left over on the host's side has lost its other end.
        host.netlink.remove(&name).await?;
        host.netlink.add_veth(&name, &FarEnd { name: UPLINK, place: place.open()?, mac: None }, UPLINK_MTU).await?;
    }
    host.place.sysctl(&[
        // Connections of the host to its own loopback address leave by this link after DNAT.
        // Only this link: what stands behind it is ours and never lets such packets in.
        (format!("ipv4/conf/{name}/route_localnet"), "1"),
        (format!("ipv4/conf/{name}/rp_filter"), "0"),
        (format!("ipv4/conf/{name}/forwarding"), "1"),
        // The larger of this and `all` counts. 3 answers for our address, and overrides 2, which would not.
        (format!("ipv4/conf/{name}/arp_ignore"), "3"),
        (format!("ipv6/conf/{name}/disable_ipv6"), if net.has(Family::V6) { "0" } else { "1" }),
    ])?;
    let (inner, outer) = (netlink.link(UPLINK).await?, host.netlink.link(&name).await?);
    let end = End(match netlink.address(&inner).await? {
        Some(addr) => addr,
        None => free_link_address(host, net.overlay_id).await?,
    });
    netlink.set_up(&inner, inner.mtu).await?;
    host.netlink.set_up(&outer, outer.mtu).await?;
    // IPv4 in any case: by its route the others see that the end is taken.
    for family in Family::BOTH.into_iter().filter(|family| family.pick(true, net.has(*family))) {
        let (own, hosts) = (end.addr(family), End::HOST.addr(family));
        let (inward, outward) = family.pick((own, hosts), (NEIGHBOUR6, ROUTER6));
        for (here, there) in [(own, hosts)].into_iter().chain(family.pick(None, Some((inward, outward)))) {
            netlink.add_address(&inner, here).await?;
            host.netlink.add_address(&outer, there).await?;
        }
        host.netlink.route(Route::direct(own, &outer)).await?;
        for subnet in net.subnets.iter().filter(|subnet| host.reaches && subnet.family() == family) {
            host.netlink.offer_route(Route { source: Some(hosts), ..Route::via(subnet.net, inward, &outer) }).await?;
        }
        netlink.route(Route::direct(hosts, &inner)).await?;
        netlink.route(Route::via(everywhere(family), outward, &inner)).await?;
    }
    for family in net.families() {
        forwarding::turn_on(host.place, host.netlink, host.names, family).await?;
    }
    Ok(end)
}

/// Whether the host has its address on `outer`, its end of the uplink, and routes the network's `end` to it.
pub(crate) async fn is_routed(host: &Netlink, net: &Net, end: End, outer: &Link) -> Result<bool> {
    for family in net.families() {
        if host.link_of_neighbour(end.addr(family)).await?.is_none_or(|link| link.index != outer.index) {
            return Ok(false);
        }
    }
    Ok(host.address(outer).await?.is_some())
}

/// An address of the pool that nothing on the host uses; which one depends on the instance and the
/// network, so that two daemons of a host do not try the same ones at the same time.
async fn free_link_address(host: &Host<'_>, overlay_id: u32) -> Result<Ipv4Addr> {
    let used = host.netlink.host_routes().await?;
    let start = fnv(format!("{}/{overlay_id}", host.names.tag()).as_bytes()) as u32;
    // The first addresses are the pool's own and the host's, the last its broadcast address.
    let usable = LINK_POOL_SIZE - 3;
    (0..usable)
        .map(|i| Ipv4Addr::from(LINK_POOL_FIRST + 2 + start.wrapping_add(i) % usable))
        .find(|addr| !used.contains(addr))
        .ok_or_else(|| FabricError::NoLinkAddress(LINK_POOL.into()))
}
