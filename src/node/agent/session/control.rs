//! What the member and its session tell each other about the node itself, bypassing the agent's task handling.

use crate::certificates::Received;
use crate::gossip_view::GossipView;
use crate::maintenance::Steps;
use std::net::SocketAddr;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::model::{Copies, VolumeScan};
use tokio::sync::watch;

/// Progress of announcing that the daemon stops and will be back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    NotRequested,
    /// The open session, or the next one, announces it.
    Requested,
    /// The leader has committed it. No further session is opened.
    Committed,
}

/// Shared by the member and the session task; clones see the same.
#[derive(Clone, Debug)]
pub struct SessionControl {
    pub(super) restart: watch::Sender<Restart>,
    pub(super) duplicate: watch::Sender<Option<SocketAddr>>,
    pub(super) clock_offset_ms: watch::Sender<i64>,
    pub(super) certificates: Received,
    pub(super) maintenance: Steps,
    /// `None` until the first scan.
    pub(super) volumes: watch::Sender<Option<VolumeScan>>,
    gossip: watch::Receiver<GossipView>,
    #[cfg(test)]
    unseen_nodes: usize,
}

impl SessionControl {
    /// The session's timeouts follow what `gossip` measures.
    pub fn new(gossip: watch::Receiver<GossipView>, certificates: Received, maintenance: Steps) -> Self {
        Self {
            restart: watch::Sender::new(Restart::NotRequested),
            duplicate: watch::Sender::new(None),
            clock_offset_ms: watch::Sender::new(0),
            certificates,
            maintenance,
            volumes: watch::Sender::new(None),
            gossip,
            #[cfg(test)]
            unseen_nodes: crate::cluster_tests::UNSEEN_NODES.get(),
        }
    }

    /// Sets what this and every later session reports.
    pub fn report_volumes(&self, copies: Copies) {
        self.report_scan(copies.into());
    }

    /// As [`Self::report_volumes`], with the volumes that could not be read.
    pub fn report_scan(&self, scan: VolumeScan) {
        self.volumes.send_if_modified(|known| known.replace(scan.clone()) != Some(scan));
    }

    /// Announces a restart. Returns how far that got `within` the time.
    pub async fn announce_restart(&self, within: Duration) -> Restart {
        self.restart.send_replace(Restart::Requested);
        let mut progress = self.restart.subscribe();
        // After a timeout the state is still `Requested`.
        let _ = tokio::time::timeout(within, progress.wait_for(|state| *state != Restart::Requested)).await;
        *self.restart.borrow()
    }

    /// Resolves to the other daemon's address once the leader has rejected this one as a duplicate. Cancel-safe.
    pub async fn rejected(&self) -> SocketAddr {
        let mut duplicate = self.duplicate.subscribe();
        loop {
            if let Some(original) = *duplicate.borrow_and_update() {
                return original;
            }
            // Cannot fail: `self` holds a sender.
            let _ = duplicate.changed().await;
        }
    }

    /// Resolves while a restart waits to be announced. Cancel-safe.
    pub(super) async fn restart_requested(&self) {
        // Cannot fail: `self` holds a sender.
        let _ = self.restart.subscribe().wait_for(|state| *state == Restart::Requested).await;
    }

    /// This host's clock minus the leader's at the last acknowledged heartbeat; it includes the one-way delay.
    pub fn clock_offset_ms(&self) -> i64 {
        *self.clock_offset_ms.borrow()
    }

    /// How much longer than on a LAN to wait for a manager.
    pub fn allowance(&self, manager: NodeId) -> Duration {
        self.gossip.borrow().members.get(&manager).map(|member| member.allowance).unwrap_or_default()
    }

    /// See [`swarm_core::dispatch::slow_interval`].
    pub(super) fn slow_interval(&self) -> Option<Duration> {
        let nodes = self.gossip.borrow().members.len() + 1;
        #[cfg(test)]
        let nodes = nodes + self.unseen_nodes;
        swarm_core::dispatch::slow_interval(nodes)
    }

    pub(super) fn is_lost_by_gossip(&self, manager: NodeId) -> bool {
        self.gossip.borrow().members.get(&manager).is_some_and(|member| !member.alive)
    }

    /// The same, plus the overload grace unless gossip has lost the manager.
    pub(super) fn session_allowance(&self, manager: NodeId) -> Duration {
        let allowance = self.allowance(manager);
        match self.is_lost_by_gossip(manager) {
            true => allowance,
            false => allowance + swarm_core::dispatch::overload_grace(self.gossip.borrow().members.len() + 1),
        }
    }
}
