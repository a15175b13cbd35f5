//! Sums the overlay's counters over its peers. A plain sum would fall when a peer is removed, which Prometheus would take
//! for a reset and so for a burst of traffic.

use crate::tasks::Net;
use api::backend::OverlayCounters;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::fabric::Drops;

/// The overlay's thread may be busy with the networks of containers that start.
const TIMEOUT: Duration = Duration::from_secs(2);
const DROP_REASONS: [&str; 11] = [
    "no_route",
    "no_peer",
    "no_flow",
    "spoofed",
    "unknown_network",
    "foreign",
    "malformed",
    "replayed",
    "undecryptable",
    "not_delivered",
    "not_sent",
];

/// Bytes received, bytes sent, and packets dropped for each of [`DROP_REASONS`].
type Row = [u64; 13];

/// Locked while the overlay is asked, so that readings are added in their order.
#[derive(Default)]
pub struct Totals(tokio::sync::Mutex<Sums>);

#[derive(Default)]
struct Sums {
    total: Row,
    /// By peer. `None` has the drops that belong to no peer.
    last: BTreeMap<Option<NodeId>, Row>,
}

impl Sums {
    fn advance(&mut self, rows: BTreeMap<Option<NodeId>, Row>) -> Row {
        for (peer, row) in &rows {
            let last = self.last.get(peer).copied().unwrap_or_default();
            for ((total, now), last) in self.total.iter_mut().zip(row).zip(last) {
                *total += now.checked_sub(last).unwrap_or(*now);
            }
        }
        self.last = rows;
        self.total
    }
}

impl Totals {
    /// Zeros outside a cluster.
    pub async fn read(&self, net: &Net) -> Option<OverlayCounters> {
        let Ok(fabric) = net.fabric() else { return Some(OverlayCounters::default()) };
        let asked =
            async { Some((self.0.lock().await, fabric.status().await.ok()?, fabric.denied_packets().await.ok()?)) };
        let (mut sums, status, denied) = tokio::time::timeout(TIMEOUT, asked).await.ok()??;
        let peers = status.peers.iter().map(|(id, peer)| (Some(*id), row(peer.rx_bytes, peer.tx_bytes, peer.drops)));
        let [rx_bytes, tx_bytes, drops @ ..] = sums.advance(peers.chain([(None, row(0, 0, status.drops))]).collect());
        Some(OverlayCounters {
            peers: status.peers.len(),
            peers_connected: status.peers.values().filter(|peer| peer.last_handshake.is_some()).count(),
            rx_bytes,
            tx_bytes,
            drops: DROP_REASONS.into_iter().zip(drops).collect(),
            faults: status.troubles.len(),
            networks: status.networks.into_values().map(|it| (it.name, (it.rx_packets, it.tx_packets))).collect(),
            denied,
        })
    }
}

fn row(rx_bytes: u64, tx_bytes: u64, drops: Drops) -> Row {
    [
        rx_bytes,
        tx_bytes,
        drops.no_route,
        drops.no_peer,
        drops.no_flow,
        drops.spoofed,
        drops.unknown_network,
        drops.foreign,
        drops.malformed,
        drops.replayed,
        drops.undecryptable,
        drops.not_delivered,
        drops.not_sent,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_total_never_falls_when_a_peer_leaves_or_starts_again() {
        let mut sums = Sums::default();
        let mut advance = |peers: &[(u128, u64)]| {
            sums.advance(peers.iter().map(|(id, rx)| (Some(NodeId(*id)), row(*rx, 0, Drops::default()))).collect())[0]
        };
        assert_eq!(advance(&[(1, 10), (2, 100)]), 110);
        assert_eq!(advance(&[(1, 15)]), 115);
        assert_eq!(advance(&[(1, 2), (2, 1)]), 118);
    }
}
