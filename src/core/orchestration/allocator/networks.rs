//! Subnets and tunnel ids of networks.

use super::books::Books;
use crate::model::{
    Cluster, ClusterSpec, Family, Network, NetworkAllocation, NetworkSpec, SUBNETS_MAX, Subnet, overlap,
};
use crate::store::{Change, View};
use ipnet::{IpNet, Ipv4Net};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// Tunnel ids are below this: 24 bits of the tunnel header.
const OVERLAY_ID_END: u32 = 1 << 24;

/// Gives networks without an allocation theirs, and those that are full another subnet; at most `limit` changes.
/// `books` are at `view`.
pub fn allocate_networks(view: &View, books: &Books, limit: usize) -> Vec<Change> {
    let mut waiting: Vec<&Arc<Network>> = books.networks.iter().filter_map(|id| view.network(*id)).collect();
    let full: Vec<_> = view.networks().filter(|one| !one.removing && books.pools.has_outgrown(one)).collect();
    if waiting.is_empty() && full.is_empty() {
        return Vec::new();
    }
    // Who named a subnet goes before who takes any, then the older first.
    waiting.sort_by_key(|n| (n.spec.draws(Family::V4), n.meta.created.index, n.id));
    let mut taken = Taken::of(view);
    let mut changes = Vec::new();
    let mut refused = Vec::new();
    for network in waiting.into_iter().take(limit) {
        match taken.serve(view, network) {
            Ok(given) => changes.push(allocated(network, Some(given), String::new())),
            Err(_) => refused.push(network),
        }
    }
    // Said when all are served: the words name what is in the way then, and stay the same until that changes.
    for network in refused {
        if let Err(reason) = taken.serve(view, network)
            && reason != network.pending_reason
        {
            changes.push(allocated(network, None, reason));
        }
    }
    let grown = full.into_iter().filter_map(|one| Some(allocated(one, Some(taken.grow(view, one)?), String::new())));
    changes.extend(grown.take(limit.saturating_sub(changes.len())));
    changes
}

fn allocated(network: &Network, allocation: Option<NetworkAllocation>, reason: String) -> Change {
    Change::NetworkAllocated { network: network.id, allocation, reason }
}

fn range(net: IpNet) -> Option<(u32, u32)> {
    let IpNet::V4(net) = net else { return None };
    Some((net.network().to_bits(), net.broadcast().to_bits()))
}

/// What networks and hosts hold.
struct Taken<'a> {
    subnets: Vec<(IpNet, &'a NetworkSpec)>,
    overlay_ids: BTreeSet<u32>,
    /// The first and last IPv4 address of each subnet and host. A drawn subnet covers none of them.
    ranges: BTreeSet<(u32, u32)>,
}

impl<'a> Taken<'a> {
    fn of(view: &'a View) -> Self {
        let hosts = view.nodes().filter_map(|node| range(node.status.addr?.into()));
        let mut taken = Self { subnets: Vec::new(), overlay_ids: BTreeSet::new(), ranges: hosts.collect() };
        for network in view.networks() {
            network.allocation.iter().for_each(|given| taken.hold(network, given));
        }
        taken
    }

    fn hold(&mut self, network: &'a Network, given: &NetworkAllocation) {
        self.subnets.extend(given.subnets().map(|subnet| (subnet.net, &network.spec)));
        self.ranges.extend(given.subnets().filter_map(|subnet| range(subnet.net)));
        self.overlay_ids.insert(given.overlay_id);
    }

