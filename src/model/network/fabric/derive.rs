//! From committed state to what one node's network must look like.

use super::{FabricEndpoint, FabricNetwork, FabricPeer, FabricService, FabricState, NodeProxy, Routing};
use crate::location::Location;
use crate::model::{
    Attachment, NamedEndpoint, Node, NodeState, PauseState, PublishMode, Service, ServiceSpec, Task, TaskOrigin,
    TaskState, stack_of,
};
use crate::store::View;
use crate::template::task::fill_hostname;
use crate::{NetworkId, NodeId, ServiceId};
use imbl::OrdMap;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The state for node `me`: all peers, the networks its tasks are on and the one of published ports, and
/// every service and endpoint that can be reached over those.
pub fn derive(view: &View, me: NodeId) -> FabricState {
    let networks = networks(view, me);
    let on = |network: NetworkId| networks.contains_key(&network);
    let mut services = OrdMap::new();
    for service in view.services() {
        if let Some(visible) = visible_service(service, &on) {
            services.insert(service.id, visible);
        }
    }
    let mut endpoints = OrdMap::new();
    for task in view.tasks() {
        if let Some(endpoint) = visible_endpoint(view, task, me, &on) {
            endpoints.insert(task.id, endpoint);
        }
    }
    for attachment in view.attachments() {
        if let Some(endpoint) = visible_container(view, attachment, me, &on) {
            endpoints.insert(attachment.id, endpoint);
        }
    }
    FabricState {
        index: view.index(),
        peers: peers(view, Some(me)),
        networks,
        services,
        endpoints,
        proxy: NodeProxy::of(view, me),
    }
}

/// One per key: a host that left and joined again is two nodes with one key, and two tunnels with one
/// key cut each other off. The one in use is not down; of several the newest.
pub(super) fn peers(view: &View, me: Option<NodeId>) -> OrdMap<NodeId, FabricPeer> {
    let mut by_key: BTreeMap<[u8; 32], &Node> = BTreeMap::new();
    for node in view.nodes() {
        let Some(description) = node.description.as_ref().filter(|d| d.wireguard_port != 0) else { continue };
        if node.status.addr.is_none() {
            continue;
        }
        let kept = by_key.entry(description.wireguard_key).or_insert(node);
        let rank = |node: &Node| (Some(node.id) == me, node.status.state != NodeState::Down, node.meta.created.index);
        if rank(node) > rank(kept) {
            *kept = node;
        }
    }
    let aes_gcm = view.cluster().is_some_and(|cluster| cluster.spec.aes_gcm);
    by_key
        .into_iter()
        .filter_map(|(wireguard_key, node)| {
            let port = node.description.as_ref()?.wireguard_port;
            let endpoint = SocketAddr::new(node.status.addr?, port);
            let location = Some(Location::of(node));
            Some((node.id, FabricPeer { name: node.display_name(), endpoint, wireguard_key, aes_gcm, location }))
        })
        .collect()
}

fn networks(view: &View, me: NodeId) -> OrdMap<NetworkId, FabricNetwork> {
    wanted_networks(view, me).into_iter().filter_map(|id| Some((id, visible_network(view, id)?))).collect()
}

pub(super) fn wanted_networks(view: &View, me: NodeId) -> BTreeSet<NetworkId> {
    let mine = view.tasks_of_node(me).filter(|task| !task.status.state.is_terminal());
    let mut wanted: BTreeSet<NetworkId> = mine.flat_map(|task| task.attachments.iter().map(|a| a.network)).collect();
    let own = view.attachments().filter(|attachment| attachment.node == me);
    wanted.extend(own.flat_map(|attachment| attachment.addresses.iter().map(|place| place.network)));
    wanted.extend(view.ingress_network().map(|network| network.id));
    wanted
}

pub(super) fn visible_network(view: &View, id: NetworkId) -> Option<FabricNetwork> {
    let network = view.network(id)?;
    let given = network.allocation.as_ref()?;
    network.spec.driver.is_of_cluster().then(|| FabricNetwork::of(&network.spec, given))
}

