//! Turns a commit into the network changes of the nodes that it concerns.
//!
//! The leader keeps no copy of a node's state, which is a function of the view (`derive`). A commit yields the keys
//! that may differ and the nodes that may have them; each of those nodes is sent the keys whose values differ for it
//! between the two views. So memory does not grow with nodes × endpoints, and an unconcerned node costs nothing.

use super::delta::{part, patch};
use super::derive::{
    ingress_of, is_published, is_routed, peers, publishes, visible_container, visible_endpoint, visible_network,
    visible_service, wanted_networks,
};
use super::digest::{self, Digests, Omitted};
use super::exposure::Exposure;
use super::{FabricDelta, FabricEndpoint, FabricPeer, NodeProxy};
use crate::model::{Attachment, Service, Task, TaskState};
use crate::store::{Changed, Delta, View};
use crate::{NetworkId, NodeId, ServiceId, TaskId, readiness};
use imbl::{OrdMap, OrdSet};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

/// An entry of a network state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    Network(NetworkId),
    Service(ServiceId),
    Endpoint(TaskId),
}

/// Nodes that may have an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Audience {
    Everyone,
    Network(NetworkId),
    Node(NodeId),
}

/// A view with what the states of all nodes share. Cloning is O(1).
#[derive(Clone, Debug, Default)]
pub struct Topology {
    view: View,
    /// As every node sees them, except one that has lost its key to another.
    peers: OrdMap<NodeId, FabricPeer>,
    services: OrdSet<(Audience, ServiceId)>,
    /// Both are computed when the first session is resumed on this view.
    peers_digest: OnceLock<u128>,
    shared_endpoints: OnceLock<Arc<SharedEndpoints>>,
}

/// The digests of the endpoints that a node without containers has, and their sum.
#[derive(Debug)]
struct SharedEndpoints {
    digests: BTreeMap<TaskId, u128>,
    sum: u128,
}

/// What one commit may change, by node.
#[derive(Debug, Default)]
pub struct Fanout {
    old: Topology,
    everyone: Vec<Key>,
    by_node: BTreeMap<NodeId, Vec<Key>>,
    /// Tasks before and after the commit. Each is looked up once, however many nodes have it.
    exposures: RefCell<BTreeMap<TaskId, Box<[Option<Exposure>; 2]>>>,
    /// The ingress network differs, which can affect any entry.
    ingress: bool,
    /// A peer was changed or removed.
    peers_revoked: bool,
    pub peers_added: bool,
    /// What [`NodeProxy`] takes from the cluster differs.
    proxy: bool,
    /// The subscriber has its endpoints already.
    omits_endpoints: bool,
}

/// What the leader remembers of the network state that it has sent in a session.
#[derive(Debug)]
pub struct Subscriber {
    node: NodeId,
    /// Of the state that was sent last.
    pub index: u64,
    networks: BTreeSet<NetworkId>,
    /// Shares its memory with [`Topology::peers`].
    peers: OrdMap<NodeId, FabricPeer>,
    proxy: NodeProxy,
}

impl Topology {
    /// Moves on to `view`, which differs from the present one by `delta`.
    pub fn advance(&mut self, delta: &Delta, view: &View) {
        self.view = view.clone();
        self.shared_endpoints.take();
        if delta.cluster || !delta.nodes.is_empty() {
            self.peers_digest.take();
            let (put, removed) = part(&self.peers, &peers(view, None));
            patch(&mut self.peers, put, &removed);
        }
        for Changed { old, new } in &delta.services {
            let entries = |service: &Service| service_audience(service).map(|to| (to, service.id)).collect::<Vec<_>>();
            let (old, new) = (old.as_deref().map(entries), new.as_deref().map(entries));
            if old != new {
                for entry in old.iter().flatten() {
                    self.services.remove(entry);
                }
                self.services.extend(new.into_iter().flatten());
            }
        }
    }

    /// The nodes that may have one of these tasks as an endpoint; `None` if any node may.
    pub fn holders(&self, tasks: &[TaskId]) -> Option<BTreeSet<NodeId>> {
        let tasks = tasks.iter().filter_map(|id| self.view.task(*id));
        let audiences: BTreeSet<Audience> = tasks.flat_map(|task| task_audience(&self.view, task)).collect();
        audiences.into_iter().try_fold(BTreeSet::new(), |mut nodes, audience| {
            nodes.extend(self.nodes_of(audience)?);
            Some(nodes)
        })
    }

