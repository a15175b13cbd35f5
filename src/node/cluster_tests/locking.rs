//! Managers that keep their keys locked: going away and coming back under another key than the cluster has by then.

use super::*;
use crate::node::NodeStatus;
use pki::UnlockKey;
use swarm_core::control::{KeyRotation, update_cluster};

impl Host {
    /// Turns locking on or off, or changes the key; returns the one in force then.
    async fn set_lock(&self, autolock: bool) -> Option<UnlockKey> {
        let writer = self.writer().await;
        let issuer = self.node().status().member.unwrap().issuer.unwrap();
        loop {
            let view = writer.read().await.unwrap();
            let cluster = view.cluster().unwrap();
            let spec = ClusterSpec { autolock, ..cluster.spec.clone() };
            let unlock = autolock.then(|| issuer.new_unlock_key().unwrap());
            let rotation = KeyRotation { unlock, ..KeyRotation::default() };
            let txn = update_cluster(&view, cluster.meta.version, spec, rotation, WallTime(0)).unwrap();
            match writer.submit(&txn).await {
                Ok(_) => break,
                Err(WriteError::Refused(Conflict::OutOfSequence { .. })) => {}
                Err(error) => panic!("{error}"),
            }
        }
        issuer.unlock_key(writer.read().await.unwrap().cluster().unwrap()).unwrap()
    }

    /// Waits until its keys are on disk as wanted: readable, or sealed.
    async fn until_sealed(&self, sealed: bool) {
        let is_sealed = || {
            let read = |name: &str| std::fs::read_to_string(self.dir.path().join(name)).unwrap_or_default();
            let (keys, identity) = (read("manager/keys"), read("node/identity"));
            (keys.contains("locked") && !keys.contains("sealing"), identity.contains("BEGIN SEALED PRIVATE KEY"))
        };
        let wait = async {
            while is_sealed() != (sealed, sealed) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(SOON, wait).await.unwrap_or_else(|_| panic!("its files are not as wanted: {:?}", is_sealed()));
    }

    fn is_locked(&self) -> bool {
        let status: NodeStatus = self.node().status();
        status.member.is_some_and(|member| member.locked && member.writer.is_none())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn managers_that_were_away_take_up_the_lock_and_the_key_of_the_cluster() {
    let mut hosts = cluster(50, &[NodeRole::Manager, NodeRole::Manager]).await;
    hosts[0].until("three voters", |view| voters(view) == 3).await;
    hosts[2].kill().await;
    let first = hosts[0].set_lock(true).await.unwrap();
    hosts[0].until_sealed(true).await;
    hosts[1].until_sealed(true).await;
    // It was never locked, and so comes back by itself.
    hosts[2].resume().await;
    hosts[2].until_sealed(true).await;

    hosts[2].kill().await;
    let second = hosts[0].set_lock(true).await.unwrap();
    assert_ne!(first, second);
    hosts[2].resume().await;
    assert!(hosts[2].is_locked());
    let refused = hosts[2].node().unlock(second.clone()).await.unwrap_err();
    assert!(refused.to_string().starts_with("swarm could not be unlocked: invalid key provided"), "{refused}");
    hosts[2].node().unlock(first.clone()).await.unwrap();
    let id = hosts[2].id();
    hosts[2].until("it is ready again", |view| state_of(view, id) == Some(NodeState::Ready)).await;

    // By now it has heard of the second key. It shows at the next start alone.
    let wait = async {
        loop {
            hosts[2].kill().await;
            hosts[2].resume().await;
            match hosts[2].node().unlock(second.clone()).await {
                Ok(()) => return,
                Err(_) => hosts[2].node().unlock(first.clone()).await.unwrap(),
            }
            hosts[2].writer().await.read().await.unwrap();
        }
    };
    timeout(SOON, wait).await.expect("the new key opens it");

    assert_eq!(hosts[2].set_lock(false).await, None);
    for host in &hosts {
        host.until_sealed(false).await;
    }
    hosts[1].kill().await;
    hosts[1].resume().await;
    assert!(!hosts[1].is_locked());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_locked_manager_leaves_by_force_alone() {
    let mut host = Host::start(51, 1).await;
    host.init_with(ClusterSpec { autolock: true, ..ClusterSpec::default() }).await;
    host.until_sealed(true).await;
    host.kill().await;
    host.resume().await;
    assert!(host.is_locked());
    let refused = host.node().leave(false).await.unwrap_err();
    assert!(refused.to_string().starts_with("Swarm is encrypted and locked."), "{refused}");
    host.node().leave(true).await.unwrap();
    assert!(host.node().status().member.is_none());
    host.init().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_manager_of_a_locked_cluster_is_locked_and_a_demoted_one_is_not() {
    let first = Host::start(52, 1).await;
    first.init_with(ClusterSpec { autolock: true, ..ClusterSpec::default() }).await;
    let mut second = Host::start(52, 2).await;
    second.join(&first.token(NodeRole::Manager).await, &[first.listen()]).await.unwrap();
    second.until_sealed(true).await;
    first.until("two voters", |view| voters(view) == 2).await;
    let id = second.id();
    first.set_role(id, NodeRole::Worker).await;
    second.until_sealed(false).await;
    second.kill().await;
    second.resume().await;
    assert!(!second.is_locked());
    first.until("it is back", |view| state_of(view, id) == Some(NodeState::Ready)).await;
}
