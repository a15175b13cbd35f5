//! Nodes that were off until their certificates expired.

use super::*;
use pki::{NodeIdentity, NodeKey, SealingKey, SigningRequest, open_ca};
use swarm_core::trust::{CertSpec, LABEL_READMIT, Validity};

const DAY_MS: i64 = 24 * 3600 * 1000;

/// Stops the hosts, and gives them certificates that expired ten days ago.
async fn expire(hosts: &mut [Host], manager: usize, which: &[usize]) {
    let member = hosts[manager].node().status().member.unwrap();
    let view = member.writer.unwrap().feed.view();
    let cluster = view.cluster().unwrap();
    let ca = open_ca(cluster, &SealingKey::new(&member.sealing_key.unwrap())).unwrap();
    let now = Clock::new().wall().0;
    let validity = Validity { not_before: WallTime(now - 100 * DAY_MS), not_after: WallTime(now - 10 * DAY_MS) };
    for host in hosts.iter_mut().enumerate().filter(|(at, _)| which.contains(at)).map(|(_, host)| host) {
        let (node, key) = (host.id(), NodeKey::generate().unwrap());
        host.kill().await;
        let spec = CertSpec { node, role: view.node(node).unwrap().spec.role, cluster: cluster.id, validity };
        let certificate =
            ca.issue(&SigningRequest::parse(&key.signing_request(node).unwrap()).unwrap(), &spec).unwrap();
        let identity = NodeIdentity::from_issued(&key, certificate, ca.certificate_der().to_vec(), None).unwrap();
        let (dir, _lock) = DataDir::open_soon(host.dir.path()).await.unwrap();
        identity.save(&dir.identity(), None).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn managers_come_back_by_themselves_and_a_worker_when_it_is_readmitted() {
    let mut hosts = cluster(135, &[NodeRole::Manager, NodeRole::Worker]).await;
    let ids: Vec<NodeId> = hosts.iter().map(Host::id).collect();
    hosts[1].until("two voters", |view| voters(view) == 2).await;
    let service = hosts[0].service("kept", ServiceMode::Replicated { replicas: 0 }, &[]).await;
    hosts[1].until("the service", |view| view.service(service).is_some()).await;
    expire(&mut hosts, 0, &[0, 1, 2]).await;
    for host in &mut hosts {
        host.resume().await;
    }
    let asks = |view: &View| view.node(ids[2]).unwrap().status.message.contains("swarm node readmit");
    let mut views = hosts[0].writer().await.feed.views.clone();
    let view =
        timeout(3 * SOON, views.wait_for(asks)).await.expect("the worker's status names the remedy").unwrap().clone();
    assert!(view.service(service).is_some() && voters(&view) == 2);
    assert_eq!(
        ids.iter().map(|id| state_of(&view, *id).unwrap()).collect::<Vec<_>>(),
        [NodeState::Ready, NodeState::Ready, NodeState::Down]
    );
    assert!(hosts[2].node().status().error.contains("swarm node readmit"));

    let now = Clock::new().wall();
    let until = (now.0 / 1000 + 60).to_string();
    hosts[0].update_node(ids[2], now, |spec| drop(spec.labels.insert(LABEL_READMIT.to_owned(), until.clone()))).await;
    let is_back = |view: &View| {
        view.node(ids[2]).is_some_and(|it| it.status.state == NodeState::Ready && it.spec.labels.is_empty())
    };
    hosts[0].until("the worker is back and has renewed its certificate", is_back).await;
    assert_eq!(hosts.iter().map(Host::id).collect::<Vec<_>>(), ids);
}
