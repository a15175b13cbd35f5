//! What this node must have beside what each service brings (`share`): its networks and the ports of the host. Pure.

use crate::api::Net;
use crate::error::{FabricError, Result};
use crate::names::container_link;
use crate::record::Record;
use crate::uplink::End;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};
use swarm_model::fabric::{Catalog, FabricEndpoint, FabricService, FabricState};
use swarm_model::model::{Family, Policy, PortConfig, Protocol, PublishMode};
use swarm_model::standalone::networks::BRIDGE;
use swarm_model::{NetworkId, NodeId, ServiceId};

/// How long the default bridge network outlives its last container. Building and removing it takes longer than all the rest
/// of a `docker run`.
const BRIDGE_IDLE: Duration = Duration::from_secs(60);

/// A port of this host, at one of its addresses or at the unspecified one of a family.
pub(crate) type HostPort = (IpAddr, Protocol, u16);
/// A port of a network's uplink.
pub(crate) type LinkPort = (Family, Protocol, u16);

/// One network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NetworkPlan {
    pub net: Net,
    pub policy: Option<Policy>,
    /// It has a policy, or a service on it has.
    pub guarded: bool,
    /// Ingress only: the published ports of each service, and the ports of its tasks that they lead to.
    pub published: BTreeMap<ServiceId, BTreeMap<LinkPort, u16>>,
    /// Host-mode ports of local tasks.
    pub host_ports: BTreeMap<LinkPort, SocketAddr>,
    /// Addresses attached here.
    pub local: BTreeSet<IpAddr>,
    /// The interface that leads to each of them.
    pub links: BTreeMap<IpAddr, String>,
    /// For those that external clients can reach: the subnets of the container's other networks.
    pub other_subnets: BTreeMap<IpAddr, Vec<IpNet>>,
    /// Ingress only: see [`crate::proxy::source`].
    pub proxy_source: Option<End>,
    taken: BTreeSet<LinkPort>,
    /// Of the plan before. The host's rules change a moment after the network's: a number must not mean another meanwhile.
    kept: BTreeMap<(Family, HostPort), LinkPort>,
}

impl NetworkPlan {
    fn empty(net: Net) -> Self {
        let (policy, guarded, proxy_source) = Default::default();
        let (published, host_ports, local, links, other_subnets, taken, kept) = Default::default();
        Self { net, policy, guarded, published, host_ports, local, links, other_subnets, proxy_source, taken, kept }
    }

    /// The uplink's ports are a space of their own: the same number may be published at two addresses
    /// of the host. The own number if it is free, else the highest free one, which is the least likely
    /// to be somebody's own.
    fn take_link_port(&mut self, family: Family, at @ (_, protocol, number): HostPort) -> Option<LinkPort> {
        let numbers = std::iter::once(number).chain((1..=u16::MAX).rev());
        let free = || numbers.map(|number| (family, protocol, number)).find(|port| self.taken.insert(*port));
        self.kept.remove(&(family, at)).or_else(free)
    }
}

/// How connections get from a port of the host to an uplink.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Passage {
    Nat,
    /// Through a relay; with `header`, behind one of the PROXY protocol.
    Relay {
        header: bool,
    },
}

/// Where a port of the host leads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Forward {
    pub overlay_id: u32,
    pub link_port: LinkPort,
    pub passage: Passage,
    /// The attachment that opened it; `None` for ingress.
    pub owner: Option<String>,
}

