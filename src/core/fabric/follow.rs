//! What a change of the cluster is to the network of one node, at the cost of the change.
//!
//! A leader asks this for every node after every commit: nothing here may walk all services or tasks, but where the
//! node itself comes to another network.

use super::delta::part;
use super::derive::{
    derive, is_routed, networks, peers, publishes, visible_container, visible_endpoint, visible_service,
};
use super::{FabricDelta, FabricState, diff};
use crate::model::{Attachment, Service, Task};
use crate::store::{Changed, Delta, View};
use crate::{NetworkId, NodeId};
use imbl::OrdMap;
use std::collections::{BTreeMap, BTreeSet};

/// Brings the state of node `me` on to `view`, which differs by `delta` from the one that it is of. Returns what the
/// node is to be told; `None` when that is nothing, and then the index of the state stays.
pub fn follow(state: &mut FabricState, delta: &Delta, view: &View, me: NodeId) -> Option<FabricDelta> {
    if is_elsewhere(state, delta, view, me) {
        let new = derive(view, me);
        let told = diff(state, &new)?;
        *state = new;
        return Some(told);
    }
    let mut told = FabricDelta { base: state.index, index: view.index(), ..FabricDelta::default() };
    if delta.cluster || !delta.nodes.is_empty() {
        let now = peers(view, me);
        (told.peers, told.removed_peers) = part(&state.peers, &now);
        state.peers = now;
    }
    let on = |network: NetworkId| state.networks.contains_key(&network);
    let (services, endpoints) = (&mut state.services, &mut state.endpoints);
    for id in delta.services.iter().filter_map(|service| service.both().next()).map(|service| service.id) {
        let visible = view.service(id).and_then(|service| visible_service(service, &on));
        put(services, id, visible, (&mut told.services, &mut told.removed_services));
    }
    // A service that begins to publish, or ends to, is reached on the network of published ports, or is not.
    let reach = |service: Option<&Service>| (service.is_some_and(publishes), service.is_some_and(is_routed));
    let other_ports =
        delta.services.iter().filter(|service| reach(service.old.as_deref()) != reach(service.new.as_deref()));
    let other_ports = other_ports.filter_map(|service| service.both().next()).map(|service| service.id);
    let of_services = other_ports.flat_map(|service| view.tasks_of_service(service));
    // Nothing is reached on a node that is down or gone.
    let nodes = delta.nodes.iter().filter_map(|node| node.both().next());
    let of_nodes = nodes.flat_map(|node| view.tasks_of_node(node.id));
    let changed = delta.tasks.iter().filter_map(|task| task.both().next());
    for id in changed.chain(of_services).chain(of_nodes).map(|task| task.id) {
        let visible = view.task(id).and_then(|task| visible_endpoint(view, task, me, &on));
        put(endpoints, id, visible, (&mut told.endpoints, &mut told.removed_endpoints));
    }
    let changed = delta.attachments.iter().filter_map(|one| one.both().next()).map(|one| one.id);
    let is_of_nodes = |node: NodeId| delta.nodes.iter().filter_map(|node| node.both().next()).any(|one| one.id == node);
    let of_nodes = view.attachments().filter(|one| is_of_nodes(one.node)).map(|one| one.id);
    for id in changed.chain(of_nodes) {
        let visible = view.attachment(id).and_then(|one| visible_container(view, one, me, &on));
        put(endpoints, id, visible, (&mut told.endpoints, &mut told.removed_endpoints));
    }
    if told.is_empty() {
        return None;
    }
    state.index = told.index;
    Some(told)
}

/// The node may be on other networks, and then see other services and endpoints than those that `delta` concerns.
fn is_elsewhere(state: &FabricState, delta: &Delta, view: &View, me: NodeId) -> bool {
    if !delta.networks.is_empty() {
        return true;
    }
    let moves = |task: &Changed<Task>| on_networks(task.old.as_deref(), me) != on_networks(task.new.as_deref(), me);
    let container_moves = |one: &Changed<Attachment>| {
        let is_on = |one: Option<&Attachment>| one.is_some_and(|one| one.node == me && !one.addresses.is_empty());
        is_on(one.old.as_deref()) || is_on(one.new.as_deref())
    };
    let is_moved = delta.tasks.iter().any(moves) || delta.attachments.iter().any(container_moves);
    is_moved && networks(view, me) != state.networks
}

/// Networks that the task brings its node to, if that is `me`.
fn on_networks(task: Option<&Task>, me: NodeId) -> BTreeSet<NetworkId> {
    let task = task.filter(|task| task.node == Some(me) && !task.status.state.is_terminal());
    task.into_iter().flat_map(|task| &task.attachments).map(|attachment| attachment.network).collect()
}

/// Sets one entry to what it is now, and tells of it when it was another.
fn put<K: Ord + Copy, V: PartialEq + Clone>(
    held: &mut OrdMap<K, V>,
    key: K,
    now: Option<V>,
    (told, removed): (&mut BTreeMap<K, V>, &mut Vec<K>),
) {
    match now {
        Some(now) if held.get(&key) == Some(&now) => {}
        Some(now) => {
            held.insert(key, now.clone());
            told.insert(key, now);
        }
        None => removed.extend(held.remove(&key).map(|_| key)),
    }
}
