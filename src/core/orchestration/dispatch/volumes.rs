//! Writes what nodes report about their volumes, as differences from the stored reports.

use super::{Dispatch, SessionId};
use crate::model::{COPIES_MAX, Copies, CopyContent, HeldCopy, VolumeScan};
use crate::store::{Change, View};
use crate::{NodeId, VolumeId};

/// As Docker's limit.
const NAME_BYTES_MAX: usize = 255;
const MOVE_ID_BYTES_MAX: usize = 64;
/// An upper estimate of a copy's size in a Raft log entry, without its name.
const COPY_BYTES: usize = 150;
/// No further report is added to a transaction that has this many bytes of them.
pub(super) const BYTES_PER_TXN: usize = 256 * 1024;

impl Dispatch {
    pub(super) fn scanned(&mut self, session: SessionId, scan: VolumeScan) {
        if let Some(open) = self.sessions.get_mut(&session) {
            open.volumes = Some(bounded(scan));
            self.dirty.insert(open.node);
        }
    }
}

/// The report within the limits that a node of ours keeps anyway.
fn bounded(VolumeScan { copies, unreadable, disk }: VolumeScan) -> VolumeScan {
    let fits = |(name, copy): &(String, HeldCopy)| {
        let handover = copy.stamp.handover.as_ref();
        name.len() <= NAME_BYTES_MAX && handover.is_none_or(|handover| handover.move_id.len() <= MOVE_ID_BYTES_MAX)
    };
    VolumeScan {
        copies: copies.into_iter().filter(fits).take(COPIES_MAX).collect(),
        unreadable: unreadable.into_iter().filter(|name| name.len() <= NAME_BYTES_MAX).take(COPIES_MAX).collect(),
        disk,
    }
}

/// The changes that store `scan`, and their size. `None` if the store has it.
pub(super) fn changes(view: &View, node: NodeId, scan: &VolumeScan) -> Option<(Vec<Change>, usize)> {
    let (changes, sizes): (Vec<_>, Vec<_>) =
        change(view, node, scan).into_iter().chain(identity(view, node, scan)).unzip();
    (!changes.is_empty()).then(|| (changes, sizes.iter().sum()))
}

fn identity(view: &View, node: NodeId, scan: &VolumeScan) -> Option<(Change, usize)> {
    let stored = view.disk(node).map_or((None, &[][..]), |disk| (disk.id, &disk.unreadable));
    (stored != (scan.disk, &scan.unreadable)).then(|| {
        let bytes = COPY_BYTES + scan.unreadable.iter().map(String::len).sum::<usize>();
        (Change::NodeDisk { node, id: scan.disk, unreadable: scan.unreadable.clone() }, bytes)
    })
}

fn change(view: &View, node: NodeId, scan: &VolumeScan) -> Option<(Change, usize)> {
    let disk = view.disk(node);
    let stored = |name: &str| disk.and_then(|disk| disk.copies.get(name));
    // An unreadable copy keeps its last stamp. It may have been written since, so it no longer counts as empty.
    let last_known =
        |name: &String| Some((name.clone(), HeldCopy { content: CopyContent::Data, ..stored(name)?.clone() }));
    let reported: Copies = scan.unreadable.iter().filter_map(last_known).chain(scan.copies.clone()).collect();
    // A removal matters only to a record.
    let has_record =
        |id: VolumeId| view.volume(id).is_some() || view.released_volume(id).is_some_and(|it| !it.given_up.is_empty());
    let matters = |name: &str, copy: &HeldCopy| copy.content != CopyContent::Removed || has_record(VolumeId::of(name));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{CopyOrigin, CopyStamp};
    use crate::store::Txn;

    #[test]
    fn an_unreadable_copy_is_neither_gone_nor_empty_and_stays_disowned() {
        let (mut store, node) = (crate::store::testing::cluster([]), NodeId(1));
        let mut apply = |change| {
            store.apply(store.view().index() + 1, 1, &Txn { changes: vec![change], ..Txn::default() }).unwrap();
            store.view()
        };
        let copy =
            HeldCopy { stamp: CopyStamp::new(7, CopyOrigin::Local), content: CopyContent::Empty, disowned: false };
        let changed = ["unreadable", "gone"].map(|name| (name.to_owned(), copy.clone())).into();
        apply(Change::NodeVolumes { node, changed, gone: Vec::new() });
        let view = apply(crate::copies::disown(node, "unreadable", &copy));
        let scan = VolumeScan { unreadable: vec!["unreadable".to_owned()], ..VolumeScan::default() };
        let view = apply(change(&view, node, &scan).unwrap().0);
        let kept = HeldCopy { content: CopyContent::Data, disowned: true, ..copy };
        assert_eq!(view.disk(node).unwrap().copies, [("unreadable".to_owned(), kept)].into());
        assert!(change(&view, node, &scan).is_none());
        let scan = VolumeScan { disk: Some(crate::DiskId(5)), ..scan };
        let view = apply(changes(&view, node, &scan).unwrap().0.remove(0));
        assert_eq!(view.disk(node).map(|disk| (disk.id, &disk.unreadable)), Some((scan.disk, &scan.unreadable)));
        assert!(changes(&view, node, &scan).is_none());
    }
}
