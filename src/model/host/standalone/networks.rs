//! Networks of one host (drivers `bridge` and `macvlan`): what each gets of the host's addresses, and what its
//! containers get of it.
//!
//! The daemon's keeper of containers owns them. The first, `bridge`, is there on every host.

use crate::model::{
    Family, Meta, Network, NetworkAllocation, NetworkDriver, NetworkSpec, NetworkWish, TaskAttachment, overlap,
};
use crate::spec::{Refusal, local_network};
use crate::{NetworkId, Stamp, WallTime};
use ipnet::{IpNet, Ipv4Net};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

/// The same on every host, which alone knows it: ids of the cluster's networks are random.
pub const BRIDGE: NetworkId = of_host(1);
/// The host's own network and none, where no cluster has them.
pub const HOST: NetworkId = of_host(2);
pub const NONE: NetworkId = of_host(3);

/// Each node has them, so they need not differ between nodes; the first digit does, as people write short ids.
const fn of_host(first: u128) -> NetworkId {
    NetworkId(first * 36u128.pow(24))
}
/// Digits of a container's id that it is also found by.
const SHORT_ID: usize = 12;

/// By id.
pub type Networks = BTreeMap<NetworkId, Arc<Network>>;

/// Whose addresses a new network shall not have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Taken {
    /// Routes of the host, and networks of the cluster.
    pub subnets: Vec<IpNet>,
    /// What the cluster may give to networks: left alone while there is anything else.
    pub pools: Vec<IpNet>,
}

/// Docker's default pools.
fn pools() -> impl Iterator<Item = Ipv4Net> {
    let wide = (17..32).map(|second| Ipv4Net::new_assert(Ipv4Addr::new(172, second, 0, 0), 16));
    wide.chain((0..16).map(|part| Ipv4Net::new_assert(Ipv4Addr::new(192, 168, part * 16, 0), 20)))
}

fn network(id: NetworkId, spec: NetworkSpec, drawn: Option<IpNet>, overlay_id: u32, now: WallTime) -> Option<Network> {
    let made = Stamp { index: 0, wall: now };
    let meta = Meta { created: made, updated: made, ..Meta::default() };
    let allocation = Some(NetworkAllocation::of(id, &spec, drawn, overlay_id)?);
    Some(Network { id, meta, spec, allocation, pending_reason: String::new(), removing: false })
}

/// The network `bridge`.
pub fn predefined() -> Option<Network> {
    predefined_avoiding(&[])
}

/// The network `bridge` on the first default subnet that overlaps none of `routes`; `None` if there is none.
pub fn predefined_avoiding(routes: &[IpNet]) -> Option<Network> {
    let subnet = pools().map(IpNet::V4).find(|pool| !routes.iter().any(|route| overlap(route, pool)))?;
    let spec = NetworkSpec { name: "bridge".to_owned(), driver: NetworkDriver::Bridge, ..NetworkSpec::default() };
    network(BRIDGE, spec, Some(subnet), 1, WallTime(0))
}

/// A further one, with a subnet of its own.
///
/// # Errors
/// `Invalid` by the field; `Exists` for a name that is taken; `Forbidden` when there are no addresses for it.
pub fn create(
    networks: &Networks,
    spec: NetworkSpec,
    id: NetworkId,
    taken: &Taken,
    now: WallTime,
) -> Result<Network, Refusal> {
    local_network(&spec)?;
    if networks.values().any(|other| other.spec.name == spec.name) {
        return Err(Refusal::Exists(format!("network with name {} already exists", spec.name)));
    }
    let used: Vec<IpNet> = networks.values().flat_map(|other| other.subnets()).map(|subnet| subnet.net).collect();
    let is_free = |subnet: &IpNet, others: &[IpNet]| !others.iter().any(|other| overlap(other, subnet));
    if !spec.ipam.iter().all(|ipam| is_free(&ipam.subnet, &used)) {
        let words = "invalid pool request: Pool overlaps with other one on this address space";
        return Err(Refusal::Forbidden(words.to_owned()));
    }
    let draw = || {
        let free: Vec<IpNet> =
            pools().map(IpNet::V4).filter(|net| is_free(net, &used) && is_free(net, &taken.subnets)).collect();
        let best = free.iter().find(|net| is_free(net, &taken.pools)).or(free.first());
        let words = "all predefined address pools have been fully subscribed: give the network a subnet of its own";
        best.copied().ok_or_else(|| Refusal::Forbidden(words.to_owned()))
    };
    let drawn = spec.draws(Family::V4).then(draw).transpose()?;
    let numbers: BTreeSet<u32> =
        networks.values().filter_map(|other| Some(other.allocation.as_ref()?.overlay_id)).collect();
    let free_number = (1..).find(|number| !numbers.contains(number)).unwrap_or_default();
    let made = network(id, spec, drawn, free_number, now);
    made.ok_or_else(|| Refusal::Invalid("IPAM.Config: the network has no subnet".to_owned()))
}

