//! What can go wrong on the way in: each has its own line, and nothing stays behind.

use super::*;
use crate::gossip::GOSSIP_PORT;
use swarm_core::control::{KeyRotation, rotate_join_secrets};
use swarm_core::feature;
use swarm_core::model::Cluster;
use swarm_core::model::{NodeState, NodeStatus};
use swarm_core::store::{Change, Object, Txn};
use swarm_core::trust::TokenSecret;

/// Fails to join, and leaves nothing on either side. Returns the words.
async fn refused(joiner: &Host, token: &str, managers: &[SocketAddr], manager: &Host) -> String {
    let error = joiner.join(token, managers).await.expect_err("it must not get in");
    let text = crate::error::chain(&error);
    assert!(!text.contains('\n'), "{text}");
    assert!(text.contains('('), "there is a hint: {text}");
    assert!(joiner.node().status().member.is_none());
    assert!(!joiner.dir.path().join("node/state").exists() && !joiner.dir.path().join("node/identity").exists());
    assert!(!*joiner.fabric.open.borrow());
    manager.until("only the manager is listed", |view| view.nodes().count() == 1).await;
    text
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_way_of_not_getting_in_has_its_own_words() {
    let (hosts, other) = tokio::join!(cluster(40, &[]), cluster(41, &[]));
    let (manager, joiner) = (&hosts[0], Host::start(40, 2).await);
    let at = [manager.listen()];
    let good = manager.token(NodeRole::Worker).await;
    let mut said = Vec::new();

    let parsed: JoinToken = good.parse().unwrap();
    let wrong = JoinToken { secret: TokenSecret::from_random([9; 16]), ..parsed.clone() }.to_string();
    said.push((refused(&joiner, &wrong, &at, manager).await, "not valid for this cluster"));
    said.push((refused(&joiner, &good[..40], &at, manager).await, "join token"));
    let foreign = other[0].token(NodeRole::Worker).await;
    said.push((refused(&joiner, &foreign, &at, manager).await, "CA"));
    let nobody = SocketAddr::new(Ipv4Addr::new(127, 77, 40, 99).into(), QUIC_PORT);
    said.push((refused(&joiner, &good, &[nobody], manager).await, "no response from"));
    // A refusal in words wins over an address nobody answers at.
    let words = refused(&joiner, &wrong, &[at[0], nobody], manager).await;
    assert!(words.contains("not valid for this cluster"), "{words}");

    let writer = manager.writer().await;
    let view = writer.read().await.unwrap();
    let mut cluster = (**view.cluster().unwrap()).clone();
    cluster.worker_secret.expires = Some(WallTime(1));
    let changes = vec![Change::Replace(Object::Cluster(Arc::new(cluster)))];
    writer.submit(&Txn { changes, ..Txn::default() }).await.unwrap();
    said.push((refused(&joiner, &good, &at, manager).await, "expired"));

    for (text, part) in &said {
        assert!(text.contains(part), "{part:?} is not in: {text}");
        assert!(!text.contains(parsed.secret.reveal().as_str()), "the secret is shown: {text}");
    }
    let mut distinct: Vec<_> = said.iter().map(|(text, _)| text).collect();
    distinct.sort();
    distinct.dedup();
    assert_eq!(distinct.len(), said.len());

    // After all this the way in is open.
    let view = writer.read().await.unwrap();
    let worker = Some(Sensitive::new(TokenSecret::from_random([3; 16]).reveal()));
    let rotation = KeyRotation { worker, ..KeyRotation::default() };
    let txn = rotate_join_secrets(&view, view.cluster().unwrap().meta.version, rotation, WallTime(0)).unwrap();
    writer.submit(&txn).await.unwrap();
    joiner.join(&manager.token(NodeRole::Worker).await, &at).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_token_is_refused_without_asking_the_other_managers() {
    let mut hosts = cluster(43, &[NodeRole::Manager]).await;
    hosts[0].until("two voters", |view| view.nodes().filter(|n| n.raft.is_some_and(|r| r.voter)).count() == 2).await;
    let good: JoinToken = hosts[0].token(NodeRole::Worker).await.parse().unwrap();
    hosts[1].kill().await;
    let joiner = Host::start(43, 3).await;
    let wrong = JoinToken { secret: TokenSecret::from_random([9; 16]), ..good }.to_string();
    let error = joiner.join(&wrong, &[hosts[0].listen()]).await.unwrap_err();
    assert!(error.to_string().contains("not valid for this cluster"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_let_in_and_can_not_start_is_forgotten_again() {
    let hosts = cluster(42, &[]).await;
    let (manager, joiner) = (&hosts[0], Host::start(42, 2).await);
    let token = manager.token(NodeRole::Manager).await;
    // Another program has the port of gossip.
    let taken = std::net::UdpSocket::bind((joiner.ip, GOSSIP_PORT)).unwrap();
    let words = refused(&joiner, &token, &[manager.listen()], manager).await;
    assert!(words.contains("for gossip"), "{words}");
    drop(taken);
    *joiner.fabric.broken.lock().unwrap() = Some("no device (load the module tun)".to_owned());
    let words = refused(&joiner, &token, &[manager.listen()], manager).await;
    assert!(words.contains("no device"), "{words}");
    *joiner.fabric.broken.lock().unwrap() = None;
    joiner.join(&token, &[manager.listen()]).await.unwrap();
    manager.until("two voters", |view| voters(view) == 2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_counts_as_down_before_it_gave_up_joining_is_forgotten_too() {
    let hosts = cluster(44, &[]).await;
    let (manager, joiner) = (&hosts[0], Host::start(44, 2).await);
    let token = manager.token(NodeRole::Worker).await;
    let _taken = std::net::UdpSocket::bind((joiner.ip, GOSSIP_PORT)).unwrap();
    let mark_down = async {
        let view = manager.until("the joiner is listed", |view| view.nodes().count() == 2).await;
        let node = view.nodes().find(|node| node.status.state == NodeState::Unknown).unwrap();
        let status = NodeStatus { state: NodeState::Down, ..NodeStatus::default() };
        let changes = vec![Change::NodeStatus { node: node.id, status }];
        manager.writer().await.submit(&Txn { changes, ..Txn::default() }).await.unwrap();
    };
    let managers = [manager.listen()];
    let (words, ()) = tokio::join!(refused(&joiner, &token, &managers, manager), mark_down);
    assert!(words.contains("for gossip"), "{words}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_can_not_be_made_leaves_nothing_and_can_be_made_later() {
    let host = Host::start(45, 1).await;
    let request = InitRequest {
        listen: host.listen(),
        advertise: host.ip,
        data_path: host.ip,
        availability: Availability::Active,
        spec: ClusterSpec::default(),
    };
    *host.fabric.broken.lock().unwrap() = Some("no device (load the module tun)".to_owned());
    let error = host.node().init(request.clone()).await.unwrap_err();
    assert!(crate::error::chain(&error).contains("no device"), "{error}");
    assert!(!host.dir.path().join("manager/log").exists() && !host.dir.path().join("node/state").exists());
    *host.fabric.broken.lock().unwrap() = None;
    host.node().init(request.clone()).await.unwrap();
    let error = host.node().init(request).await.unwrap_err();
    assert!(error.to_string().contains("already part of a swarm"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_damaged_membership_files_starts_and_can_leave_or_be_repaired() {
    let mut host = Host::start(46, 1).await;
    let id = host.init().await;
    for name in ["node/state", "node/identity", "manager/keys"] {
        let path = host.dir.path().join(name);
        // A manager without its keys file rejoins the Raft group by itself.
        for delete in [false, true].into_iter().filter(|delete| !delete || name != "manager/keys") {
            host.stop().await;
            let sound = std::fs::read(&path).unwrap();
            if delete { std::fs::remove_file(&path) } else { std::fs::write(&path, &sound[..9]) }.unwrap();
            host.resume().await;
            let status = host.node().status();
            assert!(status.member.is_none());
            assert!(status.error.contains(name) && status.error.contains("swarm leave --force"), "{}", status.error);
            assert_eq!(host.join("", &[]).await.unwrap_err().to_string(), status.error);
            assert_eq!(host.node().leave(false).await.unwrap_err().to_string(), status.error);
            std::fs::write(&path, sound).unwrap();
        }
    }
    host.stop().await;
    host.resume().await;
    assert_eq!(host.id(), id);

    host.stop().await;
    std::fs::remove_file(host.dir.path().join("node/identity")).unwrap();
    host.resume().await;
    host.node().leave(true).await.unwrap();
    assert_eq!(host.node().status().error, "");
    assert_ne!(host.init().await, id);
    host.stop().await;
}

/// The label makes this binary advertise the level of 0.3.0.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_returns_with_a_release_before_the_last_gets_no_session_until_it_is_upgraded() {
    let mut hosts = cluster(214, &[NodeRole::Worker]).await;
    let worker = hosts[1].id();
    hosts[1].kill().await;
    hosts[1].labels.insert(feature::LABEL.to_owned(), "3".to_owned());
    hosts[1].resume().await;
    hosts[0].until("its release is known", |view| feature::is_too_old(view.node(worker).unwrap())).await;
    let view = hosts[0].until("it is down", |view| state_of(view, worker) == Some(NodeState::Down)).await;
    assert!(feature::is_too_old(view.node(worker).unwrap()));

    hosts[1].kill().await;
    hosts[1].labels.clear();
    hosts[1].resume().await;
    hosts[0].until("it is ready", |view| state_of(view, worker) == Some(NodeState::Ready)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_an_earlier_release_stored_waits_for_its_last_node_and_replaces_no_task() {
    let mut hosts = cluster(215, &[NodeRole::Worker]).await;
    let worker = hosts[1].id();
    let service = hosts[0].service("web", ServiceMode::Global, &[]).await;
    let before = hosts[0].until("both tasks run", |view| running(view, service).len() == 2).await;
    hosts[1].stop().await;
    hosts[1].labels.insert(feature::LABEL.to_owned(), "3".to_owned());
    hosts[1].resume().await;
    hosts[0].until("its release is known", |view| feature::is_too_old(view.node(worker).unwrap())).await;
    let cluster = Cluster { feature_level: 3, ..(**before.cluster().unwrap()).clone() };
    let changes = vec![Change::Replace(Object::Cluster(cluster.into()))];
    hosts[0].writer().await.submit(&Txn { changes, ..Txn::default() }).await.unwrap();
    hosts[0].kill().await;
    hosts[0].resume().await;

    let paused = hosts[0].writer().await.read().await.unwrap();
    assert!(feature::pause_reason(&paused).unwrap().ends_with(&hosts[1].ip.to_string()));
    hosts[1].kill().await;
    hosts[1].labels.clear();
    hosts[1].resume().await;
    hosts[0].until("the level has risen", |view| feature::level(view) == feature::LEVEL).await;
    let second = hosts[0].service("second", ServiceMode::Global, &[]).await;
    let after = hosts[0].until("new tasks run on both nodes", |view| running(view, second).len() == 2).await;
    let ids = |view: &View| running(view, service).iter().map(|task| task.id).collect::<Vec<_>>();
    assert_eq!(ids(&after), ids(&before));
}
