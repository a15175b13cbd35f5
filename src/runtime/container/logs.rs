//! Reading a container's log, also while it grows, without the shim.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use serde::Deserialize;
use tokio::sync::mpsc;

use super::log_lines::{Joiner, LastLines};
use super::watch::Watch;
use super::{Containers, Output, Result, check_id, io_error};
use crate::shim::log::{now_ns, parse_rfc3339};
use crate::shim::protocol::{EXIT_FILE, LOG_FILE};

/// Bytes read at a time.
const PIECE_BYTES: usize = 64 << 10;
/// Lines ahead of a reader: enough to keep it busy, little enough to stop when it stops.
const LINES_AHEAD: usize = 256;
/// A longer line waits until the reader has taken all before it, which bounds the memory of a stalled reader.
const LONG_LINE_BYTES: usize = 32 << 10;
/// Bytes of one stored entry: 16 KiB of text, each byte escaped to six at worst, and the rest of the object.
const ENTRY_BYTES_MAX: usize = 256 << 10;

/// Which part of a log (Docker API: `GET /containers/{id}/logs`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// Go on with what is written later, until the container ends.
    pub follow: bool,
    /// Only this many lines before the present.
    pub tail: Option<usize>,
    /// Nanoseconds since 1970, inclusive.
    pub since_ns: Option<u64>,
    /// Nanoseconds since 1970, inclusive.
    pub until_ns: Option<u64>,
    pub stdout: bool,
    pub stderr: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { follow: false, tail: None, since_ns: None, until_ns: None, stdout: true, stderr: true }
    }
}

/// One line. A line longer than 1 MB comes in pieces, of which only the last ends with a newline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    pub stream: Output,
    /// Nanoseconds since 1970.
    pub time_ns: u64,
    pub bytes: Bytes,
}

/// Entries in the order in which they were written.
pub type LogStream = Pin<Box<dyn Stream<Item = io::Result<LogLine>> + Send>>;

/// Entries, and once `None`, when `follow` is asked for: what was there when it was asked has been given.
pub type MarkedLogStream = Pin<Box<dyn Stream<Item = io::Result<Option<LogLine>>> + Send>>;

impl Containers {
    /// Reads the log of a container, running or ended.
    pub async fn logs(&self, id: &str, options: LogOptions) -> Result<LogStream> {
        let marked = self.marked_logs(id, options).await?;
        Ok(Box::pin(marked.filter_map(|line| std::future::ready(line.transpose()))))
    }

    /// As [`Self::logs`], telling where the past ends.
    pub async fn marked_logs(&self, id: &str, options: LogOptions) -> Result<MarkedLogStream> {
        check_id(id)?;
        let dir = self.state_dir(id);
        if !dir.is_dir() {
            return Err(super::Error::NotFound(id.to_owned()));
        }
        // Before the first look, so that nothing written meanwhile is missed.
        let watch =
            options.follow.then(|| self.inner.watches.add(&dir)).transpose().map_err(io_error("watch", &dir))?;
        let run_dir = self.run_dir(id);
        let (sender, receiver) = mpsc::channel(LINES_AHEAD);
        tokio::spawn(async move {
            let mark_at_ns = options.follow.then(now_ns);
            let mut reader = Reader {
                dir,
                run_dir,
                options,
                sender,
                file: None,
                rest: Vec::new(),
                joiner: Joiner::default(),
                mark_at_ns,
            };
            match reader.run(watch).await {
                Ok(()) => reader.finish().await,
                Err(error) => _ = reader.sender.send(Err(error)).await,
            }
        });
        Ok(Box::pin(futures_util::stream::unfold(receiver, |mut receiver| async move {
            receiver.recv().await.map(|line| (line, receiver))
        })))
    }
}

#[derive(Deserialize)]
struct Entry {
    log: String,
    stream: String,
    time: String,
}

