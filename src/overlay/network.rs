//! One network on this node: its namespace, tunnel device, uplink to the host and rules.
//!
//! ```text
//! host ---- swXXXXX-nnnnn | up0  namespace of the network  c... | eth0  namespace of a task
//!                                gateway address on lo
//!           shard (fd) ==== ovl0 route: all subnets; TCP in big frames passes it by (`bypass`)
//! ```
//! Owned by the manager. Everything here may be done again on what is already there.

use crate::api::Net;
use crate::error::{FabricError, Result};
use crate::hops::{self, Hop};
use crate::names::{BYPASS, Names, TUN};
use crate::netfilter::Netfilter;
use crate::netlink::{Link, Netlink, Route, everywhere};
use crate::netns::Netns;
use crate::outbound::Outbound;
use crate::routed::Routed;
use crate::rules::network::{REPLY_MARK, REPLY_TABLE, TCP_REPLY_TABLE};
use crate::share::Shares;
use crate::tun;
use crate::uplink::{self, End};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::os::fd::OwnedFd;
use swarm_model::fabric::Offloads;
use swarm_model::model::Family;
use swarm_model::spec::IPV6_MTU_MIN;

/// The next hop of IPv6 on each link that we make: unlike ARP, neighbour discovery answers for no other link's address.
pub(crate) const ROUTER6: IpAddr = IpAddr::V6(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1));
/// Packets that may wait for the shard: 20 ms of two gigabits of UDP. The kernel's 500 run over whenever another thread has
/// the shard's core for one time slice.
const TUN_QUEUE_PACKETS: u32 = 4096;
/// Bytes that the link to a container passes on in one piece: the shard's largest, with room for the link's own header.
const GSO_BYTES_MAX: u32 = crate::shard::BIG_BYTES_MAX as u32 + 64;

/// A network that is built.
pub(crate) struct Network {
    pub net: Net,
    pub place: Netns,
    pub netlink: Netlink,
    pub netfilter: Netfilter,
    /// `None` for an internal network.
    pub uplink: Option<End>,
    pub shares: Shares,
    pub mtu: Mtu,
    /// Those of its tunnel device.
    pub offloads: Offloads,
    /// The links of all containers are known to have their sizes of packets and frames, and routes to all its subnets.
    pub is_followed: bool,
    /// Its containers can send big frames.
    pub has_bypass: bool,
    /// Where they can, and have a way out.
    pub outbound: Option<Outbound>,
    /// The families whose table has the chains for broadcast and multicast.
    pub broadcasts: Vec<Family>,
    pub hops: BTreeMap<IpAddr, Hop>,
    pub routed: Option<Routed>,
}

/// Bytes of the largest packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mtu {
    /// On the links of containers: by this host's own link, so that whatever a peer can send here fits them.
    pub link: u32,
    /// Of the narrowest path to a peer.
    pub tunnel: u32,
    /// Of a frame of TCP that this host's own link takes uncut.
    pub frame: u32,
}

/// The host, as networks need it.
pub(crate) struct Host<'a> {
    pub place: &'a Netns,
    pub netlink: &'a Netlink,
    pub names: &'a Names,
    /// It sends to containers at their own addresses.
    pub reaches: bool,
    pub offloads: Offloads,
    pub shards: usize,
}

