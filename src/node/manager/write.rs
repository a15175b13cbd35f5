//! Writes and reads of the store at any manager: writes go to the leader, reads wait until this manager
//! has everything acknowledged before.

use super::machine::{Outcome, StoreFeed};
use super::quota::{StoreFull, is_removal};
use super::raft::{Applied, ProposeError, RaftHandle};
use crate::managers::Managers;
use crate::transport::{CONTROL, Endpoint, Expect, Refusal, TransportError};
use std::net::SocketAddr;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::audit_log::Record;
use swarm_core::consensus::limits::PROPOSAL_BYTES_MAX;
use swarm_core::control;
use swarm_core::store::{Change, Conflict, Txn, View};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use wire::{Message, Wire, encode_entry, pb};

/// A write or read that finds no leader within this time says so: two elections and some.
const LEADER_WAIT: Duration = Duration::from_secs(6);
/// For one attempt at the leader.
const CALL: Duration = Duration::from_secs(5);
/// Between attempts while there is no leader.
const PAUSE: Duration = Duration::from_millis(50);

/// Why a write was not, or may not have been, done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Refused by the store; nothing changed.
    #[error(transparent)]
    Refused(#[from] Conflict),
    /// Nothing was done.
    #[error(
        "The swarm does not have a leader. It's possible that too few managers are online. Make sure more than half of the managers are online."
    )]
    NoLeader,
    /// It may have been done.
    #[error("the outcome of the write is unknown: the leader was lost (check whether it was applied before you retry)")]
    Uncertain,
    /// Too large for the log.
    #[error("the change is too large: {bytes} bytes, the limit is {limit}")]
    TooLarge { bytes: usize, limit: usize },
    /// Nothing was done.
    #[error(transparent)]
    Full(#[from] StoreFull),
    /// Nothing was done.
    #[error("the managers cannot keep up with the writes (slow disks, or a snapshot in progress); try again")]
    Overloaded,
}

/// Largest transaction: one log entry and one frame.
const TXN_BYTES_MAX: usize = 3 * 1024 * 1024;
/// A removal repeats its object with what the cluster has added to it, so it may fill the frame.
const REMOVAL_BYTES_MAX: usize = CONTROL.frame_bytes_max as usize - 1024;

/// The limit of a transaction that is no removal. Its audit records come on top, so that they make no change too large.
fn bytes_max(txn: &Txn) -> usize {
    let audit = txn.changes.iter().map(|change| match change {
        Change::Audit(records) => records.iter().map(Record::bytes).sum(),
        _ => 0,
    });
    REMOVAL_BYTES_MAX.min(TXN_BYTES_MAX + audit.sum::<usize>())
}

/// Writes and reads at this manager.
#[derive(Clone)]
pub struct Writer {
    pub raft: RaftHandle,
    pub feed: StoreFeed,
    pub endpoint: Endpoint,
    pub managers: Managers,
    /// Since when this manager has known no leader.
    pub(super) leader_lost: tokio::sync::watch::Sender<Option<std::time::SystemTime>>,
}

enum Attempt {
    Applied(Applied),
    /// At the leader; what became of it is known when it is applied here.
    Committed(u64),
    /// Nothing was done: try again, at this leader if it is known.
    Again(Option<(NodeId, SocketAddr)>),
    /// Nothing was done: try again.
    Overloaded,
    /// The leader's reason for not proposing it.
    Rejected(String),
    Uncertain,
}

impl Writer {
    /// Commits a transaction and waits until it is applied here. Returns its index.
    pub async fn submit(&self, txn: &Txn) -> Result<u64, WriteError> {
        let entry = encode_entry(txn);
        let is_removal = is_removal(txn);
        let limit = if is_removal { REMOVAL_BYTES_MAX } else { bytes_max(txn) };
        if entry.len() > limit {
            return Err(WriteError::TooLarge { bytes: entry.len(), limit });
        }
        let _reserved = self.feed.quota.admit(&self.feed.view(), txn, entry.len())?;
        let deadline = Instant::now() + LEADER_WAIT;
        loop {
            let attempt = match self.raft.leader() {
                Some((_, true)) => self.propose_here(entry.clone(), is_removal).await,
                Some((leader, false)) => self.propose_there(leader, txn).await,
                None => Attempt::Again(None),
            };
            let failure = match attempt {
                Attempt::Applied((index, result)) => return Ok(result.map(|()| index)?),
                Attempt::Committed(index) => return self.applied(index).await,
                Attempt::Uncertain => return Err(WriteError::Uncertain),
                Attempt::Rejected(reason) => return Err(Conflict::Refused(control::Refusal::NotNow(reason)).into()),
                Attempt::Overloaded => WriteError::Overloaded,
                Attempt::Again(hint) => {
                    if let Some((leader, address)) = hint {
                        self.managers.set_leader(leader, address);
                    }
                    WriteError::NoLeader
                }
            };
            if Instant::now() + PAUSE > deadline {
                return Err(failure);
            }
            sleep(PAUSE).await;
        }
    }

    /// Proposes at this manager only, as its leader: for the leader's own loops, whose writes are fenced by
    /// their term.
    pub async fn propose(&self, txn: &Txn) -> Result<u64, WriteError> {
        let entry = encode_entry(txn);
        if entry.len() > PROPOSAL_BYTES_MAX {
            return Err(WriteError::TooLarge { bytes: entry.len(), limit: PROPOSAL_BYTES_MAX });
        }
        let _reserved = self.feed.quota.admit(&self.feed.view(), txn, entry.len())?;
        let (index, result) = self.raft.propose(entry, txn.term, is_removal(txn)).await?;
        Ok(result.map(|()| index)?)
    }

