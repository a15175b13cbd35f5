//! What consensus puts on disk and between managers, as protobuf. Opaque to storage and transport.
//!
//! The schema is `proto/consensus.proto`. Fields this version does not know are skipped.

use super::members::Members;
use crate::ids::NodeId;
use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use protobuf::Message as _;
use raft::eraftpb::{ConfState, Entry, HardState, Message};

#[rustfmt::skip]
#[path = "generated/swarm.consensus.rs"]
mod pb;

/// Bytes that are not what they should be.
#[derive(Debug, thiserror::Error)]
#[error("cannot decode {what}")]
pub struct CodecError {
    what: &'static str,
    #[source]
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

impl CodecError {
    fn missing(what: &'static str) -> Self {
        Self { what, source: None }
    }
}

fn bad<E: std::error::Error + Send + Sync + 'static>(what: &'static str) -> impl FnOnce(E) -> CodecError {
    move |source| CodecError { what, source: Some(Box::new(source)) }
}

fn encode(message: &impl prost::Message) -> Bytes {
    message.encode_to_vec().into()
}

/// Appends one of raft-rs's messages to `bytes`.
fn append(mut bytes: Vec<u8>, message: &impl protobuf::Message) -> Bytes {
    bytes.reserve_exact(message.compute_size() as usize);
    let mut stream = protobuf::CodedOutputStream::vec(&mut bytes);
    let done = message.write_to_with_cached_sizes(&mut stream).and_then(|()| stream.flush());
    assert!(done.is_ok(), "writing protobuf into memory failed: {done:?}");
    drop(stream);
    bytes.into()
}

/// What travels between two managers.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Frame {
    /// A message of raft.
    Raft(Box<Message>),
    /// The receiver, known by this raft id, is no member any more.
    Removed(u64),
    /// The sender, known by this raft id, hears no leader: is it still a member?
    Asks(u64),
    /// The sender, known by this raft id, was removed by the entry at this index and term, which is committed.
    Left { raft_id: u64, index: u64, term: u64 },
}

/// Writes `Frame.raft` in place: the message can hold a snapshot, which would otherwise be copied once more.
pub(super) fn encode_frame(message: &Message) -> Bytes {
    let mut header = Vec::new();
    encode_key(1, WireType::LengthDelimited, &mut header);
    encode_varint(message.compute_size().into(), &mut header);
    append(header, message)
}

pub(super) fn encode_removed(raft_id: u64) -> Bytes {
    encode(&pb::Frame { removed: Some(raft_id), ..pb::Frame::default() })
}

pub(super) fn encode_asks(raft_id: u64) -> Bytes {
    encode(&pb::Frame { asks: Some(raft_id), ..pb::Frame::default() })
}

/// What is left of a message whose sender may not be believed: the question whether it still is a member. `None`: it
/// does not parse, or its sender tells instead of asking.
#[must_use]
pub fn as_question(message: &Bytes) -> Option<Bytes> {
    match decode_frame(message).ok()? {
        Frame::Raft(message) => Some(encode_asks(message.from)),
        Frame::Asks(raft_id) | Frame::Left { raft_id, .. } => Some(encode_asks(raft_id)),
        Frame::Removed(_) => None,
    }
}

pub(super) fn encode_left(raft_id: u64, index: u64, term: u64) -> Bytes {
    encode(&pb::Frame { left: Some(pb::Left { raft_id, index, term }), ..pb::Frame::default() })
}

pub(super) fn decode_frame(bytes: &Bytes) -> Result<Frame, CodecError> {
    const WHAT: &str = "manager-to-manager message";
    let frame = pb::Frame::decode(bytes.clone()).map_err(bad(WHAT))?;
    match (frame.raft, frame.removed, frame.asks, frame.left) {
        (Some(raft), None, None, None) => {
            Ok(Frame::Raft(Box::new(Message::parse_from_carllerche_bytes(&raft).map_err(bad("raft message"))?)))
        }
        (None, Some(raft_id), None, None) => Ok(Frame::Removed(raft_id)),
        (None, None, Some(raft_id), None) => Ok(Frame::Asks(raft_id)),
        (None, None, None, Some(pb::Left { raft_id, index, term })) => Ok(Frame::Left { raft_id, index, term }),
        _ => Err(CodecError::missing(WHAT)),
    }
}

pub(super) fn encode_entry(entry: &Entry) -> Bytes {
    append(Vec::new(), entry)
}

pub(super) fn decode_entry(bytes: &Bytes) -> Result<Entry, CodecError> {
    Entry::parse_from_carllerche_bytes(bytes).map_err(bad("Raft log entry"))
}

