//! The addresses of networks: which are held, and which comes next.

use crate::NetworkId;
use crate::model::{Attachment, Family, Network, NetworkTarget, NodeState, Service, Task};
use crate::store::View;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::sync::Arc;

fn number(addr: IpAddr) -> u128 {
    match addr {
        IpAddr::V4(addr) => u128::from(u32::from(addr)),
        IpAddr::V6(addr) => u128::from(addr),
    }
}

/// How often each is there: what is given back by one may be held by another.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Bag<T>(BTreeMap<T, u32>);

impl<T> Default for Bag<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Ord + Copy> Bag<T> {
    /// One more, or one fewer.
    fn count(&mut self, value: T, comes: bool) {
        let count = self.0.entry(value).or_default();
        *count = if comes { *count + 1 } else { count.saturating_sub(1) };
        if *count == 0 {
            self.0.remove(&value);
        }
    }
}

/// What is held of one family of one network, whatever its subnets are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Held {
    /// By virtual addresses of services, by tasks that have not ended, and by containers without a service.
    addresses: Bag<u128>,
    /// Asked for by services for their task: kept for it while it is not there, too.
    kept: Bag<u128>,
    /// All that was given to what is there still, with when that was made: the last one is the last given.
    given: Bag<(u64, u128)>,
}

/// What is held of all networks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Pools {
    held: BTreeMap<(NetworkId, Family), Held>,
}

impl Pools {
    /// Enters what a service holds, or with `false` takes the same out again. So do the next two.
    pub fn book_service(&mut self, service: &Service, comes: bool) {
        for vip in service.endpoint.all_vips() {
            vip.addrs().for_each(|addr| self.book(vip.network, addr, (service.meta.created.index, true), comes));
        }
        for target in &service.spec.task.networks {
            target.asked().for_each(|addr| self.edit(target.target, addr, |held| held.kept.count(number(addr), comes)));
        }
    }

    pub fn book_task(&mut self, task: &Task, comes: bool) {
        let holder = (task.meta.created.index, !task.status.state.is_terminal());
        for place in &task.attachments {
            place.addrs().for_each(|addr| self.book(place.network, addr, holder, comes));
        }
    }

    pub fn book_attachment(&mut self, attachment: &Attachment, comes: bool) {
        for place in &attachment.addresses {
            place.addrs().for_each(|addr| self.book(place.network, addr, (attachment.meta.created.index, true), comes));
        }
    }

    fn book(&mut self, network: NetworkId, addr: IpAddr, (made, holds): (u64, bool), comes: bool) {
        self.edit(network, addr, |held| {
            held.given.count((made, number(addr)), comes);
            if holds {
                held.addresses.count(number(addr), comes);
            }
        });
    }

    fn edit(&mut self, network: NetworkId, addr: IpAddr, edit: impl FnOnce(&mut Held)) {
        let key = (network, Family::of(addr));
        let held = self.held.entry(key).or_default();
        edit(held);
        if held.given.0.is_empty() && held.kept.0.is_empty() {
            self.held.remove(&key);
        }
    }

    /// Whether all of the subnets of IPv4 that were drawn for `network` is in use.
    pub fn has_outgrown(&self, network: &Network) -> bool {
        let Some(held) = self.held.get(&(network.id, Family::V4)) else { return false };
        let subnets = network.subnets().filter(|subnet| subnet.family() == Family::V4);
        let sizes = subnets
            .map(|subnet| (1u64 << (32 - subnet.net.prefix_len())).saturating_sub(subnet.reserved().len() as u64));
        network.spec.draws(Family::V4) && held.addresses.0.len() as u64 >= sizes.sum()
    }
}

/// Addresses of one family of one network as they are given out.
struct Pool<'a> {
    name: &'a str,
    /// In rising order.
    ranges: Vec<RangeInclusive<u128>>,
    family: Family,
    held: Option<&'a Held>,
    /// Not for use at all: subnet, broadcast, gateway.
    reserved: BTreeSet<u128>,
    /// Given out here, and not in the snapshot yet.
    taken: BTreeSet<u128>,
    /// The address given out last: the next one comes after it, so that one just given back rests
    /// while others still remember its old holder.
    cursor: Option<(u64, u128)>,
    /// It was found full, and nothing was given back since.
    is_full: bool,
}

