//! The executor of the maintenance controller, on the real Raft group.

use super::leader::LeaderParts;
use swarm_core::maintenance::Manager;
use swarm_core::maintenance::coordinator::{Observation, Request};

pub async fn execute(parts: LeaderParts, request: Request) -> Option<Observation> {
    let raft = parts.writer.raft.log();
    match request {
        Request::Observe => {
            let managers = raft.status().await?.consensus.members.iter().map(Manager::from).collect();
            Some(Observation {
                leader: raft.identity().node,
                managers,
                report: parts.maintenance_report.borrow().clone(),
            })
        }
        Request::TransferLeadership => {
            tracing::info!("transferring leadership before this node's maintenance");
            if let Err(error) = raft.transfer_leader(None).await {
                tracing::warn!(%error, "failed to transfer leadership");
            }
            None
        }
    }
}
