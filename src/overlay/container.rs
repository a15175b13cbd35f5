//! The namespace of one task: links, addresses and routes.

use crate::api::{Attached, Net};
use crate::bypass::{FRAME_BYTES_MAX, FRAME_BYTES_USUAL};
use crate::error::{FabricError, Result};
use crate::etc_files::{hosts, resolv_conf};
use crate::names::{Names, container_link};
use crate::netlink::{FarEnd, Link, Netlink, Route, everywhere};
use crate::netns::Netns;
use crate::network::{Host, Network, ROUTER6};
use crate::record::{Leg, Record};
use crate::rules::network::REPLY_TABLE;
use crate::shard::FRAME_SEGMENTS_MAX;
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::model::{Family, Wiring};

/// The routing table in a container for its first link, if that is on a routed network.
const LINK_TABLES_FROM: u32 = 1000;
/// Of a route that is only there to be read.
const UNUSED_METRIC: u32 = 9000;

/// Makes the namespace of `record` and links it to its networks, which must be built. On failure the
/// caller removes what was made.
pub(crate) async fn wire(host: &Host<'_>, record: &Record, networks: &BTreeMap<u32, Network>) -> Result<Netns> {
    let path = host.names.task_netns(&record.id);
    let place = Netns::adopt(&path, record.spec.netns.as_ref())?;
    if !record.spec.sharing.is_guest() {
        place.reset_inherited()?;
        place.sysctl(&[
            // A link has IPv6 only where its network does; on loopback it stays, programs expect ::1.
            ("ipv6/conf/default/disable_ipv6".into(), "1"),
            // As Docker sets for every container: ports below 1024 and ping need no privilege.
            ("ipv4/ip_unprivileged_port_start".into(), "0"),
            ("ipv4/ping_group_range".into(), "0\t2147483647"),
        ])?;
    }
    let netlink = Netlink::open(&place)?;
    raise_loopback(&netlink).await?;
    let legs = own_legs(record)?;
    for leg in &legs {
        link(host, &record.id, leg, networks, (&place, &netlink)).await?;
    }
    route_replies(&legs, legs.iter().map(|leg| &leg.net), &netlink).await?;
    route_broadcasts(&legs, &netlink).await?;
    Ok(place)
}

/// Without those that CNI plugins make.
fn own_legs(record: &Record) -> Result<Vec<Leg>> {
    Ok(record.legs()?.into_iter().filter(|leg| leg.net.wiring != Wiring::Cni).collect())
}

/// Brings up the loopback interface of a namespace that the fabric does not manage.
pub async fn enable_loopback(netns: &std::path::Path) -> Result<()> {
    raise_loopback(&Netlink::open(&Netns::At(netns.to_owned()))?).await
}

async fn raise_loopback(netlink: &Netlink) -> Result<()> {
    let lo = netlink.link("lo").await?;
    netlink.set_up(&lo, lo.mtu).await
}

/// IPv4 broadcast and multicast follow the default route unless the sender names an interface. The ingress network passes
/// neither, so a task that is on it sends them to its first other network.
async fn route_broadcasts(legs: &[Leg], netlink: &Netlink) -> Result<()> {
    let other = legs.iter().find(|leg| !leg.net.ingress && leg.addr(Family::V4).is_some());
    let Some(leg) = other.filter(|_| legs.iter().any(|leg| leg.net.ingress)) else { return Ok(()) };
    let link = netlink.link(&leg.name()).await?;
    for (to, prefix) in [([224, 0, 0, 0], 4), ([255; 4], 32)] {
        netlink.route(Route::direct(IpNet::new_assert(to.into(), prefix), &link)).await?;
    }
    Ok(())
}

/// Changes the links of a container from those of `old` to those of `new`, while it runs.
pub(crate) async fn rewire(
    host: &Host<'_>,
    (old, new): (&Record, &Record),
    networks: &BTreeMap<u32, Network>,
) -> Result<()> {
    let place = Netns::At(host.names.task_netns(&new.id));
    let netlink = Netlink::open(&place)?;
    let (old, legs) = (own_legs(old)?, own_legs(new)?);
    let has_cni = legs.len() < new.spec.attachments.len();
    for gone in old.iter().filter(|old| !legs.iter().any(|leg| leg.is(old))) {
        // With its routes, and with its other end.
        netlink.remove(&gone.name()).await?;
    }
    for leg in &legs {
        if !old.iter().any(|old| old.is(leg)) {
            link(host, &new.id, leg, networks, (&place, &netlink)).await?;
        } else {
            let link = netlink.link(&leg.name()).await?;
            // A plugin may have put its default route before ours. The kernel replaces that only once ours is gone.
            for family in leg.default.iter().filter(|_| has_cni) {
                netlink.unroute_through(everywhere(*family), &link).await?;
            }
            route(leg, &leg.net, &link, &netlink).await?;
        }
    }
    route_replies(&legs, legs.iter().map(|leg| &leg.net), &netlink).await
}

