//! What one service is to one network of this node: routes, balanced addresses and ports, guards. Pure.
//!
//! No two shares have an address or a port in common, so a change of one is written without a look at the others.

use crate::balance::{Loads, Pick};
use crate::plan::{LinkPort, NetworkPlan};
use crate::rules::Table;
use crate::uplink::End;
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use swarm_model::fabric::{Catalog, Doubt};
use swarm_model::model::{Balance, EndpointMode, Family, PolicyRule, Protocol, Subnet, rules_for};
use swarm_model::{NodeId, ServiceId};

/// What a client asks for that stands for tasks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Front {
    Vip(IpAddr),
    Port(LinkPort),
}

impl Front {
    pub fn family(self) -> Family {
        match self {
            Front::Vip(addr) => Family::of(addr),
            Front::Port((family, ..)) => family,
        }
    }
}

/// The tasks behind a front.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Backends {
    /// Where new connections go; sorted.
    pub receiving: Vec<IpAddr>,
    /// Where those that are open may stay.
    pub keeping: BTreeSet<IpAddr>,
    /// `None` keeps the port.
    pub port: Option<u16>,
    /// The tasks of an earlier version that listen on another port.
    pub earlier_ports: BTreeMap<IpAddr, u16>,
    pub pick: Pick,
    /// No task listens, and one is about to. New connections wait for it instead of being refused.
    pub is_held: bool,
}

impl Backends {
    pub fn port_of(&self, task: IpAddr) -> Option<u16> {
        self.earlier_ports.get(&task).copied().or(self.port)
    }
}

/// An endpoint on a network with policies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Guard {
    /// The name of its service; empty: it has none.
    pub service: String,
    /// By which it is reached; `None`: it is open.
    pub rules: Option<Vec<PolicyRule>>,
}

/// Of one service, of the node itself, or of several together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Share {
    /// Addresses on other nodes, and the slots of those.
    pub routes: BTreeMap<IpAddr, u32>,
    pub fronts: BTreeMap<Front, Backends>,
    pub guards: BTreeMap<IpAddr, Guard>,
    /// Addresses attached here.
    pub local: BTreeSet<IpAddr>,
    /// See [`NetworkPlan::links`].
    pub links: BTreeMap<IpAddr, String>,
    /// See [`NetworkPlan::other_subnets`].
    pub other_subnets: BTreeMap<IpAddr, Vec<IpNet>>,
    pub subnets: Vec<Subnet>,
    /// See [`NetworkPlan::proxy_source`].
    pub proxy_source: Option<End>,
    /// The addresses that the HTTP proxy may connect to.
    pub proxied: BTreeSet<IpAddr>,
}

impl Share {
    pub fn of_node(plan: &NetworkPlan) -> Self {
        let fronts = plan.host_ports.iter().map(|(at, to)| {
            let (receiving, keeping) = (vec![to.ip()], [to.ip()].into());
            (Front::Port(*at), Backends { receiving, keeping, port: Some(to.port()), ..Backends::default() })
        });
        Self {
            fronts: fronts.collect(),
            local: plan.local.clone(),
            links: plan.links.clone(),
            other_subnets: plan.other_subnets.clone(),
            subnets: plan.net.subnets.clone(),
            proxy_source: plan.proxy_source,
            ..Self::default()
        }
    }

