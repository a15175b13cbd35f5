//! Announces a clean stop of the daemon, so that the leader keeps the node's tasks while traffic leaves at once.

use super::Member;
use crate::agent::session::Restart;
use std::time::Duration;
use swarm_core::membership::Absence;

/// For the leader to commit the announcement; an election fits. The allowance for slow links is added.
const COMMIT: Duration = Duration::from_secs(2);
/// The data path stays up this long after the goodbye, until the other nodes have stopped sending new connections.
const DRAIN: Duration = Duration::from_millis(300);

impl Member {
    /// To be called before [`Member::stop`] when the daemon stops but the node stays in the cluster.
    pub async fn announce_restart(&self) {
        // Managers remember this even without a quorum, and pass it to whichever of them leads next.
        self.gossip.handle().set_absence(Some(Absence::Restarting)).await;
        if !self.vault.is_locked() {
            let allowance = self.managers.leader().map(|(leader, _)| self.session.allowance(leader));
            match self.session.announce_restart(COMMIT + allowance.unwrap_or_default()).await {
                Restart::Committed => {}
                Restart::NotRequested | Restart::Requested => tracing::warn!("no leader confirmed this node's restart"),
            }
        }
        self.gossip.leave().await;
        if self.gossip_view.borrow().members.values().any(|member| member.alive) {
            tokio::time::sleep(DRAIN).await;
        }
    }
}
