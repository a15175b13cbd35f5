//! A leader whose runtime has no free worker.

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
    // Only another leader can write this.
    let is_down = |view: &View| state_of(view, hosts[0].id()) == Some(NodeState::Down);
    let view = hosts[1].until("the stuck leader is down", is_down).await;
    assert!(hosts[1..].iter().all(|host| state_of(&view, host.id()) == Some(NodeState::Ready)));
    let service = hosts[1].service("web", ServiceMode::Replicated { replicas: 0 }, &[]).await;
    drop(blocked);
    hosts[0].until("it has caught up", |view| view.service(service).is_some() && !is_down(view)).await;
}
