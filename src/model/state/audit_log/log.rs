//! The replicated log: one bounded queue for each class of record. Cloning it is O(1).

use super::{Class, Outcome, Record};
use imbl::{OrdMap, OrdSet};
use std::ops::Bound;
use std::sync::Arc;

const KIB: usize = 1024;

impl Class {
    /// How many records and bytes are kept. Applied by every manager, so a change needs a new feature level.
    pub const fn limits(self) -> (usize, usize) {
        match self {
            Self::Cluster => (10_000, 2048 * KIB),
            Self::Host | Self::Access => (5_000, 1024 * KIB),
            Self::Rejected => (2_000, 512 * KIB),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Queue {
    ids: OrdSet<u64>,
    bytes: usize,
}

/// The records that the managers keep.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log {
    records: OrdMap<u64, Arc<Record>>,
    /// The key of each record, and whether it is a success.
    keys: OrdSet<(u64, bool)>,
    /// By class.
    queues: [Queue; 4],
}

fn key_of(record: &Record) -> (u64, bool) {
    (record.key, record.outcome == Outcome::Success)
}

impl Log {
    /// The ID of the newest record; 0 if there is none.
    pub fn last_id(&self) -> u64 {
        self.records.get_max().map_or(0, |(id, _)| *id)
    }

    /// All records, oldest first.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = &Record> {
        self.records.values().map(|record| &**record)
    }

    /// The records whose IDs lie strictly between the two, oldest first.
    pub fn between(&self, after: u64, before: u64) -> impl DoubleEndedIterator<Item = &Record> {
        let ids = (after.saturating_add(1) < before).then_some((Bound::Excluded(after), Bound::Excluded(before)));
        ids.into_iter().flat_map(|ids| self.records.range(ids)).map(|(_, record)| &**record)
    }

    /// Appends a record, unless it is known, and evicts the oldest of its class.
    ///
    /// A write whose outcome its sender never learned is reported under the key of the record that it carried. The
    /// report is dropped if that write was committed, and never keeps it out.
    pub fn append(&mut self, record: &Record) {
        if self.keys.contains(&(record.key, true)) || self.keys.contains(&key_of(record)) {
            return;
        }
        self.insert(Record { id: self.last_id().saturating_add(1), ..record.clone() });
    }

    /// Adds a record under the ID that it has, as when a snapshot is read.
    pub fn insert(&mut self, record: Record) {
        let (count_max, bytes_max) = record.class.limits();
        let queue = &mut self.queues[record.class as usize];
        queue.ids.insert(record.id);
        queue.bytes += record.bytes();
        self.keys.insert(key_of(&record));
        self.records.insert(record.id, Arc::new(record));
        while queue.ids.len() > count_max || queue.bytes > bytes_max {
            let Some(evicted) = queue.ids.remove_min().and_then(|id| self.records.remove(&id)) else { break };
            queue.bytes = queue.bytes.saturating_sub(evicted.bytes());
            self.keys.remove(&key_of(&evicted));
        }
    }
}
