use super::tests::World;
use super::*;
use crate::leader::{Scope, step};
use crate::model::*;
use crate::store::{Change, Conflict, Object, ObjectRef, Txn, View};
use crate::{NetworkId, NodeId, Sensitive, TaskId, WallTime, audit, fabric};
use rand::SeedableRng as _;
use std::collections::BTreeSet;
use std::sync::Arc;

const NOW: WallTime = WallTime(1_700_000_000_000);
const NODE: NodeId = NodeId(1);
const OTHER: NodeId = NodeId(2);

fn settle(world: &mut World) -> View {
    let mut rng = rand::rngs::StdRng::seed_from_u64(1);
    loop {
        let txns = step(&world.view(), NOW, &Scope::All, &mut rng).txns;
        if txns.is_empty() {
            let view = world.view();
            assert_eq!(audit::audit(&view), []);
            return view;
        }
        txns.into_iter().for_each(|txn| world.commit(txn).unwrap());
    }
}

/// Two nodes, and the networks `open`, which containers may be put on, and `closed`.
fn world() -> World {
    let mut world = World::new();
    let cluster = Cluster { feature_level: crate::feature::LEVEL, ..world.cluster() };
    world.commit(Txn { changes: vec![Change::Replace(Object::Cluster(cluster.into()))], ..Txn::default() }).unwrap();
    world.manager(1, NodeState::Ready);
    world.manager(2, NodeState::Ready);
    for (id, name, attachable) in [(10, "open", true), (11, "closed", false)] {
        let spec = NetworkSpec { name: name.to_owned(), attachable, ..NetworkSpec::default() };
        let txn = create_network(&world.view(), spec, NetworkId(id), NOW).unwrap();
        world.commit(txn).unwrap();
    }
    settle(&mut world);
    world
}

fn wish(network: &str) -> Vec<NetworkWish> {
    vec![NetworkWish { network: network.to_owned(), aliases: vec!["alias".to_owned()], ..NetworkWish::default() }]
}

fn attach(world: &mut World, id: u128, node: NodeId, name: &str) -> TaskAttachment {
    let txn = attach_container(&world.view(), (TaskId(id), node), name, &wish("open"), NOW).unwrap();
    txn.into_iter().for_each(|txn| world.commit(txn).unwrap());
    settle(world).attachment(TaskId(id)).unwrap().addresses[0].clone()
}

#[test]
fn a_container_is_put_on_networks_that_take_it_and_no_others() {
    let world = world();
    let refused =
        |network: &str| attach_container(&world.view(), (TaskId(5), NODE), "box", &wish(network), NOW).unwrap_err();
    assert_eq!(refused("nowhere"), Refusal::NotFound("network nowhere not found".to_owned()));
    for network in ["closed", "ingress", "host"] {
        let words = refused(network).to_string();
        assert!(words.ends_with(&format!("desc = network {network} not manually attachable")), "{words}");
    }
}

#[test]
fn containers_have_addresses_of_their_own_that_nodes_on_the_network_know() {
    let mut world = world();
    let (one, two) = (attach(&mut world, 5, NODE, "one"), attach(&mut world, 6, OTHER, "two"));
    assert!(one.addr != two.addr && one.network == NetworkId(10));
    let again = attach_container(&world.view(), (TaskId(5), NODE), "one", &wish("open"), NOW).unwrap();
    assert_eq!(again, None, "asked again, it is there");
    let state = fabric::derive(&world.view(), NODE);
    assert!(state.networks.contains_key(&NetworkId(10)));
    let known: Vec<_> = state.endpoints.values().map(|one| (one.name.as_str(), one.node, one.receives)).collect();
    assert_eq!(known, [("one", NODE, true), ("two", OTHER, true)]);
}

#[test]
fn a_container_keeps_its_address_when_it_comes_to_a_further_network_or_leaves_one() {
    let mut world = world();
    let spec = NetworkSpec { name: "other".to_owned(), attachable: true, ..NetworkSpec::default() };
    world.commit(create_network(&world.view(), spec, NetworkId(12), NOW).unwrap()).unwrap();
    let subnet = settle(&mut world).network(NetworkId(12)).unwrap().allocation.clone().unwrap().subnet;
    let first = attach(&mut world, 5, NODE, "one");
    attach(&mut world, 6, NODE, "two");
    let put = |world: &mut World, wishes: Vec<NetworkWish>| {
        let txn = attach_container(&world.view(), (TaskId(5), NODE), "one", &wishes, NOW)?;
        txn.into_iter().for_each(|txn| world.commit(txn).unwrap());
        let places = settle(world).attachment(TaskId(5)).unwrap().addresses.clone();
        Ok::<_, Refusal>(places.iter().map(|place| (place.network.0, place.addr)).collect::<Vec<_>>())
    };
    let asked = subnet.hosts().nth(40).unwrap();
    let there = NetworkWish { address: Some(asked), ..wish("other").remove(0) };
    let both = vec![there.clone(), wish("open").remove(0)];
    assert_eq!(put(&mut world, both).unwrap(), [(12, asked), (10, first.addr)]);
    assert_eq!(put(&mut world, vec![there]).unwrap(), [(12, asked)]);
    let outside = NetworkWish { address: Some(first.addr), ..wish("other").remove(0) };
    assert!(
        put(&mut world, vec![outside])
            .unwrap_err()
            .to_string()
            .contains("it is reserved or outside the subnets of network other")
    );
}

