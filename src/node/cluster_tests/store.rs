//! Snapshot transfer, removals of large objects, and which managers replicate.

use super::*;
use rand::Rng as _;
use std::collections::BTreeSet;
use swarm_core::{ConfigId, control};

/// Adds configs that do not compress, so that a snapshot takes several chunks.
async fn fill(host: &Host, configs: u128) {
    let writer = host.writer().await;
    for id in 1..=configs {
        let mut data = vec![0; 900_000];
        rand::rng().fill_bytes(&mut data);
        let spec = ConfigSpec { name: format!("c{id}"), labels: Labels::new(), data, templated: false };
        let txn = control::create_config(&writer.feed.view(), spec, ConfigId(id), WallTime(0)).unwrap();
        writer.submit(&txn).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_manager_receives_a_snapshot_of_several_chunks() {
    let hosts = cluster(90, &[NodeRole::Worker]).await;
    fill(&hosts[0], 4).await;
    hosts[0].set_role(hosts[1].id(), NodeRole::Manager).await;
    let copy = hosts[1].until("it votes", |view| voters(view) == 2).await;
    assert!(copy.configs().eq(hosts[0].writer().await.feed.view().configs()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_service_whose_history_fills_a_transaction_can_be_removed() {
    let hosts = cluster(92, &[]).await;
    let id = hosts[0].service("big", ServiceMode::Replicated { replicas: 0 }, &[]).await;
    let writer = hosts[0].writer().await;
    let mut big = (**writer.read().await.unwrap().service(id).unwrap()).clone();
    Arc::make_mut(&mut big.spec).labels.insert("data".to_owned(), "x".repeat(2_500_000));
    big.previous_spec = Some(big.spec.clone());
    let changes = vec![swarm_core::store::Change::Replace(swarm_core::store::Object::Service(big.into()))];
    writer.propose(&swarm_core::store::Txn { changes, ..Default::default() }).await.unwrap();
    let view = writer.read().await.unwrap();
    writer.submit(&control::remove_service(&view, id, WallTime(0)).unwrap()).await.unwrap();
    hosts[0].until("it is gone", |view| view.service(id).is_none()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_manager_reports_that_one_with_a_damaged_database_does_not_replicate() {
    let mut hosts = cluster(93, &[NodeRole::Manager, NodeRole::Manager]).await;
    hosts[0].until("three voters", |view| voters(view) == 3).await;
    let damaged = hosts[2].id();
    hosts[2].kill().await;
    std::fs::write(hosts[2].dir.path().join("manager/log"), b"").unwrap();
    hosts[2].resume().await;
    let healthy = BTreeSet::from([hosts[0].id(), hosts[1].id()]);
    for host in &hosts[..2] {
        let (writer, addresses) = (host.writer().await, host.node().status().member.unwrap().addresses);
        let noticed = async {
            loop {
                let gossip_sees_it = addresses.gossip.borrow().members.get(&damaged).is_some_and(|seen| seen.alive);
                if gossip_sees_it && writer.replicating(&addresses).await == healthy {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(SOON, noticed).await.expect("only the healthy managers replicate");
    }
}
