//! Answers to the names a container asks for, from a [`FabricState`]. Pure: messages, sockets and
//! forwarding are the business of the crate `overlay`, which calls this for every query.
//!
//! A name is looked up in the networks of the asker, in their order; the first network that knows it
//! answers. Known are, without regard to case and with or without a final dot:
//! the name and aliases of a service (its virtual address, or all its receiving tasks when it has
//! none), `tasks.` before such a name (all receiving tasks), a task's full name and its aliases.

use crate::fabric::{Catalog, FabricService, FabricState, Member};
use crate::model::{EndpointMode, TaskAttachment};
use crate::{NetworkId, ServiceId};
use imbl::OrdMap;
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

/// Seconds a virtual address may be kept: it lives as long as its service, and a service removed and
/// made again under the same name should be found within half a minute.
pub const TTL_VIP_SECONDS: u32 = 30;
/// Seconds the address of a task may be kept: tasks come and go with every update, and a client that
/// keeps a stopped one's address loses requests. One second would be longer than a task is drained.
pub const TTL_TASK_SECONDS: u32 = 0;
/// Addresses in one answer: as many as fit a message over TCP many times over, few enough to bound it.
pub const ADDRESSES_MAX: usize = 1000;

/// What is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// IPv4 addresses.
    A,
    /// IPv6 addresses.
    Aaaa,
    /// Anything else there is about a name.
    Other,
}

/// What to say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// These, each for so many seconds.
    Addresses { addresses: Vec<IpAddr>, ttl_seconds: u32 },
    /// This name, for so many seconds.
    Name { name: String, ttl_seconds: u32 },
    /// The name exists but has nothing of that kind.
    NoData,
    /// There is no such name, and nobody else may know it.
    NoName,
    /// Ours to say nothing about: ask the host's resolvers.
    Forward,
}

/// What a name stands for in one network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Entry {
    /// Virtual addresses.
    vips: Vec<IpAddr>,
    /// Addresses of tasks.
    tasks: Vec<IpAddr>,
}

/// Whose names they are; `None`: of containers that no manager knows of.
type Owner = Option<ServiceId>;

/// The names that one owner gives.
#[derive(Clone, Debug, Default)]
pub struct Names {
    forward: BTreeMap<(NetworkId, String), Entry>,
    reverse: BTreeMap<(NetworkId, IpAddr), String>,
}

/// All names of all networks, indexed. Asking it is cheap, a copy costs nothing, and a change costs its owner's names.
#[derive(Clone, Debug, Default)]
pub struct Zones {
    by_owner: OrdMap<Owner, Arc<Names>>,
    names: OrdMap<(NetworkId, String), BTreeMap<Owner, Arc<Entry>>>,
    addresses: OrdMap<(NetworkId, IpAddr), BTreeMap<Owner, String>>,
    /// Nobody else is asked about their addresses.
    pub subnets: OrdMap<NetworkId, Vec<IpNet>>,
}

fn normal(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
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
                let aliases = place.aliases.iter().filter(|_| member.receives());
                names.add(place, std::iter::once(&member.endpoint.name).chain(aliases));
                networks.insert(place.network);
            }
        }
        if let Some(service) = state.services.get(&id) {
            networks.extend(service.vips.iter().map(|vip| &vip.network).chain(service.aliases.keys()));
            networks.into_iter().filter(serves).for_each(|network| names.add_service(service, network, &members));
        }
        names
    }

    fn entry(&mut self, network: NetworkId, name: &str) -> &mut Entry {
        self.forward.entry((network, normal(name))).or_default()
    }

    /// Names of one container. The first of them is also what its addresses stand for.
    pub fn add<'a>(&mut self, place: &TaskAttachment, names: impl IntoIterator<Item = &'a String>) {
        for name in names {
            self.entry(place.network, name).tasks.extend(place.addrs());
            for addr in place.addrs() {
                self.reverse.entry((place.network, addr)).or_insert_with(|| name.clone());
            }
        }
    }

    fn add_service(&mut self, service: &FabricService, network: NetworkId, members: &[Member<'_>]) {
        let places = members.iter().filter(|member| member.receives()).flat_map(|member| &member.endpoint.attachments);
        let receiving: Vec<IpAddr> = places.filter(|at| at.network == network).flat_map(|at| at.addrs()).collect();
        let vips = service.vips.iter().filter(|vip| vip.network == network && service.mode == EndpointMode::Vip);
        let vips: Vec<IpAddr> = vips.flat_map(|vip| vip.addrs()).collect();
        self.reverse.extend(vips.iter().map(|vip| ((network, *vip), service.name.clone())));
        for name in std::iter::once(&service.name).chain(service.aliases.get(&network).into_iter().flatten()) {
            let entry = self.entry(network, name);
            if vips.is_empty() {
                entry.tasks.extend(&receiving);
            } else {
                entry.vips.extend(&vips);
            }
            self.entry(network, &format!("tasks.{name}")).tasks.extend(&receiving);
        }
    }
}

