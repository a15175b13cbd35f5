//! The audit log: who did what, and when. (`crate::audit` is unrelated: it checks the store's invariants in tests.)
//!
//! The [`Log`] is replicated with the store, but its records are not objects: they cause no events, no reconciliation
//! and no use of the quota. A change to the store carries its records in the same transaction, so neither exists
//! without the other. Every other record waits in its node's [`Backlog`] until the leader has committed it. Rejected
//! requests pass a [`Limiter`] first.

mod backlog;
mod limiter;
mod log;
mod record;

pub use backlog::Backlog;
pub use limiter::{FOLD_INTERVAL, Limiter};
pub use log::Log;
pub use record::{Class, Outcome, Record, User, UserKind};

use crate::model::NodeRole;
use crate::spec::Refusal;
use crate::store::{Change, Txn, View};
use crate::{NodeId, WallTime, feature};

/// Records in one transaction.
pub const BATCH_MAX: usize = 256;

/// The transaction that appends the `records` which `sender` delivered.
///
/// A node speaks only for itself, and a worker cannot displace the records of changes to the cluster.
pub fn accept(view: &View, sender: NodeId, records: Vec<Record>, now: WallTime) -> Result<Txn, Refusal> {
    feature::require(view, "the audit log")?;
    let node = view.node(sender).ok_or_else(|| Refusal::Forbidden("this node is not part of the swarm".to_owned()))?;
    if records.len() > BATCH_MAX {
        return Err(Refusal::Invalid(format!(
            "{} audit records in one request; the limit is {BATCH_MAX}",
            records.len()
        )));
    }
    let records = records.into_iter().map(|record| {
        let is_claimed = record.class == Class::Cluster && node.spec.role != NodeRole::Manager;
        let class = if is_claimed { Class::Host } else { record.class };
        Record { class, node: node.display_name(), ..record }.sanitized()
    });
    Ok(Txn { wall: now, changes: vec![Change::Audit(records.collect())], ..Txn::default() })
}

/// The record of a node that leaves, which the leader writes because the node can no longer deliver one.
pub fn departure(view: &View, node: NodeId, key: u64, now: WallTime) -> Option<Change> {
    let name = view.node_name(node);
    let record = Record {
        key,
        time: now,
        user: User { kind: UserKind::Node, name: name.clone(), login: String::new() },
        node: name.clone(),
        action: "node.leave".to_owned(),
        object: name,
        count: 1,
        ..Record::default()
    };
    feature::active(view).then(|| Change::Audit(vec![record.sanitized()]))
}

#[cfg(test)]
mod tests;
