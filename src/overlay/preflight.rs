//! Checks of a host before it runs containers. They block, change nothing, and apply to the calling thread's network
//! namespace.

use crate::api::Net;
use crate::error::{FabricError, Result};
use crate::firewall::ruleset;
use crate::names::is_uplink;
use crate::netns::Netns;
use crate::uplink::End;
use crate::{nft, rules};
use ipnet::Ipv4Net;
use std::fmt;
use std::net::Ipv4Addr;
use std::path::Path;
use swarm_model::NetworkId;
use swarm_model::model::{Family, Subnet};

const ROUTES: &str = "/proc/thread-self/net/route";

/// Has `nft` and the kernel check the IPv4 tables of a host and of each kind of network, without applying them.
///
/// # Errors
/// `NftMissing`, or `Nft` with the reason.
pub fn check_rules() -> Result<()> {
    check_rules_in(&Netns::Own)
}

pub(crate) fn check_rules_in(host: &Netns) -> Result<()> {
    nft::check(host, "this host", &rules::host::base(Family::V4, "swarm_preflight", "swarm-", None))?;
    let subnet = Subnet::of(Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 24).into());
    [true, false].into_iter().try_for_each(|ingress| {
        let net = Net {
            id: NetworkId(1),
            name: String::new(),
            overlay_id: 1,
            subnets: vec![subnet],
            internal: false,
            ingress,
            mtu_max: None,
            parent: None,
            wiring: Default::default(),
        };
        nft::check(host, "a network", &rules::network::base(&net, Some(End::HOST), !ingress, false))
    })
}

/// An IPv4 route of the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostRoute {
    pub subnet: Ipv4Net,
    pub interface: String,
}

/// The main routing table, without default routes and without routes to our own networks.
///
/// # Errors
/// `File`: `/proc` cannot be read.
pub fn routes() -> Result<Vec<HostRoute>> {
    let text = std::fs::read_to_string(ROUTES).map_err(FabricError::file(Path::new(ROUTES), "read it"))?;
    let foreign = swarm_model::standalone::networks::routes(&text).filter(|(_, interface)| !is_uplink(interface));
    Ok(foreign.map(|(subnet, interface)| HostRoute { subnet, interface: interface.to_owned() }).collect())
}

/// The host's interfaces between which the instance in `run_dir` blocks forwarding, by the file that lists them.
pub fn blocked_forwarding(run_dir: &Path) -> Vec<(std::path::PathBuf, Vec<String>)> {
    let names = crate::names::Names::new("", run_dir);
    let lists =
        Family::BOTH.map(|family| (names.forwarding(family), Vec::from_iter(crate::forwarding::apart(&names, family))));
    lists.into_iter().filter(|(_, interfaces)| interfaces.len() > 1).collect()
}

/// Another program that filters packets on the host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Firewall {
    Firewalld,
    Ufw,
    Docker,
    /// A table, as `FAMILY NAME`, that only its owner can change and that may drop the traffic of containers.
    ReadOnly {
        table: String,
    },
}

impl fmt::Display for Firewall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Firewalld => f.write_str("firewalld"),
            Self::Ufw => f.write_str("ufw"),
            Self::Docker => f.write_str("Docker"),
            Self::ReadOnly { table } => write!(f, "the read-only nftables table \"{table}\""),
        }
    }
}

/// The firewalls that have rules loaded.
///
/// # Errors
/// `NftMissing`, `Nft`: the rule set cannot be listed.
pub fn firewalls() -> Result<Vec<Firewall>> {
    let host = Netns::Own;
    let chains = ruleset::chains(&host)?;
    let legacy = crate::firewall::legacy::list(&host, Family::V4).ok().flatten().unwrap_or_default();
    let has = |name: &str| {
        chains.iter().any(|chain| chain.name == name)
            || legacy.lines().any(|line| line.strip_prefix("-N ") == Some(name))
    };
    let known = [
        (Firewall::Firewalld, chains.iter().any(ruleset::Chain::is_firewalld) || has("FORWARD_ZONES")),
        // Disabling ufw leaves its top-level chains behind, but not this one.
        (Firewall::Ufw, has("ufw-user-input")),
        (Firewall::Docker, has("DOCKER") || chains.iter().any(|chain| chain.table == "docker-bridges")),
    ];
    let mut found: Vec<_> = known.into_iter().filter_map(|(firewall, is_there)| is_there.then_some(firewall)).collect();
    for chain in chains.iter().filter(|chain| chain.is_foreign_filter() && !chain.is_firewalld()) {
        let table = ruleset::Table::list(&host, chain)?;
        let read_only = Firewall::ReadOnly { table: format!("{} {}", chain.family, chain.table) };
        if table.is_owned() && table.may_drop() && !table.accepts_links("sw") && !found.contains(&read_only) {
            found.push(read_only);
        }
    }
    Ok(found)
}