    /// `None` if that is every node.
    fn nodes_of(&self, audience: Audience) -> Option<BTreeSet<NodeId>> {
        match audience {
            Audience::Node(node) => Some([node].into()),
            Audience::Network(network) if ingress_of(&self.view) != Some(network) => {
                let of_tasks = self.view.tasks_on_network(network).filter_map(|task| task.node);
                Some(of_tasks.chain(self.containers_on(network).map(|container| container.node)).collect())
            }
            Audience::Network(_) | Audience::Everyone => None,
        }
    }

    fn containers_on(&self, network: NetworkId) -> impl Iterator<Item = &Attachment> {
        let containers = self.view.attachments().map(|container| &**container);
        containers.filter(move |container| container.addresses.iter().any(|place| place.network == network))
    }

    fn services_of(&self, audience: Audience) -> impl Iterator<Item = ServiceId> {
        self.services.range((audience, ServiceId(0))..=(audience, ServiceId(u128::MAX))).map(|(_, id)| *id)
    }

    /// The endpoints that `me` may have because it is on `network`.
    fn endpoints_on(&self, network: NetworkId, me: NodeId) -> Vec<TaskId> {
        let (view, containers) = (&self.view, self.containers_on(network).map(|container| container.id));
        if ingress_of(view) == Some(network) {
            // Nearly every task is on it, but other nodes have only the published ones.
            let published = self.services_of(Audience::Everyone).filter(|id| is_published(view, *id));
            let tasks = published.flat_map(|service| view.tasks_of_service(service)).chain(view.tasks_of_node(me));
            tasks.map(|task| task.id).chain(containers).collect()
        } else {
            view.tasks_on_network(network).map(|task| task.id).chain(containers).collect()
        }
    }

    fn networks_of(&self, me: NodeId) -> BTreeSet<NetworkId> {
        let mut networks = wanted_networks(&self.view, me);
        networks.retain(|network| visible_network(&self.view, *network).is_some());
        networks
    }

    /// [`Digests::endpoints`] of the node's state. It derives only those of the node and of its own networks.
    fn endpoints_digest(&self, me: NodeId) -> u128 {
        const NOBODY: NodeId = NodeId(0);
        let view = &self.view;
        let digest_of =
            |id: TaskId, node, on: &BTreeSet<NetworkId>| Some(digest::of_entry((id, endpoint(view, id, node, on)?)));
        let (common, networks) = (self.networks_of(NOBODY), self.networks_of(me));
        let shared = self.shared_endpoints.get_or_init(|| {
            let ids = common.iter().flat_map(|network| self.endpoints_on(*network, NOBODY));
            let digests: BTreeMap<_, _> = ids.filter_map(|id| Some((id, digest_of(id, NOBODY, &common)?))).collect();
            Arc::new(SharedEndpoints { sum: digest::sum(digests.values().copied()), digests })
        });
        let containers = view.attachments().filter(|it| it.node == me).map(|it| it.id);
        let mut own: BTreeSet<TaskId> = view.tasks_of_node(me).map(|task| task.id).chain(containers).collect();
        own.extend(networks.difference(&common).flat_map(|network| self.endpoints_on(*network, me)));
        let replaced = digest::sum(own.iter().filter_map(|id| shared.digests.get(id).copied()));
        let added = digest::sum(own.iter().filter_map(|id| digest_of(*id, me, &networks)));
        shared.sum.wrapping_sub(replaced).wrapping_add(added)
    }

    /// The tables of the node's state that have these digests. A node that joins has none, and costs no hashing.
    pub fn matching(&self, me: NodeId, held: Digests) -> Omitted {
        let of_peers = || *self.peers_digest.get_or_init(|| digest::sum(self.peers.iter().map(digest::of_entry)));
        Omitted {
            peers: held.peers != 0 && self.peers_of(me).ptr_eq(&self.peers) && held.peers == of_peers(),
            endpoints: held.endpoints != 0 && held.endpoints == self.endpoints_digest(me),
        }
    }