/// Creates the container's links again that are gone, and returns their names. `outer_links` are the links in the namespaces
/// of `networks`.
pub(crate) async fn restore_links(
    host: &Host<'_>,
    record: &Record,
    networks: &BTreeMap<u32, Network>,
    outer_links: &BTreeSet<String>,
) -> Result<Vec<String>> {
    let legs = own_legs(record)?;
    let path = host.names.task_netns(&record.id);
    // The container may have renamed its end of a veth, but the pair is only ever deleted together.
    let is_present = |leg: &&Leg| {
        let is_known = networks.contains_key(&leg.net.overlay_id);
        leg.net.parent.is_none() && (!is_known || outer_links.contains(&container_link(&record.id, leg.number)))
    };
    let mut missing: Vec<&Leg> = legs.iter().filter(|leg| !is_present(leg)).collect();
    // The links of a guest's namespace are its owner's to remove.
    if missing.is_empty() || record.spec.sharing.is_guest() || !Netns::exists(&path) {
        return Ok(Vec::new());
    }
    let place = Netns::At(path);
    let netlink = Netlink::open(&place)?;
    for leg in &legs {
        // A macvlan or ipvlan link has no outer end. It goes when its parent does.
        if leg.net.parent.is_some() && has_link(&netlink, leg).await? {
            missing.retain(|other| !other.is(leg));
        }
    }
    for leg in &missing {
        link(host, &record.id, leg, networks, (&place, &netlink)).await?;
    }
    if !missing.is_empty() {
        route_replies(&legs, legs.iter().map(|leg| &leg.net), &netlink).await?;
        route_broadcasts(&legs, &netlink).await?;
    }
    Ok(missing.iter().map(|leg| leg.name()).collect())
}

