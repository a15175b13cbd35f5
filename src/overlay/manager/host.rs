//! What is ours in the host's own namespace: its ports and its tables.

use super::Manager;
use crate::error::{FabricError, Result};
use crate::files::load_json;
use crate::firewall::probe::Version;
use crate::plan::{Forward, HostPort, Passage, Plan};
use crate::relay::Target;
use crate::rules::host::{self, HostContent};
use crate::rules::{Elements, Table, no_table};
use crate::{conntrack, forwarding, nft};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use swarm_model::model::{Family, Protocol};

impl Manager {
    pub(super) fn sync_host(&mut self, plan: &Plan, errors: &mut Vec<FabricError>, minor: &mut Vec<FabricError>) {
        self.ports.retain(|port| plan.ports.contains_key(port));
        for family in Family::BOTH {
            let mut ports = BTreeMap::new();
            for (port, forward) in plan.ports.iter().filter(|((addr, ..), _)| Family::of(*addr) == family) {
                match self.hold(*port, forward) {
                    Ok(to) => ports.extend(to.map(|to| (*port, to))),
                    // A port published at one address is for the node that has the address.
                    Err(FabricError::Socket { source, .. })
                        if forward.owner.is_none() && source.kind() == std::io::ErrorKind::AddrNotAvailable => {}
                    Err(error) => errors.push(error),
                }
            }
            let networks = self.networks.values().filter(|network| network.net.has(family));
            let (mut links, mut inside) = (BTreeSet::new(), BTreeSet::new());
            for (link, net) in networks.filter_map(|network| Some((network.uplink?.addr(family), &network.net))) {
                links.insert(link);
                inside.extend(net.subnets.iter().filter(|one| one.family() == family).map(|one| (link, one.net)));
            }
            let routed = self.networks.values().filter(|network| network.net.is_routed() && family == Family::V4);
            let routed = routed.flat_map(|network| &network.net.subnets).filter(|one| one.family() == family);
            let routed = routed.map(|subnet| subnet.net).collect();
            let (own, apart) = (self.own_addr(family), forwarding::apart(&self.names, family));
            let errors = if family == Family::V4 { &mut *errors } else { &mut *minor };
            let isolated = self.networks.keys().filter(|_| self.catalog.state().proxy.is_isolated);
            let isolated = isolated.map(|overlay_id| self.names.uplink(*overlay_id)).collect();
            let content = HostContent { own, ports, links, inside, routed, apart, isolated };
            errors.extend(self.write_host(family, content).err());
        }
    }

    /// Takes a port of the host, once its network is built. Returns where the rules are to send its packets.
    pub(super) fn hold(&mut self, port: HostPort, forward: &Forward) -> Result<Option<SocketAddr>> {
        let Some(end) = self.networks.get(&forward.overlay_id).and_then(|network| network.uplink) else {
            return Ok(None);
        };
        let (family, _, number) = forward.link_port;
        let to = SocketAddr::new(end.addr(family), number);
        let relayed = match forward.passage {
            Passage::Nat => None,
            Passage::Relay { header } => Some((Target { to, header }, &self.relays)),
        };
        if let (_, Protocol::Udp, number) = port {
            self.data_path.vacate(&self.host, number)?;
        }
        self.ports.hold(&self.host, port, relayed).map(|()| relayed.is_none().then_some(to))
    }

    /// For the next daemon, before any rule goes by `plan`.
    pub(super) fn save_renumbered(&self, plan: &Plan) -> Result<()> {
        self.save_changed(&self.names.renumbered_ports(), &self.plan.renumbered(), &plan.renumbered())
    }

    /// What is known of the last daemon's plan. Without the file the ports are numbered anew.
    pub(super) fn load_renumbered(&self) -> Plan {
        let ports: Vec<_> = load_json(&self.names.renumbered_ports());
        Plan { ports: ports.into_iter().collect(), ..Plan::default() }
    }