    /// `slot`: that of another node.
    pub fn of_service(
        catalog: &Catalog,
        id: ServiceId,
        plan: &NetworkPlan,
        loads: &Loads,
        slot: impl Fn(NodeId) -> Option<u32>,
    ) -> Self {
        let service = catalog.state().services.get(&id);
        let policies = [plan.policy.as_ref(), service.and_then(|service| service.policy.as_ref())];
        let (mut share, mut receiving, mut keeping) = (Self::default(), BTreeMap::new(), BTreeSet::new());
        let is_proxied = plan.net.ingress && service.is_some_and(|service| !service.routing.is_empty());
        let mut passing: BTreeMap<&str, BTreeSet<IpAddr>> = BTreeMap::new();
        let mut versions: Vec<(IpAddr, u64)> = Vec::new();
        let mut members = catalog.members(id);
        // Of a task with an address of its own two may be known for a moment, where a lost node comes back: the last counts.
        members.sort_by_key(|member| member.endpoint.receives);
        let has_successor = members.iter().any(|member| member.endpoint.is_awaited && member.avoided.is_none());
        // A project's only task receives before its published port is open.
        let has_server = members.iter().any(|member| member.receives() && !member.endpoint.is_awaited);
        for member in members {
            // A service that has left the network is not in the state, but its tasks are called after it.
            let by_task = || member.endpoint.name.rsplitn(3, '.').last().filter(|_| id != ServiceId(0));
            let name =
                service.map(|it| it.acts_for.as_deref().unwrap_or(&it.name)).or_else(by_task).unwrap_or_default();
            let places = member.endpoint.attachments.iter().filter(|place| place.network == plan.net.id);
            for addr in places.flat_map(|place| place.addrs()) {
                match slot(member.endpoint.node) {
                    Some(slot) => share.routes.insert(addr, slot),
                    None => share.routes.remove(&addr),
                };
                versions.push((addr, member.endpoint.spec_version));
                share.proxied.extend(is_proxied.then_some(addr));
                receiving.extend(member.receives().then_some((addr, member.distance)));
                keeping.extend((member.avoided != Some(Doubt::Lost)).then_some(addr));
                for named in &member.endpoint.passes {
                    passing.entry(named).or_default().insert(addr);
                }
                if plan.guarded {
                    let rules = rules_for(policies, (name, addr)).map(|rules| rules.into_iter().cloned().collect());
                    share.guards.insert(addr, Guard { service: name.to_owned(), rules });
                }
            }
        }
        let Some(service) = service else { return share };
        // On the network of published ports an address would open all ports to every task there.
        let has_vips = service.mode == EndpointMode::Vip && !plan.net.ingress;
        let vips = service.vips.iter().filter(|vip| has_vips && vip.network == plan.net.id).flat_map(|vip| vip.addrs());
        let ports = plan.published.get(&id).into_iter().flatten().map(|(at, to)| (Front::Port(*at), Some(*to)));
        for (front, port) in vips.map(|vip| (Front::Vip(vip), None)).chain(ports) {
            let fits = |addr: &IpAddr| Family::of(*addr) == front.family();
            let receiving: Vec<IpAddr> = nearest(&receiving, fits);
            let pick = Pick::new(service.balance, &receiving, loads);
            let is_tcp = matches!(front, Front::Port((_, Protocol::Tcp, _)));
            let moved = service.earlier_targets.iter().find(|target| is_tcp && Some(target.present) == port);
            let earlier =
                |&(addr, version): &(IpAddr, u64)| Some((addr, moved.filter(|it| it.version == version)?.earlier));
            let earlier_ports = versions.iter().filter_map(earlier).collect();
            let is_held = is_tcp && has_successor && !has_server;
            let backends = Backends { receiving, keeping: keeping.clone(), port, earlier_ports, pick, is_held };
            share.fronts.insert(front, backends);
        }
        // A task that fails the probe also loses its open connections, so that clients find the one that passes.
        for named in service.named.iter().filter(|_| has_vips) {
            let passing = passing.remove(named.name.as_str()).unwrap_or_default();
            for vip in named.vips.iter().filter(|vip| vip.network == plan.net.id).flat_map(|vip| vip.addrs()) {
                let fits = |addr: &IpAddr| Family::of(*addr) == Family::of(vip);
                let receiving: Vec<IpAddr> = nearest(&receiving, |addr| fits(addr) && passing.contains(addr));
                let (keeping, pick) = (&keeping & &passing, Pick::new(service.balance, &receiving, loads));
                share.fronts.insert(Front::Vip(vip), Backends { receiving, keeping, pick, ..Backends::default() });
            }
        }
        share
    }

    fn add(&mut self, other: Self) {
        self.routes.extend(other.routes);
        self.fronts.extend(other.fronts);
        self.guards.extend(other.guards);
        self.local.extend(other.local);
        self.links.extend(other.links);
        self.other_subnets.extend(other.other_subnets);
        self.subnets.extend(other.subnets);
        self.proxy_source = self.proxy_source.or(other.proxy_source);
        self.proxied.extend(other.proxied);
    }
}

/// Of the addresses that fit, those with the least distance.
fn nearest(distances: &BTreeMap<IpAddr, u8>, fits: impl Fn(&IpAddr) -> bool) -> Vec<IpAddr> {
    let fitting = || distances.iter().filter(|(addr, _)| fits(addr));
    let least = fitting().map(|(_, distance)| distance).min();
    fitting().filter(|(_, distance)| Some(*distance) == least).map(|(addr, _)| *addr).collect()
}

/// All shares of a network, as they were written last.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    /// `None` is the node's.
    written: BTreeMap<Option<ServiceId>, Share>,
    /// Services whose share may be another by now.
    pub touched: BTreeSet<ServiceId>,
    /// Services that are balanced by `loads`.
    pub weighed: BTreeSet<ServiceId>,
    pub loads: Loads,
    /// `None`: what the kernel has is not known, and is to be replaced as a whole.
    pub table: Option<Table>,
}

impl Shares {
    pub fn routes(&self) -> impl Iterator<Item = (IpAddr, u32)> {
        self.written.values().flat_map(|share| &share.routes).map(|(addr, slot)| (*addr, *slot))
    }

    /// Derives the touched ones anew. Returns what those that have changed were, and are; without a table, all.
    pub fn renew(
        &mut self,
        catalog: &Catalog,
        plan: &NetworkPlan,
        slot: impl Fn(NodeId) -> Option<u32>,
    ) -> (Share, Share) {
        let is_whole = self.table.is_none();
        if is_whole {
            self.touched.extend(catalog.services());
        }
        let (mut old, mut new) = (Share::default(), Share::default());
        for owner in std::mem::take(&mut self.touched).into_iter().map(Some).chain([None]) {
            let now = owner
                .map_or_else(|| Share::of_node(plan), |id| Share::of_service(catalog, id, plan, &self.loads, &slot));
            if let Some(id) = owner {
                let balance = catalog.state().services.get(&id).map(|service| service.balance);
                match balance == Some(Balance::LeastConnections) && !now.fronts.is_empty() {
                    true => self.weighed.insert(id),
                    false => self.weighed.remove(&id),
                };
            }
            let before = self.written.remove(&owner).unwrap_or_default();
            if is_whole || before != now {
                old.add(before);
                new.add(now.clone());
            }
            self.written.extend((now != Share::default()).then_some((owner, now)));
        }
        (old, new)
    }
}
