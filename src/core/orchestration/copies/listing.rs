//! The state that the list of volumes shows for a copy. Users delete by this list, so it follows [`Standing`].

use super::standing::{Standing, standing};
use super::verdict::is_newer;
use crate::NodeId;
use crate::model::{CopyMismatch, HeldCopy, Volume};
use crate::store::View;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyState {
    Current,
    /// The recorded node has an earlier state of the data.
    Outdated,
    /// The recorded node has other data.
    Replaced,
    Missing,
    Unreachable,
    /// The volume has no record.
    NotPlaced,
    /// A candidate that tasks have written to later than to the recorded copy.
    Newer,
    /// Any other candidate.
    Equal,
    Incoming,
    Restored,
    Old,
    GivenUp,
    Separate,
    /// The copy has no stamp that its node can read.
    Unknown,
}

impl CopyState {
    /// Of the copy that `node` has now, which may be ahead of its stored report. `found` is `None` without a stamp.
    pub fn of(view: &View, record: &Volume, node: NodeId, found: Option<&HeldCopy>) -> Self {
        let Some(copy) = found else { return if node == record.node { Self::Current } else { Self::Unknown } };
        match standing(view, record, (node, copy)) {
            Standing::Current => Self::on_recorded_node(record, copy),
            Standing::Candidate if is_newer(view, record, copy) => Self::Newer,
            Standing::Candidate => Self::Equal,
            Standing::Incoming => Self::Incoming,
            Standing::Restored => Self::Restored,
            Standing::Old => Self::Old,
            Standing::GivenUp(_) => Self::GivenUp,
            Standing::Separate => Self::Separate,
        }
    }

    fn on_recorded_node(record: &Volume, copy: &HeldCopy) -> Self {
        // A move seals the copy before the record follows.
        let current = record.current.as_ref().filter(|_| record.moving.is_none());
        match current.and_then(|current| current.check(Some(&copy.stamp)).err()) {
            None => Self::Current,
            Some(CopyMismatch::Older { .. } | CopyMismatch::HandedOver { .. }) => Self::Outdated,
            Some(CopyMismatch::Unrelated) => Self::Replaced,
            Some(CopyMismatch::Missing) => Self::Missing,
        }
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Current => "current",
            Self::Outdated => "outdated",
            Self::Replaced => "replaced",
            Self::Missing => "missing",
            Self::Unreachable => "unreachable",
            Self::NotPlaced => "not placed",
            Self::Newer => "newer copy",
            Self::Equal => "equal copy",
            Self::Incoming => "incoming copy",
            Self::Restored => "restored copy",
            Self::Old => "old copy",
            Self::GivenUp => "given-up copy",
            Self::Separate => "separate copy",
            Self::Unknown => "unknown",
        }
    }
}
