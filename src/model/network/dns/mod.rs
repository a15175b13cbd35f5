//! Answers to the names a container asks for, from a [`FabricState`]. Pure: messages, sockets and
//! forwarding are the business of the crate `overlay`, which calls this for every query.
//!
//! Known are, without regard to case, with or without a final dot, and with or without `.NETWORK` at the end:
//! the name and aliases of a service (its virtual address, or all its receiving tasks when it has none), `tasks.` or a
//! slot before such a name, and the name, aliases, short ID and hostname of a task or container.
//!
//! Where a name has several meanings, the asker's own stack wins, then a name or alias over a hostname, then the
//! asker's first network. Meanings that are equal in all three are answered together.

mod names;

pub use names::Names;

use crate::fabric::{Catalog, FabricState};
use crate::{NetworkId, ServiceId};
use imbl::OrdMap;
use ipnet::IpNet;
use names::{Entry, Rank, normal, slot_of};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// Seconds a virtual address may be kept: it lives as long as its service, and a service removed and
/// made again under the same name should be found within half a minute.
pub const TTL_VIP_SECONDS: u32 = 30;
/// Seconds the address of a task may be kept: tasks come and go with every update, and a client that
/// keeps a stopped one's address loses requests. One second would be longer than a task is drained.
pub const TTL_TASK_SECONDS: u32 = 0;
/// Addresses in one answer. No message has room for more: an A record takes 16 of its 65,535 bytes.
pub const ADDRESSES_MAX: usize = 4096;
/// Bytes of a label and of a name, as text (RFC 1035, section 2.3.4).
const LABEL_BYTES_MAX: usize = 63;
const NAME_BYTES_MAX: usize = 253;

/// What is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// IPv4 addresses.
    A,
    /// IPv6 addresses.
    Aaaa,
    /// Mail servers. There are none, so mail goes to the name's address (RFC 5321, section 5.1).
    Mx,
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

/// A name that only one container knows (`--link`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    pub network: NetworkId,
    pub alias: String,
    /// The name on that network that it stands for.
    pub target: String,
}

/// The container that asks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Asker {
    /// In the order in which they are searched.
    pub networks: Vec<NetworkId>,
    /// Its own. They tell its service, stack and slot.
    pub addresses: Vec<(NetworkId, IpAddr)>,
    pub links: Vec<Link>,
}

/// Whose names they are; `None`: of containers that no manager knows of.
type Owner = Option<ServiceId>;

/// All names of all networks, indexed. Asking it is cheap, a copy costs nothing, and a change costs its owner's names.
#[derive(Clone, Debug, Default)]
pub struct Zones {
    by_owner: OrdMap<Owner, Arc<Names>>,
    names: OrdMap<(NetworkId, String), BTreeMap<Owner, Arc<Entry>>>,
    addresses: OrdMap<(NetworkId, IpAddr), BTreeMap<Owner, String>>,
    /// Nobody else is asked about their addresses.
    pub subnets: OrdMap<NetworkId, Vec<IpNet>>,
    /// For `NAME.NETWORK`.
    pub network_names: OrdMap<NetworkId, String>,
}

/// One meaning of a name.
struct Meaning<'a> {
    network: NetworkId,
    owner: Owner,
    entry: &'a Entry,
}