impl Network {
    /// Builds `net`, or takes over what an earlier daemon built, all but the rules. Also gives the
    /// tunnel's queues, unless the `inherited` ones are still good.
    pub async fn build(
        host: &Host<'_>,
        net: Net,
        mtu: Mtu,
        inherited: &[OwnedFd],
    ) -> Result<(Self, Option<Vec<OwnedFd>>)> {
        let place = Netns::ensure(host.names.network_netns(net.overlay_id))?;
        let setting = |name: &str| format!("ipv4/conf/{name}");
        let disable_ipv6 = if net.has(Family::V6) { "0" } else { "1" };
        // Also `rp_filter`: clients of published ports have routes elsewhere. Container links are strict again.
        place.reset_inherited()?;
        place.sysctl(&[
            ("ipv6/conf/all/disable_ipv6".into(), disable_ipv6),
            ("ipv6/conf/all/forwarding".into(), "1"),
            ("ipv6/conf/default/accept_dad".into(), "0"),
            ("ipv4/ip_forward".into(), "1"),
            // `default` follows `all` only when that changes, and the inherited two may differ.
            ("ipv6/conf/default/disable_ipv6".into(), disable_ipv6),
            ("ipv6/conf/default/forwarding".into(), "1"),
            (setting("default/forwarding"), "1"),
            (setting("all/send_redirects"), "0"),
            (setting("default/send_redirects"), "0"),
        ])?;
        let netlink = Netlink::open(&place)?;
        let big_tcp = host.offloads.big_tcp && netlink.link("lo").await?.gso_max.is_some();
        let allowed = Offloads { big_tcp, ..host.offloads };
        // Without the device here, they are of a namespace that only they keep alive.
        let reused = netlink.find(TUN).await?.and_then(|_| tun::reuse(inherited, allowed));
        let open = || tun::open(&place, TUN, host.shards, allowed);
        let queues = match reused.is_none().then(open) {
            Some(Err(FabricError::Tun { source, .. })) if source.raw_os_error() == Some(libc::EINVAL) => {
                // Its rule goes with the device.
                netlink.remove(BYPASS).await?;
                netlink.remove(TUN).await?;
                Some(open()?)
            }
            opened => opened.transpose()?,
        };
        let offloads = reused.or(queues.iter().flatten().next().map(|queue| queue.offloads)).unwrap_or_default();
        // ICMP errors of other hosts come from the gateway's address, which this one has too.
        place.sysctl(&[(setting(&format!("{TUN}/accept_local")), "1")])?;
        let device = netlink.link(TUN).await?;
        netlink.set_queue(&device, TUN_QUEUE_PACKETS).await?;
        // The queue is the driver's, which drops when it is full: one before it stays empty, and costs each packet a lock.
        if let Err(error) = netlink.remove_qdisc(&device).await {
            tracing::debug!(error = %crate::error::chain(&error), "failed to remove the tunnel device's qdisc");
        }
        let (shares, mut hops) = (Shares::default(), BTreeMap::new());
        for family in net.families() {
            let found = netlink.marked_routes(family, libc::RT_TABLE_MAIN.into()).await?.into_iter();
            hops.extend(found.filter(|(_, metric)| *metric == hops::METRIC).map(|(addr, _)| (addr, Hop::Unknown)));
        }
        let mut network = Self {
            net: net.clone(),
            netfilter: Netfilter::open(&place)?,
            place,
            netlink,
            uplink: None,
            shares,
            mtu: Mtu::default(),
            offloads,
            is_followed: false,
            has_bypass: false,
            outbound: None,
            broadcasts: Vec::new(),
            hops,
            routed: None,
        };
        network.set_mtu(mtu).await?;
        network.grow(host, net).await?;
        Ok((network, queues.map(tun::into_descriptors)))
    }

    /// Makes the addresses and routes of `net`, which continues what it is now.
    pub async fn grow(&mut self, host: &Host<'_>, net: Net) -> Result<()> {
        let netlink = &self.netlink;
        let (lo, device) = (netlink.link("lo").await?, netlink.link(TUN).await?);
        netlink.set_up(&lo, lo.mtu).await?;
        for subnet in &net.subnets {
            netlink.add_address(&lo, subnet.gateway).await?;
            netlink.route(Route { source: Some(subnet.gateway), ..Route::direct(subnet.net, &device) }).await?;
        }
        for family in net.families().filter(|_| net.ingress) {
            netlink.route(Route { table: TCP_REPLY_TABLE, ..Route::direct(everywhere(family), &device) }).await?;
            netlink.rule_tcp_mark(family, REPLY_MARK, TCP_REPLY_TABLE).await?;
            netlink.rule_mark(family, REPLY_MARK, REPLY_TABLE).await?;
        }
        if net.has_way_out() {
            self.uplink = Some(uplink::build(host, &net, &self.place, netlink).await?);
        }
        if net.is_routed() && self.routed.is_none() {
            self.routed = Some(Routed::open(host, &net, &self.place).await?);
        }
        (self.net, self.is_followed) = (net, false);
        self.route_replies(&device, self.mtu.tunnel).await
    }

