//! Tries the HTTP port of a few other nodes. A host's firewall can drop clients without the host noticing anything.

use super::{Inputs, addresses_of};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::monitor::Entry;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_secs(3);
/// Long enough for a lost SYN to be sent again.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Each node tries those that follow it in the order of IDs, so the work does not grow with the cluster.
const PEERS_MAX: usize = 2;

/// Runs until it is dropped.
pub(super) async fn run(inputs: &watch::Sender<Inputs>, results: &watch::Sender<BTreeMap<NodeId, Entry>>) {
    let mut were_open: BTreeSet<SocketAddr> = BTreeSet::new();
    loop {
        let targets = targets(&inputs.borrow());
        were_open.retain(|address| targets.iter().any(|(_, target)| target == address));
        let attempts = join_all(targets.iter().map(|(_, address)| is_open(*address))).await;
        let mut found: BTreeMap<NodeId, Entry> = BTreeMap::new();
        for ((node, address), is_open) in targets.into_iter().zip(attempts) {
            if is_open {
                were_open.insert(address);
                found.entry(node).or_insert(Entry::Open);
            } else if were_open.contains(&address) {
                found.insert(node, Entry::Closed(address));
            }
        }
        results.send_replace(found);
        sleep(INTERVAL).await;
    }
}

fn targets(inputs: &Inputs) -> Vec<(NodeId, SocketAddr)> {
    let Some(network) = &inputs.network else { return Vec::new() };
    let state = &network.state;
    if state.services.values().all(|service| service.routing.is_empty()) {
        return Vec::new();
    }
    let later = state.peers.iter().filter(|(node, _)| **node > network.node);
    let earlier = state.peers.iter().filter(|(node, _)| **node < network.node);
    let peers = later.chain(earlier).take(PEERS_MAX);
    peers.flat_map(|(node, peer)| addresses_of(peer, &state.proxy.settings).map(|address| (*node, address))).collect()
}

async fn is_open(address: SocketAddr) -> bool {
    matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_)))
}