/// The ports of the host that `port` asks for, each with the family that it goes on in. `has`: the containers can be
/// reached by this family.
///
/// # Errors
/// `Unpublishable`.
pub(crate) fn entrances(port: &PortConfig, has: impl Fn(Family) -> bool) -> Result<Vec<(HostPort, Family, Passage)>> {
    let one = |addr: IpAddr| {
        let (at, family) = ((addr, port.protocol, port.published_port), Family::of(addr));
        let refused = |why| Err(FabricError::Unpublishable { port: port.published_port, addr, why });
        // The kernel routes no answer to the loopback address of IPv6.
        match (port.proxy_protocol || addr == Ipv6Addr::LOCALHOST, port.protocol) {
            (true, Protocol::Tcp) => {
                let inner = if has(Family::V4) { Family::V4 } else { Family::V6 };
                Ok((at, inner, Passage::Relay { header: port.proxy_protocol }))
            }
            (true, Protocol::Udp | Protocol::Sctp) => refused("only TCP is supported on this address; use 127.0.0.1"),
            (false, _) if has(family) => Ok((at, family, Passage::Nat)),
            (false, _) => refused(
                family.pick("its network has no IPv4", "its network has no IPv6; create the network with --ipv6"),
            ),
        }
    };
    // `::` is all addresses, as for a socket.
    match port.host_ip.filter(|addr| *addr != Ipv6Addr::UNSPECIFIED) {
        Some(addr) => Ok(vec![one(addr)?]),
        None => Ok(Family::BOTH.into_iter().filter_map(|family| one(family.unspecified()).ok()).collect()),
    }
}

/// The networks that the state has endpoints of `node` on.
pub(crate) fn networks_of(catalog: &Catalog, node: NodeId) -> BTreeSet<NetworkId> {
    catalog.on_node(node).flat_map(|endpoint| &endpoint.attachments).map(|place| place.network).collect()
}

/// The whole node.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    /// By overlay id.
    pub networks: BTreeMap<u32, NetworkPlan>,
    pub ports: BTreeMap<HostPort, Forward>,
    /// What the state asks for and cannot be had.
    pub errors: Vec<FabricError>,
    /// Set while the default bridge network is kept without a container.
    pub bridge_idle_since: Option<Instant>,
}