impl<'a> Pool<'a> {
    fn new(network: &'a Network, family: Family, held: Option<&'a Held>) -> Self {
        let subnets = network.subnets().filter(|subnet| subnet.family() == family);
        let parts = subnets.map(|subnet| network.spec.range_of(&subnet));
        let mut ranges: Vec<_> = parts.map(|part| number(part.network())..=number(part.broadcast())).collect();
        ranges.sort_by_key(|range| *range.start());
        let reserved = network.reserved(family).map(number).collect();
        let cursor = held.and_then(|held| held.given.0.keys().next_back()).copied();
        Self {
            name: &network.spec.name,
            ranges,
            family,
            held,
            reserved,
            taken: BTreeSet::new(),
            cursor,
            is_full: false,
        }
    }

    fn is_free(&self, number: u128) -> bool {
        !self.reserved.contains(&number)
            && !self.taken.contains(&number)
            && self
                .held
                .is_none_or(|held| !held.addresses.0.contains_key(&number) && !held.kept.0.contains_key(&number))
    }

    /// Takes an address that a service has to itself; `given_up` are its tasks that have it and are over for all that
    /// anybody can tell. Says whether it is free.
    fn take_asked(&mut self, addr: IpAddr, given_up: u32) -> bool {
        let number = number(addr);
        let held = self.held.and_then(|held| held.addresses.0.get(&number)).copied().unwrap_or(0);
        held <= given_up && self.taken.insert(number)
    }

    fn take(&mut self) -> Result<IpAddr, String> {
        let last = self.cursor.map_or(0, |(_, last)| last);
        let after = self.ranges.iter().flat_map(|range| last.saturating_add(1).max(*range.start())..=*range.end());
        let mut order = after.chain(self.ranges.iter().flat_map(|range| *range.start()..=last.min(*range.end())));
        let free = if self.is_full { None } else { order.find(|number| self.is_free(*number)) };
        let Some(free) = free else {
            self.is_full = true;
            return Err(self.full());
        };
        self.taken.insert(free);
        self.cursor = Some((u64::MAX, free));
        Ok(match self.family {
            Family::V6 => IpAddr::V6(Ipv6Addr::from(free)),
            Family::V4 => IpAddr::V4(Ipv4Addr::from(u32::try_from(free).unwrap_or(u32::MAX))),
        })
    }

    fn size(&self) -> u128 {
        let all = self.ranges.iter().map(|range| range.end() - range.start() + 1).sum::<u128>();
        let reserved = self.reserved.iter().filter(|number| self.ranges.iter().any(|range| range.contains(number)));
        all - reserved.count() as u128
    }

    fn full(&self) -> String {
        let size = self.size();
        format!("network \"{}\" is full: {size} of {size} addresses in use", self.name)
    }
}

/// Gives out addresses on one snapshot; what it gave it does not give again.
pub(super) struct Draw<'a> {
    view: &'a View,
    held: &'a Pools,
    pools: BTreeMap<(NetworkId, Family), Pool<'a>>,
}

impl<'a> Draw<'a> {
    pub fn of(view: &'a View, held: &'a Pools) -> Self {
        Self { view, held, pools: BTreeMap::new() }
    }

    /// An address of each family that the network has, or none: as `addr` and `addr6` of a place there. `task` is whom
    /// they are for, if that is a task. Fails with the words for whoever waits.
    pub fn take(&mut self, wish: &NetworkTarget, task: Option<&Task>) -> Result<(IpAddr, Option<IpAddr>), String> {
        let id = wish.target;
        let spec = &self.view.network(id).ok_or_else(|| not_ready(self.view, id))?.spec;
        let mut one = |family: Family| match (family.pick(wish.address, wish.address6), task) {
            (None, _) => self.pool(id, family)?.take(),
            (Some(addr), None) => self.take_free(id, addr),
            (Some(addr), Some(task)) => self.take_asked(id, addr, task),
        };
        if spec.ipv6_only {
            return Ok((one(Family::V6)?, None));
        }
        let addr = one(Family::V4)?;
        let addr6 = spec.ipv6.then(|| one(Family::V6)).transpose();
        Ok((addr, addr6.inspect_err(|_| self.give_back(id, [addr]))?))
    }