    fn peers_of(&self, me: NodeId) -> OrdMap<NodeId, FabricPeer> {
        let description = self.view.node(me).and_then(|node| node.description.as_ref());
        let is_displaced = description.is_some_and(|own| own.wireguard_port != 0) && !self.peers.contains_key(&me);
        if is_displaced { peers(&self.view, Some(me)) } else { self.peers.clone() }
    }
}

impl Fanout {
    /// `delta` leads from `old` to `new`.
    pub fn between(old: Topology, new: &Topology, delta: &Delta) -> Self {
        let mut keys: BTreeMap<Audience, Vec<Key>> = BTreeMap::new();
        let mut add = |audience: Audience, key: Key| keys.entry(audience).or_default().push(key);
        for network in ids(&delta.networks, |network| network.id) {
            add(Audience::Network(network), Key::Network(network));
        }
        for service in delta.services.iter().flat_map(Changed::both) {
            service_audience(service).for_each(|audience| add(audience, Key::Service(service.id)));
        }
        for task in &delta.tasks {
            let (before, after) = (memberships(task.old.as_deref()), memberships(task.new.as_deref()));
            for (node, network) in before.symmetric_difference(&after) {
                add(Audience::Node(*node), Key::Network(*network));
            }
        }
        let mut exposures = BTreeMap::new();
        for id in affected_tasks(&new.view, delta) {
            // Most steps of a task, such as from preparing to starting, change no endpoint.
            let [before, after] = [&old.view, &new.view].map(|view| Some((view, view.task(id)?)));
            let sides = [before, after].map(|side| side.and_then(|(view, task)| Exposure::of(view, task)));
            if sides[0] != sides[1] {
                exposures.insert(id, Box::new(sides));
                let audiences = before.into_iter().chain(after).flat_map(|(view, task)| task_audience(view, task));
                audiences.for_each(|audience| add(audience, Key::Endpoint(id)));
            }
        }
        let nodes: BTreeSet<NodeId> = ids(&delta.nodes, |node| node.id).collect();
        let of_nodes = new.view.attachments().filter(|container| nodes.contains(&container.node));
        for container in delta.attachments.iter().flat_map(Changed::both).chain(of_nodes) {
            for place in &container.addresses {
                add(Audience::Node(container.node), Key::Network(place.network));
                add(Audience::Network(place.network), Key::Endpoint(container.id));
            }
        }
        let (put, removed) = part(&old.peers, &new.peers);
        let mut fanout = Self {
            ingress: ingress_of(&old.view) != ingress_of(&new.view),
            peers_revoked: !removed.is_empty() || put.keys().any(|node| old.peers.contains_key(node)),
            peers_added: !put.is_empty(),
            proxy: old.view.proxy_settings() != new.view.proxy_settings()
                || readiness::leaving(&old.view) != readiness::leaving(&new.view)
                || old.view.is_isolated() != new.view.is_isolated(),
            old,
            exposures: RefCell::new(exposures),
            ..Self::default()
        };
        for (audience, mut keys) in keys {
            keys.dedup();
            match new.nodes_of(audience) {
                Some(nodes) => nodes.into_iter().for_each(|node| fanout.by_node.entry(node).or_default().extend(&keys)),
                None => fanout.everyone.extend(keys),
            }
        }
        fanout
    }

    /// Whether every subscriber must follow it. Otherwise only [`Self::nodes`] and the nodes that changed themselves
    /// must; the others get added peers whenever they follow next.
    pub fn is_for_everyone(&self) -> bool {
        self.ingress || self.proxy || self.peers_revoked || !self.everyone.is_empty()
    }

    /// An endpoint as `me` sees it before and after the commit, given the view and its networks at each time.
    fn endpoints(
        &self,
        id: TaskId,
        me: NodeId,
        sides: [(&View, &BTreeSet<NetworkId>); 2],
    ) -> [Option<FabricEndpoint>; 2] {
        if sides.iter().any(|(view, _)| view.attachment(id).is_some()) {
            return sides.map(|(view, on)| endpoint(view, id, me, on));
        }
        let mut exposures = self.exposures.borrow_mut();
        let both =
            exposures.entry(id).or_insert_with(|| Box::new(sides.map(|(view, _)| Exposure::of(view, view.task(id)?))));
        [0, 1].map(|side| both[side].as_ref()?.seen_by(me, sides[side].1))
    }

    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.by_node.keys().copied()
    }
}

