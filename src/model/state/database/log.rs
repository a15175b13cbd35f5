//! PostgreSQL's write-ahead log: its files, and what the actions of `postgresql-log.sh` print about it.
//!
//! The log is one stream of bytes, which is cut into segments of equal size. An offset is what PostgreSQL calls an LSN.

use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

pub const PAGE_BYTES: usize = 8192;
/// The start of a page's header, up to the offset that the page belongs at.
const PAGE_IDENTITY_BYTES: usize = 16;
/// The sizes that `initdb` accepts.
const SEGMENT_BYTES: RangeInclusive<u64> = 1 << 20..=1 << 30;
/// Of the log that a server keeps for swarm.
const LIMIT_MB: RangeInclusive<u64> = 64..=4096;

/// The answer of a server whose log swarm may be unable to use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Support<T> {
    Supported(T),
    /// The reason completes a sentence after "because".
    Unsupported(String),
}

impl<T> Support<T> {
    fn read(output: &str, read_line: impl FnOnce(&str) -> Option<T>) -> Option<Self> {
        let line = output.lines().next()?;
        match line.strip_prefix("unsupported ") {
            Some(reason) => Some(Self::Unsupported(reason.to_owned())),
            None => read_line(line).map(Self::Supported),
        }
    }
}

/// The part of the log that a server has kept for the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogExtent {
    /// Differs between any two runs of `initdb`.
    pub system: u64,
    pub segment_bytes: u64,
    pub timeline: u32,
    pub start: u64,
    /// The log is on disk up to here.
    pub end: u64,
    /// The data directory, in the container.
    pub directory: String,
}

impl LogExtent {
    pub fn read(output: &str) -> Option<Support<Self>> {
        Support::read(output, |line| {
            let mut fields = line.splitn(6, ' ');
            Some(Self {
                system: fields.next()?.parse().ok()?,
                segment_bytes: fields.next()?.parse().ok().filter(|bytes| SEGMENT_BYTES.contains(bytes))?,
                timeline: fields.next()?.parse().ok()?,
                start: fields.next()?.parse().ok()?,
                end: fields.next()?.parse().ok().filter(|end| *end > 0)?,
                directory: fields.next()?.to_owned(),
            })
        })
    }

    /// The numbers of the segments from the offset `start` on. The last one is always among them.
    pub fn segments_from(&self, start: u64) -> RangeInclusive<u64> {
        let last = (self.end - 1) / self.segment_bytes;
        (start / self.segment_bytes).min(last)..=last
    }

    pub fn segment_name(&self, number: u64) -> String {
        let per_prefix = (1 << 32) / self.segment_bytes;
        format!("{:08X}{:08X}{:08X}", self.timeline, number / per_prefix, number % per_prefix)
    }
}

/// The segment that `pg_receivewal` keeps in a file of this name, by its name on the server.
pub fn received_segment(file_name: &str) -> Option<&str> {
    let name = file_name.strip_suffix(".partial").unwrap_or(file_name);
    (name.len() == 24 && name.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(name)
}

/// The offset at which the segment of this name and size ends.
pub fn segment_end(name: &str, segment_bytes: u64) -> Option<u64> {
    let prefix = u64::from_str_radix(name.get(8..16)?, 16).ok()?;
    let number = u64::from_str_radix(name.get(16..)?, 16).ok()?;
    (prefix << 32).checked_add((number + 1).checked_mul(segment_bytes)?)
}

/// Adds a received page to the same place in a frozen copy of the server's files.
///
/// Either may be further on. A receiver has zeros after its end, and must not erase records whose changes the copy's tables
/// have. A copy has the pages of an old segment there, because the server reuses its files.
pub fn merge_page(of_copy: &mut [u8; PAGE_BYTES], received: &[u8; PAGE_BYTES]) {
    let Some(last) = received.iter().rposition(|byte| *byte != 0) else { return };
    if of_copy[..PAGE_IDENTITY_BYTES] == received[..PAGE_IDENTITY_BYTES] {
        of_copy[..=last].copy_from_slice(&received[..=last]);
    } else {
        *of_copy = *received;
    }
}

/// The earliest offset at which a complete replay of the log up to `end` stops. A server may flush in the middle of a
/// record, but only at the end of a page.
pub fn replay_end(end: u64) -> u64 {
    const RECORD_BYTES_MAX: u64 = 16 << 20;
    if end.is_multiple_of(PAGE_BYTES as u64) { end.saturating_sub(RECORD_BYTES_MAX) } else { end }
}

/// How much log a server keeps for swarm, on a disk with this much room. The script knows its own limits by their form.
pub fn limit_mb(free_bytes: u64) -> u64 {
    let quarter_mb = (free_bytes >> 22).clamp(*LIMIT_MB.start(), *LIMIT_MB.end());
    (1 << quarter_mb.ilog2()) - 1
}

/// How a stream of the log is doing, as its server sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamStatus {
    /// The server has the log on disk up to here.
    pub written: u64,
    /// The same for the receiver. `None` if it is not streaming.
    pub received: Option<u64>,
    /// Commits wait for the receiver.
    pub is_awaited: bool,
}

impl StreamStatus {
    pub fn read(output: &str) -> Option<Support<Self>> {
        Support::read(output, |line| {
            let mut numbers = line.split(' ').map(|field| field.parse::<u64>().ok());
            Some(Self {
                written: numbers.next()??,
                received: Some(numbers.next()??).filter(|offset| *offset > 0),
                is_awaited: numbers.next()?? > 0,
            })
        })
    }
}

/// Names a stream to its server, which lets no request of an earlier epoch undo a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamName {
    /// Of the volume. A restored copy has the original's settings, and is bound by none of its epochs.
    pub lineage: u64,
    pub epoch: u64,
}

impl StreamName {
    pub(super) fn prefix(self) -> String {
        format!("swarm_{:x}_", self.lineage)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_named_as_the_server_names_them() {
        let Some(Support::Supported(extent)) = LogExtent::read("7 16777216 2 4278190080 4311744512 /my data\n") else {
            panic!("the line is not read");
        };
        let names: Vec<String> = extent.segments_from(extent.start).map(|number| extent.segment_name(number)).collect();
        assert_eq!(names, ["0000000200000000000000FF", "000000020000000100000000"]);
        assert_eq!(segment_end(&names[1], extent.segment_bytes), Some(extent.end));
        assert_eq!(extent.segments_from(extent.end), 256..=256);
        assert_eq!(extent.directory, "/my data");
        assert_eq!(LogExtent::read("7 0 2 1 2 /data"), None);
        assert_eq!(
            LogExtent::read("unsupported it is a replica"),
            Some(Support::Unsupported("it is a replica".into()))
        );
    }

    #[test]
    fn a_merged_page_has_the_records_of_whichever_is_further_on() {
        let page = |identity: u8, records: &[u8], rest: u8| {
            let mut page = [rest; PAGE_BYTES];
            page[..PAGE_IDENTITY_BYTES].fill(identity);
            page[PAGE_IDENTITY_BYTES..][..records.len()].copy_from_slice(records);
            page
        };
        let (short, long) = (page(1, b"first\0", 0), page(1, b"first\0second\0", 0));
        let (reused, unwritten) = (page(2, b"", 9), [0; PAGE_BYTES]);
        for (mut of_copy, received) in [(short, long), (long, short), (long, unwritten), (reused, long)] {
            merge_page(&mut of_copy, &received);
            assert!(of_copy == long);
        }
    }

    #[test]
    fn the_limit_leaves_most_of_the_disk_free() {
        assert_eq!([0, 3 << 30, 1 << 40].map(limit_mb), [63, 511, 4095]);
    }
}
