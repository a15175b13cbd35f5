//! The state that the list of volumes shows for a copy. Users delete by this list, so it follows [`Standing`].

use super::standing::{Standing, standing};
use super::verdict::is_newer;
use crate::NodeId;
use crate::model::{CopyMismatch, HeldCopy, Volume};
use crate::store::View;
use swarm_model::model::CopyState;

/// Of the copy that `node` has now, which may be ahead of its stored report. `found` is `None` without a stamp.
pub fn listed_state(view: &View, record: &Volume, node: NodeId, found: Option<&HeldCopy>) -> CopyState {
    let Some(copy) = found else { return if node == record.node { CopyState::Current } else { CopyState::Unknown } };
    match standing(view, record, (node, copy)) {
        Standing::Current => on_recorded_node(record, copy),
        Standing::Candidate if is_newer(view, record, copy) => CopyState::Newer,
        Standing::Candidate => CopyState::Equal,
        Standing::Incoming => CopyState::Incoming,
        Standing::Restored => CopyState::Restored,
        Standing::Old => CopyState::Old,
        Standing::GivenUp(_) => CopyState::GivenUp,
        Standing::Separate => CopyState::Separate,
    }
}

fn on_recorded_node(record: &Volume, copy: &HeldCopy) -> CopyState {
    // A move seals the copy before the record follows.
    let current = record.current.as_ref().filter(|_| record.moving.is_none());
    match current.and_then(|current| current.check(Some(&copy.stamp)).err()) {
        None => CopyState::Current,
        Some(CopyMismatch::Older { .. } | CopyMismatch::HandedOver { .. }) => CopyState::Outdated,
        Some(CopyMismatch::Unrelated) => CopyState::Replaced,
        Some(CopyMismatch::Missing) => CopyState::Missing,
    }
}
