//! One TCP stream on a routed network, through a relay and through the direct tunnel, each beside its peer.

use crate::lab::{self, Lab};
use crate::traffic::Way;
use crate::{Figure, cell, peers};
use swarm_model::NodeId;
use swarm_model::fabric::FabricStatus;
use swarm_model::model::Wiring;

const STREAM: &str = "Gbit/s";
const ROUTED: u8 = 2;

/// Prints a table of its own. Host 1 reaches host 2 directly, and host 4 only through a relay.
pub async fn measure(runs: usize) {
    let mut lab = Lab::new(4).await;
    lab::run_in(&lab.bridge, "sysctl -e net.bridge.bridge-nf-call-iptables=0");
    lab.locate();
    lab.separate(1, 4);
    lab.reshard([overlay::shards_default(); 2]).await;
    let (near, far) = lab.two_tasks().await;
    let behind = lab.task(3, 4, &[(1, [10, 0, 1, 7])]).await;
    lab.network(ROUTED, false);
    lab.state.networks[&lab::network_id(ROUTED)].wiring = Wiring::Routed;
    let sender = lab.task(4, 1, &[(ROUTED, [10, 0, 2, 5])]).await;
    let receiver = lab.task(5, 2, &[(ROUTED, [10, 0, 2, 6])]).await;
    lab.network(3, false);
    let plain = lab.task(6, 1, &[(3, [10, 0, 3, 5])]).await;
    lab.apply().await;
    let is_routed = |status: &FabricStatus| status.networks.values().any(|network| !network.routed_peers.is_empty());
    lab.status_when(1, |status| is_routed(status) && status.peers[&NodeId(4)].relay.is_some()).await;
    lab.status_when(2, is_routed).await;

    let way = |from, to, addr: [u8; 4]| Way { from, to, addr: addr.into(), pids: Vec::new() };
    let ours = [
        ("plain egress", way(plain, lab.host(2).netns.clone(), lab.host(2).addr().octets())),
        ("routed", way(sender, receiver, [10, 0, 2, 6])),
        ("direct", way(near.clone(), far, lab::FAR)),
        ("relayed", way(near, behind, [10, 0, 1, 7])),
    ];
    let peers = peers::start(&lab);
    let ours = ours.iter().map(|(name, way)| (*name, way));
    let ways: Vec<(&str, &Way)> = ours.chain(peers.iter().map(|peer| (peer.name.as_str(), &peer.way))).collect();
    let mut columns: Vec<Vec<Figure>> = vec![Vec::new(); ways.len()];
    for _ in 0..runs {
        ways.iter().zip(&mut columns).for_each(|((_, way), column)| column.push((STREAM, way.gigabits(1))));
    }
    println!("| Path | One TCP stream, Gbit/s |\n|---|---|");
    ways.iter().zip(&columns).for_each(|((name, _), column)| println!("| {name} | {} |", cell(column, STREAM, runs)));
}
