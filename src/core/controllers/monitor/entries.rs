//! Finds faults on the way into the cluster that no node sees by itself: a closed HTTP port, and a floating address that
//! several nodes hold.

use super::observer::of_node;
use super::{Entry, Observation};
use crate::health::{self, Problem};
use crate::model::{Node, Service};
use crate::store::{View, is_on_host_network};
use crate::{NodeId, WallTime};
use std::collections::BTreeMap;
use std::net::IpAddr;

pub(super) const CLOSED: &str = "entry";
/// Polls in a row. A proxy that restarts, or an address that changes hands, takes less.
pub(super) const ROUNDS: usize = 4;

/// `nodes` have responded to the last poll.
pub(super) fn problems(
    view: &View,
    nodes: &[&Node],
    seen: &BTreeMap<NodeId, Observation>,
    now: WallTime,
) -> Vec<Problem> {
    let reports: Vec<(&Node, &Observation)> =
        nodes.iter().filter_map(|node| Some((*node, seen.get(&node.id)?))).collect();
    let mut found: Vec<Problem> =
        view.services().filter_map(|service| shared_address(view, service, &reports, now)).collect();
    let mut verdicts: BTreeMap<NodeId, Vec<Entry>> = BTreeMap::new();
    for (_, report) in &reports {
        // A broken link between two nodes is reported as such.
        for (node, entry) in report.entries.iter().filter(|(node, _)| !report.silent_peers.contains(node)) {
            verdicts.entry(*node).or_default().push(*entry);
        }
    }
    for node in nodes {
        let entries = verdicts.get(&node.id).filter(|entries| !entries.contains(&Entry::Open));
        if let Some(Entry::Closed(address)) = entries.and_then(|entries| entries.first())
            && has_proxy(view, node)
        {
            let message =
                format!("other nodes can no longer connect to {address}, so its clients probably cannot either");
            let remedy = format!("let the firewalls of that host accept TCP port {}", address.port());
            found.push(of_node(node, CLOSED, now, message, remedy.as_str()).critical_if(true));
        }
    }
    found
}

/// Whether the node's port is known to be open again, or is not needed. Nodes that have restarted no longer try it.
pub(super) fn is_settled(view: &View, node: &Node, seen: &BTreeMap<NodeId, Observation>) -> bool {
    !has_proxy(view, node) || seen.values().any(|report| report.entries.get(&node.id) == Some(&Entry::Open))
}

fn has_proxy(view: &View, node: &Node) -> bool {
    let has_routes = view.services().any(|service| !service.spec.endpoint.routes.is_empty());
    has_routes && view.cluster().is_some_and(|cluster| cluster.spec.proxy.runs_on(node))
}

/// Hosts may share an address on purpose. So only one counts that a service on every host is told to manage.
fn shared_address(view: &View, service: &Service, reports: &[(&Node, &Observation)], now: WallTime) -> Option<Problem> {
    let container = &service.spec.task.container;
    if !service.spec.mode.is_global()
        || !container.may_change_network()
        || !is_on_host_network(view, &service.spec.task)
    {
        return None;
    }
    let mut addresses = container.env.iter().filter_map(|variable| variable.split_once('=')?.1.parse::<IpAddr>().ok());
    addresses.find_map(|address| {
        let holders = reports.iter().filter(|(_, report)| report.addresses.contains(&address));
        let mut names: Vec<String> = holders.map(|(node, _)| node.display_name()).collect();
        names.sort();
        (names.len() > 1).then(|| {
            let message = format!(
                "several nodes hold the floating address {address} ({}), so it will not move when a host fails",
                names.join(", ")
            );
            let remedy = "let the hosts' firewalls accept VRRP (IP protocol 112), or set PEERS to their addresses in a \
                          private network";
            health::of_service(view, service, "floating-address", now, message, remedy)
        })
    })
}
