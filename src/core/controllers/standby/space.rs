//! Checks, before a deploy, whether the nodes have room for the standbys that it adds.

use super::{Group, groups};
use crate::store::{Change, Object, Store, Txn, View};

/// Stays free on the volumes' file system, so that a copy does not take the space that a database needs.
pub const RESERVE_BYTES: u64 = 256 << 20;

/// The groups of existing volumes that get a standby from `txns`.
pub fn added(view: &View, txns: &[Txn]) -> Vec<Group> {
    let adds_policy = |change: &Change| match change {
        Change::Create(Object::Service(new)) | Change::Replace(Object::Service(new)) => {
            new.spec.task.standby.is_some() && view.service(new.id).is_none_or(|old| old.spec.task.standby.is_none())
        }
        _unrelated => false,
    };
    let mut store = Store::from_view(view.clone());
    let mut apply =
        |txn: &Txn| store.apply(store.view().index() + 1, 0, &Txn { preconditions: Vec::new(), ..txn.clone() });
    if !txns.iter().flat_map(|txn| &txn.changes).any(adds_policy) || txns.iter().any(|txn| apply(txn).is_err()) {
        return Vec::new();
    }
    let before = groups(view);
    groups(&store.view())
        .into_iter()
        .filter(|group| before.iter().all(|old| old.unit.names != group.unit.names))
        .collect()
}

/// Why volumes of this size cannot have a standby. `most_free` is that of the roomiest target, if there is any.
pub fn shortage(size_bytes: u64, source_free: u64, most_free: Option<u64>) -> Option<String> {
    let needed = |copies: u64| size_bytes.saturating_mul(copies).saturating_add(RESERVE_BYTES);
    let megabytes = |bytes: u64| bytes / 1_000_000;
    match most_free {
None => Some("no other node can run its tasks, so it gets no standby; add a host".to_owned()),
Some(free) if free < needed(2) => Some(format!("its standby needs {} MB, but the other nodes have at most {} MB free; make room or add a host", megabytes(needed(2)), megabytes(free))),
Some(_) => (source_free < needed(1)).then(|| format!("without reflinks, its standby needs {} MB on the volume's own node, which has {} MB free; make room, use \
                 XFS, or use the database's own replication", megabytes(needed(1)), megabytes(source_free))),
}
}
