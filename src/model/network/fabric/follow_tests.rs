//! Whatever is committed: following it leads to what deriving anew says, for every node.

use super::{FabricDelta, FabricState, Fanout, Subscriber, Topology, derive, follow};
use crate::model::*;
use crate::store::{Change, Delta, Object, ObjectRef, Store, Txn};
use crate::{NetworkId, NodeId, ServiceId, TaskId};
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

const NODES: u8 = 3;
const INGRESS: u8 = 1;

#[derive(Clone, Debug)]
enum Op {
    Node { id: u8, key: u8, is_down: bool },
    Network { id: u8, overlay_id: u32 },
    Ingress { id: u8 },
    Service { id: u8, on: u8, publishes: bool, routed: bool },
    Task { id: u8, service: u8, node: u8, on: Vec<u8>, state: TaskState },
    Container { id: u8, node: u8, on: Vec<u8> },
    Delete(ObjectRef),
}

fn op() -> impl Strategy<Value = Op> {
    let id = || 1u8..=3;
    let state = prop_oneof![3 => Just(TaskState::Running), 1 => Just(TaskState::Pending), 1 => Just(TaskState::Failed)];
    let task = (1u8..8, id(), 1..=NODES, vec(id(), 0..3), state);
    let gone = prop_oneof![
        3 => (1u8..8).prop_map(|id| ObjectRef::Task(TaskId(id.into()))),
        1 => (101u8..104).prop_map(|id| ObjectRef::Attachment(TaskId(id.into()))),
        1 => id().prop_map(|id| ObjectRef::Service(ServiceId(id.into()))),
        1 => id().prop_map(|id| ObjectRef::Network(NetworkId(id.into()))),
        1 => id().prop_map(|id| ObjectRef::Node(NodeId(id.into()))),
    ];
    prop_oneof![
        2 => (1..=NODES, id(), any::<bool>()).prop_map(|(id, key, is_down)| Op::Node { id, key, is_down }),
        1 => (id(), 1u32..3).prop_map(|(id, overlay_id)| Op::Network { id, overlay_id }),
        1 => id().prop_map(|id| Op::Ingress { id }),
        4 => (id(), id(), any::<(bool, bool)>())
            .prop_map(|(id, on, (publishes, routed))| Op::Service { id, on, publishes, routed }),
        9 => task.prop_map(|(id, service, node, on, state)| Op::Task { id, service, node, on, state }),
        2 => (101u8..104, 1..=NODES, vec(id(), 0..3)).prop_map(|(id, node, on)| Op::Container { id, node, on }),
        2 => gone.prop_map(Op::Delete),
    ]
}

fn node(id: u8, key: u8, is_down: bool) -> Object {
    let description = NodeDescription { wireguard_key: [key; 32], wireguard_port: 4789, ..NodeDescription::default() };
    let state = if is_down { NodeState::Down } else { NodeState::Ready };
    Object::from(Node {
        id: NodeId(id.into()),
        meta: Meta::default(),
        spec: NodeSpec::default(),
        description: Some(description),
        status: NodeStatus { state, addr: Some(IpAddr::from([192, 0, 2, id])), ..NodeStatus::default() },
        raft: None,
        certificate_role: NodeRole::Worker,
    })
}

fn network(id: u8, overlay_id: u32) -> Object {
    network_as(id, overlay_id, id == INGRESS)
}

fn network_as(id: u8, overlay_id: u32, ingress: bool) -> Object {
    let subnet = ipnet::IpNet::new(IpAddr::from([10, 0, id, 0]), 24).expect("a prefix of 24 bits");
    let allocation =
        NetworkAllocation { subnet, gateway: IpAddr::from([10, 0, id, 1]), overlay_id, further: Vec::new() };
    let spec = NetworkSpec { name: format!("network-{id}"), ingress, ..NetworkSpec::default() };
    let (allocation, pending_reason) = (Some(allocation), String::new());
    let id = NetworkId(id.into());
    Object::Network(Arc::new(Network { id, meta: Meta::default(), spec, allocation, pending_reason, removing: false }))
}

fn service(id: u8, on: u8, publishes: bool, routed: bool) -> Object {
    let network = NetworkId(on.into());
    let port = PortConfig { target_port: 80, published_port: 8000 + u16::from(id), ..PortConfig::default() };
    let ports: Vec<_> = publishes.then_some(port).into_iter().collect();
    let mut spec =
        ServiceSpec::new(format!("service-{id}"), ServiceMode::Replicated { replicas: 1 }, ContainerSpec::default());
    if on != INGRESS {
        spec.task.networks = vec![NetworkTarget { aliases: vec!["web".into()], ..NetworkTarget::on(network) }];
    }
    spec.endpoint.ports.clone_from(&ports);
    spec.endpoint.routes.extend(routed.then(|| Route::new(&format!("{id}.example"), 80)));
    let vips = vec![VirtualIp { network, addr: IpAddr::from([10, 0, on, 100 + id]), addr6: None }];
    let endpoint =
        Endpoint { spec: spec.endpoint.clone(), ports, vips, pending_reason: String::new(), named: Vec::new() };
    Object::Service(Arc::new(Service { endpoint, ..Service::new(ServiceId(id.into()), spec) }))
}

