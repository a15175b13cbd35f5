//! Delivers a node's audit records to the leader.

use crate::member::MemberError;
use crate::member::ask::{ask_leader, unexpected};
use crate::node::MemberStatus;
use swarm_core::WallTime;
use swarm_core::audit_log::{self, Record};
use wire::pb::control::{reply::Reply, request::Request};
use wire::{Wire, pb};

/// Returns once the records are committed. After an error they may be delivered again: the log keeps each once.
pub async fn deliver(member: &MemberStatus, records: Vec<Record>, now: WallTime) -> Result<(), MemberError> {
    if let Some(writer) = &member.writer {
        let txn = audit_log::accept(&writer.feed.view(), member.node, records, now);
        let txn = txn.map_err(|refusal| MemberError::Refused(refusal.to_string()))?;
        return writer.submit(&txn).await.map(drop).map_err(|error| MemberError::Refused(error.to_string()));
    }
    let request = Request::Audit(pb::raft::AuditRecords { records: records.to_wire() });
    match ask_leader(&member.endpoint, &member.managers, request).await? {
        Reply::Submitted(_) => Ok(()),
        other => Err(unexpected(other)),
    }
}