pub(super) fn visible_service(service: &Service, on: &impl Fn(NetworkId) -> bool) -> Option<FabricService> {
    let targets = service.spec.task.networks.iter().filter(|target| on(target.target));
    let aliases: BTreeMap<NetworkId, Vec<String>> =
        targets.map(|target| (target.target, target.aliases.clone())).collect();
    let vips: Vec<_> = service.endpoint.vips.iter().filter(|vip| on(vip.network)).copied().collect();
    let visible = |named: &NamedEndpoint| NamedEndpoint {
        name: named.name.clone(),
        vips: named.vips.iter().filter(|vip| on(vip.network)).copied().collect(),
    };
    let ports = service.endpoint.ports.clone();
    // A policy holds for its tasks also on a network that the service has left and they have not yet.
    let has_policy = service.spec.endpoint.policy.is_some();
    (has_policy || is_routed(service) || !aliases.is_empty() || !vips.is_empty() || !ports.is_empty()).then(|| {
        FabricService {
            name: service.spec.name.clone(),
            mode: service.endpoint.spec.mode,
            vips,
            named: service.endpoint.named.iter().map(visible).collect(),
            aliases,
            ports,
            balance: service.spec.endpoint.balance,
            policy: service.spec.endpoint.policy.clone(),
            stack: stack_of(&service.spec.labels).unwrap_or_default().to_owned(),
            acts_for: service.spec.task.one_off.as_ref().map(|one_off| one_off.service.clone()),
            routing: Routing::of(service),
            earlier_targets: earlier_targets(service),
        }
    })
}

/// Only a port that is published exactly as before leads to its earlier target, so that nothing new is exposed.
fn earlier_targets(service: &Service) -> Vec<super::EarlierTarget> {
    let version = service.previous_spec_version;
    let is_updated = service.spec.compose.is_some() && version != service.spec_version;
    let Some(previous) = service.previous_spec.as_ref().filter(|_| is_updated) else { return Vec::new() };
    let ports = &service.spec.endpoint.ports;
    let moved = |port: &crate::model::PortConfig| {
        let earlier = port.earlier_target(&previous.endpoint.ports)?;
        let mut sharing = ports.iter().filter(|other| other.target_port == port.target_port);
        let is_plain = sharing.all(|other| other.earlier_target(&previous.endpoint.ports) == Some(earlier));
        is_plain.then_some(super::EarlierTarget { version, present: port.target_port, earlier })
    };
    ports.iter().filter_map(moved).collect()
}

/// Other nodes reach it on the network of published ports.
pub(super) fn publishes(service: &Service) -> bool {
    is_routed(service) || service.endpoint.ports.iter().any(|port| port.mode == PublishMode::Ingress)
}

pub(super) fn ingress_of(view: &View) -> Option<NetworkId> {
    view.ingress_network().map(|network| network.id)
}

pub(super) fn is_published(view: &View, service: ServiceId) -> bool {
    view.service(service).is_some_and(|service| publishes(service))
}

/// It has routes, or had them before its last update: requests that are in progress then can finish.
pub(super) fn is_routed(service: &Service) -> bool {
    let has_routes = |spec: &ServiceSpec| !spec.endpoint.routes.is_empty();
    has_routes(&service.spec) || service.previous_spec.as_deref().is_some_and(has_routes)
}

/// The node on which the task can be reached, or is about to be.
pub(super) fn endpoint_node(view: &View, task: &Task) -> Option<NodeId> {
    if task.status.state.is_terminal() {
        return None;
    }
    if task.status.state >= TaskState::Assigned {
        return task.node;
    }
    // A task has no node during the cutover of its volume, and the clients of its published ports are to wait for it.
    if task.origin != TaskOrigin::Resume || !task.is_wanted() || !is_published(view, task.service) {
        return None;
    }
    let record = crate::spec::local_volumes(task).iter().find_map(|volume| view.volume(volume.id))?;
    Some(record.cutover().map_or(record.node, |moving| moving.to))
}

/// Whoever lets this read more of other objects adds it to `fanout::affected_tasks`.
pub(super) fn visible_endpoint(
    view: &View,
    task: &Task,
    me: NodeId,
    on: &impl Fn(NetworkId) -> bool,
) -> Option<FabricEndpoint> {
    let node = endpoint_node(view, task)?;
    // On a node that is down it is nowhere: connections to it, begun or open, are forgotten and find another task.
    if node != me && view.is_node_down(node) {
        return None;
    }
    // On the network of published ports other nodes reach what publishes; the rest is there for its way out.
    let ingress = ingress_of(view);
    let reached = |network: NetworkId| node == me || ingress != Some(network) || is_published(view, task.service);
    let attachments: Vec<_> = view.addresses(task).filter(|a| on(a.network) && reached(a.network)).collect();
    if attachments.is_empty() && (node != me || task.host_ports.is_empty()) {
        return None;
    }
    // The ingress network has no names, and most nodes see most tasks only there.
    let has_names = attachments.iter().any(|place| ingress != Some(place.network));
    let hostname = has_names.then(|| fill_hostname(task, view.node(node).and_then(|node| node.description.as_ref())));
    Some(FabricEndpoint {
        service: task.service,
        node,
        name: task.name(),
        attachments,
        receives: receives(view, task),
        host_ports: task.host_ports.clone(),
        hostname: hostname.flatten().unwrap_or_default(),
        stopping: !task.is_wanted(),
        is_awaited: is_awaited(task) && is_published(view, task.service),
        fails_over: task.spec.standby_lease().is_some() && task.spec.lease().is_some(),
        passes: task.endpoints().to_vec(),
        spec_version: view.service(task.service).filter(|service| publishes(service)).map_or(0, |_| task.spec_version),
    })
}

