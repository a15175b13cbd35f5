//! Broadcast and multicast between the containers of a network on this host, as chains in the network's table.
//!
//! The network is routed, so each packet is copied to every other container with `dup`. This happens in a NAT chain, which
//! sees only packets without a conntrack entry. Established unicast flows skip it, and so does neighbour discovery, which
//! is untracked. The original is dropped and never gets an entry, so every packet of a broadcast flow passes the chain.

use super::batch::{Batch, Command, Side, Statement};
use super::{no_table, policy, words};
use crate::names::NETWORK_TABLE;
use crate::share::Share;
use ipnet::IpNet;
use std::net::{IpAddr, Ipv6Addr};
use swarm_model::model::Family;

/// Marks a packet and its copies. Differs from `REPLY_MARK` and from the numbers of tasks.
const COPY_MARK: u32 = 2;

/// Adds the chains, without receivers, to a table that has just been created.
pub(crate) fn base(family: Family, guarded: bool) -> String {
    let ((ip, _), mut s) = (words(family), String::new());
    line!(s, "table {ip} {NETWORK_TABLE} {{\nchain receivers {{\n}}");
    line!(s, "chain broadcast {{\ntype nat hook prerouting priority -110; policy accept;");
    line!(s, "meta pkttype host accept\niifname != \"c*\" accept");
    if family == Family::V4 {
        // `rp_filter` would come too late. For IPv6 the chain `sources` has checked the address.
        line!(s, "fib saddr . iif oif missing drop\nip protocol {} drop", libc::IPPROTO_IGMP);
    }
    line!(s, "meta mark set {COPY_MARK} jump receivers\ndrop\n}}");
    line!(s, "chain copies {{\ntype filter hook output priority filter; policy accept;");
    line!(s, "meta mark != {COPY_MARK} accept");
    // `dup` counts as a hop. Protocols that must stay on one link send with 1, or require 255.
    let ttl = family.pick("ip ttl", "ip6 hoplimit");
    line!(s, "{ttl} 0 {ttl} set 1\n{ttl} 254 {ttl} set 255");
    if guarded {
        line!(s, "{}\ndrop", policy::check(family, &format!("rt {ip} nexthop")));
    }
    line!(s, "}}\n}}");
    s
}

/// For a dry run, which fails if the kernel lacks a module that these rules need.
pub(crate) fn trial(family: Family) -> String {
    let receiver = family.pick("192.0.2.1", "2001:db8::1");
    let rule = format!("add rule {} {NETWORK_TABLE} receivers dup to {receiver}\n", words(family).0);
    no_table(family, NETWORK_TABLE) + &base(family, false) + &rule
}

/// Adds to `batch` what replaces the receivers of `old` with those of `new`; nothing if they are the same.
pub(crate) fn change(batch: &mut Batch, family: Family, old: &Share, new: &Share) {
    const CHAIN: &str = "receivers";
    // A container that starts only appends its own.
    let appends = old.links.iter().all(|(addr, link)| new.links.get(addr) == Some(link));
    if !appends {
        batch.push(family, Command::FlushChain(CHAIN.into()));
    }
    let is_due = |addr: &IpAddr| Family::of(*addr) == family && !(appends && old.links.contains_key(addr));
    for (addr, link) in new.links.iter().filter(|(addr, _)| is_due(addr)) {
        let directed = new.subnets.iter().find_map(|subnet| match subnet.net {
            IpNet::V4(net) if subnet.net.contains(addr) && net.prefix_len() < 31 => Some(subnet.net.broadcast()),
            IpNet::V4(_) | IpNet::V6(_) => None,
        });
        let to = |net| Statement::Address(Side::Destination, net);
        // The first includes 255.255.255.255.
        let groups = family.pick(
            Statement::DestinationAtLeast([224, 0, 0, 0].into()),
            to(IpNet::new_assert(Ipv6Addr::from_bits(0xff << 120).into(), 8)),
        );
        for to in std::iter::once(groups).chain(directed.map(|addr| to(addr.into()))) {
            let rule = vec![to, Statement::InputIsNot(link.clone()), Statement::Dup(*addr)];
            batch.push(family, Command::AddRule(CHAIN.into(), rule));
        }
    }
}
