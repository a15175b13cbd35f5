//! Drives the active maintenance run by [`decide`], against the real Raft group.

use super::leader::LeaderParts;
use swarm_core::maintenance::{Decision, Manager, Observed, POLL_INTERVAL, active, decide};
use swarm_core::store::Txn;
use tokio::time::sleep;

/// Runs until the term ends.
pub async fn run(term: u64, parts: LeaderParts) {
    let (writer, mut views) = (&parts.writer, parts.writer.feed.views.clone());
    let leader = writer.raft.log().identity().node;
    while views.wait_for(|view| active(view).is_some()).await.is_ok() {
        let Some(status) = writer.raft.log().status().await else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        let managers: Vec<Manager> = status.consensus.members.iter().map(Manager::from).collect();
        let report = parts.maintenance_report.borrow().clone();
        let observed = Observed { leader, managers: &managers, report: report.as_ref() };
        match decide(&writer.feed.view(), observed, parts.clock.wall()) {
            Decision::Wait => {}
            Decision::Write(txn) => match writer.propose(&Txn { term: Some(term), ..txn }).await {
                Ok(_) => continue,
                Err(error) => tracing::debug!(%error, "failed to commit the progress of a maintenance run"),
            },
            Decision::TransferLeadership => {
                tracing::info!(term, "transferring leadership before this node's maintenance");
                if let Err(error) = writer.raft.log().transfer_leader(None).await {
                    tracing::warn!(%error, "failed to transfer leadership");
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