    /// Routing does not know which peer a reply to an external client goes to. TCP has learnt that path's MTU from the
    /// handshake; other replies must fit the narrowest.
    async fn route_replies(&self, device: &Link, mtu: u32) -> Result<()> {
        for family in self.net.families().filter(|_| self.net.ingress) {
            self.netlink
                .route(Route { table: REPLY_TABLE, mtu: Some(mtu), ..Route::direct(everywhere(family), device) })
                .await?;
        }
        Ok(())
    }

    /// `mtu` within the network's own limits.
    pub fn bounded(&self, mtu: u32) -> u32 {
        // A link with less loses its IPv6. Over so narrow a path the tunnel's own datagrams go in fragments.
        let min = if self.net.has(Family::V6) { IPV6_MTU_MIN.into() } else { 0 };
        mtu.min(self.net.mtu_max.unwrap_or(u32::MAX)).max(min)
    }

    /// Sets the size of the largest packet, of the tunnel and of what is attached from now on: `mtu`, or less where the
    /// network is to have less.
    pub async fn set_mtu(&mut self, mtu: Mtu) -> Result<()> {
        let mtu = Mtu { link: self.bounded(mtu.link), tunnel: self.bounded(mtu.tunnel), ..mtu };
        if self.mtu != mtu {
            let device = self.netlink.link(TUN).await?;
            self.netlink.set_up(&device, mtu.link).await?;
            self.route_replies(&device, mtu.tunnel).await?;
            self.is_followed &= (self.mtu.link, self.mtu.frame) == (mtu.link, mtu.frame);
            self.mtu = mtu;
        }
        Ok(())
    }

    /// The link of a container that was moved to its namespace: set up, and its addresses routed to it.
    pub async fn admit(&self, link: &Link, addrs: &[IpAddr]) -> Result<()> {
        self.netlink.set_up(link, link.mtu).await?;
        if link.gso_max.is_some() {
            self.netlink.set_gso_max(link, GSO_BYTES_MAX).await?;
        }
        // Strict: a task sends from its own address only. For IPv6 a rule sees to that.
        self.place.sysctl(&[(format!("ipv4/conf/{}/rp_filter", link.name), "1")])?;
        for addr in addrs {
            if addr.is_ipv6() {
                self.netlink.add_address(link, ROUTER6).await?;
            }
            self.netlink.route(Route::direct(*addr, link)).await?;
        }
        Ok(())
    }

    /// Nothing more goes to `link`, the link of a container that is going.
    pub async fn dismiss(&self, link: &Link, addrs: &[IpAddr]) -> Result<()> {
        for addr in addrs {
            self.netlink.unroute(Route::direct(*addr, link)).await?;
        }
        Ok(())
    }

    /// Removes everything of the network `overlay_id`, built by this daemon or another, but for the
    /// host's end of the uplink.
    pub async fn remove_inside(names: &Names, overlay_id: u32) -> Result<()> {
        let path = names.network_netns(overlay_id);
        if Netns::exists(&path) {
            let netlink = Netlink::open(&Netns::At(path.clone()))?;
            // The device is persistent: unless removed it keeps its namespace alive.
            netlink.remove(TUN).await?;
        }
        Netns::remove(&path)
    }

    /// Removes everything of the network `overlay_id`.
    pub async fn remove(host: &Host<'_>, overlay_id: u32) -> Result<()> {
        host.netlink.remove(&host.names.uplink(overlay_id)).await?;
        Self::remove_inside(host.names, overlay_id).await
    }
}