/// The kinds of eraftpb.proto: normal, ConfChange, ConfChangeV2.
const KNOWN_ENTRY_KINDS: u64 = 3;

/// Whether what could not be read is an entry of a later version's kind: its index and kind.
pub(super) fn unknown_entry(bytes: &Bytes) -> Option<(u64, u64)> {
    let pb::EntryHeader { kind, index } = pb::EntryHeader::decode(bytes.clone()).ok()?;
    (kind >= KNOWN_ENTRY_KINDS).then_some((index, kind))
}

/// The same for the entries of a raft message, given the bytes of the frame around it.
pub(super) fn unknown_entry_in_frame(frame: &Bytes) -> Option<(u64, u64)> {
    let message = pb::Frame::decode(frame.clone()).ok()?.raft?;
    pb::MessageEntries::decode(message).ok()?.entries.iter().find_map(unknown_entry)
}

/// The kind of a membership change that raft's own parser refuses because it does not know it.
pub(super) fn unknown_change(bytes: &Bytes) -> Option<u64> {
    pb::ConfChangeHeader::decode(bytes.clone()).ok().map(|change| change.kind).filter(|kind| *kind >= KNOWN_ENTRY_KINDS)
}

fn members_to_pb(members: &Members) -> pb::Members {
    let member = |(raft_id, node): (u64, NodeId)| pb::Member { raft_id, node: node.to_bytes().to_vec().into() };
    pb::Members { member: members.iter().map(member).collect(), removed: members.removed().collect() }
}

fn members_from_pb(encoded: pb::Members) -> Result<Members, CodecError> {
    let mut members = Members::default();
    encoded.removed.into_iter().for_each(|raft_id| members.note_removed(raft_id));
    for pb::Member { raft_id, node } in encoded.member {
        members.insert(raft_id, NodeId::from_bytes(&node).ok_or_else(|| CodecError::missing("Raft member"))?);
    }
    Ok(members)
}

/// Where a snapshot stands and who the members were there.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Meta {
    pub index: u64,
    pub term: u64,
    pub conf_state: ConfState,
    pub members: Members,
}

pub(super) fn encode_meta(meta: &Meta) -> Bytes {
    let (conf_state, members) = (append(Vec::new(), &meta.conf_state), members_to_pb(&meta.members));
    encode(&pb::Meta { index: meta.index, term: meta.term, conf_state, members })
}

pub(super) fn decode_meta(bytes: &Bytes) -> Result<Meta, CodecError> {
    let meta = pb::Meta::decode(bytes.clone()).map_err(bad("Raft snapshot metadata"))?;
    let conf_state = ConfState::parse_from_carllerche_bytes(&meta.conf_state).map_err(bad("Raft voter list"))?;
    Ok(Meta { index: meta.index, term: meta.term, conf_state, members: members_from_pb(meta.members)? })
}

pub(super) fn encode_transfer(members: &Members, state: &Bytes) -> Bytes {
    encode(&pb::Transfer { members: members_to_pb(members), state: state.clone() })
}

/// Members and state machine bytes of a snapshot that was sent.
pub(super) fn decode_transfer(bytes: &Bytes) -> Result<(Members, Bytes), CodecError> {
    let transfer = pb::Transfer::decode(bytes.clone()).map_err(bad("snapshot"))?;
    Ok((members_from_pb(transfer.members)?, transfer.state))
}

pub(super) fn encode_hard(hard: &HardState) -> Bytes {
    encode(&pb::Hard { term: hard.term, vote: hard.vote, commit: hard.commit })
}

pub(super) fn decode_hard(bytes: &Bytes) -> Result<HardState, CodecError> {
    let pb::Hard { term, vote, commit } = pb::Hard::decode(bytes.clone()).map_err(bad("Raft hard state"))?;
    Ok(HardState { term, vote, commit, ..HardState::default() })
}

pub(super) fn encode_floor(index: u64, term: u64) -> Bytes {
    encode(&pb::Floor { index, term })
}