impl Subscriber {
    /// With the node's whole state, apart from the `omitted` tables.
    pub fn new(node: NodeId, topology: &Topology, omitted: Omitted) -> (Self, FabricDelta) {
        let services = topology.services_of(Audience::Everyone).map(Key::Service);
        let own = topology.view.tasks_of_node(node).filter(|_| !omitted.endpoints).map(|task| Key::Endpoint(task.id));
        let peers = if omitted.peers { topology.peers.clone() } else { OrdMap::new() };
        let from_nothing = Fanout {
            everyone: services.chain(own).collect(),
            ingress: true,
            omits_endpoints: omitted.endpoints,
            ..Fanout::default()
        };
        let index = topology.view.index();
        let mut subscriber = Self { node, index, networks: BTreeSet::new(), peers, proxy: NodeProxy::default() };
        let all = subscriber.follow(&from_nothing, topology).unwrap_or_default();
        (subscriber, FabricDelta { complete: true, base: 0, index, ..all })
    }

    /// What to send to the node; `None` if nothing, and then its index stays.
    pub fn follow(&mut self, fanout: &Fanout, new: &Topology) -> Option<FabricDelta> {
        let (old, me) = (&fanout.old, self.node);
        let own = fanout.by_node.get(&me).into_iter().flatten();
        let mut keys: BTreeSet<Key> = fanout.everyone.iter().chain(own).copied().collect();
        let mut networks = None;
        if fanout.ingress || keys.iter().any(|key| matches!(key, Key::Network(_))) {
            let now = new.networks_of(me);
            for (topology, these, others) in [(old, &self.networks, &now), (new, &now, &self.networks)] {
                for network in these.iter().filter(|network| fanout.ingress || !others.contains(network)) {
                    keys.insert(Key::Network(*network));
                    keys.extend(topology.services_of(Audience::Network(*network)).map(Key::Service));
                    if !fanout.omits_endpoints {
                        keys.extend(topology.endpoints_on(*network, me).into_iter().map(Key::Endpoint));
                    }
                }
            }
            networks = Some(now);
        }
        let sides = [(&old.view, &self.networks), (&new.view, networks.as_ref().unwrap_or(&self.networks))];
        let mut out = FabricDelta { base: self.index, index: new.view.index(), ..FabricDelta::default() };
        for key in keys {
            match key {
                Key::Network(id) => {
                    let values = sides.map(|(view, on)| visible_network(view, id).filter(|_| on.contains(&id)));
                    compare(id, values, &mut out.networks, &mut out.removed_networks);
                }
                Key::Service(id) => {
                    let values = sides.map(|(view, on)| visible_service(view.service(id)?, &|it| on.contains(&it)));
                    compare(id, values, &mut out.services, &mut out.removed_services);
                }
                Key::Endpoint(id) => {
                    let values = fanout.endpoints(id, me, sides);
                    compare(id, values, &mut out.endpoints, &mut out.removed_endpoints);
                }
            }
        }
        if let Some(networks) = networks {
            self.networks = networks;
        }
        let peers = new.peers_of(me);
        if !peers.ptr_eq(&self.peers) {
            (out.peers, out.removed_peers) = part(&self.peers, &peers);
            self.peers = peers;
        }
        let proxy = NodeProxy::of(&new.view, me);
        if proxy != self.proxy {
            (self.proxy, out.proxy) = (proxy.clone(), Some(proxy));
        }
        if out.is_empty() {
            return None;
        }
        self.index = out.index;
        Some(out)
    }

    /// Whether the task is in the state that was sent last. `view` is the newest that was fanned out.
    pub fn has_endpoint(&self, view: &View, task: TaskId) -> bool {
        endpoint(view, task, self.node, &self.networks).is_some()
    }
}

fn compare<K: Ord, V: PartialEq>(key: K, values: [Option<V>; 2], put: &mut BTreeMap<K, V>, removed: &mut Vec<K>) {
    match values {
        [old, Some(new)] if old.as_ref() != Some(&new) => drop(put.insert(key, new)),
        [Some(_), None] => removed.push(key),
        [_, Some(_)] | [None, None] => {}
    }
}

