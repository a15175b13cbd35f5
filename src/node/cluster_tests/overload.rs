//! Nodes whose runtime has no free worker.

use super::*;
use std::sync::mpsc;

/// Blocks every worker of the daemon's runtime until the result is dropped.
async fn block_workers(host: &Host) -> Vec<mpsc::Sender<()>> {
    let runtime = &host.daemon.as_ref().unwrap().runtime;
    let mut releases = Vec::new();
    for _ in 0..runtime.metrics().num_workers() {
        let ((release, released), (start, started)) = (mpsc::channel(), tokio::sync::oneshot::channel());
        runtime.spawn(async move {
            start.send(()).unwrap();
            released.recv().unwrap_err();
        });
        started.await.unwrap();
        releases.push(release);
    }
    releases
}

async fn three_managers(test: u8) -> Vec<Host> {
    let hosts = cluster(test, &[NodeRole::Manager, NodeRole::Manager]).await;
    for host in &hosts {
        host.until("three voters", |view| voters(view) == 3).await;
    }
    hosts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn raft_commits_while_the_runtimes_of_all_managers_are_busy() {
    let hosts = three_managers(210).await;
    let _blocked = futures_util::future::join_all(hosts.iter().map(block_workers)).await;
    let create = hosts[0].service("web", ServiceMode::Replicated { replicas: 0 }, &[]);
    let service = timeout(SOON, create).await.expect("the write is committed");
    hosts[1].until("a follower has applied it", |view| view.service(service).is_some()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stuck_leader_is_replaced_and_then_catches_up() {
    let hosts = three_managers(211).await;
    let blocked = block_workers(&hosts[0]).await;
    let mut leadership = hosts[1].writer().await.raft.leadership();
    let is_replaced = leadership.wait_for(|state| state.leader.is_some_and(|leader| leader != hosts[0].id()));
    timeout(SOON, is_replaced).await.expect("another manager leads").unwrap();
    let service = hosts[1].service("web", ServiceMode::Replicated { replicas: 0 }, &[]).await;
    drop(blocked);
    hosts[0].until("it has caught up", |view| view.service(service).is_some()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_lasts_while_the_runtimes_of_the_leader_and_the_worker_are_blocked() {
    let hosts = cluster(212, &[NodeRole::Worker]).await;
    let mut session = hosts[1].fabric.session.lock().unwrap().clone().expect("the agent has started");
    session.wait_for(|is_open| *is_open).await.unwrap();
    let _blocked = futures_util::future::join_all(hosts.iter().map(block_workers)).await;
    let silence = 2 * swarm_core::dispatch::HEARTBEAT_TIMEOUT;
    assert!(timeout(silence, session.changed()).await.is_err(), "the session has ended");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_runtime_is_blocked_finds_the_next_leader() {
    let mut hosts = three_managers(213).await;
    let worker = Host::start(213, 4).await;
    worker.join(&hosts[0].token(NodeRole::Worker).await, &[hosts[0].listen()]).await.unwrap();
    let mut session = worker.fabric.session.lock().unwrap().clone().expect("the agent has started");
    session.wait_for(|is_open| *is_open).await.unwrap();
    let _blocked = block_workers(&worker).await;
    hosts[0].kill().await;
    timeout(SOON, session.wait_for(|is_open| !is_open)).await.expect("it notices the loss").unwrap();
    timeout(SOON, session.wait_for(|is_open| *is_open)).await.expect("it has a new session").unwrap();
}
