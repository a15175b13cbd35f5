//! The names that one service, or the standalone containers of a node, give to addresses.

use crate::fabric::{Catalog, FabricService, Member};
use crate::model::{EndpointMode, TaskAttachment};
use crate::{NetworkId, ServiceId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Digits of a container's ID that are a name, as in Docker.
const SHORT_ID_DIGITS: usize = 12;

/// How strong the claim of an address to a name is, strongest first. Only the strongest are returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Rank {
    /// A virtual IP, which stands for the tasks of its service.
    Vip,
    /// The name or alias of a service or container.
    Named,
    /// The hostname or slot of a task that takes traffic.
    Ready,
    /// The same of a task that does not yet, or not at the moment. Peers must find each other to become ready.
    Unready,
    /// The same of a task that was told to stop.
    Stopping,
}

/// What a name stands for in one network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub rank: Rank,
    /// Empty for a service that has neither a virtual IP nor a task that takes traffic.
    pub addresses: Vec<IpAddr>,
    /// It names the service itself, so a slot may precede it.
    pub is_service: bool,
}

impl Default for Entry {
    fn default() -> Self {
        Self { rank: Rank::Stopping, addresses: Vec::new(), is_service: false }
    }
}

impl Entry {
    fn offer(&mut self, rank: Rank, addresses: impl IntoIterator<Item = IpAddr>) {
        if rank < self.rank {
            (self.rank, self.addresses) = (rank, Vec::new());
        }
        if rank == self.rank {
            self.addresses.extend(addresses);
        }
    }
}

/// The names that one owner gives.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Names {
    /// Of the service; empty: none.
    pub(super) stack: String,
    pub(super) forward: BTreeMap<(NetworkId, String), Entry>,
    pub(super) reverse: BTreeMap<(NetworkId, IpAddr), String>,
    /// By slot alone: a query joins it with the service's name, so aliases do not multiply the entries.
    pub(super) slots: BTreeMap<(NetworkId, String), Entry>,
}

/// Without a final dot, and in lower case.
pub(super) fn normal(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

/// The middle of a task's name, `SERVICE.SLOT.ID`: a number, or the node's ID for a global service.
pub(super) fn slot_of(task_name: &str) -> Option<&str> {
    task_name.rsplit_once('.')?.0.rsplit_once('.').map(|(_, slot)| slot)
}

impl Names {
    /// Of a service and its tasks.
    pub fn of(catalog: &Catalog, id: ServiceId) -> Self {
        let (state, members, mut names) = (catalog.state(), catalog.members(id), Self::default());
        // The network of published ports is no place to find each other: its addresses are for the nodes.
        let serves = |network: &NetworkId| state.networks.get(network).is_none_or(|network| !network.ingress);
        let mut networks = BTreeSet::new();
        for member in &members {
            for place in member.endpoint.attachments.iter().filter(|place| serves(&place.network)) {
                // An alias of this task alone is like its hostname: replicas find each other by it before they are ready.
                let shared = state.services.get(&id).and_then(|service| service.aliases.get(&place.network));
                let is_own =
                    |alias: &&String| !member.endpoint.stopping && shared.is_some_and(|all| !all.contains(alias));
                for alias in place.aliases.iter().filter(is_own).filter(|_| !member.receives()) {
                    names.entry(place.network, alias).offer(Rank::Unready, place.addrs());
                }
                let aliases = place.aliases.iter().filter(|_| member.receives());
                names.add(place, std::iter::once(&member.endpoint.name).chain(aliases));
                // A standalone container has its ID and hostname among its aliases.
                if id != ServiceId(0) {
                    names.add_task(place, member);
                }
                networks.insert(place.network);
            }
        }
        if let Some(service) = state.services.get(&id) {
            names.stack.clone_from(&service.stack);
            networks.extend(service.vips.iter().map(|vip| &vip.network).chain(service.aliases.keys()));
            networks.into_iter().filter(serves).for_each(|network| names.add_service(service, network, &members));
        }
        names
    }

    /// Whether it gives no name.
    pub fn is_empty(&self) -> bool {
        self.forward.is_empty()
    }

    fn entry(&mut self, network: NetworkId, name: &str) -> &mut Entry {
        self.forward.entry((network, normal(name))).or_default()
    }

    /// Names of one container. The first of them is also what its addresses stand for.
    pub fn add<'a>(&mut self, place: &TaskAttachment, names: impl IntoIterator<Item = &'a String>) {
        for name in names {
            self.entry(place.network, name).offer(Rank::Named, place.addrs());
            for addr in place.addrs() {
                self.reverse.entry((place.network, addr)).or_insert_with(|| name.clone());
            }
        }
    }

    fn add_task(&mut self, place: &TaskAttachment, member: &Member<'_>) {
        let endpoint = member.endpoint;
        let rank = match (member.receives(), endpoint.stopping) {
            (true, _) => Rank::Ready,
            (false, false) => Rank::Unready,
            (false, true) => Rank::Stopping,
        };
        self.entry(place.network, &member.task.container_id()[..SHORT_ID_DIGITS]).offer(Rank::Named, place.addrs());
        if !endpoint.hostname.is_empty() {
            self.entry(place.network, &endpoint.hostname).offer(rank, place.addrs());
        }
        if let Some(slot) = slot_of(&endpoint.name) {
            self.slots.entry((place.network, slot.to_owned())).or_default().offer(rank, place.addrs());
        }
    }

    fn add_service(&mut self, service: &FabricService, network: NetworkId, members: &[Member<'_>]) {
        let places = members.iter().filter(|member| member.receives()).flat_map(|member| &member.endpoint.attachments);
        let receiving: Vec<IpAddr> = places.filter(|at| at.network == network).flat_map(|at| at.addrs()).collect();
        let vips = service.vips.iter().filter(|vip| vip.network == network && service.mode == EndpointMode::Vip);
        let vips: Vec<IpAddr> = vips.flat_map(|vip| vip.addrs()).collect();
        self.reverse.extend(vips.iter().map(|vip| ((network, *vip), service.name.clone())));
        let (rank, addresses) = if vips.is_empty() { (Rank::Named, &receiving) } else { (Rank::Vip, &vips) };
        for name in std::iter::once(&service.name).chain(service.aliases.get(&network).into_iter().flatten()) {
            let entry = self.entry(network, name);
            entry.is_service = true;
            entry.offer(rank, addresses.iter().copied());
            self.entry(network, &format!("tasks.{name}")).offer(Rank::Named, receiving.iter().copied());
        }
        for named in &service.named {
            let passing = members.iter().filter(|it| it.receives() && it.endpoint.passes.contains(&named.name));
            let places = passing.flat_map(|member| &member.endpoint.attachments).filter(|at| at.network == network);
            let vips: Vec<IpAddr> =
                named.vips.iter().filter(|vip| vip.network == network).flat_map(|vip| vip.addrs()).collect();
            self.reverse.extend(vips.iter().map(|vip| ((network, *vip), format!("{}.{}", named.name, service.name))));
            let (rank, addresses) = if vips.is_empty() {
                (Rank::Named, places.flat_map(|at| at.addrs()).collect())
            } else {
                (Rank::Vip, vips)
            };
            for name in std::iter::once(&service.name).chain(service.aliases.get(&network).into_iter().flatten()) {
                self.entry(network, &format!("{}.{name}", named.name)).offer(rank, addresses.iter().copied());
            }
        }
    }
}
