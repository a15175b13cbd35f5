//! Writes what nodes report about their volumes, as differences from the stored reports.

use crate::model::{COPIES_MAX, Copies, CopyContent, HeldCopy};
use crate::store::{Change, View};
use crate::{NodeId, feature};

/// As Docker's limit.
const NAME_BYTES_MAX: usize = 255;
const MOVE_ID_BYTES_MAX: usize = 64;
/// An upper estimate of a copy's size in a Raft log entry, without its name.
const COPY_BYTES: usize = 150;
/// No further report is added to a transaction that has this many bytes of them.
pub(super) const BYTES_PER_TXN: usize = 256 * 1024;

/// The report within the limits that a node of ours keeps anyway.
pub(super) fn bounded(copies: Copies) -> Copies {
    let fits = |(name, copy): &(String, HeldCopy)| {
        let handover = copy.stamp.handover.as_ref();
        name.len() <= NAME_BYTES_MAX && handover.is_none_or(|handover| handover.move_id.len() <= MOVE_ID_BYTES_MAX)
    };
    copies.into_iter().filter(fits).take(COPIES_MAX).collect()
}

/// The change that stores `reported`, and its size. `None` if the store has it.
pub(super) fn change(view: &View, node: NodeId, reported: &Copies) -> Option<(Change, usize)> {
    if feature::level(view) < 3 {
        return None;
    }
    let disk = view.disk(node);
    let stored = |name: &str| disk.and_then(|disk| disk.copies.get(name));
    // A removal matters only to a record.
    let matters =
        |name: &str, copy: &HeldCopy| copy.content != CopyContent::Removed || view.volume_by_name(name).is_some();
    let differs = |(name, copy): &(&String, &HeldCopy)| {
        matters(name, copy) && stored(name).is_none_or(|old| (&old.stamp, old.content) != (&copy.stamp, copy.content))
    };
    let changed: Copies = reported.iter().filter(differs).map(|(name, copy)| (name.clone(), copy.clone())).collect();
    let names = disk.into_iter().flat_map(|disk| disk.copies.keys());
    let gone: Vec<String> =
        names.filter(|name| !reported.get(*name).is_some_and(|copy| matters(name, copy))).cloned().collect();
    let bytes: usize = changed.keys().chain(&gone).map(|name| name.len() + COPY_BYTES).sum();
    (bytes > 0 || disk.is_none_or(|disk| disk.is_outdated))
        .then_some((Change::NodeVolumes { node, changed, gone }, bytes))
}
