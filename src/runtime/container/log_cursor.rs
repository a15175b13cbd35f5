//! Reads a numbered log from a saved position, across rotations, and counts the entries that it missed. All calls block.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use fsutil::Fsync;
use serde::{Deserialize, Serialize};

use super::logs::{log_files, open, successor};
use super::{Containers, Output, Watch, builder};
use crate::shim::log::parse_rfc3339;
use crate::shim::numbering::{PIECE_BYTES, Stored, last_number};
use crate::shim::protocol::SPEC_FILE;
use crate::spec::ContainerSpec;

/// The saved position, beside the log.
const POSITION_FILE: &str = "shipped.json";

/// Identifies an entry. The number alone does not: a power failure can lose entries whose numbers are then used again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    pub number: u64,
    /// Nanoseconds since 1970.
    pub time_ns: u64,
    /// Where the entry starts in its file.
    pub offset: u64,
}

/// A line, or a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    pub position: LogPosition,
    pub stream: Output,
    /// Without the newline.
    pub text: String,
    pub part: Option<LogPart>,
}

/// An entry's place in a line that is long or has no newline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPart {
    /// The number of the line's first entry.
    pub first: u64,
    /// From 1.
    pub ordinal: u64,
    pub last: bool,
}

#[derive(Debug, Default)]
pub struct LogBatch {
    pub entries: Vec<LogEntry>,
    /// Entries before or among these that are no longer in the log.
    pub lost: u64,
}

#[derive(Debug)]
pub struct LogCursor {
    dir: PathBuf,
    /// The file being read, and its inode. While it is open, rotation cannot take it away.
    file: Option<(File, u64)>,
    offset: u64,
    /// The last entry that was read. `None` if the saved position is damaged.
    last: Option<LogPosition>,
    /// The number of the final entry, once the container is gone.
    end: u64,
}

impl Containers {
    pub fn log_cursor(&self, id: &str) -> LogCursor {
        LogCursor::open(self.state_dir(id))
    }

    /// Signals when the container's log may have grown.
    pub fn watch_log(&self, id: &str) -> io::Result<Watch> {
        self.inner.watches.add(&self.state_dir(id))
    }
}

impl LogCursor {
    /// Continues after the position that was last saved in `dir`.
    pub fn open(dir: PathBuf) -> Self {
        let last = saved(&dir);
        let file = last.and_then(|last| log_files(&dir).iter().find_map(|path| open_at(path, last)));
        let offset = last.filter(|_| file.is_some()).map_or(0, |last| last.offset);
        Self { dir, file, offset, last, end: 0 }
    }

    /// The next entries, or `None` at the end of the log.
    pub fn read(&mut self) -> io::Result<Option<LogBatch>> {
        loop {
            if let Some(batch) = self.read_piece()? {
                return Ok(Some(batch));
            }
            let current = self.file.as_ref().map(|(_, inode)| *inode);
            let Some(next) = successor(&self.dir, current)? else { return Ok(None) };
            // The old file may have grown between the read and its rotation.
            if let Some(batch) = self.read_piece()? {
                return Ok(Some(batch));
            }
            (self.file, self.offset) = (Some(next), 0);
        }
    }

    fn read_piece(&mut self) -> io::Result<Option<LogBatch>> {
        let Some((file, _)) = &self.file else { return Ok(None) };
        let piece = read_at(file, self.offset)?;
        // An entry that is being written is left for later. A whole piece without a newline is damage, and is skipped.
        let whole = piece.iter().rposition(|byte| *byte == b'\n').map(|at| at + 1);
        let Some(whole) = whole.or((piece.len() == PIECE_BYTES).then_some(PIECE_BYTES)) else { return Ok(None) };
        let mut batch = LogBatch::default();
        for line in piece[..whole].split_inclusive(|byte| *byte == b'\n') {
            let entry = parse(line, self.offset);
            self.offset += line.len() as u64;
            let Some(entry) = entry else { continue };
            let at = entry.position;
            if self.last.is_some_and(|last| at.number <= last.number && at.time_ns <= last.time_ns) {
                continue;
            }
            batch.lost += self.last.map_or(0, |last| at.number.saturating_sub(last.number).saturating_sub(1));
            self.last = Some(at);
            // An empty part that is not the last only marks the end of a run.
            if !entry.text.is_empty() || entry.part.is_none_or(|part| part.last) {
                batch.entries.push(entry);
            }
        }
        Ok(Some(batch))
    }