struct Reader {
    dir: PathBuf,
    /// Holds the exit record if the disk was full.
    run_dir: PathBuf,
    options: LogOptions,
    sender: mpsc::Sender<io::Result<Option<LogLine>>>,
    /// The file being read, and its number to know it again after a rotation.
    file: Option<(File, u64)>,
    /// Bytes behind the last whole entry.
    rest: Vec<u8>,
    joiner: Joiner,
    /// When reading began, until the end of the past has been told. A program may write faster than the client reads:
    /// then no end of a file is ever seen.
    mark_at_ns: Option<u64>,
}

impl Reader {
    async fn run(&mut self, watch: Option<Watch>) -> io::Result<()> {
        match self.options.tail {
            Some(count) => {
                let dir = self.dir.clone();
                let options = self.options;
                let found = blocking(move || tail(&dir, &options, count)).await?;
                self.file = found.file;
                for line in found.lines.entries {
                    if !self.offer(line).await {
                        return Ok(());
                    }
                }
            }
            None => {
                if !self.next_file().await? {
                    return Ok(());
                }
            }
        }
        match watch {
            Some(watch) if self.mark().await => self.follow(watch).await,
            Some(_) => Ok(()),
            None => Ok(()),
        }
    }

    async fn follow(&mut self, mut watch: Watch) -> io::Result<()> {
        loop {
            // First the record, then the log: what is in the log by now is all there will be.
            let (dir, run_dir) = (self.dir.clone(), self.run_dir.clone());
            let over = move || dir.join(EXIT_FILE).exists() || run_dir.join(EXIT_FILE).exists() || !dir.exists();
            let over = blocking(move || Ok(over())).await?;
            if !self.drain().await? || !self.next_file().await? {
                return Ok(());
            }
            if over {
                return Ok(());
            }
            tokio::select! {
                changed = watch.changed() => changed?,
                () = self.sender.closed() => return Ok(()),
            }
        }
    }

    /// Reads on behind the present file, as often as the log was rotated. False when nobody listens.
    async fn next_file(&mut self) -> io::Result<bool> {
        loop {
            let (dir, current) = (self.dir.clone(), self.file.as_ref().map(|(_, number)| *number));
            let Some(next) = blocking(move || successor(&dir, current)).await? else { return Ok(true) };
            // The rest of the old one, written between the last look and its rotation.
            if !self.drain().await? {
                return Ok(false);
            }
            self.file = Some(next);
            self.rest.clear();
            if !self.drain().await? {
                return Ok(false);
            }
        }
    }

    /// Reads to the end of the file. False when nobody listens or `until` has passed.
    async fn drain(&mut self) -> io::Result<bool> {
        loop {
            let Some((mut file, number)) = self.file.take() else { return Ok(true) };
            let reading = blocking(move || {
                let mut piece = Vec::new();
                file.by_ref().take(PIECE_BYTES as u64).read_to_end(&mut piece)?;
                Ok((file, piece))
            });
            let (file, piece) = reading.await?;
            self.file = Some((file, number));
            if piece.is_empty() {
                return Ok(true);
            }
            self.rest.extend_from_slice(&piece);
            let mut rest = std::mem::take(&mut self.rest);
            let mut begin = 0;
            while let Some(length) = rest[begin..].iter().position(|byte| *byte == b'\n') {
                if let Some(line) = parse(&rest[begin..begin + length])
                    && !self.offer(line).await
                {
                    return Ok(false);
                }
                begin += length + 1;
            }
            rest.drain(..begin);
            if rest.len() > ENTRY_BYTES_MAX {
                rest.clear(); // Not written by a shim; the next newline puts us right again.
            }
            self.rest = rest;
        }
    }

    /// Takes a stored entry. False when the rest is not wanted.
    async fn offer(&mut self, entry: LogLine) -> bool {
        if self.options.until_ns.is_some_and(|until| entry.time_ns > until) {
            self.joiner = Joiner::default();
            return false;
        }
        for line in self.joiner.push(entry).into_iter().flatten() {
            if !self.offer_line(line).await {
                return false;
            }
        }
        true
    }

