//! The few rtnetlink requests the fabric needs, idempotent: what exists already is no error.
//!
//! A netlink socket belongs for ever to the namespace it was opened in, so one `Netlink` per
//! namespace is opened by a short thread and used from the fabric's own.

use crate::error::{FabricError, Result};
use crate::netns::Netns;
use futures_util::{Stream, TryStreamExt};
use ipnet::IpNet;
use rtnetlink::packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use rtnetlink::packet_route::address::{AddressAttribute, AddressFlags, AddressHeaderFlags};
use rtnetlink::packet_route::link::{
    InfoData, InfoIpVlan, InfoKind, InfoVeth, IpVlanMode, LinkAttribute, LinkInfo, LinkMessage, MacVlanMode,
};
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteMetricLock, RouteScope, RouteType,
};
use rtnetlink::packet_route::rule::RuleAction;
use rtnetlink::packet_route::tc::{TcAttribute, TcHandle, TcMessage};
use rtnetlink::packet_route::{AddressFamily, IpProtocol, RouteNetlinkMessage};
use rtnetlink::{
    Error, Handle, LinkMacVlan, LinkMessageBuilder, LinkUnspec, LinkVeth, RouteMessageBuilder, RuleMessageBuilder,
};
use std::collections::BTreeSet;
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::AsRawFd;
use swarm_model::model::Family;

/// Behind every route that others make: what people and other daemons leave to the kernel is 0, and what network
/// managers and DHCP clients choose is below 2^16.
const OFFERED_METRIC: u32 = 1 << 16;
/// How often a dump is read before a namespace that keeps changing is an error.
const DUMP_ATTEMPTS: usize = 20;

/// `to` is on `link`, or behind a neighbour there.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Route<'a> {
    pub to: IpNet,
    pub link: &'a Link,
    pub via: Option<IpAddr>,
    pub source: Option<IpAddr>,
    pub table: u32,
    pub metric: Option<u32>,
    /// Also for packets that are forwarded.
    pub mtu: Option<u32>,
}

impl<'a> Route<'a> {
    pub fn direct(to: impl Into<IpNet>, link: &'a Link) -> Self {
        Self {
            to: to.into(),
            link,
            via: None,
            source: None,
            table: libc::RT_TABLE_MAIN.into(),
            metric: None,
            mtu: None,
        }
    }

    pub fn via(to: impl Into<IpNet>, neighbour: IpAddr, link: &'a Link) -> Self {
        Self { via: Some(neighbour), ..Self::direct(to, link) }
    }

    fn message(&self) -> RouteMessage {
        let route = towards(self.to).output_interface(self.link.index).table_id(self.table);
        let mut route = match self.via {
            None => route.scope(RouteScope::Link),
            Some(IpAddr::V4(_)) => route.onlink(),
            Some(IpAddr::V6(_)) => route,
        }
        .build();
        route.attributes.extend(self.via.map(|via| RouteAttribute::Gateway(via.into())));
        route.attributes.extend(self.source.map(|source| RouteAttribute::PrefSource(source.into())));
        route.attributes.extend(self.metric.map(RouteAttribute::Priority));
        let locked =
            |mtu| RouteAttribute::Metrics(vec![RouteMetric::Lock(RouteMetricLock::Mtu), RouteMetric::Mtu(mtu)]);
        route.attributes.extend(self.mtu.map(locked));
        route
    }
}

/// What a default route leads to.
pub(crate) fn everywhere(family: Family) -> IpNet {
    IpNet::new_assert(family.unspecified(), 0)
}

fn address_family(family: Family) -> AddressFamily {
    family.pick(AddressFamily::Inet, AddressFamily::Inet6)
}

fn towards(to: IpNet) -> RouteMessageBuilder<IpAddr> {
    let mut route = RouteMessageBuilder::<IpAddr>::new_static();
    let message = route.get_mut();
    message.header.address_family = address_family(Family::of(to.addr()));
    message.header.destination_prefix_length = to.prefix_len();
    message.attributes.push(RouteAttribute::Destination(to.network().into()));
    route
}