/// Not the restart of a task that has failed: the port of a service in a crash loop should refuse its clients at once.
fn is_awaited(task: &Task) -> bool {
    let is_replacement = matches!(task.origin, TaskOrigin::Update | TaskOrigin::Move | TaskOrigin::Resume);
    // Without a probe nobody knows when it listens. Its health check may come much later than that.
    let probed = task.status.container.as_ref().and_then(|container| container.ready);
    let may_listen = probed.unwrap_or_else(|| task.can_serve_unchecked());
    is_replacement && task.is_wanted() && task.up_since.is_none() && !may_listen && !task.status.is_overdue()
}

/// A container without a service: found by its name, and part of no other. Whether it runs is for its node to know: one
/// that does not is not attached there.
pub(super) fn visible_container(
    view: &View,
    attachment: &Attachment,
    me: NodeId,
    on: &impl Fn(NetworkId) -> bool,
) -> Option<FabricEndpoint> {
    let attachments: Vec<_> = attachment.addresses.iter().filter(|place| on(place.network)).cloned().collect();
    let is_there = attachment.node == me || !view.is_node_down(attachment.node);
    (is_there && !attachments.is_empty()).then(|| FabricEndpoint {
        service: ServiceId(0),
        node: attachment.node,
        name: attachment.name.clone(),
        attachments,
        receives: true,
        host_ports: Vec::new(),
        hostname: String::new(),
        stopping: false,
        spec_version: 0,
        passes: Vec::new(),
        is_awaited: false,
        fails_over: false,
    })
}

