//! Joins the log entries of a long line, which the shim stores in parts. A line has the time of its last part, as a
//! short one has the time of its end.

use std::collections::VecDeque;

use super::{LogLine, LogOptions, Output};
use crate::shim::log::LINE_BYTES_MAX as PART_BYTES;

/// A longer line is delivered in pieces. It must fit a 1 MiB frame between nodes.
const LINE_BYTES_MAX: usize = 1_000_000;
/// Stored bytes that `--tail` searches for the previous part of a line.
const GAP_BYTES_MAX: usize = 256 << 10;

fn is_continued(entry: &LogLine) -> bool {
    entry.bytes.len() >= PART_BYTES && !entry.bytes.ends_with(b"\n")
}

/// The unfinished line of each stream, with its time.
#[derive(Default)]
pub(super) struct Joiner([(Vec<u8>, u64); 2]);

impl Joiner {
    /// The lines that this entry completes.
    pub(super) fn push(&mut self, entry: LogLine) -> [Option<LogLine>; 2] {
        let index = usize::from(entry.stream == Output::Stderr);
        let overflow = self.0[index].0.len() + entry.bytes.len() > LINE_BYTES_MAX;
        let piece = if overflow { self.take(entry.stream) } else { None };
        let (bytes, time_ns) = &mut self.0[index];
        if bytes.is_empty() && !is_continued(&entry) {
            return [piece, Some(entry).filter(|entry| !entry.bytes.is_empty())];
        }
        bytes.extend_from_slice(&entry.bytes);
        *time_ns = entry.time_ns;
        [piece, if is_continued(&entry) { None } else { self.take(entry.stream) }]
    }

    pub(super) fn take(&mut self, stream: Output) -> Option<LogLine> {
        let (bytes, time_ns) = std::mem::take(&mut self.0[usize::from(stream == Output::Stderr)]);
        (!bytes.is_empty()).then(|| LogLine { stream, time_ns, bytes: bytes.into() })
    }
}

/// Collects the entries of the last lines of a log that is read backwards.
pub(super) struct LastLines {
    pub entries: VecDeque<LogLine>,
    missing: usize,
    follow: bool,
    /// For each stream, whether the line last seen was taken.
    taken: [Option<bool>; 2],
    /// For each stream, the bytes of that line so far.
    line_bytes: [usize; 2],
    gap_bytes: usize,
}

impl LastLines {
    pub(super) fn new(options: &LogOptions, count: usize) -> Self {
        // A follower needs the start of a line that has not ended yet.
        let taken = [options.stdout, options.stderr].map(|selected| options.follow.then_some(selected));
        Self {
            entries: VecDeque::new(),
            missing: count,
            follow: options.follow,
            taken,
            line_bytes: [0; 2],
            gap_bytes: 0,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.missing == 0 && (!self.taken.contains(&Some(true)) || self.gap_bytes > GAP_BYTES_MAX)
    }

    /// `wanted`: a line that ends with this entry passes the filters.
    pub(super) fn push(&mut self, entry: LogLine, stored_bytes: usize, wanted: bool) {
        let index = usize::from(entry.stream == Output::Stderr);
        let (taken, line_bytes) = (&mut self.taken[index], &mut self.line_bytes[index]);
        *line_bytes += entry.bytes.len();
        // Each piece counts as a line, or the tail of output without newlines would be the whole log.
        if !is_continued(&entry) || (taken.is_none() && !self.follow) || *line_bytes > LINE_BYTES_MAX {
            *line_bytes = entry.bytes.len();
            let take = wanted && self.missing > 0;
            self.missing -= usize::from(take);
            *taken = Some(take);
        }
        if *taken == Some(true) {
            self.entries.push_front(entry);
            self.gap_bytes = 0;
        } else {
            self.gap_bytes += stored_bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tail_of_output_without_newlines_is_bounded() {
        let part = LogLine { stream: Output::Stdout, time_ns: 1, bytes: vec![b'x'; PART_BYTES].into() };
        let parts = LINE_BYTES_MAX / PART_BYTES;
        for (follow, count, pieces) in [(false, 1, 1), (false, 2, 2), (true, 0, 1)] {
            let mut lines = LastLines::new(&LogOptions { follow, ..LogOptions::default() }, count);
            for _ in 0..4 * parts {
                lines.push(part.clone(), PART_BYTES, true);
            }
            assert!(lines.is_complete());
            assert_eq!(lines.entries.len(), pieces * parts, "{follow} {count}");
        }
    }
}