fn endpoint(view: &View, id: TaskId, me: NodeId, networks: &BTreeSet<NetworkId>) -> Option<FabricEndpoint> {
    let on = |network: NetworkId| networks.contains(&network);
    match view.attachment(id) {
        Some(container) => visible_container(view, container, me, &on),
        None => visible_endpoint(view, view.task(id)?, me, &on),
    }
}

fn ids<T, Id>(changes: &[Changed<T>], id: fn(&T) -> Id) -> impl Iterator<Item = Id> {
    changes.iter().filter_map(move |changed| Some(id(changed.both().next()?)))
}

/// The networks that a task brings its node to.
fn memberships(task: Option<&Task>) -> BTreeSet<(NodeId, NetworkId)> {
    let live = task.filter(|task| !task.status.state.is_terminal()).into_iter();
    live.flat_map(|task| task.attachments.iter().filter_map(|place| Some((task.node?, place.network)))).collect()
}

/// Tasks whose endpoints may differ: they changed, or their node did, or the way their service is reached.
fn affected_tasks(view: &View, delta: &Delta) -> BTreeSet<TaskId> {
    let reach = |service: Option<&Service>| (service.is_some_and(publishes), service.is_some_and(is_routed));
    let services = delta.services.iter().filter(|one| reach(one.old.as_deref()) != reach(one.new.as_deref()));
    let of_services = services.filter_map(|one| one.both().next()).flat_map(|one| view.tasks_of_service(one.id));
    let of_nodes = ids(&delta.nodes, |node| node.id).flat_map(|node| view.tasks_of_node(node));
    let changed: BTreeSet<TaskId> = ids(&delta.tasks, |task| task.id).collect();
    // A task that has not changed may have been, or have become, the only one of its service.
    let is_wanted = |task: Option<&Task>| task.is_some_and(Task::is_wanted);
    let flipped = delta.tasks.iter().filter(|one| is_wanted(one.old.as_deref()) != is_wanted(one.new.as_deref()));
    let flipped: BTreeSet<ServiceId> = flipped.flat_map(Changed::both).map(|task| task.service).collect();
    let stays = |service| view.tasks_of_service(service).find(|task| task.is_wanted() && !changed.contains(&task.id));
    let siblings = flipped.into_iter().filter_map(stays).filter(|task| task.can_serve_unchecked());
    // A pod whose sidecar is down has traffic only while no other is up.
    let mains = view.sidecars().filter_map(|sidecar| view.main_of(sidecar));
    let mains = mains.filter(|main| {
        !delta.nodes.is_empty() || delta.tasks.iter().flat_map(Changed::both).any(|task| task.service == main.id)
    });
    let pods = mains.flat_map(|main| view.tasks_of_service(main.id)).filter(|task| !task.sidecars.is_up());
    // One that has no node yet is expected where its volume is.
    let of_any_volume = view.volumes().take_while(|_| !delta.nodes.is_empty()).map(|record| record.id);
    let volumes = ids(&delta.volumes, |record| record.id).chain(of_any_volume);
    let unplaced =
        volumes.flat_map(|id| view.tasks_of_volume(id)).filter(|task| task.status.state < TaskState::Assigned);
    of_services
        .chain(of_nodes)
        .chain(siblings)
        .chain(pods)
        .chain(unplaced)
        .map(|task| task.id)
        .chain(changed.iter().copied())
        .collect()
}

fn task_audience(view: &View, task: &Task) -> impl Iterator<Item = Audience> {
    let hidden = ingress_of(view).filter(|_| !is_published(view, task.service));
    let networks = task.attachments.iter().map(|place| place.network).filter(move |network| Some(*network) != hidden);
    networks.map(Audience::Network).chain(task.node.map(Audience::Node))
}

fn service_audience(service: &Service) -> impl Iterator<Item = Audience> {
    let targets = service.spec.task.networks.iter().map(|target| target.target);
    let networks = targets.chain(service.endpoint.vips.iter().map(|vip| vip.network));
    networks.map(Audience::Network).chain(visible_service(service, &|_| false).map(|_| Audience::Everyone))
}