impl Plan {
    /// The plan that follows this one.
    pub fn next<'a>(&self, catalog: &Catalog, node: NodeId, records: impl Iterator<Item = &'a Record> + Clone) -> Self {
        let mut plan = Self::default();
        plan.choose_networks(catalog, node, records.clone());
        for (at, Forward { overlay_id, link_port, .. }) in &self.ports {
            if let Some(network) = plan.networks.get_mut(overlay_id) {
                network.taken.insert(*link_port);
                network.kept.insert((link_port.0, *at), *link_port);
            }
        }
        for (id, service) in catalog.state().services.iter().filter(|(_, service)| !service.ports.is_empty()) {
            plan.publish(*id, service);
        }
        records.for_each(|record| plan.add_record(record));
        plan
    }

    /// Adds the default bridge network if it was in `previous` and has been unused for less than [`BRIDGE_IDLE`].
    pub fn keeping_idle_bridge(mut self, previous: &Self, now: Instant) -> Self {
        let since = previous.bridge_idle_since.unwrap_or(now);
        if let Some((id, bridge)) = previous.networks.iter().find(|(_, network)| network.net.id == BRIDGE)
            && !self.networks.contains_key(id)
            && now.duration_since(since) < BRIDGE_IDLE
        {
            self.networks.insert(*id, NetworkPlan::empty(bridge.net.clone()));
            self.bridge_idle_since = Some(since);
        }
        self
    }

    /// The ports that have another number at their uplink: all that the next plan needs of this one to give the same.
    pub fn renumbered(&self) -> Vec<(&HostPort, &Forward)> {
        self.ports.iter().filter(|(at, forward)| at.2 != forward.link_port.2).collect()
    }

    /// Whether `endpoint` has a policy and is on a network that is planned without any.
    pub fn fails_to_guard(&self, state: &FabricState, endpoint: &FabricEndpoint) -> bool {
        let mut open = self.networks.values().filter(|network| !network.guarded && !network.net.ingress);
        state.services.get(&endpoint.service).is_some_and(|service| service.policy.is_some())
            && open.any(|network| endpoint.attachments.iter().any(|place| place.network == network.net.id))
    }

    /// Networks with something of this node on them, and the ingress network when there are published ports or routes.
    fn choose_networks<'a>(&mut self, catalog: &Catalog, node: NodeId, records: impl Iterator<Item = &'a Record>) {
        let state = catalog.state();
        let named =
            |record: &'a Record| record.networks().into_iter().filter_map(|id| record.spec.networks.get_key_value(&id));
        let attached: Vec<_> = records.flat_map(named).collect();
        let mut wanted = networks_of(catalog, node);
        wanted.extend(attached.iter().map(|(id, _)| **id));
        let publishes = state.services.values().flat_map(|s| &s.ports).any(|p| p.mode == PublishMode::Ingress);
        // Only tasks of routed services have a version. They outlast their last route while they finish requests.
        let needs_ingress = publishes
            || state.services.values().any(|service| !service.routing.is_empty())
            || state.endpoints.values().any(|endpoint| endpoint.spec_version != 0);
        let stated =
            state.networks.iter().filter(|(id, network)| wanted.contains(id) || (needs_ingress && network.ingress));
        let mut guarded = BTreeSet::new();
        for (id, service) in state.services.iter().filter(|(_, service)| service.policy.is_some()) {
            let places = catalog.members(*id).into_iter().flat_map(|member| &member.endpoint.attachments);
            guarded.extend(places.map(|place| place.network).chain(service.aliases.keys().copied()));
        }
        // A task may know of a network, or of a subnet of it, before the state does.
        for (id, network) in stated.chain(attached).filter(|(_, network)| network.parent.is_none()) {
            let net = Net::new(*id, network);
            if self.networks.get(&net.overlay_id).is_none_or(|known| known.net.subnets.len() < net.subnets.len()) {
                let policy = state.networks.get(id).unwrap_or(network).policy.clone();
                let guarded = !net.ingress && (policy.is_some() || guarded.contains(&net.id));
                let proxy_source = net.ingress.then(|| crate::proxy::source(node));
                self.networks
                    .insert(net.overlay_id, NetworkPlan { policy, guarded, proxy_source, ..NetworkPlan::empty(net) });
            }
        }
    }

    fn publish(&mut self, id: ServiceId, service: &FabricService) {
        let Some(network) = self.networks.values_mut().find(|network| network.net.ingress) else { return };
        for port in service.ports.iter().filter(|p| p.mode == PublishMode::Ingress && p.published_port != 0) {
            let entrances = entrances(port, |family| network.net.has(family)).map_err(|error| self.errors.push(error));
            for (at, family, passage) in entrances.unwrap_or_default() {
                let Some(link_port) = network.take_link_port(family, at) else { continue };
                network.published.entry(id).or_default().insert(link_port, port.target_port);
                self.ports.insert(at, Forward { overlay_id: network.net.overlay_id, link_port, passage, owner: None });
            }
        }
    }

    /// A record and its ports were found valid when it was made.
    fn add_record(&mut self, record: &Record) {
        let legs = record.legs().unwrap_or_default();
        for leg in &legs {
            // From the plan, which has the subnets added since the record was made, and no macvlan.
            let others = legs.iter().filter(|other| !other.is(leg));
            let others = others.filter_map(|other| self.networks.get(&other.net.overlay_id));
            let others: Vec<IpNet> = others.flat_map(|other| &other.net.subnets).map(|subnet| subnet.net).collect();
            let Some(network) = self.networks.get_mut(&leg.net.overlay_id) else { continue };
            network.local.extend(&leg.addrs);
            for addr in leg.addrs.iter().copied() {
                let family = Family::of(addr);
                network.links.insert(addr, container_link(&record.id, leg.number));
                let is_published = leg.net.ingress || (leg.leads_to_host(family) && !record.spec.host_ports.is_empty());
                let others: Vec<_> = others.iter().copied().filter(|net| Family::of(net.addr()) == family).collect();
                if is_published && !others.is_empty() {
                    network.other_subnets.insert(addr, others);
                }
            }
        }
        let way = |family| legs.iter().find(|leg| leg.leads_to_host(family));
        for port in record.spec.host_ports.iter().filter(|p| p.mode == PublishMode::Host && p.published_port != 0) {
            for (at, family, passage) in entrances(port, |family| way(family).is_some()).unwrap_or_default() {
                if let Some(leg) = way(family)
                    && let Some(addr) = leg.addr(family)
                    && let Some(network) = self.networks.get_mut(&leg.net.overlay_id)
                    && let Some(link_port) = network.take_link_port(family, at)
                {
                    network.host_ports.insert(link_port, (addr, port.target_port).into());
                    let owner = Some(record.id.clone());
                    self.ports.insert(at, Forward { overlay_id: leg.net.overlay_id, link_port, passage, owner });
                }
            }
        }
    }
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
