//! Addressing for the HTTP proxy, which runs in the namespace of the ingress network.
//!
//! The proxy connects from the network's gateway address, which every node has. In the tunnel that is translated to an
//! address unique to the node and outside the network, so replies return like those to an external client. The task's node
//! translates it back, and so a task sees the gateway whichever proxy connects.

use crate::conntrack;
use crate::error::Result;
use crate::netfilter::Netfilter;
use crate::netns::Netns;
use crate::record::Leg;
use crate::rules::{no_table, words};
use crate::uplink::End;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use swarm_model::NodeId;
use swarm_model::model::{Family, Protocol};

/// A proxy sends a datagram to this port of a task once it has only long-lived streams to it. Nobody waits for those.
pub const DRAINED_PORT: u16 = 9;
/// The table in a task's namespace.
const DELIVERY_TABLE: &str = "swarm-routes";

/// 248.0.0.0/6, from the reserved 240.0.0.0/4 (RFC 1112).
const FIRST_SOURCE: u32 = 0xf800_0000;
const SOURCE_BITS: u32 = 26;

/// The address of this node's proxy in the tunnel. Two nodes with the same one are still told apart by conntrack zone.
pub(crate) fn source(node: NodeId) -> End {
    End(Ipv4Addr::from(FIRST_SOURCE | (node.0 % (1 << SOURCE_BITS)) as u32))
}

/// The prefix of all those addresses.
pub(crate) fn sources(family: Family) -> String {
    format!("{}/{}", End(FIRST_SOURCE.into()).addr(family), family.pick(32, 128) - SOURCE_BITS)
}

/// The rules of a task's namespace that deliver the proxies' connections to the address of its hostname, on which some
/// servers listen alone. Empty if that is its address on the ingress network.
///
/// `with_clients` adds the connections to published ports, as far as their replies take the default route back.
pub(crate) fn delivery(legs: &[Leg], with_clients: bool) -> String {
    let rules = |family| {
        let ingress = legs.iter().find(|leg| leg.net.ingress)?;
        let (asked, own) = (ingress.addr(family)?, legs.iter().find(|leg| !leg.net.ingress)?.addr(family)?);
        let gateways = ingress.net.subnets.iter().filter(|it| it.family() == family).map(|it| it.gateway.to_string());
        let (gateways, (ip, _)) = (gateways.collect::<Vec<_>>().join(", "), words(family));
        let others = || legs.iter().filter(|leg| !leg.net.ingress);
        let sources = if with_clients && ingress.default.contains(&family) && !others().any(|leg| leg.net.is_routed()) {
            let subnets = others().flat_map(|leg| &leg.net.subnets).filter(|it| it.family() == family);
            subnets.map(|it| format!("{ip} saddr != {}", it.net)).collect::<Vec<_>>().join(" ")
        } else {
            format!("{ip} saddr {{ {gateways} }}")
        };
        // Only SYNs: conntrack takes a connection that is older than these rules for a new one.
        Some(format!(
            "{}table {ip} {DELIVERY_TABLE} {{\nchain prerouting {{\ntype nat hook prerouting priority dstnat\n\
             {sources} {ip} daddr {asked} tcp flags & (syn | ack) == syn dnat to {own}\n}}\n}}\n",
            no_table(family, DELIVERY_TABLE)
        ))
    };
    Family::BOTH.into_iter().filter_map(rules).collect()
}

/// Finds the proxies' connections to one local task.
pub(crate) struct ConnectionQuery {
    pub ingress: Netns,
    pub task: Vec<IpAddr>,
    pub proxies: BTreeMap<IpAddr, NodeId>,
}

impl ConnectionQuery {
    /// The nodes whose proxy has requests open. Blocks while it lists the conntrack table.
    pub fn run(&self) -> Result<BTreeSet<NodeId>> {
        let (mut nodes, mut drained) = (BTreeSet::new(), BTreeSet::new());
        conntrack::list(&Netfilter::open(&self.ingress)?, |connection| {
            if connection.is_open() && self.task.contains(&connection.asked.ip()) {
                let is_notice = connection.protocol == Some(Protocol::Udp) && connection.asked.port() == DRAINED_PORT;
                if is_notice { &mut drained } else { &mut nodes }.extend(self.proxies.get(&connection.client).copied());
            }
        })?;
        Ok(&nodes - &drained)
    }
}
