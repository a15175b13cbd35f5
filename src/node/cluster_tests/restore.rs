//! Restoring a backup beside nodes that still run.

use super::*;
use crate::backup::RestoreReport;
use crate::member::MemberError;
use crate::node::RestoreRequest;
use ::backup::{Backup, RestoreError};
use swarm_core::store::{Change, Object, Txn};

impl Host {
    async fn backup(&self) -> Backup {
        let taken = crate::backup::take(&self.node().status().member.unwrap(), WallTime(0)).await;
        Backup::decode(&taken.unwrap().unwrap().encode()).unwrap()
    }

    async fn restore(&self, backup: &Backup, discard_newer: bool) -> Result<RestoreReport, RestoreError> {
        let (listen, advertise, availability) = (self.listen(), self.ip, Availability::Active);
        let backup = backup.clone();
        let request = RestoreRequest {
            listen,
            advertise,
            data_path: advertise,
            availability,
            discard_newer,
            drill: None,
            backup,
        };
        match self.node().restore(request).await {
            Ok((_, report)) => Ok(report),
            Err(NodeError::Member(MemberError::Restore(error))) => Err(error),
            Err(error) => panic!("{error}"),
        }
    }

    /// Restores once the survivors have noticed that their leader is gone.
    async fn restore_after_loss(&self, backup: &Backup, discard_newer: bool) -> Result<RestoreReport, RestoreError> {
        let attempts = async {
            loop {
                match self.restore(backup, discard_newer).await {
                    Err(RestoreError::ClusterRunning { .. }) => {}
                    result => return result,
                }
            }
        };
        timeout(SOON, attempts).await.expect("the survivors lose their sessions")
    }

    /// Creates a service with one replica on a worker, and waits until it runs.
    async fn on_worker(&self, name: &str) -> ServiceId {
        let constraints = ["node.role==worker".to_owned()];
        let service = self.service(name, ServiceMode::Replicated { replicas: 1 }, &constraints).await;
        self.until("it runs", |view| running(view, service).len() == 1).await;
        service
    }

    /// Waits for a session with this manager, which shows in the node's reports being accepted.
    async fn until_rejoined(&self, worker: &Host) {
        let constraints = [format!("node.id=={}", worker.id())];
        let probe = self.service("probe", ServiceMode::Replicated { replicas: 1 }, &constraints).await;
        self.until("the worker starts a task", |view| running(view, probe).len() == 1).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_with_newer_tasks_and_other_gossip_keys_rejoins_and_keeps_its_containers() {
    let mut hosts = cluster(94, &[NodeRole::Worker]).await;
    let (old, crashing) = (hosts[0].on_worker("old").await, hosts[0].on_worker("crashing").await);
    let backup = hosts[0].backup().await;
    let first = running(&backup.store.view(), crashing)[0].id;
    hosts[1].engine.end(first, 1);
    let view = hosts[0].until("a restart", |view| running(view, crashing).iter().any(|task| task.id != first)).await;
    let gossip_keys = vec![GossipKey { id: 77, key: Sensitive::new([77; 32]) }];
    let rotated = Cluster { gossip_keys, ..(**view.cluster().unwrap()).clone() };
    let changes = vec![Change::Replace(Object::Cluster(rotated.into()))];
    hosts[0].writer().await.submit(&Txn { changes, ..Txn::default() }).await.unwrap();
    let late = hosts[0].on_worker("late").await;
    let late = running(&hosts[0].writer().await.feed.view(), late)[0].id;
    let mut kept = hosts[1].engine.running();
    kept.remove(&late);

    let new = Host::start(94, 9).await;
    assert!(matches!(
        new.restore(&backup, true).await,
        Err(RestoreError::ClusterRunning { .. } | RestoreError::ManagerRunning { .. })
    ));
    hosts[0].kill().await;
    let Err(RestoreError::NewerTasks { displaced }) = new.restore_after_loss(&backup, false).await else { panic!() };
    assert_eq!(displaced.iter().map(|one| one.task.clone()).collect::<Vec<_>>(), [format!("late.1.{late}")]);
    assert!(new.node().status().member.is_none() && hosts[1].engine.running().contains_key(&late));

    let report = new.restore(&backup, true).await.unwrap();
    assert_eq!((report.survivors.len(), report.unreachable.len(), report.adopted, report.discarded), (1, 1, 1, 1));
    new.until_rejoined(&hosts[1]).await;
    let view = new.writer().await.read().await.unwrap();
    let tasks = [old, crashing].into_iter().flat_map(|service| running(&view, service));
    assert_eq!(tasks.map(|task| (task.id, 1)).collect::<std::collections::BTreeMap<_, _>>(), kept);
    let now = hosts[1].engine.running();
    assert!(kept.iter().all(|(task, starts)| now.get(task) == Some(starts)), "{now:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_manager_that_returns_after_the_restore_becomes_a_worker() {
    let mut hosts = cluster(95, &[NodeRole::Manager]).await;
    hosts[0].until("two voters", |view| voters(view) == 2).await;
    let backup = hosts[1].backup().await;
    hosts[0].kill().await;
    let mut new = Host::start(95, 9).await;
    assert!(matches!(new.restore_after_loss(&backup, true).await, Err(RestoreError::ManagerRunning { .. })));
    hosts[1].kill().await;
    assert_eq!(new.restore(&backup, false).await.unwrap().unreachable.len(), 2);
    new.stop().await;
    new.resume().await;
    hosts[1].resume().await;
    new.until_rejoined(&hosts[1]).await;
    let id = hosts[1].id();
    new.until("it is a worker", |view| view.node(id).unwrap().certificate_role == NodeRole::Worker).await;
}