/// Brings what `owner` has in an index from `old` to `new`.
fn replace<K: Ord + Clone, V: Clone + PartialEq, W: Clone + From<V>>(
    index: &mut OrdMap<K, BTreeMap<Owner, W>>,
    owner: Owner,
    old: &BTreeMap<K, V>,
    new: &BTreeMap<K, V>,
) {
    for key in old.keys().filter(|key| !new.contains_key(key)) {
        if index.get_mut(key).is_some_and(|owners| owners.remove(&owner).is_some() && owners.is_empty()) {
            index.remove(key);
        }
    }
    for (key, value) in new.iter().filter(|(key, value)| old.get(key) != Some(value)) {
        index.entry(key.clone()).or_default().insert(owner, value.clone().into());
    }
}

impl Zones {
    /// The names of `state`.
    pub fn new(state: &FabricState) -> Self {
        let (catalog, mut zones) = (Catalog::of(state), Self::default());
        catalog.services().into_iter().for_each(|id| zones.put(Some(id), Names::of(&catalog, id)));
        for (id, network) in &state.networks {
            zones.subnets.insert(*id, network.subnets().map(|subnet| subnet.net).collect());
        }
        zones
    }

    /// Replaces the names of a service, or with `None` those of the containers that no manager knows of.
    pub fn put(&mut self, owner: Option<ServiceId>, names: Names) {
        let old = self.by_owner.remove(&owner).unwrap_or_default();
        replace(&mut self.names, owner, &old.forward, &names.forward);
        replace(&mut self.addresses, owner, &old.reverse, &names.reverse);
        if !names.forward.is_empty() {
            self.by_owner.insert(owner, Arc::new(names));
        }
    }

    /// What to say to a container in `networks` that asks for `name`. `rotation` is any number: it
    /// says which address comes first, so that clients that take the first one spread.
    pub fn answer(&self, networks: &[NetworkId], name: &str, question: Question, rotation: usize) -> Answer {
        let name = normal(name);
        let Some(entries) = networks.iter().find_map(|n| self.names.get(&(*n, name.clone()))) else {
            return Answer::Forward;
        };
        // Where several services share an alias, those with a virtual address stand for all their tasks.
        let has_vips = entries.values().any(|entry| !entry.vips.is_empty());
        let ttl_seconds = if has_vips { TTL_VIP_SECONDS } else { TTL_TASK_SECONDS };
        let mut addresses: Vec<IpAddr> = entries
            .values()
            .flat_map(|entry| if has_vips { &entry.vips } else { &entry.tasks })
            .copied()
            .filter(|a| match question {
                Question::A => a.is_ipv4(),
                Question::Aaaa => a.is_ipv6(),
                Question::Other => false,
            })
            .collect();
        addresses.sort();
        addresses.dedup();
        if addresses.is_empty() {
            return Answer::NoData;
        }
        let by = rotation % addresses.len();
        addresses.rotate_left(by);
        addresses.truncate(ADDRESSES_MAX);
        Answer::Addresses { addresses, ttl_seconds }
    }

    /// What to say to a container in `networks` that asks whose `addr` is.
    pub fn reverse(&self, networks: &[NetworkId], addr: IpAddr) -> Answer {
        if let Some(name) = networks.iter().find_map(|n| self.addresses.get(&(*n, addr))?.values().next()) {
            return Answer::Name { name: name.clone(), ttl_seconds: TTL_TASK_SECONDS };
        }
        let ours = networks.iter().filter_map(|n| self.subnets.get(n)).flatten().any(|s| s.contains(&addr));
        if ours { Answer::NoName } else { Answer::Forward }
    }
}

#[cfg(test)]
mod tests;
