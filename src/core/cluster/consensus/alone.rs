//! A group that lost its majority for good goes on as a group of one.
//!
//! The member that stays takes over its whole log, as if it had won an election with it: what a majority acknowledged
//! may be in its last entries, and it can't know which. The others are noted as removed. They learn it when they speak
//! to it again, under the raft id it keeps, even when they are a majority among themselves.

use super::codec::{self, Meta};
use super::io::{Apply, Persist, Recovered, StoredSnapshot};
use super::machine::{Config, ConsensusError, load};
use super::members::Members;
use bytes::Bytes;
use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfState, EntryType, HardState};

/// What the member that stays has.
#[derive(Debug)]
pub struct Inheritance {
    /// The state machine's part, in order.
    pub apply: Vec<Apply>,
    /// Where the new group begins: one entry and one term after the old one.
    pub index: u64,
    pub term: u64,
    raft_id: u64,
    members: Members,
}

/// Reads what storage held of the member that `config` names. Its seed is of no use here.
pub fn inherit(recovered: &Recovered, config: Config) -> Result<Inheritance, ConsensusError> {
    let (_, meta, _) = load(recovered, &config)?;
    let snapshot = recovered.snapshot.as_ref().ok_or(ConsensusError::Empty)?;
    let mut apply = vec![Apply::Restore { index: meta.index, term: meta.term, state: snapshot.state.clone() }];
    let mut others: Vec<u64> = meta.members.removed().chain(meta.members.iter().map(|(id, _)| id)).collect();
    let (mut index, mut term) = (meta.index, meta.term);
    for record in recovered.entries.iter().filter(|record| record.index > meta.index) {
        let entry = codec::decode_entry(&record.bytes)?;
        (index, term) = (entry.index, entry.term);
        match entry.get_entry_type() {
            EntryType::EntryNormal if entry.data.is_empty() => {}
            EntryType::EntryNormal => apply.push(Apply::Entry { index, term, data: entry.data, reply_to: None }),
            EntryType::EntryConfChangeV2 => {
                return Err(ConsensusError::UnknownEntry { index, kind: EntryType::EntryConfChangeV2 as u64 });
            }
            EntryType::EntryConfChange => {
                let damaged = |_| ConsensusError::Corrupt(format!("invalid Raft membership change at index {index}"));
                others.push(ConfChange::parse_from_carllerche_bytes(&entry.data).map_err(damaged)?.node_id);
            }
        }
    }
    let hard = codec::decode_hard(&recovered.hard_state)?;
    let mut members = Members::default();
    members.insert(config.raft_id, config.node);
    others.into_iter().filter(|id| *id != config.raft_id).for_each(|id| members.note_removed(id));
    Ok(Inheritance { apply, index: index + 1, term: term.max(hard.term) + 1, raft_id: config.raft_id, members })
}

impl Inheritance {
    /// The state on disk of the group of one, whose state machine is `state` at [`Inheritance::index`].
    pub fn found(self, state: Bytes) -> Persist {
        let Self { index, term, raft_id, members, .. } = self;
        begin(index, term, raft_id, members, state)
    }
}

/// A group of the one member `raft_id` that has no history before the snapshot at `index`.
pub(super) fn begin(index: u64, term: u64, raft_id: u64, members: Members, state: Bytes) -> Persist {
    let meta = Meta { index, term, conf_state: ConfState::from((vec![raft_id], vec![])), members };
    let hard = HardState { term, commit: index, ..Default::default() };
    let floor = codec::encode_floor(index, term);
    Persist {
        number: 0,
        hard_state: codec::encode_hard(&hard),
        snapshot: Some(StoredSnapshot { index, meta: codec::encode_meta(&meta), state, floor }),
        append: Vec::new(),
    }
}