    /// Records that everything up to this entry has been delivered. If the record is lost, entries are sent again.
    pub fn save(&self, position: LogPosition) -> io::Result<()> {
        let (path, text) = (self.dir.join(POSITION_FILE), serde_json::to_vec(&position)?);
        fsutil::replace(&path, &fsutil::temporary_for(&path), &text, fsutil::PRIVATE, Fsync::Never)
    }

    /// Links the log of a container that is about to be removed into the new directory `dir`, and reads on from there.
    /// Files before the saved position are left out.
    pub fn move_to(&mut self, dir: &Path) -> io::Result<()> {
        self.measure();
        builder().recursive(true).create(dir)?;
        let files = log_files(&self.dir);
        let first = saved(&self.dir).and_then(|last| files.iter().rposition(|path| open_at(path, last).is_some()));
        // The specification comes last: a directory that has one is complete.
        let others = [POSITION_FILE, SPEC_FILE].map(|name| self.dir.join(name));
        for path in files.into_iter().skip(first.unwrap_or(0)).chain(others).filter(|path| path.exists()) {
            let target = dir.join(path.file_name().unwrap_or_default());
            std::fs::hard_link(&path, &target).or_else(|_| std::fs::copy(&path, &target).map(drop))?;
        }
        self.dir = dir.to_owned();
        Ok(())
    }

    /// Notes where a log that no longer grows ends, and returns its size in bytes.
    pub fn measure(&mut self) -> u64 {
        self.end = self.end.max(last_number(&self.dir));
        log_files(&self.dir).iter().filter_map(|path| Some(path.metadata().ok()?.len())).sum()
    }

    /// Entries up to the [measured](Self::measure) end that have not been read.
    pub fn unread(&self) -> u64 {
        self.end.saturating_sub(self.last.map_or(0, |last| last.number))
    }

    /// The specification of the log's container.
    pub fn spec(&self) -> io::Result<ContainerSpec> {
        Ok(serde_json::from_slice(&std::fs::read(self.dir.join(SPEC_FILE))?)?)
    }
}