/// The network that is meant: by id, by name, or by the start of its id.
pub fn find<'a>(networks: &'a Networks, text: &str) -> Option<&'a Arc<Network>> {
    let text = if text == "default" { "bridge" } else { text };
    let by_id = text.parse().ok().and_then(|id| networks.get(&id));
    let named = || networks.values().find(|network| network.spec.name == text);
    let started = || {
        let mut found =
            networks.values().filter(|network| !text.is_empty() && network.id.to_string().starts_with(text));
        found.next().filter(|_| found.next().is_none())
    };
    by_id.or_else(named).or_else(started)
}

/// A place for one more container. Of each family the address that is asked for, or the lowest that is free.
///
/// # Errors
/// `Invalid` for one that the network cannot have; `Forbidden` for one that somebody has, or when all are in use.
pub fn place(network: &Network, used: &BTreeSet<IpAddr>, wish: &NetworkWish) -> Result<TaskAttachment, Refusal> {
    let one = |family: Family| match family.pick(wish.address, wish.address6) {
        None if !network.spec.has(family) => Ok(None),
        asked => address(network, family, used, asked).map(Some),
    };
    let (v4, v6) = (one(Family::V4)?, one(Family::V6)?);
    let addr = v4.or(v6).ok_or_else(|| Refusal::NotNow(format!("network {} has no subnet", network.spec.name)))?;
    Ok(TaskAttachment { network: network.id, addr, addr6: v4.and(v6), aliases: wish.aliases.clone() })
}

fn address(
    network: &Network,
    family: Family,
    used: &BTreeSet<IpAddr>,
    asked: Option<IpAddr>,
) -> Result<IpAddr, Refusal> {
    let (spec, subnets) = (&network.spec, network.subnets().filter(|subnet| subnet.family() == family));
    let kept: BTreeSet<IpAddr> = network.reserved(family).collect();
    let is_free = |addr: &IpAddr| !used.contains(addr) && !kept.contains(addr);
    let Some(asked) = asked else {
        // The first and last of a range are addresses like others.
        let all = |range: IpNet| [range.network()].into_iter().chain(range.hosts()).chain([range.broadcast()]);
        let (name, family) = (&spec.name, family.name());
        return subnets.flat_map(|subnet| all(spec.range_of(&subnet))).find(is_free).ok_or_else(|| {
            Refusal::Forbidden(format!("no available {family} addresses on this network's address pools: {name}"))
        });
    };
    if spec.draws(family) {
        let words =
            "user specified IP address is supported only when connecting to networks with user configured subnets";
        return Err(Refusal::Invalid(words.to_owned()));
    }
    if network.subnet_of(asked).is_none() {
        let words = format!("invalid address {asked}: It does not belong to any of this network's subnets");
        return Err(Refusal::Invalid(words));
    }
    if is_free(&asked) { Ok(asked) } else { Err(Refusal::Forbidden("Address already in use".to_owned())) }
}

/// What a container is found by on this network of its host. On `bridge` nobody is found by name, as with Docker.
pub fn names(network: NetworkId, name: &str, id: &str, hostname: &str, aliases: &[String]) -> Vec<String> {
    if network == BRIDGE { Vec::new() } else { known_as(name, id, hostname, aliases) }
}

/// What others on a network find a container by, each once: its name, its aliases there, the start of its id, and the host
/// name that it was given, if any.
pub fn known_as(name: &str, id: &str, hostname: &str, aliases: &[String]) -> Vec<String> {
    let short = id.get(..SHORT_ID).unwrap_or(id);
    let mut names: Vec<String> = vec![name.to_owned()];
    for one in aliases.iter().map(String::as_str).chain([short, hostname]) {
        if !one.is_empty() && !names.iter().any(|known| known == one) {
            names.push(one.to_owned());
        }
    }
    names
}