fn rule(family: Family, table: u32) -> RuleMessageBuilder<IpAddr> {
    ranked_rule(family, table, 100)
}

fn ranked_rule(family: Family, table: u32, priority: u32) -> RuleMessageBuilder<IpAddr> {
    let mut rule = RuleMessageBuilder::<IpAddr>::new().table_id(table).priority(priority).action(RuleAction::ToTable);
    rule.get_mut().header.family = address_family(family);
    rule
}

/// All entries of a dump. The kernel marks one as incomplete if its table changed meanwhile, and expects it to be read again.
async fn dump<T, S: Stream<Item = Result<T, Error>>>(request: impl Fn() -> S) -> Result<Vec<T>, Error> {
    for _ in 0..DUMP_ATTEMPTS {
        match request().try_collect().await {
            Err(Error::IncompleteDump) => {}
            result => return result,
        }
    }
    Err(Error::IncompleteDump)
}

/// A link that is made in another namespace.
pub(crate) struct FarEnd<'a> {
    pub name: &'a str,
    pub place: File,
    /// `None`: any.
    pub mac: Option<[u8; 6]>,
}

impl FarEnd<'_> {
    fn attributes(&self) -> impl Iterator<Item = LinkAttribute> {
        let mac = self.mac.map(|mac| LinkAttribute::Address(mac.to_vec()));
        mac.into_iter().chain([LinkAttribute::NetNsFd(self.place.as_raw_fd())])
    }
}

/// A link as the kernel shows it.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub index: u32,
    pub name: String,
    pub mtu: u32,
    pub bridge: bool,
    /// A number that means nothing to the kernel, and that rules can ask for; 0 at first.
    pub group: u32,
    /// Bytes of the largest frame of IPv4 that leaves uncut; `None`: the kernel knows none longer than 64 KiB (BIG TCP).
    pub gso_max: Option<u32>,
}

/// Requests to one namespace.
#[derive(Debug)]
pub(crate) struct Netlink {
    handle: Handle,
    place: String,
}

fn errno(error: &Error) -> i32 {
    match error {
        Error::NetlinkError(message) => -message.code,
        _ => 0,
    }
}

/// `result`, with the errnos of `fine` as success.
fn unless(result: Result<(), Error>, fine: &[i32], what: impl FnOnce() -> String) -> Result<()> {
    match result {
        Err(e) if fine.contains(&errno(&e)) => Ok(()),
        other => other.map_err(|source| FabricError::Netlink { what: what(), source }),
    }
}

impl Netlink {
    /// Opens a socket in `place`. Must be called inside a tokio runtime, which drives the socket.
    pub fn open(place: &Netns) -> Result<Self> {
        let runtime = tokio::runtime::Handle::current();
        let (connection, handle, _) = place
            .enter(|| {
                let _guard = runtime.enter();
                rtnetlink::new_connection()
            })?
            .map_err(|source| FabricError::Socket { what: "open a netlink socket".into(), source })?;
        runtime.spawn(connection);
        Ok(Self { handle, place: format!("network namespace {}", place.text()) })
    }

    fn link_of(message: &LinkMessage) -> Link {
        let mut link =
            Link { index: message.header.index, name: String::new(), mtu: 0, bridge: false, group: 0, gso_max: None };
        for attribute in &message.attributes {
            match attribute {
                LinkAttribute::IfName(name) => link.name.clone_from(name),
                LinkAttribute::Group(group) => link.group = *group,
                LinkAttribute::Mtu(mtu) => link.mtu = *mtu,
                LinkAttribute::GsoIpv4MaxSize(bytes) => link.gso_max = Some(*bytes),
                LinkAttribute::LinkInfo(info) => {
                    link.bridge = info.iter().any(|i| matches!(i, LinkInfo::Kind(InfoKind::Bridge)));
                }
                _ => {}
            }
        }
        link
    }

