//! Coming in, changing role, going away and coming back.

use super::*;
use crate::member::ask::ask_leader;
use swarm_core::{NetworkId, TaskId};
use wire::Wire;
use wire::pb::control::{self, reply::Reply, request::Request};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_and_managers_join_and_are_ready() {
    let hosts = cluster(1, &[NodeRole::Worker, NodeRole::Manager]).await;
    let ids: Vec<NodeId> = hosts.iter().map(Host::id).collect();
    let view =
        hosts[0].until("all ready", |view| ids.iter().all(|id| state_of(view, *id) == Some(NodeState::Ready))).await;
    assert_eq!(view.node(ids[1]).unwrap().spec.role, NodeRole::Worker);
    assert!(hosts[1].node().status().member.unwrap().writer.is_none());
    // Both managers have the same store, and either takes writes.
    hosts[2].until("the second manager votes", |view| voters(view) == 2).await;
    let service = hosts[2].service("one", ServiceMode::Replicated { replicas: 1 }, &[]).await;
    hosts[0].until("the write of the other", |view| view.service(service).is_some()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_promoted_and_demoted_and_promoted_again() {
    let hosts = cluster(2, &[NodeRole::Manager, NodeRole::Worker]).await;
    let id = hosts[2].id();
    for _ in 0..2 {
        hosts[0].set_role(id, NodeRole::Manager).await;
        hosts[0].until("three voters", |view| voters(view) == 3).await;
        hosts[2].until("its own copy", |view| voters(view) == 3).await;
        hosts[0].set_role(id, NodeRole::Worker).await;
        hosts[0].until("two voters", |view| voters(view) == 2).await;
        let mut status = hosts[2].node().watch();
        let demoted = status.wait_for(|status| status.member.as_ref().is_some_and(|member| member.writer.is_none()));
        timeout(SOON, demoted).await.expect("demoted in time").unwrap();
        hosts[0]
            .until("its certificate says so", |view| view.node(id).unwrap().certificate_role == NodeRole::Worker)
            .await;
    }
    hosts[0].until("it is still ready", |view| state_of(view, id) == Some(NodeState::Ready)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demoted_manager_that_cannot_start_deletes_its_store_and_keys() {
    let mut hosts = cluster(133, &[NodeRole::Manager, NodeRole::Manager]).await;
    for host in &hosts {
        host.until("three voters", |view| voters(view) == 3).await;
    }
    let id = hosts[2].id();
    let [log, keys] = ["manager/log", "manager/keys"].map(|name| hosts[2].dir.path().join(name));
    hosts[2].kill().await;
    std::fs::write(&log, [0xAA; 8192]).unwrap();
    hosts[2].resume().await;
    assert!(hosts[2].node().status().member.unwrap().writer.is_none() && keys.exists());

    hosts[0].set_role(id, NodeRole::Worker).await;
    hosts[0].until("a worker's certificate", |view| view.node(id).unwrap().certificate_role == NodeRole::Worker).await;
    assert!(!log.exists() && !keys.exists());
    hosts[0].set_role(id, NodeRole::Manager).await;
    hosts[2].until("it votes again", |view| voters(view) == 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_with_an_empty_log_that_missed_its_demotion_and_promotion_joins_again() {
    let mut hosts = cluster(134, &[NodeRole::Manager, NodeRole::Manager]).await;
    let view = hosts[0].until("three voters", |view| voters(view) == 3).await;
    let node = hosts[2].id();
    let raft_id = view.node(node).unwrap().raft.unwrap().raft_id;
    hosts[2].kill().await;
    // What a new manager has on disk until the leader's snapshot arrives.
    let (dir, lock) = DataDir::open_soon(hosts[2].dir.path()).await.unwrap();
    let Some(crate::disk::StoredKeys::Open(keys)) = dir.load_keys().unwrap() else { panic!("no keys") };
    std::fs::remove_file(dir.log()).unwrap();
    let key = crate::storage::DataKey::new(*keys.data.expose());
    crate::raft::join(&dir.log(), &key, crate::storage::Identity { raft_id, node }).unwrap();
    drop(lock);

    hosts[0].set_role(node, NodeRole::Worker).await;
    hosts[0].until("it is removed", |view| view.node(node).unwrap().raft.is_none()).await;
    hosts[0].set_role(node, NodeRole::Manager).await;
    hosts[2].resume().await;
    let view = hosts[0].until("it votes again", |view| voters(view) == 3).await;
    assert_ne!(view.node(node).unwrap().raft.unwrap().raft_id, raft_id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_node_comes_back_under_its_id() {
    let mut hosts = cluster(3, &[NodeRole::Manager, NodeRole::Manager]).await;
    hosts[0].until("three voters", |view| voters(view) == 3).await;
    for number in [2, 0] {
        let id = hosts[number].id();
        hosts[number].kill().await;
        hosts[1].until("it is down", |view| state_of(view, id) == Some(NodeState::Down)).await;
        hosts[number].resume().await;
        assert_eq!(hosts[number].id(), id);
        hosts[1].until("it is back", |view| state_of(view, id) == Some(NodeState::Ready)).await;
        hosts[number].writer().await.read().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_that_has_just_died_does_not_answer() {
    let mut hosts = cluster(8, &[NodeRole::Manager, NodeRole::Manager]).await;
    let view = hosts[0].until("three voters", |view| voters(view) == 3).await;
    let ids: Vec<NodeId> = hosts.iter().map(Host::id).collect();
    let member = hosts[0].node().status().member.unwrap();
    let writer = member.writer.unwrap();
    assert_eq!(writer.answering(&member.addresses).await, ids.iter().copied().collect());
    hosts[2].kill().await;
    let answering = writer.answering(&member.addresses).await;
    assert_eq!(answering, ids[..2].iter().copied().collect());
    let own = view.node(ids[0]).unwrap();
    let refusal = swarm_core::control::check_demotion(&view, own, |node| answering.contains(&node)).unwrap_err();
    assert!(refusal.to_string().contains("only 1 of the 2 managers left are reachable"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_that_leaves_is_down_at_once_and_can_join_again() {
    let hosts = cluster(4, &[NodeRole::Worker]).await;
    let id = hosts[1].id();
    hosts[0].until("ready", |view| state_of(view, id) == Some(NodeState::Ready)).await;
    hosts[1].node().leave(false).await.unwrap();
    hosts[0].until("down", |view| state_of(view, id) == Some(NodeState::Down)).await;
    assert!(hosts[1].node().status().member.is_none());
    assert!(!*hosts[1].fabric.open.borrow());
    let again = hosts[1].join(&hosts[0].token(NodeRole::Worker).await, &[hosts[0].listen()]).await.unwrap();
    assert_ne!(again, id);
    hosts[0].until("ready again", |view| state_of(view, again) == Some(NodeState::Ready)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_leaves_takes_its_containers_off_their_networks() {
    let hosts = cluster(61, &[NodeRole::Worker]).await;
    let id = hosts[1].id();
    let writer = hosts[0].writer().await;
    let spec = NetworkSpec { name: "shop".to_owned(), attachable: true, ..NetworkSpec::default() };
    let view = writer.read().await.unwrap();
    let txn = swarm_core::control::create_network(&view, spec, NetworkId(8), WallTime(0)).unwrap();
    writer.submit(&txn).await.unwrap();
    let member = hosts[1].node().status().member.expect("a member");
    let request = Request::AttachContainer(control::AttachContainer {
        id: TaskId(5).to_wire(),
        name: "box".to_owned(),
        networks: vec![control::NetworkWish { network: "shop".to_owned(), ..Default::default() }],
    });
    let answer = ask_leader(&member.endpoint, &member.managers, request).await.unwrap();
    let Reply::ContainerAttached(attached) = answer else { panic!("{answer:?}") };
    assert_eq!(attached.networks[0].name, "shop");
    hosts[1].node().leave(false).await.unwrap();
    let view = hosts[0].until("down", |view| state_of(view, id) == Some(NodeState::Down)).await;
    assert_eq!(view.attachments().count(), 0, "with the same write");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_that_was_demoted_leaves_at_once_without_force() {
    let hosts = cluster(32, &[NodeRole::Manager]).await;
    hosts[0].until("two voters", |view| voters(view) == 2).await;
    let id = hosts[1].id();
    let mut status = hosts[1].node().watch();
    hosts[0].set_role(id, NodeRole::Worker).await;
    let demoted = status.wait_for(|status| status.member.as_ref().is_some_and(|member| member.writer.is_none()));
    timeout(SOON, demoted).await.expect("demoted in time").unwrap();
    hosts[1].node().leave(false).await.unwrap();
    hosts[0]
        .until("one voter, and the other down", |view| voters(view) == 1 && state_of(view, id) == Some(NodeState::Down))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_leaves_only_by_force_and_the_others_go_on() {
    let hosts = cluster(5, &[NodeRole::Manager, NodeRole::Manager]).await;
    hosts[0].until("three voters", |view| voters(view) == 3).await;
    let error = hosts[0].node().leave(false).await.unwrap_err();
    assert!(error.to_string().contains("participating as a manager"), "{error}");
    // The one that leaves may be the leader.
    hosts[0].node().leave(true).await.unwrap();
    hosts[1].until("two voters", |view| voters(view) == 2).await;
    hosts[1].service("after", ServiceMode::Global, &[]).await;
    assert!(hosts[0].dir.path().join("node").read_dir().unwrap().all(|f| f.unwrap().file_name() == "generation"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_node_stops_its_tasks_and_is_turned_away() {
    let hosts = cluster(6, &[NodeRole::Worker]).await;
    let id = hosts[1].id();
    let service = hosts[0].service("all", ServiceMode::Global, &[]).await;
    hosts[0].until("both run", |view| running(view, service).len() == 2).await;
    assert_eq!(hosts[1].engine.running().len(), 1);
    let writer = hosts[0].writer().await;
    let view = writer.read().await.unwrap();
    let old_key = view.cluster().unwrap().gossip_keys[0].clone();
    let key = Sensitive::new([9; 32]);
    let txn = swarm_core::control::remove_node(&view, id, true, key.clone(), WallTime(0)).unwrap();
    writer.submit(&txn).await.unwrap();
    let stopped = async {
        while !hosts[1].engine.running().is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(SOON, stopped).await.expect("its tasks are stopped");
    assert!(state_of(&writer.feed.view(), id).is_none(), "it does not come back by itself");
    // It knows the old gossip key: the others change to the new one. By its time the removal was long ago.
    let keys = |view: &View| -> Vec<_> { view.cluster().unwrap().gossip_keys.iter().map(|k| k.key.clone()).collect() };
    hosts[0]
        .until("the new key seals, the old one opens", |view| keys(view) == [key.clone(), old_key.key.clone()])
        .await;
    hosts[1].node().leave(true).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_last_manager_goes_on_where_it_was() {
    let mut hosts = cluster(7, &[]).await;
    let service = hosts[0].service("kept", ServiceMode::Replicated { replicas: 2 }, &[]).await;
    hosts[0].until("both run", |view| running(view, service).len() == 2).await;
    let before = hosts[0].engine.running();
    hosts[0].stop().await;
    assert_eq!(hosts[0].engine.running(), before, "no container ends with the daemon");
    hosts[0].resume().await;
    hosts[0].until("both run", |view| running(view, service).len() == 2).await;
    assert_eq!(hosts[0].engine.running(), before, "none was started again");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_goes_on_alone_with_all_it_has_and_others_that_return_are_workers() {
    let mut hosts = cluster(9, &[NodeRole::Manager, NodeRole::Manager, NodeRole::Worker]).await;
    hosts[0].until("three voters", |view| voters(view) == 3).await;
    let service = hosts[0].service("web", ServiceMode::Replicated { replicas: 2 }, &[]).await;
    hosts[0].until("it runs", |view| running(view, service).len() == 2).await;
    let ids: Vec<NodeId> = hosts.iter().map(Host::id).collect();
    hosts[1].kill().await;
    hosts[2].kill().await;
    let refused = hosts[3].node().stand_alone(None).await.unwrap_err();
    assert!(refused.to_string().starts_with("This node is not a swarm manager"), "{refused}");

    assert_eq!(hosts[0].node().stand_alone(None).await.unwrap(), ids[0]);
    let view = hosts[0].writer().await.read().await.unwrap();
    assert!(view.nodes().all(|node| (node.spec.role == NodeRole::Manager) == (node.id == ids[0])));
    hosts[0].until("the worker is there", |view| state_of(view, ids[3]) == Some(NodeState::Ready)).await;
    let here = |task: &Arc<Task>| task.node == Some(ids[0]) || task.node == Some(ids[3]);
    let on_both = |view: &View| running(view, service).iter().filter(|task| here(task)).count() == 2;
    hosts[0].until("the service runs where there are hosts", on_both).await;

    // Hours later, when they are no newcomers by the time of their certificates, the lost ones come back and are a
    // majority of the old group, while the one that was left is away.
    let later = WallTime(Clock::new().wall().0 + 3 * 3_600_000);
    for lost in &ids[1..3] {
        hosts[0].update_node(*lost, later, |spec| drop(spec.labels.insert("lost".to_owned(), "yes".to_owned()))).await;
    }
    hosts[0].kill().await;
    hosts[1].resume().await;
    hosts[2].resume().await;
    hosts[1].until("they go on without it", |view| state_of(view, ids[0]) == Some(NodeState::Down)).await;
    hosts[0].resume().await;
    let ready = |view: &View| ids.iter().all(|id| state_of(view, *id) == Some(NodeState::Ready));
    hosts[0].until("the others are there", ready).await;
    hosts[0].set_role(ids[1], NodeRole::Manager).await;
    hosts[0].until("one is a manager again", |view| voters(view) == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_certificate_authority_is_changed_under_the_nodes_and_waits_for_one_that_is_away() {
    let mut hosts = cluster(10, &[NodeRole::Manager, NodeRole::Worker]).await;
    let ids: Vec<NodeId> = hosts.iter().map(Host::id).collect();
    let told =
        |view: &View| view.nodes().all(|node| node.description.as_ref().is_some_and(|d| d.authorities.len() == 1));
    let before = hosts[0].until("all say whom they trust", told).await.cluster().unwrap().ca.clone();
    let old_token = hosts[0].token(NodeRole::Worker).await;
    hosts[2].kill().await;

    let writer = hosts[0].writer().await;
    let issuer = hosts[0].node().status().member.unwrap().issuer.unwrap();
    loop {
        let view = writer.read().await.unwrap();
        let cluster = view.cluster().unwrap();
        let authority = Some(issuer.next_authority(cluster, None).unwrap());
        let rotation = swarm_core::control::KeyRotation { authority, ..Default::default() };
        let version = cluster.meta.version;
        let txn = swarm_core::control::update_cluster(&view, version, cluster.spec.clone(), rotation, WallTime(0));
        match writer.submit(&txn.unwrap()).await {
            Ok(_) => break,
            Err(WriteError::Refused(Conflict::OutOfSequence { .. })) => {}
            Err(error) => panic!("{error}"),
        }
    }
    let knows_both = |view: &View, id| view.node(id).unwrap().description.as_ref().unwrap().authorities.len() == 2;
    let view = hosts[0].until("who is there knows both", |view| ids[..2].iter().all(|id| knows_both(view, *id))).await;
    assert_eq!(view.cluster().unwrap().ca, before, "it waits for the worker");

    hosts[2].resume().await;
    let done = |view: &View| view.cluster().unwrap().ca_rotation.is_none() && told(view);
    let after = hosts[0].until("the new authority alone is trusted", done).await.cluster().unwrap().ca.clone();
    assert_ne!(after, before);
    // It holds the socket.
    drop(writer);
    for host in &mut hosts {
        host.kill().await;
        host.resume().await;
    }
    let ready = |view: &View| ids.iter().all(|id| state_of(view, *id) == Some(NodeState::Ready));
    hosts[0].until("all find each other again", ready).await;
    let joiner = Host::start(10, 9).await;
    let refused = joiner.join(&old_token, &[hosts[0].listen()]).await.unwrap_err();
    assert!(refused.to_string().contains("copy the token again"), "{refused}");
    joiner.join(&hosts[0].token(NodeRole::Worker).await, &[hosts[0].listen()]).await.unwrap();
}