/// Whether the namespace has the leg's link, under its own name or another one.
async fn has_link(netlink: &Netlink, leg: &Leg) -> Result<bool> {
    for link in netlink.links().await? {
        let address = netlink.address(&link).await?.map(std::net::IpAddr::V4);
        if link.name == leg.name() || address.is_some_and(|address| leg.addrs.contains(&address)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Brings the link that `record` has to `network`, if any, to the network's subnets and sizes of packets and frames.
/// Both ends: one that takes less than the other drops without a word.
pub(crate) async fn follow(names: &Names, record: &Record, network: &Network) -> Result<()> {
    let legs = record.legs()?;
    for leg in legs.iter().filter(|leg| leg.net.overlay_id == network.net.overlay_id) {
        let Some(outer) = network.netlink.find(&container_link(&record.id, leg.number)).await? else { continue };
        let place = Netns::At(names.task_netns(&record.id));
        if outer.group != big_frames(network, &outer).unwrap_or(0) {
            size_frames(leg, network, &outer, (&place, &Netlink::open(&place)?)).await?;
        }
        if network.net.subnets.len() > leg.net.subnets.len() || outer.mtu != network.mtu.link {
            let inside = Netlink::open(&place)?;
            let inner = inside.link(&leg.name()).await?;
            inside.set_up(&inner, network.mtu.link).await?;
            network.netlink.set_up(&outer, network.mtu.link).await?;
            // The container may have chosen another way out since, as a VPN does.
            route(&Leg { default: Vec::new(), ..leg.clone() }, &network.net, &inner, &inside).await?;
            route_replies(&legs, [&network.net].into_iter(), &inside).await?;
        }
    }
    Ok(())
}

/// One link of the container.
async fn link(
    host: &Host<'_>,
    id: &str,
    leg: &Leg,
    networks: &BTreeMap<u32, Network>,
    (place, netlink): (&Netns, &Netlink),
) -> Result<()> {
    let (unique, name) = (container_link(id, leg.number), leg.name());
    let end = FarEnd { name: &name, place: place.open()?, mac: leg.mac() };
    let net = if let Some(parent) = &leg.net.parent {
        let missing = || FabricError::NoParent { network: leg.net.name.clone(), parent: parent.clone() };
        let parent = host.netlink.find(parent).await?.ok_or_else(missing)?;
        // Older kernels look for the name on the host, too.
        let end = FarEnd { name: &unique, ..end };
        match leg.net.wiring {
            Wiring::IpvlanL2 | Wiring::IpvlanL3 => {
                host.netlink
                    .add_ipvlan(&parent, &FarEnd { mac: None, ..end }, leg.net.wiring == Wiring::IpvlanL3)
                    .await?;
            }
            Wiring::Plain | Wiring::Routed | Wiring::Cni => host.netlink.add_macvlan(&parent, &end).await?,
        }
        netlink.rename(&netlink.link(&unique).await?, &name).await?;
        &leg.net
    } else {
        let unknown = || FabricError::UnknownNetwork { id: id.into(), network: leg.net.name.clone() };
        let network = networks.get(&leg.net.overlay_id).ok_or_else(unknown)?;
        // Of an earlier run, whose namespace another container holds: it has lost its place here.
        network.netlink.remove(&unique).await?;
        network.netlink.add_veth(&unique, &end, network.mtu.link).await?;
        let outer = network.netlink.link(&unique).await?;
        network.admit(&outer, &leg.addrs).await?;
        size_frames(leg, network, &outer, (place, netlink)).await?;
        &network.net
    };
    if net.has(Family::V6) {
        place
            .sysctl(&["accept_dad", "accept_ra", "disable_ipv6"].map(|off| (format!("ipv6/conf/{name}/{off}"), "0")))?;
    }
    let inner = netlink.link(&name).await?;
    netlink.set_up(&inner, inner.mtu).await?;
    for addr in &leg.addrs {
        let subnet = net.subnets.iter().find(|subnet| subnet.net.contains(addr));
        let addr = subnet.and_then(|subnet| IpNet::new(*addr, subnet.net.prefix_len()).ok()).unwrap_or((*addr).into());
        if net.parent.is_some() {
            netlink.add_address(&inner, addr).await?;
        } else {
            // Peers are behind the gateway, and with IPv6 an on-link route would win over that one.
            netlink.add_unrouted_address(&inner, addr).await?;
        }
    }
    route(leg, net, &inner, netlink).await?;
    let sysctls = leg.interface.sysctls(&name);
    if sysctls.is_empty() { Ok(()) } else { place.sysctl(&sysctls) }
}

/// Bytes of the largest frame that a container sends by the link whose `outer` end this is, if more than usual.
fn big_frames(network: &Network, outer: &Link) -> Option<u32> {
    let is_held = network.outbound.as_ref().is_some_and(|links| links.holds(outer.index));
    let bytes = if is_held { network.mtu.frame.min(FRAME_BYTES_MAX) } else { FRAME_BYTES_MAX };
    (network.has_bypass && bytes > FRAME_BYTES_USUAL).then_some(bytes)
}

/// The group of the `outer` end is that number of bytes, or 0: it tells the rules, and spares the next daemon a look `inside`.
async fn size_frames(leg: &Leg, network: &Network, outer: &Link, (place, inside): (&Netns, &Netlink)) -> Result<()> {
    let bytes = big_frames(network, outer);
    if outer.group == bytes.unwrap_or(0) {
        return Ok(());
    }
    // A container that has renamed its link keeps what it has.
    let Some(inner) = inside.find(&leg.name()).await? else { return Ok(()) };
    inside.set_gso_segments(&inner, FRAME_SEGMENTS_MAX as u32).await?;
    inside.set_gso_ipv4_max(&inner, bytes.unwrap_or(FRAME_BYTES_USUAL)).await?;
    // A connection learns the size with its route.
    place.sysctl(&[("ipv4/route/flush".into(), "1")])?;
    network.netlink.set_group(outer, bytes.unwrap_or(0)).await
}

/// The routes of one link. On a network of ours all are by the gateway, so that the container never asks for any other
/// neighbour.
async fn route(leg: &Leg, net: &Net, link: &Link, netlink: &Netlink) -> Result<()> {
    let is_ours = net.parent.is_none();
    for addr in leg.addrs.iter().copied() {
        let family = Family::of(addr);
        let own = net.subnets.iter().find(|subnet| subnet.net.contains(&addr)).map(|subnet| subnet.gateway);
        let Some(gateway) = own.or(net.gateway(family)) else { continue };
        let hop = if is_ours { family.pick(gateway, ROUTER6) } else { gateway };
        if is_ours && family == Family::V4 {
            netlink.route(Route::direct(hop, link)).await?;
        }
        for subnet in net.subnets.iter().filter(|subnet| subnet.family() == family) {
            netlink
                .route(Route { via: is_ours.then_some(hop), source: Some(addr), ..Route::direct(subnet.net, link) })
                .await?;
            // VPN containers open their firewall only to the subnets that need no gateway. No packet takes this route.
            if is_ours && family == Family::V4 {
                netlink
                    .route(Route { metric: Some(UNUSED_METRIC), source: Some(addr), ..Route::direct(subnet.net, link) })
                    .await?;
            }
        }
        // In L3 mode the host routes, and there is no gateway to ask for.
        let via = (net.wiring != Wiring::IpvlanL3).then_some(hop);
        let way_out = Route { via, source: Some(addr), metric: leg.metric, ..Route::direct(everywhere(family), link) };
        if leg.default.contains(&family) {
            netlink.route(way_out).await?;
        }
        // Clients outside reach this address directly, whichever network has the default route.
        if net.is_routed() && family == Family::V4 {
            let table = LINK_TABLES_FROM + leg.number as u32;
            netlink.route(Route { table, ..way_out }).await?;
            netlink.rule_source(addr, table).await?;
        }
    }
    Ok(())
}

/// A client of a published port may have an address that is in one of `nets`, the task's own networks: what is from the
/// task's address on the ingress network goes back that way. Only for those: the kernel keeps what it learns of a path with
/// the route, where a socket without an address of its own would not find it.
async fn route_replies<'a>(legs: &[Leg], nets: impl Iterator<Item = &'a Net>, netlink: &Netlink) -> Result<()> {
    let Some(ingress) = legs.iter().find(|leg| leg.net.ingress) else { return Ok(()) };
    let link = netlink.link(&ingress.name()).await?;
    let mut sources = BTreeSet::new();
    for subnet in nets.filter(|net| !net.ingress).flat_map(|net| &net.subnets) {
        let family = subnet.family();
        let Some((addr, gateway)) = ingress.addr(family).zip(ingress.net.gateway(family)) else { continue };
        netlink
            .route(Route { table: REPLY_TABLE, ..Route::via(subnet.net, family.pick(gateway, ROUTER6), &link) })
            .await?;
        if sources.insert(addr) {
            netlink.rule_source(addr, REPLY_TABLE).await?;
        }
    }
    Ok(())
}

/// Removes the routes and the namespace of `record`; what is not there is fine.
///
/// The links are left to the kernel, which removes those of many namespaces at once in the background:
/// one by one each costs tens of milliseconds of waiting. Without their routes they carry nothing.
/// Should a process still hold the namespace, the manager removes them later.
pub(crate) async fn unwire(names: &Names, record: &Record, networks: &BTreeMap<u32, Network>) -> Result<()> {
    let path = names.task_netns(&record.id);
    for leg in own_legs(record)? {
        if (leg.net.parent.is_some() || record.spec.sharing.is_guest()) && Netns::exists(&path) {
            // It would go on answering for its address, or stay in a namespace that lives on.
            Netlink::open(&Netns::At(path.clone()))?.remove(&leg.name()).await?;
        } else if let Some(network) = networks.get(&leg.net.overlay_id)
            && let Some(link) = network.netlink.find(&container_link(&record.id, leg.number)).await?
        {
            network.dismiss(&link, &leg.addrs).await?;
        }
    }
    Netns::remove(&path)
}

/// What the caller gets for `record`. `host_resolv` is the host's resolv.conf: its search domains
/// count when the task names none (as Docker does).
pub(crate) fn attached(names: &Names, record: &Record, host_resolv: &str) -> Attached {
    Attached {
        netns: names.task_netns(&record.id),
        resolv_conf: resolv_conf(&record.spec, host_resolv),
        hosts: hosts(&record.spec),
        links: record.legs().unwrap_or_default().iter().map(|leg| (leg.net.id, leg.name())).collect(),
    }
}
