//! Runs the leader's membership loop, [`Membership`], against the real Raft group.

use super::leader::LeaderParts;
use super::raft::RaftHandle;
use std::collections::BTreeMap;
use swarm_core::NodeId;
use swarm_core::consensus::Change;
use swarm_core::leader::Membership;
use swarm_core::model::RaftMember;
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
        let members = writer.raft.members().await;
        let members: Vec<(NodeId, RaftMember)> =
            members.iter().map(|m| (m.node, RaftMember { raft_id: m.raft_id, voter: m.voter })).collect();
        let plan = membership.poll(&writer.feed.view(), &members, term, parts.clock.wall());
        for (node, member) in members {
            let Some(change) = plan.start.iter().find(|change| change.raft_id() == member.raft_id) else { continue };
            let task = tasks.spawn(apply(writer.raft.clone(), *change, node, term));
            if let Some(superseded) = by_member.insert(member.raft_id, task) {
                superseded.abort();
            }
        }
        if let Some(txn) = plan.write {
            // Only a rotation step has a precondition.
            match writer.propose(&txn).await {
                Ok(_) if txn.preconditions.is_empty() => {}
                Ok(_) => tracing::info!(term, "key rotation advanced to its next step"),
                Err(error) => tracing::debug!(%error, "failed to commit the managers' status or a key rotation"),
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