/// New connections go to what is up, is meant to run, is not frozen, and is not on a node that is down. The only
/// task of a project's service need not have passed its health check.
pub fn receives(view: &View, task: &Task) -> bool {
    let there = task.node.is_some_and(|node| !view.is_node_lost(node));
    let is_frozen = task.paused || task.status.pause != PauseState::Unpaused;
    let is_alone = || view.tasks_of_service(task.service).all(|other| other.id == task.id || !other.is_wanted());
    (task.is_container_up() || task.can_serve_unchecked() && is_alone())
        && view.sidecars_admit(task)
        && task.desired == TaskState::Running
        && there
        && !is_frozen
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::*;
    use crate::store::{Object, Store};
    use crate::{ServiceId, Stamp, TaskId, WallTime};
    use std::sync::Arc;

    fn node(id: u128, key: u8, state: NodeState, created: u64) -> Object {
        let description = NodeDescription { wireguard_key: [key; 32], wireguard_port: 4789, ..Default::default() };
        Object::from(Node {
            id: NodeId(id),
            meta: Meta { created: Stamp { index: created, wall: WallTime(0) }, ..Meta::default() },
            spec: NodeSpec::default(),
            description: Some(description),
            status: NodeStatus { state, addr: "192.0.2.1".parse().ok(), ..NodeStatus::default() },
            raft: None,
            certificate_role: NodeRole::Worker,
        })
    }

    fn seen(me: u128, nodes: Vec<Object>) -> Vec<u128> {
        peers(&Store::restore(9, nodes).view(), Some(NodeId(me))).keys().map(|id| id.0).filter(|id| *id != me).collect()
    }

    #[test]
    fn a_host_that_left_and_joined_again_is_one_peer() {
        let (down, ready) = (NodeState::Down, NodeState::Ready);
        // Whichever id is the smaller one.
        for (old, new) in [(2, 3), (3, 2)] {
            let nodes =
                || vec![node(1, 1, ready, 1), node(old, 2, down, 2), node(new, 2, ready, 3), node(4, 4, down, 4)];
            assert_eq!(seen(1, nodes()), [new, 4]);
            assert_eq!(seen(new, nodes()), [1, 4], "its own former node is nobody");
            let both_down = vec![node(1, 1, ready, 1), node(old, 2, down, 2), node(new, 2, down, 3)];
            assert_eq!(seen(1, both_down), [new]);
        }
    }

    fn task(id: u128, node: NodeId) -> Object {
        let network = NetworkId(7);
        let addr = std::net::IpAddr::from([10, 0, 1, id as u8]);
        Object::Task(Arc::new(Task {
            node: Some(node),
            service_name: "web".to_owned(),
            status: TaskStatus { state: TaskState::Running, ..TaskStatus::default() },
            attachments: vec![TaskAttachment { network, addr, aliases: Vec::new(), addr6: None }],
            ..Task::new(TaskId(id), ServiceId(1), 1, Arc::default())
        }))
    }

    fn shop() -> Network {
        let subnet = "10.0.1.0/24".parse().unwrap();
        Network {
            id: NetworkId(7),
            meta: Meta::default(),
            spec: NetworkSpec { name: "shop".to_owned(), ..NetworkSpec::default() },
            allocation: Some(NetworkAllocation {
                subnet,
                gateway: "10.0.1.1".parse().unwrap(),
                overlay_id: 9,
                further: Vec::new(),
            }),
            pending_reason: String::new(),
            removing: false,
        }
    }

    #[test]
    fn a_task_on_a_node_that_is_down_is_nowhere_for_the_others() {
        let endpoints = |state, me| {
            let network = Object::Network(Arc::new(shop()));
            let nodes = [node(1, 1, NodeState::Ready, 1), node(2, 2, state, 2)];
            let objects = nodes.into_iter().chain([network, task(11, NodeId(1)), task(12, NodeId(2))]);
            let state = derive(&Store::restore(9, objects).view(), NodeId(me));
            state.endpoints.iter().map(|(id, endpoint)| (id.0, endpoint.receives)).collect::<Vec<_>>()
        };
        assert_eq!(endpoints(NodeState::Ready, 1), [(11, true), (12, true)]);
        assert_eq!(endpoints(NodeState::Down, 1), [(11, true)]);
        assert_eq!(endpoints(NodeState::Down, 2), [(11, true), (12, false)], "its containers are there for itself");
    }

    #[test]
    fn an_endpoint_has_the_hostname_that_its_node_gives_the_container() {
        let endpoint = |hostname: &str, desired| {
            let (Object::Task(task), Object::Node(node)) = (task(11, NodeId(1)), node(1, 1, NodeState::Ready, 1))
            else {
                panic!("a task and a node")
            };
            let (mut task, mut node) = (Task { desired, ..(*task).clone() }, (*node).clone());
            Arc::make_mut(&mut task.spec).container.hostname = hostname.to_owned();
            node.description.as_mut().unwrap().hostname = "host1".to_owned();
            let objects = [node.into(), Object::Network(Arc::new(shop())), Object::Task(Arc::new(task))];
            let endpoint = derive(&Store::restore(9, objects).view(), NodeId(1)).endpoints[&TaskId(11)].clone();
            (endpoint.hostname, endpoint.stopping)
        };
        for (template, hostname) in [
            ("", ""),
            ("db", "db"),
            ("{{.Service.Name}}-{{.Task.Slot}}.{{.Node.Hostname}}", "web-1.host1"),
            ("{{ .Node.Hostname }}-{{printf \"n%s\" .Task.Slot}}", "host1-n1"),
            ("{{\"{{.Task.Slot}}\"}}", "{{.Task.Slot}}"),
            ("{{.Service.Labels.missing}}", ""),
        ] {
            assert_eq!(endpoint(template, TaskState::Ready), (hostname.to_owned(), false), "{template}");
        }
        assert!(endpoint("", TaskState::Shutdown).1);
    }

    #[test]
    fn a_task_that_is_not_ready_or_not_healthy_has_no_traffic_and_keeps_its_address() {
        let receives = |health, ready| {
            let Object::Task(task) = task(11, NodeId(1)) else { panic!("a task") };
            let mut task = (*task).clone();
            task.status.container = Some(ContainerStatus { health, ready, ..ContainerStatus::default() });
            let network = Object::Network(Arc::new(shop()));
            let objects = [node(1, 1, NodeState::Ready, 1), network, Object::Task(Arc::new(task))];
            derive(&Store::restore(9, objects).view(), NodeId(1)).endpoints[&TaskId(11)].receives
        };
        assert!(receives(Health::None, None) && receives(Health::Healthy, Some(true)));
        assert!(!receives(Health::None, Some(false)) && !receives(Health::Healthy, Some(false)));
        assert!(!receives(Health::Unhealthy, Some(true)) && !receives(Health::Starting, None));
    }
}