    fn own_addr(&self, family: Family) -> Option<IpAddr> {
        let stated = self.catalog.state().peers.get(&self.options.node).map(|own| own.endpoint.ip());
        let ingress = self.catalog.state().networks.values().find(|network| network.ingress);
        let is_inside = |addr: &IpAddr| ingress.is_some_and(|network| network.subnet_of(*addr).is_some());
        // A node that is known by IPv6 must not look like the other nodes by IPv4, nor any like a task: one of the reserved
        // 240.0.0.0/5.
        let made_up = Ipv4Addr::from(0xf000_0000 | (self.options.node.0 % (1 << 27)) as u32);
        let made_up = stated.filter(|addr| addr.is_ipv6() || is_inside(addr)).map(|_| made_up.into());
        let mut known = [stated, self.options.advertise, Some(self.options.listen.ip()), made_up].into_iter().flatten();
        // A loopback address means nothing to a container.
        known.find(|addr| {
            Family::of(*addr) == family && !addr.is_unspecified() && !addr.is_loopback() && !is_inside(addr)
        })
    }

    fn write_host(&mut self, family: Family, new: HostContent) -> Result<()> {
        let (name, old) = (self.names.host_table(), self.host_contents.remove(&family));
        let from = |old: Elements| Table::default().change(&name, &old, &new.elements(family));
        // Old content goes and new content comes in one step.
        let whole =
            || host::base(family, &name, &self.names.link_prefix(), new.own) + &from(Elements::default()).to_string();
        let apply = |script: String| nft::apply(&self.host, "this host", &script);
        let applied = match &old {
            Some(old) if *old == new => Ok(()),
            Some(_) | None if new.is_void() => apply(no_table(family, &name)),
            Some(old) if old.own == new.own && !old.is_void() => {
                match self.host_netfilter.commit("this host", &from(old.elements(family))) {
                    Ok(()) => {
                        self.health.version.iter_mut().for_each(Version::advance);
                        Ok(())
                    }
                    Err(error) => {
                        let error = crate::error::chain(&error);
                        tracing::warn!(%error, "failed to update the host's table; restoring it");
                        apply(whole())
                    }
                }
            }
            Some(_) | None => apply(whole()),
        };
        // A kernel without IPv6 has no such table to remove.
        applied.or_else(|error| if new.is_void() && family == Family::V6 { Ok(()) } else { Err(error) })?;
        let old = old.unwrap_or_default();
        let is_udp = |((_, protocol, _), _): &(&HostPort, _)| *protocol == Protocol::Udp;
        if !old.ports.iter().filter(is_udp).eq(new.ports.iter().filter(is_udp)) {
            self.forget_host_connections(&old, &new);
            self.moved_udp_ports.insert(family);
        }
        self.host_contents.insert(family, new);
        Ok(())
    }

    /// The second check of [`crate::stale`], for the host's ports.
    pub(super) fn recheck_host_connections(&mut self) {
        for family in std::mem::take(&mut self.moved_udp_ports) {
            self.host_contents.get(&family).into_iter().for_each(|now| self.forget_host_connections(now, now));
        }
    }

    /// After a change from `old` to `new`: senders to UDP ports of the host that lead elsewhere now.
    fn forget_host_connections(&self, old: &HostContent, new: &HostContent) {
        let forgotten = self
            .host_addresses()
            .and_then(|local| conntrack::forget(&self.host_netfilter, |c| new.misleads(c, &local, &old.links)));
        if let Err(error) = forgotten {
            tracing::warn!(
                error = %crate::error::chain(&error),
                "failed to remove stale conntrack entries for published ports"
            );
        }
    }

    fn host_addresses(&self) -> Result<BTreeSet<IpAddr>> {
        let list = || -> nix::Result<BTreeSet<IpAddr>> {
            let all = nix::ifaddrs::getifaddrs()?.filter_map(|link| link.address);
            Ok(all
                .filter_map(|at| {
                    at.as_sockaddr_in().map(|v4| v4.ip().into()).or(at.as_sockaddr_in6().map(|v6| v6.ip().into()))
                })
                .collect())
        };
        let failed =
            |e: nix::errno::Errno| FabricError::Socket { what: "list the host's addresses".into(), source: e.into() };
        self.host.enter(list)?.map_err(failed)
    }
}