    /// A service with more replicas than a network of fixed size can ever hold leaves a tenth of it to the others.
    pub fn check_share(&mut self, id: NetworkId, replicas: u64) -> Result<(), String> {
        if self.view.network(id).is_none_or(|network| network.spec.ipv6_only || network.spec.draws(Family::V4)) {
            return Ok(());
        }
        let pool = self.pool(id, Family::V4)?;
        let (size, used) = (pool.size(), pool.held.map_or(0, |held| held.addresses.0.len()) + pool.taken.len());
        if u128::from(replicas) > size && size >= 10 && used as u128 + size / 10 >= size {
            return Err(format!(
                "network \"{}\" is full: it has {size} addresses, and the last {} are kept for smaller services",
                pool.name,
                size / 10
            ));
        }
        Ok(())
    }

    /// This address, if nobody has it.
    fn take_free(&mut self, id: NetworkId, addr: IpAddr) -> Result<IpAddr, String> {
        let pool = self.pool(id, Family::of(addr))?;
        let number = number(addr);
        if pool.is_free(number) && pool.taken.insert(number) {
            return Ok(addr);
        }
        Err(format!("the address {addr} of network \"{}\" is in use", pool.name))
    }

    /// The address that the task's service has to itself there; fails with the words for the task.
    fn take_asked(&mut self, id: NetworkId, addr: IpAddr, task: &Task) -> Result<IpAddr, String> {
        let view = self.view;
        let has_it =
            |other: &&Arc<Task>| other.attachments.iter().any(|a| a.network == id && a.addrs().any(|own| own == addr));
        let holders: Vec<&Arc<Task>> = view.tasks_on_network(id).filter(has_it).collect();
        let given_up = holders.iter().filter(|other| other.service == task.service && is_given_up(view, other));
        let given_up = u32::try_from(given_up.count()).unwrap_or(u32::MAX);
        if self.pool(id, Family::of(addr))?.take_asked(addr, given_up) {
            return Ok(addr);
        }
        let holder = holders.into_iter().find(|other| !is_given_up(view, other));
        let holder = holder.map_or("a service".to_owned(), |holder| holder.name());
        Err(format!("waiting for address {addr}, which is in use by {holder}"))
    }

    fn pool(&mut self, id: NetworkId, family: Family) -> Result<&mut Pool<'a>, String> {
        let ready = self.view.network(id).filter(|network| network.allocation.is_some() && !network.removing);
        let network = ready.ok_or_else(|| not_ready(self.view, id))?;
        let held = self.held.held.get(&(id, family));
        Ok(self.pools.entry((id, family)).or_insert_with(|| Pool::new(network, family, held)))
    }

    /// Gives addresses back that were taken here and are not used after all.
    pub fn give_back(&mut self, network: NetworkId, addrs: impl IntoIterator<Item = IpAddr>) {
        for addr in addrs {
            if let Some(pool) = self.pools.get_mut(&(network, Family::of(addr))) {
                pool.taken.remove(&number(addr));
                pool.is_full = false;
            }
        }
    }
}

/// It is to end, on a node that nobody hears from: other nodes know it no more.
pub(crate) fn is_given_up(view: &View, task: &Task) -> bool {
    let node = task.node.and_then(|node| view.node(node));
    !task.is_wanted() && node.is_none_or(|node| node.status.state == NodeState::Down)
}

/// Why nothing can be had from a network yet.
pub(super) fn not_ready(view: &View, network: NetworkId) -> String {
    match view.network(network) {
        None => format!("network {network} does not exist"),
        Some(network) if network.removing => format!("network \"{}\" is being removed", network.spec.name),
        Some(network) if network.pending_reason.is_empty() => {
            format!("network \"{}\" has no subnet yet", network.spec.name)
        }
        Some(network) => format!("network \"{}\" has no subnet: {}", network.spec.name, network.pending_reason),
    }
}

/// Whether tasks have an address on the network: not on the host's own and not on none.
pub(super) fn has_addresses(view: &View, network: NetworkId) -> bool {
    view.network(network).is_none_or(|network| network.spec.driver.is_of_cluster())
}
