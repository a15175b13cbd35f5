//! The store's quota: tracks the encoded size of the store, and rejects writes that would grow it past a limit.
//!
//! The quota is checked when a write is proposed, never when it is applied, so managers of every version compute the
//! same state from the log. Removals, and writes that do not grow the store, are always admitted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use swarm_core::store::{Change, Event, Object, Store, Txn, View};
use wire::object_bytes;

const MIB: u64 = 1024 * 1024;

/// Size of the store, as uncompressed protobuf, up to which users may add to it. A typical task takes 1 to 2 KiB.
pub const QUOTA_BYTES: u64 = 256 * MIB;

/// An edit or a new task up to this size is routine operation (a drain, a scale-down, a restart). It may use half the
/// quota again, so that a full store does not stop the services that it already holds.
const ROUTINE_BYTES_MAX: u64 = 64 * 1024;

/// A write would grow the store past its quota. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster's store is full: {} MiB of {} MiB are used and this change needs {needed} bytes; remove services, stacks, configs or secrets",
    used / MIB,
    limit / MIB
)]
pub struct StoreFull {
    pub used: u64,
    pub limit: u64,
    pub needed: u64,
}

/// How much of its quota the store uses, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Usage {
    pub used: u64,
    pub limit: u64,
}

/// Size accounting of one manager's store, shared by its state machine and its writers.
#[derive(Debug, Default)]
pub struct Quota {
    /// Sum of [`object_bytes`] over the store.
    stored: AtomicU64,
    /// Admitted writes that are not applied yet.
    reserved: AtomicU64,
}

/// Holds an admitted write's share of the quota until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    quota: Arc<Quota>,
    bytes: u64,
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.quota.reserved.fetch_sub(self.bytes, Relaxed);
    }
}

impl Quota {
    /// The whole store was replaced.
    pub fn measure(&self, store: &Store) {
        self.stored.store(store.objects().iter().map(object_bytes).sum(), Relaxed);
    }

    /// A transaction was applied. Only the state machine calls this and [`Self::measure`].
    pub fn applied(&self, events: &[Event]) {
        self.stored.store(self.stored.load(Relaxed).saturating_add_signed(growth(events)), Relaxed);
    }

    pub fn usage(&self) -> Usage {
        Usage { used: self.stored.load(Relaxed), limit: QUOTA_BYTES }
    }

    /// Admits `txn`, whose log entry has `entry_bytes`, or rejects it.
    pub fn admit(self: &Arc<Self>, view: &View, txn: &Txn, entry_bytes: usize) -> Result<Reservation, StoreFull> {
        let bytes = entry_bytes as u64;
        let in_flight = self.reserved.fetch_add(bytes, Relaxed);
        let reservation = Reservation { quota: Arc::clone(self), bytes };
        let usage = self.usage();
        check(view, txn, bytes, Usage { used: usage.used + in_flight, ..usage })?;
        Ok(reservation)
    }
}

fn check(view: &View, txn: &Txn, entry_bytes: u64, Usage { used, limit }: Usage) -> Result<(), StoreFull> {
    if used + entry_bytes <= limit || is_removal(txn) {
        return Ok(());
    }
    let mut trial = Store::from_view(view.clone());
    // A conflict on this view, which may be stale, proves nothing about the outcome: assume that all of it is new.
    let applied = trial.apply(view.index() + 1, txn.term.unwrap_or_default(), txn);
    let needed = applied.map_or(entry_bytes, |events| u64::try_from(growth(&events)).unwrap_or(0));
    let is_routine = match (txn.term, largest_new_task(txn)) {
        // Statuses, placements and addresses: bounded for each object that was admitted.
        (Some(_), None) => return Ok(()),
        (Some(_), Some(bytes)) => bytes <= ROUTINE_BYTES_MAX,
        (None, _) => needed <= ROUTINE_BYTES_MAX && !txn.changes.iter().any(creates_workload),
    };
    let limit = if is_routine { limit + limit / 2 } else { limit };
    if needed == 0 || used + needed <= limit { Ok(()) } else { Err(StoreFull { used, limit, needed }) }
}

/// Whether `txn` deletes something, or marks it for deletion, and creates nothing.
pub fn is_removal(txn: &Txn) -> bool {
    let removes = |change: &Change| match change {
        Change::Replace(Object::Service(service)) => service.removing,
        Change::Replace(Object::Network(network)) => network.removing,
        other => matches!(other, Change::Delete(_)),
    };
    // Removing a node also rotates the gossip keys in the cluster object.
    let accompanies = |change: &Change| matches!(change, Change::Replace(Object::Cluster(_)) | Change::Audit(_));
    txn.changes.iter().any(removes) && txn.changes.iter().all(|change| removes(change) || accompanies(change))
}

/// A node may still join a full cluster, for example to replace a lost manager.
fn creates_workload(change: &Change) -> bool {
    matches!(change, Change::Create(object) if !matches!(object, Object::Node(_)))
}

/// The size of the largest task that `txn` creates.
fn largest_new_task(txn: &Txn) -> Option<u64> {
    let sized = txn.changes.iter().filter_map(|change| match change {
        Change::Create(task @ Object::Task(_)) => Some(object_bytes(task)),
        _ => None,
    });
    sized.max()
}

fn growth(events: &[Event]) -> i64 {
    let size = |object| object_bytes(object).cast_signed();
    let each = events.iter().map(|event| match event {
        Event::Created(object) => size(object),
        Event::Updated { old, new } => size(new) - size(old),
        Event::Removed(object) => -size(object),
    });
    each.sum()
}

#[cfg(test)]
#[path = "quota_tests.rs"]
mod tests;