#[test]
fn a_network_stays_while_a_container_is_on_it_and_the_place_of_one_that_is_gone_is_free() {
    let mut world = world();
    let first = attach(&mut world, 5, NODE, "one");
    attach(&mut world, 6, NODE, "two");
    attach(&mut world, 7, OTHER, "three");
    let refused = remove_network(&world.view(), NetworkId(10), NOW).unwrap_err().to_string();
    let words = "error while removing network: network open has active endpoints (";
    assert!(refused.starts_with(words) && refused.contains("name:\"one\"") && refused.contains("name:\"three\""));
    let forced = Txn { changes: vec![Change::Delete(ObjectRef::Network(NetworkId(10)))], ..Txn::default() };
    assert!(matches!(world.commit(forced), Err(Conflict::InUse { .. })), "the store looks, too");

    let kept = BTreeSet::from([TaskId(6)]);
    let txn = keep_containers(&world.view(), NODE, &kept, NOW).expect("one is gone");
    world.commit(txn).unwrap();
    let left = |view: &View| view.attachments().map(|one| one.name.clone()).collect::<Vec<_>>();
    assert_eq!(left(&world.view()), ["two", "three"], "another node's are its own");
    assert_eq!(keep_containers(&world.view(), NODE, &kept, NOW), None);
    // With the node, its containers.
    world.commit(Txn { changes: vec![Change::Delete(ObjectRef::Node(OTHER))], ..Txn::default() }).unwrap();
    assert_eq!(left(&settle(&mut world)), ["two"]);
    assert_ne!(attach(&mut world, 8, NODE, "four").addr, first.addr, "an address rests before it is given again");
}

#[test]
fn a_node_speaks_for_its_own_containers_alone_unless_the_other_is_down() {
    let mut world = world();
    attach(&mut world, 5, OTHER, "box");
    let ask = |world: &World, id, node| attach_container(&world.view(), (TaskId(id), node), "mine", &wish("open"), NOW);
    let refused = |asked: Result<Option<Txn>, Refusal>| asked.unwrap_err().to_string();
    assert_eq!(refused(ask(&world, 5, NODE)), "container box belongs to another node, which is not down");
    assert_eq!(refused(ask(&world, 6, NodeId(77))), "this node is no longer part of the swarm");
    // The host left without a word, and joined again.
    let status = NodeStatus { state: NodeState::Down, ..world.view().node(OTHER).unwrap().status.clone() };
    world.commit(Txn { changes: vec![Change::NodeStatus { node: OTHER, status }], ..Txn::default() }).unwrap();
    attach(&mut world, 5, NODE, "mine");
    assert_eq!(world.view().attachment(TaskId(5)).unwrap().node, NODE);
    let task = Object::Task(Arc::new(Task::new(TaskId(9), crate::ServiceId(1), 1, Arc::default())));
    world.commit(Txn { changes: vec![Change::Create(task)], ..Txn::default() }).unwrap();
    assert!(refused(ask(&world, 9, NODE)).ends_with("is a service task, not a standalone container"));
}

#[test]
fn another_name_keeps_the_addresses_and_another_network_does_not() {
    let mut world = world();
    let spec = NetworkSpec { name: "more".to_owned(), attachable: true, ..NetworkSpec::default() };
    let txn = create_network(&world.view(), spec, NetworkId(12), NOW).unwrap();
    world.commit(txn).unwrap();
    let before = attach(&mut world, 5, NODE, "old");
    let asked = [NetworkWish { aliases: vec!["other".to_owned()], ..wish("open")[0].clone() }];
    let txn = attach_container(&world.view(), (TaskId(5), NODE), "new", &asked, NOW).unwrap().expect("it is renamed");
    world.commit(txn).unwrap();
    let after = world.view().attachment(TaskId(5)).unwrap().clone();
    assert_eq!(after.addresses, [TaskAttachment { aliases: vec!["other".to_owned()], ..before.clone() }]);
    let state = fabric::derive(&settle(&mut world), OTHER);
    assert!(state.endpoints.is_empty(), "the other node is not on the network");
    let names: Vec<_> = fabric::derive(&world.view(), NODE).endpoints.values().map(|one| one.name.clone()).collect();
    assert_eq!(names, ["new"]);

    let both = ["open", "more"].map(|name| NetworkWish { network: name.to_owned(), ..NetworkWish::default() });
    let txn = attach_container(&world.view(), (TaskId(5), NODE), "new", &both, NOW).unwrap().expect("another place");
    world.commit(txn).unwrap();
    let places = settle(&mut world).attachment(TaskId(5)).unwrap().addresses.clone();
    assert_eq!(places.iter().map(|place| place.network).collect::<Vec<_>>(), [NetworkId(10), NetworkId(12)]);
}

#[test]
fn with_a_node_its_containers_leave_their_networks() {
    let mut world = world();
    attach(&mut world, 5, NODE, "stays");
    attach(&mut world, 6, OTHER, "goes");
    let mut worker = (**world.view().node(OTHER).unwrap()).clone();
    (worker.spec.role, worker.raft) = (NodeRole::Worker, None);
    world.commit(Txn { changes: vec![Change::Replace(worker.into())], ..Txn::default() }).unwrap();
    let key = Sensitive::new([7; 32]);
    let removal = remove_node(&world.view(), OTHER, true, key, NOW).unwrap();
    world.commit(removal).unwrap();
    assert_eq!(world.view().attachments().map(|one| one.name.clone()).collect::<Vec<_>>(), ["stays"]);
}
