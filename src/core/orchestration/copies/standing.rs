//! What each copy of a volume is to the cluster: what its node has seen, and the standing that the record gives it.
//!
//! A clone of a host has the same [`DiskId`](crate::DiskId), and the original may still be running. So the ID alone is
//! enough to distrust a copy, but never to trust one.

use crate::NodeId;
use crate::location::host_of;
use crate::model::*;
use crate::store::{Change, View};
use std::sync::Arc;

pub(super) type Located<'a> = (NodeId, &'a HeldCopy);

/// What a node has reported of one volume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen<'a> {
    Present(&'a HeldCopy),
    Absent,
    Unreadable,
    /// The store has no report, or only one from before a recovery.
    Unreported,
}

/// What a copy is in relation to the volume's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// It is on the recorded node.
    Current,
    /// It has the recorded data, or a later state of it, and may take the place of the current copy.
    Candidate,
    /// The move under way has delivered it.
    Incoming,
    /// A restore installed it and no task has used it. The restore may have been cancelled, so it displaces nothing.
    Restored,
    /// A move left it behind, or delivered it and was cancelled. The current copy has all its data.
    Old,
    /// `None` for a clone, and for a copy that was given up below feature level 4.
    GivenUp(Option<GiveUpReason>),
    /// It has only the name in common with the current copy, or has fallen behind it.
    Separate,
}

/// The node's report, unless it is from before a recovery.
pub(super) fn report(view: &View, node: NodeId) -> Option<&Arc<Disk>> {
    view.disk(node).filter(|disk| !disk.is_outdated)
}

pub fn seen<'a>(view: &'a View, node: NodeId, name: &str) -> Seen<'a> {
    match report(view, node) {
        None => Seen::Unreported,
        Some(disk) if disk.unreadable.iter().any(|other| other == name) => Seen::Unreadable,
        Some(disk) => disk.copies.get(name).map_or(Seen::Absent, Seen::Present),
    }
}

/// Whether both nodes have one address, so that at most one of them can be running.
pub(super) fn share_address(view: &View, one: NodeId, other: NodeId) -> bool {
    let address = |node: NodeId| view.node(node).and_then(|node| host_of(node));
    one == other || address(one).is_some() && address(one) == address(other)
}

/// Whether `node` reports the disk that the record names, as a host does that has joined again. Below feature level 4
/// only the address tells.
pub(super) fn has_recorded_disk(view: &View, record: &Volume, node: NodeId) -> bool {
    let has_retired = view.node(record.node).is_none_or(|holder| holder.has_left());
    match record.disk.zip(view.disk(node).and_then(|disk| disk.id)) {
        _ if node == record.node => true,
        Some((recorded, found)) => recorded == found && (has_retired || share_address(view, node, record.node)),
        None => share_address(view, node, record.node),
    }
}

/// [`Standing::GivenUp`], if the copy has that. Also for a volume that has no record.
pub(super) fn given_up(view: &View, name: &str, (node, copy): Located<'_>) -> Option<Standing> {
    let (id, stamp) = (crate::VolumeId::of(name), &copy.stamp);
    let is_chosen = |record: &Arc<Volume>| {
        record.current.as_ref().is_some_and(|current| {
            current.adopted == stamp.lineage && has_recorded_disk(view, record, node)
                || current.lineage == stamp.lineage && node == record.node
        })
    };
    if view.volume(id).is_some_and(is_chosen) {
        return None;
    }
    let disk = view.disk(node).and_then(|disk| disk.id);
    let mut recorded = view.volume(id).or(view.released_volume(id)).into_iter().flat_map(|record| &record.given_up);
    let reason = recorded.find(|it| (Some(it.disk), it.lineage) == (disk, stamp.lineage)).map(|it| it.reason);
    // A host that joins again reports as a new node what was disowned under its former one.
    let is_disowned = |(other, it): Located<'_>| it.disowned && it.stamp == *stamp && share_address(view, node, other);
    (reason.is_some() || view.copies(name).any(is_disowned)).then_some(Standing::GivenUp(reason))
}

/// Whether the stamp is that of a snapshot that no task has used. Format version 3 does not say so: there it is a first
/// generation that no sealed copy has delivered.
pub(super) fn is_from_snapshot(view: &View, name: &str, stamp: &CopyStamp) -> bool {
    let is_source = |(_, copy): Located<'_>| copy.stamp.delivered() == *stamp;
    stamp.is_restored || stamp.origin == CopyOrigin::Move && stamp.generation == 1 && !view.copies(name).any(is_source)
}

