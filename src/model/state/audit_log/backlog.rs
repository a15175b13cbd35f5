//! The records that a node has not delivered to the leader yet.

use super::{BATCH_MAX, Record};
use std::collections::{BTreeSet, VecDeque};

/// A bounded queue. When it is full, the oldest record of the least important class is dropped, and counted.
#[derive(Debug, Default)]
pub struct Backlog {
    records: VecDeque<Record>,
    bytes: usize,
    dropped: u64,
}

impl Backlog {
    pub const RECORDS_MAX: usize = 4096;
    pub const BYTES_MAX: usize = 1024 * 1024;

    pub fn push(&mut self, record: Record) {
        self.bytes += record.bytes();
        self.records.push_back(record);
        while self.records.len() > Self::RECORDS_MAX || self.bytes > Self::BYTES_MAX {
            let least = self.records.iter().map(|record| record.class).max();
            let at = self.records.iter().position(|record| Some(record.class) == least);
            let Some(dropped) = at.and_then(|at| self.records.remove(at)) else { break };
            self.bytes -= dropped.bytes();
            self.dropped = self.dropped.saturating_add(dropped.count);
        }
    }

    /// Oldest first.
    pub fn records(&self) -> impl ExactSizeIterator<Item = &Record> {
        self.records.iter()
    }

    /// The records to deliver next.
    pub fn batch(&self) -> Vec<Record> {
        self.records().take(BATCH_MAX).cloned().collect()
    }

    /// The leader has committed `batch`.
    pub fn delivered(&mut self, batch: &[Record]) {
        let keys: BTreeSet<u64> = batch.iter().map(|record| record.key).collect();
        self.records.retain(|record| !keys.contains(&record.key));
        self.bytes = self.records().map(Record::bytes).sum();
    }

    /// For how many requests the records were dropped since the last call.
    pub fn take_dropped(&mut self) -> u64 {
        std::mem::take(&mut self.dropped)
    }
}
