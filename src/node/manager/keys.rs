//! The leader's part in changing the cluster's keys, each step in its time: those of gossip, which begin where a node
//! goes, and the certificate authority, where a person asks for another.

use super::leader::LeaderParts;
use swarm_core::store::{Txn, View};
use swarm_core::trust::{continue_ca_rotation, continue_gossip_rotation};

/// Takes the next step if it is due.
pub async fn go_on(term: u64, parts: &LeaderParts, view: &View) {
    let wall = parts.clock.wall();
    // Both change the same object: one at a time.
    let (what, step) = match continue_ca_rotation(view) {
        Some(step) => ("CA", Some(step)),
        None => ("gossip keys", continue_gossip_rotation(view, wall)),
    };
    let Some((precondition, change)) = step else { return };
    let txn = Txn { term: Some(term), wall, preconditions: vec![precondition], changes: vec![change] };
    match parts.writer.propose(&txn).await {
        Ok(_) => tracing::info!(term, rotating = what, "key rotation advanced to its next step"),
        Err(error) => tracing::debug!(%error, rotating = what, "failed to advance the key rotation; will retry"),
    }
}