/// Addresses of a name, in groups of one rank.
type Found = Vec<(Rank, Vec<IpAddr>)>;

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
            zones.network_names.insert(*id, network.name.clone());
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

    /// What to say to a container in `networks`, and of no stack, that asks for `name`.
    pub fn answer(&self, networks: &[NetworkId], name: &str, question: Question, rotation: usize) -> Answer {
        self.answer_to(&Asker { networks: networks.to_vec(), ..Asker::default() }, name, question, rotation)
    }

    /// What to say to a container that asks for `name`. `rotation` is any number: it says which address comes first,
    /// so that clients that take the first one spread.
    pub fn answer_to(&self, asker: &Asker, name: &str, question: Question, rotation: usize) -> Answer {
        let name = normal(name);
        // A container that is named after a public domain must not hide that domain's TXT, SRV or SOA records.
        if question == Question::Other && name.contains('.') {
            return Answer::Forward;
        }
        let qualified = |network: &NetworkId, own_only: bool| {
            let (rest, suffix) =
                name.split_at_checked(name.len().checked_sub(self.network_names.get(network)?.len())?)?;
            let rest = rest.strip_suffix('.').filter(|_| suffix.eq_ignore_ascii_case(&self.network_names[network]))?;
            self.find(asker, &[*network], rest, own_only)
        };
        let look_up = |own_only: bool| {
            let plain = self.find(asker, &asker.networks, &name, own_only);
            plain.or_else(|| asker.networks.iter().find_map(|network| qualified(network, own_only)))
        };
        // The asker's stack comes first in every form, or another stack's host named `1.db` would hide that slot.
        let own = name.contains('.').then(|| look_up(true)).flatten();
        let Some(found) = own.or_else(|| look_up(false)) else {
            return Answer::Forward;
        };
        let are_vips = found.iter().all(|(rank, _)| *rank == Rank::Vip);
        let ttl_seconds = if are_vips { TTL_VIP_SECONDS } else { TTL_TASK_SECONDS };
        let mut addresses: Vec<IpAddr> = found
            .into_iter()
            .flat_map(|(_, addresses)| addresses)
            .filter(|a| match question {
                Question::A => a.is_ipv4(),
                Question::Aaaa => a.is_ipv6(),
                Question::Mx | Question::Other => false,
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

    /// `name` on one of `networks`: as a link's alias, as it is, or as `SLOT.SERVICE`.
    fn find(&self, asker: &Asker, networks: &[NetworkId], name: &str, own_only: bool) -> Option<Found> {
        let whole = |meanings: Vec<Meaning<'_>>| {
            let found = meanings.iter().map(|one| (one.entry.rank, one.entry.addresses.clone()));
            (!meanings.is_empty()).then(|| found.collect())
        };
        let links = || asker.links.iter().filter(|link| link.alias.eq_ignore_ascii_case(name));
        let linked = |link: &Link| whole(self.meanings(asker, &[link.network], &normal(&link.target), |_| true));
        if let Some(found) = links().filter(|link| networks.contains(&link.network)).find_map(linked) {
            return Some(found);
        }
        // On its network an alias hides the name, even while its target is not running.
        let mut networks = networks.to_vec();
        networks.retain(|network| links().all(|link| link.network != *network));
        let meanings = |name: &str, counts: fn(&Entry) -> bool| {
            let mut all = self.meanings(asker, &networks, name, counts);
            all.retain(|one| !own_only || self.stack_of(asker).is_some_and(|own| self.stack(one.owner) == Some(own)));
            all
        };
        whole(meanings(name, |_| true)).or_else(|| {
            let (slot, service) = name.split_once('.')?;
            let services = meanings(service, |entry| entry.is_service);
            let found: Found = services.iter().filter_map(|service| self.slot(asker, service, slot)).collect();
            (!found.is_empty()).then_some(found)
        })
    }

    /// The meanings of `name` that win, of those that `counts` accepts.
    fn meanings(
        &self,
        asker: &Asker,
        networks: &[NetworkId],
        name: &str,
        counts: fn(&Entry) -> bool,
    ) -> Vec<Meaning<'_>> {
        let mut all = Vec::new();
        for network in networks.iter().copied() {
            let entries = self.names.get(&(network, name.to_owned())).into_iter().flatten();
            let entries = entries.filter(|(_, entry)| counts(entry));
            all.extend(entries.map(|(owner, entry)| Meaning { network, owner: *owner, entry }));
        }
        if all.len() > 1 {
            let stack = self.stack_of(asker);
            let order = |one: &Meaning<'_>| {
                let is_foreign = stack.is_none() || self.stack(one.owner) != stack;
                (is_foreign, one.entry.rank.max(Rank::Named), networks.iter().position(|id| *id == one.network))
            };
            let first = all.iter().map(order).min();
            all.retain(|one| Some(order(one)) == first);
        }
        all
    }

    fn stack_of(&self, asker: &Asker) -> Option<&str> {
        let mut owners = asker.addresses.iter().filter_map(|own| self.addresses.get(own)).flat_map(BTreeMap::keys);
        owners.find_map(|owner| self.stack(*owner))
    }

    fn stack(&self, owner: Owner) -> Option<&str> {
        Some(self.by_owner.get(&owner)?.stack.as_str()).filter(|stack| !stack.is_empty())
    }

    /// The task that holds `slot` of a service. To a task, that of its own slot is itself, even while it overlaps with
    /// the one before or after it: it may bind to the address.
    fn slot(&self, asker: &Asker, service: &Meaning<'_>, slot: &str) -> Option<(Rank, Vec<IpAddr>)> {
        let names = self.by_owner.get(&service.owner)?;
        let entry = names.slots.get(&(service.network, slot.to_owned()))?;
        let is_holder = |own: &&(NetworkId, IpAddr)| {
            own.0 == service.network && names.reverse.get(own).is_some_and(|task| slot_of(task) == Some(slot))
        };
        let own: Vec<IpAddr> = asker.addresses.iter().filter(is_holder).map(|(_, addr)| *addr).collect();
        Some((entry.rank, if own.is_empty() { entry.addresses.clone() } else { own }))
    }

    /// What to say to a container in `networks` that asks whose `addr` is: `NAME.NETWORK`, as in Docker.
    pub fn reverse(&self, networks: &[NetworkId], addr: IpAddr) -> Answer {
        for network in networks {
            let Some(name) = self.addresses.get(&(*network, addr)).and_then(|owners| owners.values().next()) else {
                continue;
            };
            let qualified = self.network_names.get(network).map(|network| format!("{name}.{network}"));
            let name = qualified.into_iter().chain([name.clone()]).find(|name| fits_dns(name));
            return name.map_or(Answer::NoName, |name| Answer::Name { name, ttl_seconds: TTL_TASK_SECONDS });
        }
        let ours = networks.iter().filter_map(|n| self.subnets.get(n)).flatten().any(|s| s.contains(&addr));
        if ours { Answer::NoName } else { Answer::Forward }
    }
}

/// Whether a message can carry `name`.
fn fits_dns(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX && name.split('.').all(|label| (1..=LABEL_BYTES_MAX).contains(&label.len()))
}

#[cfg(test)]
mod tests;