/// Subnets that a host has a way to, from the text of `/proc/net/route`; the way to all else is none of them.
pub fn routed(text: &str) -> Vec<IpNet> {
    routes(text).map(|(subnet, _)| IpNet::V4(subnet)).collect()
}

/// The same, each with its interface. A prefix shorter than /8 counts as a default route: VPNs split theirs in halves.
pub fn routes(text: &str) -> impl Iterator<Item = (Ipv4Net, &str)> {
    // Written as numbers of the host whose bytes are those of the address.
    let octets = |word: &str| u32::from_str_radix(word, 16).ok().map(u32::to_ne_bytes);
    text.lines().skip(1).filter_map(move |line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let (to, mask) = (octets(words.get(1)?)?, octets(words.get(7)?)?);
        let prefix_len = u8::try_from(u32::from_be_bytes(mask).leading_ones()).ok()?;
        let subnet = Ipv4Net::new(to.into(), prefix_len).ok().filter(|_| prefix_len >= 8)?;
        Some((subnet.trunc(), *words.first()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::IpamSubnet;

    const NOW: WallTime = WallTime(5);

    fn net(text: &str) -> IpNet {
        text.parse().expect("a subnet")
    }

    fn addr(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    fn spec(name: &str, ipam: Option<IpamSubnet>) -> NetworkSpec {
        let ipam = ipam.into_iter().collect();
        NetworkSpec { name: name.to_owned(), driver: NetworkDriver::Bridge, ipam, ..NetworkSpec::default() }
    }

    fn subnet(network: &Network) -> IpNet {
        network.allocation.as_ref().expect("given").subnet
    }

    fn with_bridge() -> Networks {
        [(BRIDGE, Arc::new(predefined().expect("it has addresses")))].into()
    }

    fn add(networks: &mut Networks, id: u128, spec: NetworkSpec, taken: &Taken) -> Result<IpNet, Refusal> {
        let made = create(networks, spec, NetworkId(id), taken, NOW)?;
        let subnet = subnet(&made);
        networks.insert(made.id, Arc::new(made));
        Ok(subnet)
    }

    #[test]
    fn a_subnet_is_drawn_past_all_that_is_in_use_and_past_the_cluster_s_pools_while_it_can_be() {
        let mut networks = with_bridge();
        let taken = Taken { subnets: vec![net("172.18.5.0/24")], pools: vec![net("172.16.0.0/14")] };
        assert_eq!(add(&mut networks, 10, spec("a", None), &taken), Ok(net("172.20.0.0/16")));
        assert_eq!(add(&mut networks, 11, spec("b", None), &Taken::default()), Ok(net("172.18.0.0/16")));
        let all = Taken { subnets: Vec::new(), pools: vec![net("0.0.0.0/0")] };
        assert_eq!(add(&mut networks, 12, spec("c", None), &all), Ok(net("172.19.0.0/16")), "rather than none");
        let numbers: BTreeSet<u32> =
            networks.values().filter_map(|one| Some(one.allocation.as_ref()?.overlay_id)).collect();
        assert_eq!(numbers.len(), 4, "each has a number of its own");
        let full = Taken { subnets: vec![net("0.0.0.0/0")], pools: Vec::new() };
        let refused = add(&mut networks, 13, spec("d", None), &full).expect_err("nothing is free").to_string();
        assert!(refused.contains("fully subscribed"), "{refused}");
    }

    #[test]
    fn names_and_subnets_are_of_one_network() {
        let mut networks = with_bridge();
        let own = |text| Some(IpamSubnet::of(net(text)));
        let none = Taken::default();
        assert_eq!(add(&mut networks, 10, spec("a", own("10.1.0.0/24")), &none), Ok(net("10.1.0.0/24")));
        let refused = |networks: &mut Networks, spec| add(networks, 11, spec, &none).expect_err("refused").to_string();
        assert_eq!(refused(&mut networks, spec("a", None)), "network with name a already exists");
        assert!(refused(&mut networks, spec("b", own("10.1.0.0/16"))).contains("Pool overlaps"));
        assert!(refused(&mut networks, spec("host", None)).contains("predefined host network"));
        let mut named = spec("b", None);
        named.driver_options.insert("com.docker.network.bridge.inhibit_ipv4".to_owned(), "true".to_owned());
        assert!(
            refused(&mut networks, named)
                .starts_with("Options.com.docker.network.bridge.inhibit_ipv4: \"true\" is not")
        );
        for text in ["a", &NetworkId(10).to_string()] {
            assert_eq!(find(&networks, text).map(|one| one.id), Some(NetworkId(10)), "{text}");
        }
        assert_eq!(find(&networks, "default").map(|one| one.id), Some(BRIDGE));
        assert_eq!(find(&networks, "1000").map(|one| one.id), Some(BRIDGE), "by the start of its id");
        add(&mut networks, 11, spec("b", None), &none).expect("there is room");
        assert_eq!(find(&networks, "0000").map(|one| one.id), None, "it is the start of two ids");
    }

    #[test]
    fn addresses_are_given_out_from_below_and_come_back() {
        let bridge = predefined().expect("it has addresses");
        let mut used = BTreeSet::new();
        for last in 2..5 {
            let free = address(&bridge, Family::V4, &used, None).expect("free");
            assert_eq!(free, IpAddr::from([172, 17, 0, last]));
            used.insert(free);
        }
        used.remove(&addr("172.17.0.3"));
        assert_eq!(address(&bridge, Family::V4, &used, None), Ok(addr("172.17.0.3")));
        let refused =
            address(&bridge, Family::V4, &used, Some(addr("172.17.0.9"))).expect_err("not on a subnet that was drawn");
        assert!(refused.to_string().contains("only when connecting to networks with user configured subnets"));
    }

    #[test]
    fn an_address_that_is_asked_for_is_one_that_nobody_has() {
        let auxiliary = [("printer".to_owned(), addr("10.1.0.4"))].into();
        let range = Some(net("10.1.0.4/30"));
        let ipam =
            IpamSubnet { auxiliary, range, gateway: Some(addr("10.1.0.5")), ..IpamSubnet::of(net("10.1.0.0/24")) };
        let network = create(&Networks::new(), spec("a", Some(ipam)), NetworkId(9), &Taken::default(), NOW);
        let network = network.expect("made");
        let mut used = BTreeSet::new();
        for last in [6, 7] {
            assert_eq!(
                address(&network, Family::V4, &used, None),
                Ok(IpAddr::from([10, 1, 0, last])),
                "what is left of the range"
            );
            used.insert(IpAddr::from([10, 1, 0, last]));
        }
        assert!(
            address(&network, Family::V4, &used, None)
                .expect_err("all are used")
                .to_string()
                .starts_with("no available IPv4")
        );
        assert_eq!(address(&network, Family::V4, &used, Some(addr("10.1.0.77"))), Ok(addr("10.1.0.77")));
        for (asked, words) in
            [("10.1.0.5", "Address already in use"), ("10.1.0.6", "Address already"), ("10.2.0.1", "invalid")]
        {
            let refused = address(&network, Family::V4, &used, Some(addr(asked))).expect_err(asked).to_string();
            assert!(refused.starts_with(words), "{asked}: {refused}");
        }
    }

    #[test]
    fn a_container_is_found_by_its_names_but_not_on_bridge() {
        let id = "0123456789abcdef";
        let aliases = ["db".to_owned(), "web".to_owned()];
        assert_eq!(names(NetworkId(9), "web", id, "box", &aliases), ["web", "db", "0123456789ab", "box"]);
        assert!(names(BRIDGE, "web", id, "box", &aliases).is_empty());
    }

    #[test]
    fn routes_are_read_but_for_the_one_to_everywhere() {
        let line = |to: [u8; 4], mask: [u8; 4]| {
            format!(
                "eth0\t{:08X}\t00000000\t0001\t0\t0\t0\t{:08X}\t0\t0\t0\n",
                u32::from_ne_bytes(to),
                u32::from_ne_bytes(mask)
            )
        };
        let (half, lan) = (line([128, 0, 0, 0], [128, 0, 0, 0]), line([192, 168, 7, 0], [255, 255, 255, 0]));
        let text = ["Iface\tDestination\n".to_owned(), line([0; 4], [0; 4]), half, lan];
        assert_eq!(routed(&text.concat()), [net("192.168.7.0/24")]);
    }
}