    /// Gives the lines that have no end.
    async fn finish(&mut self) {
        for stream in [Output::Stdout, Output::Stderr] {
            if let Some(line) = self.joiner.take(stream) {
                self.offer_line(line).await;
            }
        }
    }

    async fn offer_line(&mut self, line: LogLine) -> bool {
        if self.mark_at_ns.is_some_and(|began| line.time_ns > began) && !self.mark().await {
            return false;
        }
        if wanted(&self.options, &line) { self.give(line).await } else { true }
    }

    /// Tells once that the past has been given. False when nobody listens.
    async fn mark(&mut self) -> bool {
        self.mark_at_ns.take().is_none() || self.sender.send(Ok(None)).await.is_ok()
    }

    async fn give(&mut self, line: LogLine) -> bool {
        if line.bytes.len() > LONG_LINE_BYTES && self.sender.reserve_many(LINES_AHEAD).await.is_err() {
            return false;
        }
        self.sender.send(Ok(Some(line))).await.is_ok()
    }
}

fn wanted(options: &LogOptions, line: &LogLine) -> bool {
    let stream = match line.stream {
        Output::Stdout => options.stdout,
        Output::Stderr => options.stderr,
    };
    stream
        && options.since_ns.is_none_or(|since| line.time_ns >= since)
        && options.until_ns.is_none_or(|until| line.time_ns <= until)
}

fn parse(line: &[u8]) -> Option<LogLine> {
    let entry: Entry = serde_json::from_slice(line).ok()?;
    let stream = match entry.stream.as_str() {
        "stdout" => Output::Stdout,
        "stderr" => Output::Stderr,
        _ => return None,
    };
    Some(LogLine { stream, time_ns: parse_rfc3339(&entry.time)?, bytes: entry.log.into_bytes().into() })
}

/// Disks may be slow: their work is on threads of its own, one piece at a time, so that a slow reader holds none.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Existing log files, oldest first.
pub(super) fn log_files(dir: &Path) -> Vec<PathBuf> {
    let mut numbered: Vec<(u32, PathBuf)> = std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| {
            let name = entry.file_name().into_string().ok()?;
            let suffix = name.strip_prefix(LOG_FILE)?;
            let number = if suffix.is_empty() { 0 } else { suffix.strip_prefix('.')?.parse().ok()? };
            Some((number, entry.path()))
        })
        .collect();
    numbered.sort_by_key(|(number, _)| std::cmp::Reverse(*number));
    numbered.into_iter().map(|(_, path)| path).collect()
}