/// `None` if the saved position is damaged.
fn saved(dir: &Path) -> Option<LogPosition> {
    match std::fs::read(dir.join(POSITION_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Some(LogPosition::default()),
        read => read.ok().and_then(|text| serde_json::from_slice(&text).ok()),
    }
}

/// Opens the file if it has this entry.
fn open_at(path: &Path, position: LogPosition) -> Option<(File, u64)> {
    let (file, inode) = open(path).ok()??;
    let piece = read_at(&file, position.offset).ok()?;
    let entry = parse(piece.split(|byte| *byte == b'\n').next()?, position.offset)?;
    (entry.position == position).then_some((file, inode))
}

fn read_at(mut file: &File, offset: u64) -> io::Result<Vec<u8>> {
    let mut piece = Vec::new();
    file.seek(SeekFrom::Start(offset))?;
    file.take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
    Ok(piece)
}

fn parse(line: &[u8], offset: u64) -> Option<LogEntry> {
    let stored: Stored<'_> = serde_json::from_slice(line).ok()?;
    let position = LogPosition { number: stored.n, time_ns: parse_rfc3339(&stored.time)?, offset };
    let stream = if stored.stream == Output::Stderr.name() { Output::Stderr } else { Output::Stdout };
    let mut text = stored.log.into_owned();
    let last = text.ends_with('\n');
    text.truncate(text.len() - usize::from(last));
    Some(LogEntry {
        position,
        stream,
        text,
        part: stored.part.map(|(first, ordinal)| LogPart { first, ordinal, last }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shim::log::{LINE_BYTES_MAX, LogWriter};
    use crate::shim::protocol::LOG_FILE;
    use crate::spec::LogLimits;

    fn writer(dir: &Path, max_size: u64, max_files: u32) -> LogWriter {
        LogWriter::open(dir.to_owned(), LogLimits { max_size, max_files, off: false, numbered: true }).expect("open")
    }

    fn write(log: &mut LogWriter, lines: std::ops::Range<u64>) {
        lines.for_each(|line| log.write(Output::Stdout, format!("{line}\n").as_bytes()));
    }

    fn drain(cursor: &mut LogCursor) -> LogBatch {
        let mut all = LogBatch::default();
        while let Some(batch) = cursor.read().expect("read") {
            all.entries.extend(batch.entries);
            all.lost += batch.lost;
        }
        all
    }

    fn numbers(batch: &LogBatch) -> Vec<u64> {
        batch.entries.iter().map(|entry| entry.text.parse().expect("a number")).collect()
    }

    #[test]
    fn every_line_is_read_once_or_counted_across_rotations_and_restarts() {
        for (max_files, burst, loses) in [(3, 8, false), (3, 60, true), (1, 60, true)] {
            let dir = tempfile::tempdir().expect("temp dir");
            let mut cursor = LogCursor::open(dir.path().to_owned());
            let (mut read, mut lost) = (Vec::new(), 0);
            for round in 0..10 {
                write(&mut writer(dir.path(), 500, max_files), round * burst..(round + 1) * burst);
                if round % 2 == 1 {
                    cursor = LogCursor::open(dir.path().to_owned());
                }
                let batch = drain(&mut cursor);
                cursor.save(batch.entries.last().expect("the newest line").position).expect("save");
                read.extend(numbers(&batch));
                lost += batch.lost;
            }
            assert!(read.is_sorted_by(|a, b| a < b), "{read:?}");
            assert_eq!((read.len() as u64 + lost, lost > 0), (10 * burst, loses));
        }
    }

    #[test]
    fn lines_are_not_skipped_after_a_power_failure_took_the_end_of_the_log() {
        let dir = tempfile::tempdir().expect("temp dir");
        write(&mut writer(dir.path(), 0, 1), 0..3);
        let synced = std::fs::read(dir.path().join(LOG_FILE)).expect("read");
        write(&mut writer(dir.path(), 0, 1), 3..6);
        let mut cursor = LogCursor::open(dir.path().to_owned());
        let last = drain(&mut cursor).entries[5].position;
        cursor.save(last).expect("save");
        std::fs::write(dir.path().join(LOG_FILE), synced).expect("write");
        write(&mut writer(dir.path(), 0, 1), 6..10);
        let batch = drain(&mut LogCursor::open(dir.path().to_owned()));
        assert_eq!((numbers(&batch), batch.lost), (vec![6, 7, 8, 9], 0));
    }

    #[test]
    fn a_moved_log_outlives_its_container() {
        let (container, kept) = (tempfile::tempdir().expect("temp dir"), tempfile::tempdir().expect("temp dir"));
        write(&mut writer(container.path(), 500, 5), 0..15);
        let mut cursor = LogCursor::open(container.path().to_owned());
        cursor.move_to(&kept.path().join("log")).expect("move");
        drop(container);
        assert_eq!(cursor.unread(), 15);
        assert_eq!((numbers(&drain(&mut cursor)), cursor.unread()), ((0..15).collect(), 0));
    }

    #[test]
    fn a_moved_log_keeps_only_the_files_that_are_not_shipped() {
        let (container, kept) = (tempfile::tempdir().expect("temp dir"), tempfile::tempdir().expect("temp dir"));
        write(&mut writer(container.path(), 500, 50), 0..100);
        let mut cursor = LogCursor::open(container.path().to_owned());
        let confirmed = drain(&mut cursor).entries[89].position;
        cursor.save(confirmed).expect("save");
        cursor.move_to(kept.path()).expect("move");
        assert!(cursor.measure() <= 1_500);
        assert!(drain(&mut cursor).entries.is_empty());
        let resumed = drain(&mut LogCursor::open(kept.path().to_owned()));
        assert_eq!((numbers(&resumed), resumed.lost), ((90..100).collect(), 0));
    }

    #[test]
    fn long_lines_are_cut_at_16_kib_between_characters() {
        let dir = tempfile::tempdir().expect("temp dir");
        let mut log = writer(dir.path(), 0, 1);
        let lines = format!("{}\n{}\nend", "x".repeat(2 * LINE_BYTES_MAX), "€".repeat(6_000));
        lines.as_bytes().chunks(4_097).for_each(|chunk| log.write(Output::Stdout, chunk));
        log.finish();
        let entries = drain(&mut LogCursor::open(dir.path().to_owned())).entries;
        let part = |entry: &LogEntry| entry.part.map(|part| (entry.text.len(), part.first, part.ordinal, part.last));
        let expected = [
            (16_384, 1, 1, false),
            (16_384, 1, 2, false),
            (0, 1, 3, true),
            (16_386, 4, 1, false),
            (1_614, 4, 2, true),
            (3, 6, 1, false),
        ];
        assert_eq!(entries.iter().map(part).collect::<Vec<_>>(), expected.map(Some));
    }
}
