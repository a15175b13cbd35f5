//! Remembers what has changed in a shadow copy since each of its last rounds. A standby that has one of those rounds then
//! needs only these changes, and neither side lists or reads anything else.

use super::walk::Selection;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// A standby's spare generation is two rounds old, or older after rounds that failed.
const ROUNDS_MAX: usize = 5;

#[derive(Clone, Debug, Default)]
pub(super) struct Changes {
    /// An entry that was created or removed is selected whole.
    pub entries: Selection,
    /// By path, for the files that were patched. Ascending and disjoint.
    pub ranges: BTreeMap<Vec<u8>, Vec<Range<u64>>>,
}

impl Changes {
    fn patch(&mut self, path: &[u8], new: &[Range<u64>]) {
        self.entries.add(path, &Selection::default());
        if new.is_empty() {
            return;
        }
        let ranges = self.ranges.entry(path.to_vec()).or_default();
        ranges.extend_from_slice(new);
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            if touches {
                last.end = last.end.max(next.end);
            }
            touches
        });
    }
}

/// Oldest round first. Without a round it records nothing.
#[derive(Debug, Default)]
pub(super) struct Journal(VecDeque<(u64, Changes)>);

impl Journal {
    /// The copy is that of `round` now.
    pub fn begin(&mut self, round: u64) {
        self.0.push_back((round, Changes::default()));
        self.0.drain(..self.0.len().saturating_sub(ROUNDS_MAX));
    }

    pub fn rounds(&self) -> Vec<u64> {
        self.0.iter().map(|(round, _)| *round).collect()
    }

    pub fn since(&self, round: u64) -> Option<&Changes> {
        self.0.iter().find(|(own, _)| *own == round).map(|(_, changes)| changes)
    }

    /// The entry at `path` was created, replaced or removed.
    pub fn replace(&mut self, path: &[u8]) {
        self.0.iter_mut().for_each(|(_, changes)| changes.entries.add(path, &Selection::All));
    }

    /// The attributes of the entry at `path` have changed, or these ranges of its content.
    pub fn patch(&mut self, path: &[u8], ranges: &[Range<u64>]) {
        self.0.iter_mut().for_each(|(_, changes)| changes.patch(path, ranges));
    }

    /// Makes the next round compare everything.
    pub fn forget(&mut self) {
        self.0.clear();
    }
}