    /// Commits for another manager: the index is where it finds the outcome.
    pub async fn propose_for_other(&self, txn: &Txn) -> Result<u64, ProposeError> {
        self.raft.propose(encode_entry(txn), None, is_removal(txn)).await.map(|(index, _)| index)
    }

    /// A view that has every write acknowledged anywhere before the call.
    pub async fn read(&self) -> Result<View, WriteError> {
        let deadline = Instant::now() + LEADER_WAIT;
        loop {
            if let Ok(Ok(())) = timeout_at(deadline, self.raft.read_barrier()).await {
                return Ok(self.feed.view());
            }
            if Instant::now() + PAUSE > deadline {
                return Err(WriteError::NoLeader);
            }
            sleep(PAUSE).await;
        }
    }

    async fn applied(&self, index: u64) -> Result<u64, WriteError> {
        match timeout(LEADER_WAIT, self.feed.outcome(index)).await {
            Ok(Some(Outcome::Applied)) => Ok(index),
            Ok(Some(Outcome::Refused(conflict))) => Err(conflict.into()),
            Ok(Some(Outcome::Unknown) | None) | Err(_) => Err(WriteError::Uncertain),
        }
    }

    async fn propose_here(&self, entry: Vec<u8>, is_removal: bool) -> Attempt {
        match self.raft.propose(entry, None, is_removal).await {
            Ok(applied) => Attempt::Applied(applied),
            Err(ProposeError::NotDone) => Attempt::Again(None),
            Err(ProposeError::Overloaded) => Attempt::Overloaded,
            Err(ProposeError::Uncertain) => Attempt::Uncertain,
        }
    }

    async fn propose_there(&self, leader: NodeId, txn: &Txn) -> Attempt {
        let Some(address) = self.managers.address(leader) else { return Attempt::Again(None) };
        let request = pb::control::Request { request: Some(pb::control::request::Request::Submit(txn.to_wire())) };
        // A leader that died answers nothing. Another one's election tells before the deadline of the call does.
        let mut leadership = self.raft.leadership();
        let replaced = leadership.wait_for(|state| state.leader.is_some_and(|other| other != leader));
        let call = tokio::select! {
            call = self.endpoint.call(address, Expect::Node(leader), &CONTROL, request.encode_to_vec(), CALL) => call,
            // The raft task ended, or someone else leads: either way nobody will answer.
            _ = replaced => return Attempt::Uncertain,
        };
        let reply = match call {
            Ok(reply) => reply,
            Err(error) if not_carried_out(&error) => return Attempt::Again(None),
            Err(error) => {
                tracing::debug!(%error, "no response to a write forwarded to the leader");
                return Attempt::Uncertain;
            }
        };
        match pb::control::Reply::decode(reply).ok().and_then(|reply| reply.reply) {
            Some(pb::control::reply::Reply::Submitted(submitted)) => Attempt::Committed(submitted.index),
            Some(pb::control::reply::Reply::Failure(failure)) => {
                let kind = failure.kind();
                let hint = failure.leader.and_then(|leader| {
                    Some((NodeId::from_wire(leader.node).ok()?, SocketAddr::from_wire(leader.addr).ok()?))
                });
                match kind {
                    // Sent as this kind because older managers retry only that.
                    pb::control::FailureKind::NoLeader if failure.message == WriteError::Overloaded.to_string() => {
                        Attempt::Overloaded
                    }
                    pb::control::FailureKind::NotLeader | pb::control::FailureKind::NoLeader => Attempt::Again(hint),
                    pb::control::FailureKind::Invalid => Attempt::Rejected(failure.message),
                    _ => Attempt::Uncertain,
                }
            }
            Some(_) | None => Attempt::Uncertain,
        }
    }
}

impl From<ProposeError> for WriteError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotDone => Self::NoLeader,
            ProposeError::Overloaded => Self::Overloaded,
            ProposeError::Uncertain => Self::Uncertain,
        }
    }
}

/// The request never reached a handler.
fn not_carried_out(error: &TransportError) -> bool {
    match error {
        TransportError::Lost { .. } | TransportError::Deadline { .. } | TransportError::EndedEarly { .. } => false,
        TransportError::Refused { refusal, .. } => *refusal != Refusal::Abandoned,
        _other => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_core::audit_log::BATCH_MAX;

    #[test]
    fn the_largest_audit_records_leave_a_change_its_whole_limit() {
        let long = || "x".repeat(1000);
        let user = swarm_core::audit_log::User { name: long(), login: long(), ..Default::default() };
        let (node, object, stack, detail, fields) = (long(), long(), long(), long(), vec!["x".repeat(100); 20]);
        let record = Record { user, node, object, stack, detail, fields, ..Record::default() }.sanitized();
        let txn = Txn { changes: vec![Change::Audit(vec![record; BATCH_MAX + 2])], ..Txn::default() };
        assert_eq!(bytes_max(&Txn::default()), TXN_BYTES_MAX);
        assert!(bytes_max(&txn) >= TXN_BYTES_MAX + encode_entry(&txn).len());
    }
}