/// The standing of each copy that exists.
pub fn standings<'a>(view: &'a View, record: &'a Volume) -> impl Iterator<Item = (NodeId, &'a HeldCopy, Standing)> {
    let existing = view.copies(&record.name).filter(|(_, copy)| copy.content != CopyContent::Removed);
    existing.map(move |(node, copy)| (node, copy, standing(view, record, (node, copy))))
}

pub(super) fn standing(view: &View, record: &Volume, (node, copy): Located<'_>) -> Standing {
    if node == record.node {
        return Standing::Current;
    }
    if let Some(given_up) = given_up(view, &record.name, (node, copy)) {
        return given_up;
    }
    let (stamp, is_stale) = (&copy.stamp, record.stale.contains(&node));
    let Some(current) = &record.current else {
        return if is_stale { Standing::Old } else { Standing::Separate };
    };
    let (is_delivered, is_at_home) = (stamp.origin == CopyOrigin::Move, has_recorded_disk(view, record, node));
    // The source of a cancelled move may have been written since, and not have reported it. A descendant, such as a
    // restored copy, is from none of those moves, and counts its generations anew.
    let is_other_generation = stamp.parent != current.lineage && stamp.generation != current.generation;
    let is_cancelled = is_stale || is_other_generation && !current.cancelled.is_empty();
    match current.check(Some(stamp)) {
        Ok(_) if is_delivered && record.cutover().is_some_and(|moving| moving.to == node) => Standing::Incoming,
        // An adopted copy keeps its handover until it is used, and its host may join again before that.
        Ok(_) if is_at_home && !is_delivered => Standing::Candidate,
        Ok(_) if !is_at_home && stamp.handover.is_some() => Standing::Old,
        // A user has chosen the recorded disk's copy over all others, also those that the store did not know of then.
        Ok(_) if !is_at_home && stamp.lineage == current.adopted => Standing::Separate,
        Ok(_) if !is_at_home && stamp.parent == current.lineage && is_from_snapshot(view, &record.name, stamp) => {
            Standing::Restored
        }
        Ok(_) if is_delivered && is_cancelled && !is_sealed(view, record, current) => Standing::Old,
        Ok(_) => Standing::Candidate,
        Err(_) if is_stale || stamp.handover.is_some() || is_delivered && stamp.lineage == current.lineage => {
            Standing::Old
        }
        Err(_) => Standing::Separate,
    }
}

/// Whether the recorded disk was last seen with a copy that a move has handed over.
fn is_sealed(view: &View, record: &Volume, current: &CurrentCopy) -> bool {
    let speaks_for_it = |node: NodeId| match node == record.node {
        true => report(view, node).is_some(),
        false => view.is_node_lost(record.node) && !view.is_node_lost(node) && has_recorded_disk(view, record, node),
    };
    let mut copies = view.copies(&record.name).filter(|(node, _)| speaks_for_it(*node));
    copies.any(|(_, copy)| matches!(current.check(Some(&copy.stamp)), Err(CopyMismatch::HandedOver { .. })))
}

/// Gives up the copies of `old` that `is_meant` selects. It lists them in `new`, the record that replaces `old`, and
/// returns the changes for nodes whose disk is not known.
pub fn give_up(
    view: &View,
    old: &Volume,
    new: &mut Volume,
    reason: GiveUpReason,
    is_meant: impl Fn(NodeId, &CopyStamp) -> bool,
) -> Vec<Change> {
    let meant: Vec<Located<'_>> = view.copies(&old.name).filter(|(node, copy)| is_meant(*node, &copy.stamp)).collect();
    let existing = meant.iter().filter(|(_, copy)| copy.content != CopyContent::Removed);
    let reported = existing.filter_map(|(node, copy)| Some((view.disk(*node)?.id?, copy.stamp.lineage)));
    // The recorded copy counts although no report shows it, because its disk may return.
    let lineage = old.current.as_ref().map(|it| if it.adopted == 0 { it.lineage } else { it.adopted });
    let recorded = old.disk.zip(lineage).filter(|_| !super::is_removed(view, old));
    for (disk, lineage) in reported.chain(recorded) {
        if new.given_up.iter().all(|it| (it.disk, it.lineage) != (disk, lineage)) {
            tracing::info!(volume = old.name, %disk, lineage, ?reason, "giving up a copy of a volume");
            new.given_up.push(GivenUpCopy { disk, lineage, reason });
        }
    }
    meant.into_iter().map(|(node, copy)| disown(node, &old.name, copy)).collect()
}

/// The change that sets [`HeldCopy::disowned`].
pub fn disown(node: NodeId, name: &str, copy: &HeldCopy) -> Change {
    Change::CopyDisowned { node, name: name.to_owned(), lineage: copy.stamp.lineage }
}
