//! Addressing for the HTTP proxy, which runs in the namespace of the ingress network.
//!
//! The proxy connects from the network's gateway address, which every node has. In the tunnel that is translated to an
//! address unique to the node and outside the network, so replies return like those to an external client. The task's node
//! translates it back, and so a task sees the gateway whichever proxy connects.

use crate::conntrack;
use crate::error::Result;
use crate::netfilter::Netfilter;
use crate::netns::Netns;
use crate::uplink::End;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use swarm_core::NodeId;
use swarm_core::model::Family;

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

/// Finds the proxies' connections to one local task.
pub(crate) struct ConnectionQuery {
    pub ingress: Netns,
    pub task: Vec<IpAddr>,
    pub proxies: BTreeMap<IpAddr, NodeId>,
}

impl ConnectionQuery {
    /// The nodes whose proxy has a connection open. Blocks while it lists the conntrack table.
    pub fn run(&self) -> Result<BTreeSet<NodeId>> {
        let mut nodes = BTreeSet::new();
        conntrack::list(&Netfilter::open(&self.ingress)?, |connection| {
            if connection.is_open() && self.task.contains(&connection.asked.ip()) {
                nodes.extend(self.proxies.get(&connection.client));
            }
        })?;
        Ok(nodes)
    }
}