fn task(id: u8, service: u8, node: u8, on: &[u8], state: TaskState) -> Object {
    let attach = |network: &u8| TaskAttachment {
        network: NetworkId((*network).into()),
        addr: IpAddr::from([10, 0, *network, 10 + id]),
        aliases: Vec::new(),
        addr6: None,
    };
    let mut spec = TaskSpec::default();
    spec.container.hostname = "db".to_owned();
    Object::Task(Arc::new(Task {
        host_ports: Vec::from_iter(id.is_multiple_of(2).then(PortConfig::default)),
        node: Some(NodeId(node.into())),
        status: TaskStatus { state, ..TaskStatus::default() },
        attachments: on.iter().map(attach).collect(),
        ..Task::new(TaskId(id.into()), ServiceId(service.into()), 1, Arc::new(spec))
    }))
}

fn container(id: u8, node: u8, on: &[u8]) -> Object {
    let place = |network: &u8| TaskAttachment {
        network: NetworkId((*network).into()),
        addr: IpAddr::from([10, 0, *network, id]),
        aliases: Vec::new(),
        addr6: None,
    };
    Object::Attachment(Arc::new(Attachment {
        id: TaskId(id.into()),
        meta: Meta::default(),
        node: NodeId(node.into()),
        name: format!("container-{id}"),
        networks: Vec::new(),
        addresses: on.iter().map(place).collect(),
        pending_reason: String::new(),
    }))
}

fn change(store: &Store, op: &Op) -> Change {
    let object = match op {
        Op::Node { id, key, is_down } => node(*id, *key, *is_down),
        Op::Network { id, overlay_id } => network(*id, *overlay_id),
        Op::Ingress { id } => network_as(*id, u32::from(*id), true),
        Op::Service { id, on, publishes, routed } => service(*id, *on, *publishes, *routed),
        Op::Task { id, service, node, on, state } => task(*id, *service, *node, on, *state),
        Op::Container { id, node, on } => container(*id, *node, on),
        Op::Delete(object) => return Change::Delete(*object),
    };
    match store.view().object(object.object_ref()) {
        Some(_) => Change::Replace(object),
        None => Change::Create(object),
    }
}

/// But for the index, which stays where it is when nothing is told.
fn contents(state: &FabricState) -> FabricState {
    FabricState { index: 0, ..state.clone() }
}

proptest! {
    #[test]
    fn what_is_followed_is_what_is_derived(steps in vec(vec(op(), 1..4), 1..40)) {
        let networks = (1..=3).map(|id| network(id, u32::from(id)));
        let mut store = Store::restore(1, (1..=NODES).map(|id| node(id, id, false)).chain(networks));
        let mut before = store.view();
        let derived = |id: u8| derive(&before, NodeId(id.into()));
        // What managers hold of each node, and what the node holds that is told.
        let mut states: BTreeMap<u8, (FabricState, FabricState)> =
            (1..=NODES).map(|id| (id, (derived(id), derived(id)))).collect();
        let mut topology = Topology::default();
        topology.advance(&Delta::between(&Default::default(), &before), &before);
        let mut subscribers = BTreeMap::from_iter((1..=NODES).map(|id| (id, Subscriber::new(NodeId(id.into()), &topology, Default::default()).0)));
        for ops in steps {
            // What does not apply is refused as a whole; the other steps go on.
            for op in &ops {
                let changes = vec![change(&store, op)];
                let _ = store.apply(store.view().index() + 1, 1, &Txn { changes, ..Txn::default() });
            }
            let view = store.view();
            let delta = Delta::between(&before, &view);
            let old = topology.clone();
            topology.advance(&delta, &view);
            let fanout = Fanout::between(old, &topology, &delta);
            for (id, (held, told)) in &mut states {
                let me = NodeId((*id).into());
                let earlier = held.clone();
                let news: Option<FabricDelta> = follow(held, &delta, &view, me);
                prop_assert_eq!(contents(held), contents(&derive(&view, me)), "node {}", id);
                let has_changed = delta.nodes.iter().flat_map(|node| node.both()).any(|node| node.id == me);
                let is_concerned = fanout.is_for_everyone() || fanout.peers_added || fanout.nodes().any(|node| node == me);
                let subscriber = subscribers.get_mut(id).expect("every node has one");
                let sent = if is_concerned || has_changed { subscriber.follow(&fanout, &topology) } else { None };
                prop_assert_eq!(&sent, &news, "node {} is sent exactly the difference", id);
                let state = derive(&view, me);
                let (mut whole, digests) = (FabricDelta::complete(&state), super::Digests::of(&state));
                prop_assert_eq!(&Subscriber::new(me, &topology, Default::default()).1, &whole);
                let omitted = topology.matching(me, digests);
                prop_assert_eq!(omitted.endpoints, !state.endpoints.is_empty());
                prop_assert_eq!(omitted.peers, !state.peers.is_empty() && state.peers == super::derive::peers(&view, None));
                whole.endpoints.clear();
                whole.peers.retain(|_, _| !omitted.peers);
                prop_assert_eq!(Subscriber::new(me, &topology, omitted).1, whole);
                let outdated = topology.matching(me, super::Digests::of(&earlier));
                prop_assert!(!outdated.endpoints || earlier.endpoints == state.endpoints);
                prop_assert!(!outdated.peers || earlier.peers == state.peers);
                for task in view.tasks().map(|task| task.id) {
                    let is_held = held.endpoints.contains_key(&task);
                    prop_assert_eq!(subscriber.has_endpoint(&view, task), is_held);
                    prop_assert!(!is_held || topology.holders(&[task]).is_none_or(|holders| holders.contains(&me)));
                }
                if let Some(news) = news {
                    told.apply_delta(news).expect("it is for what the node has");
                }
                prop_assert_eq!(&*held, &*told, "node {} is told all of it", id);
            }
            before = view;
        }
    }
}