    fn serve(&mut self, view: &View, network: &'a Network) -> Result<NetworkAllocation, String> {
        let spec = &network.spec;
        for asked in &spec.ipam {
            let same = self.subnets.iter().filter(|(other, _)| overlap(other, &asked.subnet));
            // Always the same one of several.
            if let Some((other, of)) =
                same.filter(|(_, of)| !spec.may_overlap(of)).min_by_key(|(net, of)| (net, &of.name))
            {
                return Err(format!("subnet {} overlaps with {other} of network \"{}\"", asked.subnet, of.name));
            }
        }
        let drawn = spec.draws(Family::V4).then(|| self.draw(view.cluster())).transpose()?;
        let given = NetworkAllocation::of(network.id, spec, drawn, self.overlay_id(network)?);
        given.inspect(|given| self.hold(network, given)).ok_or_else(|| "neither IPv4 nor IPv6 is enabled".to_owned())
    }

    /// With one more subnet: as large as all before it together, or the largest below that which is free.
    fn grow(&mut self, view: &View, network: &'a Network) -> Option<NetworkAllocation> {
        let mut given = network.allocation.clone().filter(|given| given.subnets().count() < SUBNETS_MAX)?;
        let grown = given.further.iter().filter(|subnet| subnet.family() == Family::V4).count();
        let (first, pools) = (given.subnet.prefix_len(), &view.cluster()?.spec.address_pools);
        let mut sizes = first.saturating_sub(grown as u8)..=first;
        let subnet = sizes.find_map(|size| pools.iter().find_map(|pool| self.draw_from(pool, size)))?;
        self.subnets.push((subnet.into(), &network.spec));
        self.ranges.extend(range(subnet.into()));
        given.further.push(Subnet::of(subnet.into()));
        Some(given)
    }

    /// The first free subnet of the cluster's pools.
    fn draw(&self, cluster: Option<&Arc<Cluster>>) -> Result<IpNet, String> {
        let defaults = ClusterSpec::default();
        let spec = cluster.map_or(&defaults, |cluster| &cluster.spec);
        for pool in &spec.address_pools {
            if let Some(subnet) = self.draw_from(pool, spec.subnet_size) {
                return Ok(IpNet::V4(subnet));
            }
        }
        let total: u64 =
            spec.address_pools
                .iter()
                .map(|pool| {
                    if pool.prefix_len() <= spec.subnet_size {
                        1u64 << (spec.subnet_size - pool.prefix_len())
                    } else {
                        0
                    }
                })
                .sum();
        let pools: Vec<String> = spec.address_pools.iter().map(ToString::to_string).collect();
        let in_pools = |net: &IpNet| spec.address_pools.iter().any(|pool| overlap(&IpNet::V4(*pool), net));
        let used = self.subnets.iter().filter(|(net, _)| in_pools(net)).count();
        Err(format!(
            "no free subnet /{} in the address pools {}: {used} of {total} in use by networks, the rest overlap \
             host addresses",
            spec.subnet_size,
            pools.join(", "),
        ))
    }

    /// Steps over whatever is in the way, so the cost is the number of networks, not of subnets.
    fn draw_from(&self, pool: &Ipv4Net, size: u8) -> Option<Ipv4Net> {
        if size < pool.prefix_len() || size > 30 {
            return None;
        }
        let step = 1u64 << (32 - size);
        let end = u64::from(u32::from(pool.broadcast()));
        let mut at = u64::from(u32::from(pool.network()));
        for (first, last) in &self.ranges {
            if u64::from(*first) >= at + step {
                break;
            }
            at = at.max((u64::from(*last) + 1).next_multiple_of(step));
        }
        Ipv4Net::new(Ipv4Addr::from(u32::try_from(at).ok().filter(|_| at <= end)?), size).ok()
    }

    /// Starts from the random id of the network, so that the id of a network that was just deleted is
    /// not given to the next one while packets of the old are still on their way.
    fn overlay_id(&self, network: &Network) -> Result<u32, String> {
        let ids = OVERLAY_ID_END - 1;
        let start = u32::try_from(network.id.0 % u128::from(ids)).unwrap_or(0);
        (0..ids)
            .map(|step| (start + step) % ids + 1)
            .find(|id| !self.overlay_ids.contains(id))
            .ok_or_else(|| format!("no free overlay network ID: {ids} of {ids} in use"))
    }
}