/// A log file and its number; `None` when it was rotated away since it was listed.
pub(super) fn open(path: &Path) -> io::Result<Option<(File, u64)>> {
    match File::open(path) {
        Ok(file) => {
            let number = file.metadata()?.ino();
            Ok(Some((file, number)))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// The file behind the one of this number: the oldest, when that has been removed or there is none yet.
pub(super) fn successor(dir: &Path, current: Option<u64>) -> io::Result<Option<(File, u64)>> {
    let look = || -> Vec<(PathBuf, u64)> {
        let numbered = |path: PathBuf| Some((path.clone(), std::fs::metadata(path).ok()?.ino()));
        log_files(dir).into_iter().filter_map(numbered).collect()
    };
    let mut files = look();
    loop {
        // Names change during a rotation, one after the other: only what is seen twice is true.
        let again = look();
        if again == files {
            let position = files.iter().position(|(_, number)| Some(*number) == current);
            let Some((path, number)) = files.get(position.map_or(0, |position| position + 1)) else { return Ok(None) };
            if let Some(next) = open(path)?.filter(|(_, opened)| opened == number) {
                return Ok(Some(next));
            }
        }
        files = again;
    }
}

struct Tail {
    lines: LastLines,
    /// The newest file, positioned behind what was read.
    file: Option<(File, u64)>,
}

/// The entries of the last `count` wanted lines, read backwards from the newest file.
fn tail(dir: &Path, options: &LogOptions, count: usize) -> io::Result<Tail> {
    let mut out = Tail { lines: LastLines::new(options, count), file: None };
    let mut seen = Vec::new();
    for path in log_files(dir).iter().rev() {
        let Some((mut file, number)) = open(path)? else { continue };
        if seen.contains(&number) {
            continue; // Renamed since the look at the one before.
        }
        seen.push(number);
        let end = whole_entries_end(&mut file)?;
        backwards(&mut file, end, options, &mut out.lines)?;
        if out.file.is_none() {
            file.seek(SeekFrom::Start(end))?;
            out.file = Some((file, number));
        }
        if out.lines.is_complete() {
            break;
        }
    }
    Ok(out)
}

/// Offset behind the last newline: an entry that is being written is left for the following.
fn whole_entries_end(file: &mut File) -> io::Result<u64> {
    let mut end = file.metadata()?.len();
    while end > 0 {
        let begin = end.saturating_sub(PIECE_BYTES as u64);
        let piece = read_range(file, begin, end)?;
        if let Some(position) = piece.iter().rposition(|byte| *byte == b'\n') {
            return Ok(begin + position as u64 + 1);
        }
        end = begin;
    }
    Ok(0)
}

fn backwards(file: &mut File, end: u64, options: &LogOptions, lines: &mut LastLines) -> io::Result<()> {
    let mut end = end;
    let mut carry: Vec<u8> = Vec::new();
    while end > 0 && !lines.is_complete() {
        let begin = end.saturating_sub(PIECE_BYTES as u64);
        let mut piece = read_range(file, begin, end)?;
        piece.extend_from_slice(&carry);
        // The first line of the piece may begin before it.
        let whole =
            if begin == 0 { 0 } else { piece.iter().position(|byte| *byte == b'\n').map_or(piece.len(), |at| at + 1) };
        for line in piece[whole..].split(|byte| *byte == b'\n').rev().filter(|line| !line.is_empty()) {
            if lines.is_complete() {
                return Ok(());
            }
            if let Some(entry) = parse(line) {
                let wanted = wanted(options, &entry);
                lines.push(entry, line.len(), wanted);
            }
        }
        piece.truncate(whole);
        carry = piece;
        if carry.len() > ENTRY_BYTES_MAX {
            carry.clear();
        }
        end = begin;
    }
    Ok(())
}

fn read_range(file: &mut File, begin: u64, end: u64) -> io::Result<Vec<u8>> {
    file.seek(SeekFrom::Start(begin))?;
    let mut out = Vec::new();
    file.take(end - begin).read_to_end(&mut out)?;
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_past_ends_before_the_first_line_written_since_reading_began() {
        let dir = tempfile::tempdir().expect("temp dir");
        let line = |second: u32| {
            format!("{{\"log\":\"{second}\",\"stream\":\"stdout\",\"time\":\"1970-01-01T00:00:0{second}Z\"}}\n")
        };
        std::fs::write(dir.path().join(LOG_FILE), [1, 2, 3, 4].map(line).concat()).expect("written");
        let (sender, mut receiver) = mpsc::channel(LINES_AHEAD);
        let options = LogOptions { follow: true, ..LogOptions::default() };
        let (dir, mark_at_ns) = (dir.path().to_owned(), Some(2_000_000_000));
        let mut reader = Reader {
            run_dir: dir.clone(),
            dir,
            options,
            sender,
            file: None,
            rest: Vec::new(),
            joiner: Joiner::default(),
            mark_at_ns,
        };
        assert!(reader.next_file().await.expect("read") && reader.mark().await);
        drop(reader);
        let mut given = Vec::new();
        while let Some(line) = receiver.recv().await {
            given.push(line.expect("read").map(|line| line.bytes));
        }
        assert_eq!(given, [Some("1".into()), Some("2".into()), None, Some("3".into()), Some("4".into())]);
    }
}
