//! Runs the leader's membership loop, [`Membership`], against the real Raft group.

use super::leader::LeaderParts;
use super::raft::RaftHandle;
use std::collections::BTreeMap;
use swarm_core::NodeId;
use swarm_core::consensus::Change;
use swarm_core::leader::Membership;
use swarm_core::managers::RoleChange;
use swarm_core::model::NodeRole;
use swarm_core::store::View;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

/// Runs until the term ends.
pub async fn run(term: u64, parts: LeaderParts) {
    let writer = &parts.writer;
    let mut membership = Membership::default();
    // Dropping this future aborts the tasks.
    let mut tasks: JoinSet<Change> = JoinSet::new();
    let mut by_member: BTreeMap<u64, AbortHandle> = BTreeMap::new();
    loop {
        let status = writer.raft.log().status().await;
        let members = status.map(|status| status.consensus.members).unwrap_or_default();
        let view = writer.feed.view();
        let plan = membership.poll(&view, &members, term, parts.clock.mono(), parts.clock.wall());
        for member in members {
            let Some(change) = plan.start.iter().find(|change| change.raft_id() == member.raft_id) else { continue };
            let task = tasks.spawn(apply(writer.raft.clone(), *change, member.node, term));
            if let Some(superseded) = by_member.insert(member.raft_id, task) {
                superseded.abort();
            }
        }
        if let Some(txn) = plan.write {
            match (writer.propose(&txn).await, plan.role_change) {
                (Ok(_), Some(change)) => log_role_change(&view, change),
                // Of the other writes, only a rotation step has a precondition.
                (Ok(_), None) if txn.preconditions.is_empty() => {}
                (Ok(_), None) => tracing::info!(term, "key rotation advanced to its next step"),
                (Err(error), _) => tracing::debug!(%error, "failed to commit the managers' status or a key rotation"),
            }
        }
        sleep(Membership::POLL_INTERVAL).await;
        while let Some(ended) = tasks.try_join_next() {
            match ended {
                Ok(change) => membership.finished(change),
                Err(error) if error.is_cancelled() => {}
                Err(error) => return tracing::error!(%error, term, "Raft membership change failed"),
            }
        }
        by_member.retain(|_, task| !task.is_finished());
    }
}

fn log_role_change(view: &View, change: RoleChange) {
    let (node, reason) = (change.node, change.describe(view));
    match change.role() {
        NodeRole::Manager => tracing::info!(%node, reason, "promoted a node to manager"),
        NodeRole::Worker => tracing::info!(%node, reason, "demoted a manager"),
    }
}

async fn apply(raft: RaftHandle, change: Change, node: NodeId, term: u64) -> Change {
    let (result, is_manager) = match change {
        Change::AddLearner { raft_id, node } => (raft.add_learner(raft_id, node).await, true),
        Change::Promote { raft_id } => (raft.promote(raft_id).await, true),
        Change::Remove { raft_id } => (raft.remove(raft_id).await, false),
    };
    match result {
        Ok(()) => tracing::info!(%node, raft_id = change.raft_id(), is_manager, term, "Raft membership changed"),
        Err(reason) => tracing::debug!(%node, reason, "Raft membership change is still pending"),
    }
    change
}
