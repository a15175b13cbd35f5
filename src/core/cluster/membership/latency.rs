//! Round-trip time and packet loss, measured on the probes that gossip sends anyway.
//!
//! Round trips are medians, so a peer or this process pausing once does not slow down failure detection. A probe counts
//! as lost only when the same generation of the peer answers a later one, so a dead peer adds no loss.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::identity::MemberIdentity;
use crate::{Mono, NodeId};

/// Round trips kept per peer, and over all peers.
const PEER_SAMPLES: usize = 5;
const OVERALL_SAMPLES: usize = 15;
/// Longer round trips count as this: it is beyond a geostationary link, and bounds every derived timeout.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);
/// Unanswered probes that are remembered.
const PENDING_MAX: usize = 16;
/// Round trips in the allowance: a suspicion has to reach the suspect and its refutation has to return, each in
/// several hops; a session takes three to reopen.
const ALLOWANCE_ROUND_TRIPS: u32 = 4;
/// Allowance for each lost probe among the last 64: about 1 s at 10%.
const ALLOWANCE_PER_LOSS: Duration = Duration::from_millis(150);
const LOSS_ALLOWANCE_MAX: Duration = Duration::from_secs(4);
/// The allowance is rounded down to a multiple of this, so it is zero on a LAN and rarely changes.
const ALLOWANCE_STEP_MS: u32 = 250;

#[derive(Debug, Default)]
struct Samples {
    recent: VecDeque<Duration>,
    median: Duration,
}

impl Samples {
    fn add(&mut self, sample: Duration, keep: usize) {
        if self.recent.len() == keep {
            self.recent.pop_front();
        }
        self.recent.push_back(sample);
        let mut sorted: Vec<Duration> = self.recent.iter().copied().collect();
        sorted.sort_unstable();
        self.median = sorted[(sorted.len() - 1) / 2];
    }
}

#[derive(Debug)]
struct Probe {
    node: NodeId,
    generation: u64,
    number: u8,
    sent: Mono,
}

/// What this node has measured of its links to the others.
#[derive(Debug, Default)]
pub(super) struct Latency {
    pending: VecDeque<Probe>,
    peers: BTreeMap<NodeId, Samples>,
    overall: Samples,
    /// One bit for each of the last 64 probes; set if it was lost.
    losses: u64,
}

impl Latency {
    /// A direct probe was sent.
    pub(super) fn probed(&mut self, now: Mono, peer: &MemberIdentity, number: u8) {
        if self.pending.len() == PENDING_MAX {
            self.pending.pop_front();
        }
        self.pending.push_back(Probe { node: peer.node, generation: peer.generation, number, sent: now });
    }

    /// Whether any probe is unanswered.
    pub(super) fn is_waiting(&self) -> bool {
        !self.pending.is_empty()
    }

    /// A direct probe was acknowledged, however late.
    pub(super) fn acknowledged(&mut self, now: Mono, peer: &MemberIdentity, number: u8) {
        let to_peer = |probe: &Probe| (probe.node, probe.generation) == (peer.node, peer.generation);
        let Some(sent) = self.pending.iter().rfind(|probe| to_peer(probe) && probe.number == number) else { return };
        let sent = sent.sent;
        for probe in self.pending.iter().filter(|probe| to_peer(probe) && probe.sent <= sent) {
            self.losses = self.losses << 1 | u64::from(probe.sent < sent);
        }
        self.pending.retain(|probe| probe.node != peer.node || probe.sent > sent);
        let sample = now.since(sent).min(ROUND_TRIP_MAX);
        self.peers.entry(peer.node).or_default().add(sample, PEER_SAMPLES);
        self.overall.add(sample, OVERALL_SAMPLES);
    }

    /// The node was removed from the cluster.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.peers.remove(&node);
    }

    /// The round trip to plan with for `node`. It is at least the typical one, because indirect probes and
    /// refutations travel through other peers, and because a peer of a large cluster may not have been probed yet.
    pub(super) fn round_trip(&self, node: NodeId) -> Duration {
        self.peers.get(&node).map(|peer| peer.median).unwrap_or_default().max(self.overall.median)
    }

    /// How much longer than on a LAN to wait for `node`.
    pub(super) fn allowance(&self, node: NodeId) -> Duration {
        let for_loss = (ALLOWANCE_PER_LOSS * self.losses.count_ones()).min(LOSS_ALLOWANCE_MAX);
        let exact = self.round_trip(node) * ALLOWANCE_ROUND_TRIPS + for_loss;
        let ms = u32::try_from(exact.as_millis()).unwrap_or(u32::MAX);
        Duration::from_millis((ms - ms % ALLOWANCE_STEP_MS).into())
    }
}