/// Index and term of the last entry cut from the log.
pub(super) fn decode_floor(bytes: &Bytes) -> Result<(u64, u64), CodecError> {
    let floor = pb::Floor::decode(bytes.clone()).map_err(bad("Raft log compaction point"))?;
    Ok((floor.index, floor.term))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use protobuf::{CodedOutputStream, ProtobufResult};

    /// Writes fields by hand, independently of the generated code.
    fn write(fill: impl FnOnce(&mut CodedOutputStream<'_>) -> ProtobufResult<()>) -> Bytes {
        let mut bytes = Vec::new();
        let mut stream = CodedOutputStream::vec(&mut bytes);
        fill(&mut stream).and_then(|()| stream.flush()).unwrap();
        drop(stream);
        bytes.into()
    }

    fn members() -> Members {
        let mut members = Members::default();
        members.insert(7, NodeId(1));
        members.insert(9, NodeId(u128::MAX));
        members.note_removed(3);
        members
    }

    #[test]
    fn a_snapshots_description_and_transfer_survive_a_round_trip() {
        let meta = Meta { index: 12, term: 3, conf_state: ConfState::from((vec![7], vec![9])), members: members() };
        assert_eq!(decode_meta(&encode_meta(&meta)).unwrap(), meta);
        let state = Bytes::from_static(b"state");
        assert_eq!(decode_transfer(&encode_transfer(&members(), &state)).unwrap(), (members(), state));
        assert_eq!(decode_floor(&encode_floor(4, 2)).unwrap(), (4, 2));
    }

    #[test]
    fn the_bytes_are_those_of_format_version_1() {
        let first = [&[0x0a, 20, 0x08, 7, 0x12, 16][..], &[0; 15], &[1]].concat();
        let list = [&first[..], &[0x0a, 20, 0x08, 9, 0x12, 16], &[0xff; 16], &[0x10, 3]].concat();
        let meta = Meta { index: 12, term: 0, conf_state: ConfState::default(), members: members() };
        assert_eq!(encode_meta(&meta), [&[0x08, 12, 0x10, 0, 0x1a, 0, 0x22, 46][..], &list].concat());
        assert_eq!(encode_transfer(&members(), &"s".into()), [&[0x0a, 46][..], &list, &[0x12, 1, b's']].concat());
        assert_eq!(encode_hard(&HardState { term: 4, ..Default::default() }), [0x08, 4, 0x10, 0, 0x18, 0][..]);
        assert_eq!(encode_floor(0, 2), [0x08, 0, 0x10, 2][..]);
        assert_eq!(encode_frame(&Message { to: 1, ..Default::default() }), [0x0a, 2, 0x10, 1][..]);
        assert_eq!(encode_removed(7), [0x10, 7][..]);
        assert_eq!(encode_asks(7), [0x18, 7][..]);
        assert_eq!(encode_left(7, 5, 0), [0x22, 6, 0x08, 7, 0x10, 5, 0x18, 0][..]);
    }

    #[test]
    fn an_entry_kind_of_a_later_version_is_named() {
        let later = write(|out| {
            out.write_uint64(1, 9)?;
            out.write_uint64(2, 1)?;
            out.write_uint64(3, 5)
        });
        assert!(decode_entry(&later).is_err());
        assert_eq!(unknown_entry(&later), Some((5, 9)));
        let message = write(|out| out.write_bytes(7, &later));
        let frame = write(|out| out.write_bytes(1, &message));
        assert!(decode_frame(&frame).is_err());
        assert_eq!(unknown_entry_in_frame(&frame), Some((5, 9)));
        assert_eq!(unknown_entry(&encode_entry(&Entry { index: 5, ..Default::default() })), None);
        assert_eq!(unknown_change(&write(|out| out.write_uint64(2, 4))), Some(4));
    }

    #[test]
    fn of_a_message_that_is_not_believed_a_question_is_left() {
        let raft = encode_frame(&Message { from: 7, to: 1, term: 9, ..Default::default() });
        for message in [raft, encode_asks(7), encode_left(7, 5, 2)] {
            assert!(matches!(decode_frame(&as_question(&message).unwrap()), Ok(Frame::Asks(7))));
        }
        assert_eq!(as_question(&encode_removed(1)), None);
        assert_eq!(as_question(&Bytes::from_static(b"?")), None);
    }

    #[test]
    fn fields_of_a_later_version_are_skipped() {
        let mut bytes = encode_hard(&HardState { term: 4, vote: 7, commit: 2, ..Default::default() }).to_vec();
        bytes.extend_from_slice(&write(|out| out.write_string(99, "later")));
        let hard = decode_hard(&bytes.into()).unwrap();
        assert_eq!((hard.term, hard.vote, hard.commit), (4, 7, 2));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_are_refused_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let bytes = Bytes::from(bytes);
            let _ = decode_frame(&bytes);
            let _ = decode_meta(&bytes);
            let _ = decode_transfer(&bytes);
            let _ = decode_entry(&bytes);
            let _ = decode_hard(&bytes);
            let _ = decode_floor(&bytes);
            let _ = unknown_entry_in_frame(&bytes);
        }
    }
}
