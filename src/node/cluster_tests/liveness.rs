//! Clean restarts, locked managers and copied identities.

use super::*;
use std::path::Path;

fn task_ids(view: &View, service: ServiceId) -> Vec<swarm_core::TaskId> {
    view.tasks_of_service(service).map(|task| task.id).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_manager_in_turn_stops_cleanly_and_keeps_its_tasks() {
    let mut hosts = cluster(70, &[NodeRole::Manager, NodeRole::Manager]).await;
    hosts[0].until("three voters", |view| voters(view) == 3).await;
    let service = hosts[0].service("web", ServiceMode::Replicated { replicas: 3 }, &[]).await;
    let before = task_ids(&hosts[0].until("all run", |view| running(view, service).len() == 3).await, service);
    // The first is the leader.
    for turn in 0..3 {
        let (id, other) = (hosts[turn].id(), (turn + 1) % 3);
        hosts[turn].stop().await;
        hosts[other].until("it is disconnected", |view| state_of(view, id) == Some(NodeState::Disconnected)).await;
        let mut gossip = hosts[other].node().status().member.unwrap().addresses.gossip;
        let gone = gossip.wait_for(|seen| seen.members.get(&id).is_some_and(|member| !member.alive));
        timeout(SOON, gone).await.expect("traffic leaves it").unwrap();
        hosts[turn].resume().await;
        let view = hosts[other].until("it is back", |view| state_of(view, id) == Some(NodeState::Ready)).await;
        assert_eq!(task_ids(&view, service), before);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_locked_manager_is_disconnected_until_it_is_unlocked() {
    // The long period covers the time between the kill and the restart on a busy machine.
    let spec = ClusterSpec { autolock: true, heartbeat_period: Duration::from_secs(20), ..ClusterSpec::default() };
    let mut hosts = [Host::start(71, 1).await, Host::start(71, 2).await, Host::start(71, 3).await];
    hosts[0].init_with(spec).await;
    for host in &hosts[1..] {
        host.join(&hosts[0].token(NodeRole::Manager).await, &[hosts[0].listen()]).await.unwrap();
    }
    let view = hosts[0].until("three voters", |view| voters(view) == 3).await;
    let issuer = hosts[0].node().status().member.unwrap().issuer.unwrap();
    let key = issuer.unlock_key(view.cluster().unwrap()).unwrap().unwrap();
    let id = hosts[2].id();
    hosts[0].until("it is ready", |view| state_of(view, id) == Some(NodeState::Ready)).await;
    hosts[2].kill().await;
    hosts[2].resume().await;
    let view = hosts[0].until("it is disconnected", |view| state_of(view, id) == Some(NodeState::Disconnected)).await;
    assert!(view.node(id).unwrap().status.message.contains("unlock key"));
    hosts[2].node().unlock(key).await.unwrap();
    hosts[0].until("it is back", |view| state_of(view, id) == Some(NodeState::Ready)).await;
}

/// Copies a node's files to `to`, with its addresses replaced by that host's.
fn copy_identity(from: &Host, to: &Host) {
    let copy = |name: &str| std::fs::copy(from.dir.path().join(name), to.dir.path().join(name));
    for name in ["node/identity", "manager/keys", "manager/log"] {
        assert_eq!(copy(name).is_ok(), from.dir.path().join(name).exists(), "{name}");
    }
    let read = |dir: &Path| std::fs::read(dir.join("node/state")).unwrap();
    let mut state: crate::disk::MemberState = serde_json::from_slice(&read(from.dir.path())).unwrap();
    (state.listen, state.advertise, state.data_path) = (to.listen(), to.ip, to.ip);
    std::fs::write(to.dir.path().join("node/state"), serde_json::to_vec(&state).unwrap()).unwrap();
}

impl Host {
    async fn until_rejected_for(&self, original: &Host) {
        let mut status = self.node().watch();
        let rejected = timeout(SOON, status.wait_for(|status| status.member.is_none())).await.expect("rejected");
        let expected = format!("node {} is already running at {}", original.id(), original.ip);
        let error = rejected.unwrap().error.clone();
        assert!(error.starts_with(&expected), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_worker_or_manager_never_starts_and_can_join_as_a_new_node() {
    let hosts = cluster(72, &[NodeRole::Manager, NodeRole::Worker]).await;
    hosts[0].until("two voters", |view| voters(view) == 2).await;
    for (number, original) in (4..).zip(&hosts[1..]) {
        let id = original.id();
        let mut gossip = hosts[0].node().status().member.unwrap().addresses.gossip;
        let known = gossip.wait_for(|seen| seen.members.get(&id).is_some_and(|member| member.alive));
        timeout(SOON, known).await.expect("gossip knows the original").unwrap();
        let mut copy = Host::start(72, number).await;
        copy.stop().await;
        copy_identity(original, &copy);
        copy.resume().await;
        copy.until_rejected_for(original).await;
        assert!(!*copy.fabric.open.borrow(), "it opened the overlay");

        let token = hosts[0].token(NodeRole::Worker).await;
        assert!(copy.join(&token, &[hosts[0].listen()]).await.is_err());
        assert!(copy.node().leave(false).await.is_err());
        copy.node().leave(true).await.unwrap();
        let new = copy.join(&token, &[hosts[0].listen()]).await.unwrap();
        let view = hosts[0].until("it has joined", |view| state_of(view, new) == Some(NodeState::Ready)).await;
        let (original_node, new_node) = (view.node(id).unwrap(), view.node(new).unwrap());
        assert_eq!((original_node.status.state, original_node.status.addr), (NodeState::Ready, Some(original.ip)));
        let key = |node: &swarm_core::model::Node| node.description.as_ref().unwrap().wireguard_key;
        assert_ne!(key(original_node), key(new_node));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_rejects_a_copy_that_the_startup_check_missed() {
    let hosts = cluster(73, &[NodeRole::Worker]).await;
    let mut copy = Host::start(73, 3).await;
    copy.stop().await;
    copy_identity(&hosts[1], &copy);
    // With an outdated gossip key nobody answers the check.
    let path = copy.dir.path().join("node/state");
    let mut state: crate::disk::MemberState = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
    state.gossip_keys[0].key = Sensitive::new([9; 32]);
    std::fs::write(&path, serde_json::to_vec(&state).unwrap()).unwrap();
    copy.resume().await;
    copy.until_rejected_for(&hosts[1]).await;
    let view = hosts[0].writer().await.read().await.unwrap();
    let status = &view.node(hosts[1].id()).unwrap().status;
    assert_eq!((status.state, status.addr), (NodeState::Ready, Some(hosts[1].ip)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_a_large_cluster_gives_up_slow_heartbeats_for_a_lease() {
    UNSEEN_NODES.set(1000);
    let hosts = cluster(79, &[NodeRole::Worker]).await;
    let (mode, on_worker) = (ServiceMode::Replicated { replicas: 1 }, ["node.role==worker".to_owned()]);
    let lease = |task: &mut TaskSpec| task.at_most_one = Some(Duration::from_secs(30));
    let service = hosts[0].service_with("db", mode, &on_worker, lease).await;
    // Slow heartbeats would take longer than the timeout for these.
    let mut renewals = hosts[1].engine.renewals.subscribe();
    timeout(SOON, renewals.wait_for(|count| *count > 8)).await.expect("a renewal each second").unwrap();
    assert_eq!(task_ids(&hosts[0].until("it runs", |view| running(view, service).len() == 1).await, service).len(), 1);
}