    /// All links of the namespace.
    pub async fn links(&self) -> Result<Vec<Link>> {
        let wrap = |source| FabricError::Netlink { what: format!("list the interfaces in {}", self.place), source };
        let all = dump(|| self.handle.link().dump().execute()).await.map_err(wrap)?;
        Ok(all.iter().map(Self::link_of).collect())
    }

    /// The link `name`, if there.
    pub async fn find(&self, name: &str) -> Result<Option<Link>> {
        // The library's own lookup drops a link that was found by an alternative name.
        let mut message = LinkMessage::default();
        message.attributes.push(LinkAttribute::IfName(name.to_owned()));
        let mut request = NetlinkMessage::from(RouteNetlinkMessage::GetLink(message));
        request.header.flags = NLM_F_REQUEST;
        let found = async {
            match self.handle.request(request)?.try_next().await?.map(|answer| answer.payload) {
                Some(NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewLink(link))) => Ok(Self::link_of(&link)),
                Some(NetlinkPayload::Error(error)) => Err(Error::NetlinkError(error)),
                Some(_) | None => Err(Error::RequestFailed),
            }
        };
        match found.await {
            Ok(link) => Ok(Some(link)),
            Err(e) if errno(&e) == libc::ENODEV => Ok(None),
            Err(source) => Err(FabricError::Netlink { what: format!("look up interface {name}"), source }),
        }
    }

    /// The link `name`, which must be there.
    pub async fn link(&self, name: &str) -> Result<Link> {
        self.find(name).await?.ok_or_else(|| FabricError::NoLink { name: name.into(), place: self.place.clone() })
    }

    /// Makes `end` a station on the link `parent`, which reaches the others of this host too.
    pub async fn add_macvlan(&self, parent: &Link, end: &FarEnd<'_>) -> Result<()> {
        let mut message = LinkMacVlan::new(end.name, parent.index, MacVlanMode::Bridge).build();
        message.attributes.extend(end.attributes());
        unless(self.handle.link().add(message).execute().await, &[], || format!("create a macvlan on {}", parent.name))
    }

    /// Makes `end` a further interface with the MAC address of `parent`.
    pub async fn add_ipvlan(&self, parent: &Link, end: &FarEnd<'_>, is_l3: bool) -> Result<()> {
        let mode = InfoIpVlan::Mode(if is_l3 { IpVlanMode::L3 } else { IpVlanMode::L2 });
        let mut message = LinkUnspec::new_with_name(end.name).link(parent.index).build();
        let info = vec![LinkInfo::Kind(InfoKind::IpVlan), LinkInfo::Data(InfoData::IpVlan(vec![mode]))];
        message.attributes.extend(end.attributes().chain([LinkAttribute::LinkInfo(info)]));
        let what = || format!("create an ipvlan on {}, which needs the kernel module ipvlan", parent.name);
        unless(self.handle.link().add(message).execute().await, &[], what)
    }

    pub async fn rename(&self, link: &Link, name: &str) -> Result<()> {
        let message = LinkUnspec::new_with_ifindex(link.index).name(name).build();
        unless(self.handle.link().set(message).execute().await, &[], || format!("rename interface {}", link.name))
    }

    /// Makes a pair of links: `name` here, and `peer`.
    pub async fn add_veth(&self, name: &str, peer: &FarEnd<'_>, mtu: u32) -> Result<()> {
        let mut other = LinkMessageBuilder::<LinkUnspec>::new().name(peer.name).mtu(mtu).build();
        other.attributes.extend(peer.attributes());
        let message = LinkMessageBuilder::<LinkVeth>::new_with_info_kind(InfoKind::Veth)
            .name(name)
            .mtu(mtu)
            .set_info_data(InfoData::Veth(vec![InfoVeth::Peer(other)]))
            .build();
        unless(self.handle.link().add(message).execute().await, &[], || format!("create interface {name}"))
    }

    /// Sets `link` up, with `mtu` bytes.
    pub async fn set_up(&self, link: &Link, mtu: u32) -> Result<()> {
        let message = LinkUnspec::new_with_ifindex(link.index).mtu(mtu).up().build();
        unless(self.handle.link().set(message).execute().await, &[], || format!("bring up interface {}", link.name))
    }

    /// Sets `link` up as one that asks for no neighbour's address.
    pub async fn set_up_without_arp(&self, link: &Link) -> Result<()> {
        let message = LinkUnspec::new_with_ifindex(link.index).arp(false).up().build();
        unless(self.handle.link().set(message).execute().await, &[], || format!("bring up interface {}", link.name))
    }

    /// So many packets may wait at `link`.
    pub async fn set_queue(&self, link: &Link, packets: u32) -> Result<()> {
        self.set(link, [LinkAttribute::TxQueueLen(packets)], "the transmit queue length").await
    }

    /// Packets go straight to the driver of `link`.
    pub async fn remove_qdisc(&self, link: &Link) -> Result<()> {
        let mut message = TcMessage::with_index(link.index.cast_signed());
        message.header.parent = TcHandle::ROOT;
        message.attributes.push(TcAttribute::Kind("noqueue".into()));
        unless(self.handle.qdisc().replace(message).execute().await, &[], || {
            format!("remove the queueing discipline of {}", link.name)
        })
    }

    /// Packets up to so many bytes leave by `link` uncut, which must know BIG TCP.
    pub async fn set_gso_max(&self, link: &Link, bytes: u32) -> Result<()> {
        // Some kernels hold IPv4 to the first, too.
        self.set(link, [LinkAttribute::GsoMaxSize(bytes), LinkAttribute::GsoIpv4MaxSize(bytes)], "the maximum GSO size")
            .await
    }

    /// The same for IPv4 alone. TCP makes its frames as large as the link that it leaves by takes them.
    pub async fn set_gso_ipv4_max(&self, link: &Link, bytes: u32) -> Result<()> {
        self.set(link, [LinkAttribute::GsoIpv4MaxSize(bytes)], "the maximum GSO size").await
    }

    /// TCP makes no frames of more segments for `link`.
    pub async fn set_gso_segments(&self, link: &Link, segments: u32) -> Result<()> {
        self.set(link, [LinkAttribute::GsoMaxSegs(segments)], "the maximum GSO segment count").await
    }

    pub async fn set_group(&self, link: &Link, group: u32) -> Result<()> {
        self.set(link, [LinkAttribute::Group(group)], "the group").await
    }

    async fn set(&self, link: &Link, attributes: impl IntoIterator<Item = LinkAttribute>, what: &str) -> Result<()> {
        let mut message = LinkUnspec::new_with_ifindex(link.index).build();
        message.attributes.extend(attributes);
        unless(self.handle.link().set(message).execute().await, &[], || format!("set {what} of {}", link.name))
    }

    /// Removes the link `name`; none is fine.
    pub async fn remove(&self, name: &str) -> Result<()> {
        let Some(link) = self.find(name).await? else { return Ok(()) };
        unless(self.handle.link().del_ifindex(link.index).execute().await, &[libc::ENODEV], || {
            format!("remove interface {name}")
        })
    }

    /// Gives `link` an address, for use at once: that nobody else has it is for the allocator to know.
    pub async fn add_address(&self, link: &Link, addr: impl Into<IpNet>) -> Result<()> {
        let addr = addr.into();
        let mut request = self.handle.address().add_ip(link.index, addr.addr(), addr.prefix_len());
        request.message_mut().header.flags.set(AddressHeaderFlags::NoDad, addr.addr().is_ipv6());
        unless(request.execute().await, &[libc::EEXIST], || format!("configure {} with address {addr}", link.name))
    }

    /// The same without the on-link route that the kernel would add for the prefix.
    pub async fn add_unrouted_address(&self, link: &Link, addr: IpNet) -> Result<()> {
        let mut request = self.handle.address().add_ip(link.index, addr.addr(), addr.prefix_len());
        let mut flags = AddressFlags::NoPrefixRoute;
        flags.set(AddressFlags::NoDad, addr.addr().is_ipv6());
        request.message_mut().attributes.push(AddressAttribute::Flags(flags));
        unless(request.execute().await, &[libc::EEXIST], || format!("configure {} with address {addr}", link.name))
    }

    /// The first IPv4 address of `link`.
    pub async fn address(&self, link: &Link) -> Result<Option<Ipv4Addr>> {
        let wrap = |source| FabricError::Netlink { what: format!("list the addresses of {}", link.name), source };
        let found = dump(|| self.handle.address().dump().match_ifindex(link.index).execute()).await.map_err(wrap)?;
        Ok(found.iter().flat_map(|m| &m.attributes).find_map(|a| match a {
            AddressAttribute::Local(IpAddr::V4(addr)) => Some(*addr),
            _ => None,
        }))
    }

    /// In place of one to the same destination.
    pub async fn route(&self, route: Route<'_>) -> Result<()> {
        let added = self.handle.route().replace(route.message()).execute().await;
        unless(added, &[], || format!("route {} to {}", route.to, route.link.name))
    }

    /// As `route`, but any way there that somebody else makes wins, before this one or after it.
    pub async fn offer_route(&self, route: Route<'_>) -> Result<()> {
        let mut message = route.message();
        message.attributes.push(RouteAttribute::Priority(OFFERED_METRIC));
        let added = self.handle.route().add(message).execute().await;
        unless(added, &[libc::EEXIST], || format!("route {} to {}", route.to, route.link.name))
    }

    /// Removes a route; none is fine.
    pub async fn unroute(&self, route: Route<'_>) -> Result<()> {
        let removed = self.handle.route().del(route.message()).execute().await;
        unless(removed, &[libc::ESRCH, libc::ENODEV], || format!("remove the route to {}", route.to))
    }

    /// Removes the route through `link`, whatever its gateway and metric; none is fine.
    pub async fn unroute_through(&self, to: IpNet, link: &Link) -> Result<()> {
        let route = towards(to).output_interface(link.index).scope(RouteScope::Nowhere).build();
        unless(self.handle.route().del(route).execute().await, &[libc::ESRCH], || format!("remove the route to {to}"))
    }

    /// The routes to single addresses in `table` that have a metric, with that.
    pub async fn marked_routes(&self, family: Family, table: u32) -> Result<Vec<(IpAddr, u32)>> {
        let wrap = |source| FabricError::Netlink { what: format!("list the routes in {}", self.place), source };
        let all = self.routes(family).await.map_err(wrap)?;
        let marked = |route: &RouteMessage| {
            let (mut addr, mut metric) = (None, None);
            for attribute in &route.attributes {
                match attribute {
                    RouteAttribute::Destination(RouteAddress::Inet(to)) => addr = Some(IpAddr::V4(*to)),
                    RouteAttribute::Destination(RouteAddress::Inet6(to)) => addr = Some(IpAddr::V6(*to)),
                    RouteAttribute::Priority(priority) => metric = Some(*priority),
                    _ => {}
                }
            }
            addr.zip(metric).filter(|_| route.header.destination_prefix_length == family.pick(32, 128))
        };
        Ok(all
            .iter()
            .filter(|route| route.attributes.contains(&RouteAttribute::Table(table)))
            .filter_map(marked)
            .collect())
    }

    /// Removes one of those; none is fine.
    pub async fn unroute_marked(&self, addr: IpAddr, table: u32, metric: u32) -> Result<()> {
        let route = towards(addr.into()).table_id(table).priority(metric).scope(RouteScope::Nowhere).build();
        unless(self.handle.route().del(route).execute().await, &[libc::ESRCH], || format!("remove the route to {addr}"))
    }

    /// The link that `addr` is on, if no router is between.
    pub async fn link_of_neighbour(&self, addr: IpAddr) -> Result<Option<Link>> {
        let Some(route) = self.route_to(addr).await else {
            return Ok(None);
        };
        let has_router =
            route.attributes.iter().any(|it| matches!(it, RouteAttribute::Gateway(_) | RouteAttribute::Via(_)));
        if has_router || route.header.kind != RouteType::Unicast {
            return Ok(None);
        }
        Ok(self.links_towards([addr].into_iter()).await?.pop())
    }

    /// All packets are first routed by `table`.
    pub async fn rule_all(&self, family: Family, table: u32) -> Result<()> {
        unless(self.handle.rule().add(rule(family, table).build()).execute().await, &[libc::EEXIST], || {
            format!("add a routing rule to table {table}")
        })
    }

    pub async fn unrule_all(&self, family: Family, table: u32) -> Result<()> {
        let removed = self.handle.rule().del(rule(family, table).build()).execute().await;
        unless(removed, &[libc::ENOENT], || format!("remove the routing rule to table {table}"))
    }

    /// TCP packets with `mark` are routed by `table`, ahead of [`Self::rule_mark`].
    pub async fn rule_tcp_mark(&self, family: Family, mark: u32, table: u32) -> Result<()> {
        let rule = ranked_rule(family, table, 99).fw_mark(mark).ip_protocol(IpProtocol::Tcp).build();
        unless(self.handle.rule().add(rule).execute().await, &[libc::EEXIST], || {
            format!("add a routing rule for TCP to table {table}")
        })
    }

    /// Packets with `mark` are routed by `table`.
    pub async fn rule_mark(&self, family: Family, mark: u32, table: u32) -> Result<()> {
        let rule = rule(family, table).fw_mark(mark).build();
        unless(self.handle.rule().add(rule).execute().await, &[libc::EEXIST], || {
            format!("add a routing rule for mark {mark} to table {table}")
        })
    }

    /// And those from `source`.
    pub async fn rule_source(&self, source: IpAddr, table: u32) -> Result<()> {
        let rule = rule(Family::of(source), table).source_prefix(source, IpNet::from(source).prefix_len()).build();
        unless(self.handle.rule().add(rule).execute().await, &[libc::EEXIST], || {
            format!("add a routing rule for source {source} to table {table}")
        })
    }

    async fn routes(&self, family: Family) -> Result<Vec<RouteMessage>, Error> {
        dump(|| self.handle.route().dump().match_family(address_family(family)).execute()).await
    }

    /// The route that a packet to `addr` would take.
    async fn route_to(&self, addr: IpAddr) -> Option<RouteMessage> {
        let request = RouteMessageBuilder::<IpAddr>::new().destination_prefix(addr, IpNet::from(addr).prefix_len());
        self.handle.route().lookup(request.build()).ok()?.execute().try_next().await.ok()?
    }

    /// All IPv4 addresses with a /32 route of their own in the main table, or that are local.
    pub async fn host_routes(&self) -> Result<BTreeSet<Ipv4Addr>> {
        let wrap = |source| FabricError::Netlink { what: format!("list the routes in {}", self.place), source };
        let all = self.routes(Family::V4).await.map_err(wrap)?;
        Ok(all
            .iter()
            .filter(|m| m.header.destination_prefix_length == 32 && m.header.kind != RouteType::Broadcast)
            .flat_map(|m| &m.attributes)
            .filter_map(|a| match a {
                RouteAttribute::Destination(RouteAddress::Inet(addr)) => Some(*addr),
                _ => None,
            })
            .collect())
    }

    /// The links that packets to `destinations` leave by, each once. Those without a route are skipped.
    pub async fn links_towards(&self, destinations: impl Iterator<Item = IpAddr>) -> Result<Vec<Link>> {
        let (mut indexes, mut links) = (std::collections::BTreeSet::new(), Vec::new());
        for dst in destinations {
            let Some(route) = self.route_to(dst).await else { continue };
            indexes.extend(route.attributes.iter().find_map(|a| match a {
                RouteAttribute::Oif(index) => Some(*index),
                _ => None,
            }));
        }
        for index in indexes {
            let wrap = |source| FabricError::Netlink { what: format!("look up interface {index}"), source };
            let link = self.handle.link().dump().match_ifindex(index).execute().try_next().await.map_err(wrap)?;
            links.extend(link.map(|m| Self::link_of(&m)));
        }
        Ok(links)
    }
}
