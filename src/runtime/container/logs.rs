//! Reading a container's log, also while it grows, without the shim.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, BufRead as _, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use serde::Deserialize;
use tokio::sync::mpsc;

use super::log_lines::{Joiner, LastLines};
use super::watch::Watch;
use super::{Containers, Output, Result, check_id, io_error};
use crate::shim::log::{now_ns, parse_rfc3339};
use crate::shim::protocol::{EXIT_FILE, LOG_FILE};

/// Bytes read at a time.
const PIECE_BYTES: usize = 64 << 10;
/// Memory at which a batch of lines is sent on. A stalled client holds three batches and two pieces at most.
const BATCH_BYTES: usize = 64 << 10;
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
        Ok(read(dir, self.run_dir(id), options, watch))
    }

    /// The files of the container's log, oldest first.
    pub fn log_files(&self, id: &str) -> Vec<PathBuf> {
        check_id(id).map_or(Vec::new(), |()| log_files(&self.state_dir(id)))
    }

    /// Reads a directory into which [`Self::log_files`] have been copied. It is not followed.
    pub fn copied_logs(dir: PathBuf, options: LogOptions) -> MarkedLogStream {
        read(dir.clone(), dir, LogOptions { follow: false, ..options }, None)
    }
}

fn read(dir: PathBuf, run_dir: PathBuf, options: LogOptions, watch: Option<Watch>) -> MarkedLogStream {
    let (sender, mut receiver) = mpsc::channel(1);
    let mut reader = Reader::new(dir, run_dir, options, sender);
    tokio::spawn(async move {
        match reader.run(watch).await {
            Ok(()) => reader.finish(),
            Err(error) => reader.batch.push(Err(error)),
        }
        reader.flush().await;
    });
    Box::pin(stream::poll_fn(move |context| receiver.poll_recv(context)).flat_map(stream::iter))
}

/// Items of a [`MarkedLogStream`]. They cross the channel in batches, because a wakeup costs more than a line.
type Batch = Vec<io::Result<Option<LogLine>>>;

#[derive(Debug, PartialEq, Deserialize)]
struct Entry<'a> {
    log: String,
    #[serde(borrow)]
    stream: Cow<'a, str>,
    #[serde(borrow)]
    time: Cow<'a, str>,
}

struct Reader {
    dir: PathBuf,
    /// Holds the exit record if the disk was full.
    run_dir: PathBuf,
    options: LogOptions,
    sender: mpsc::Sender<Batch>,
    /// Not sent yet. It is flushed before every wait for the disk or the container.
    batch: Batch,
    batch_bytes: usize,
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
    fn new(dir: PathBuf, run_dir: PathBuf, options: LogOptions, sender: mpsc::Sender<Batch>) -> Self {
        Self {
            dir,
            run_dir,
            options,
            sender,
            batch: Batch::new(),
            batch_bytes: 0,
            file: None,
            rest: Vec::new(),
            joiner: Joiner::default(),
            mark_at_ns: options.follow.then(now_ns),
        }
    }

    async fn run(&mut self, watch: Option<Watch>) -> io::Result<()> {
        match self.options.tail {
            Some(count) => {
                let dir = self.dir.clone();
                let options = self.options;
                let found = blocking(move || tail(&dir, &options, count)).await?;
                self.file = found.file;
                if !self.offer(found.lines.entries.into()).await {
                    return Ok(());
                }
            }
            None => {
                if !self.next_file().await? {
                    return Ok(());
                }
            }
        }
        let Some(watch) = watch else { return Ok(()) };
        self.mark();
        if self.flush().await { self.follow(watch).await } else { Ok(()) }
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
        let Some((file, number)) = self.file.take() else { return Ok(true) };
        let start = |mut file: File, mut rest: Vec<u8>| {
            tokio::task::spawn_blocking(move || (read_entries(&mut file, &mut rest), file, rest))
        };
        let mut reading = start(file, std::mem::take(&mut self.rest));
        loop {
            let (entries, file, rest) = reading.await.map_err(io::Error::other)?;
            let Some(entries) = entries? else {
                (self.file, self.rest) = (Some((file, number)), rest);
                return Ok(true);
            };
            // The next piece is parsed while this one is sent.
            reading = start(file, rest);
            if !self.offer(entries).await {
                return Ok(false);
            }
        }
    }

    /// Sends the lines that these stored entries complete. False when the rest is not wanted.
    async fn offer(&mut self, entries: Vec<LogLine>) -> bool {
        for entry in entries {
            if self.options.until_ns.is_some_and(|until| entry.time_ns > until) {
                self.joiner = Joiner::default();
                return false;
            }
            for line in self.joiner.push(entry).into_iter().flatten() {
                self.add(line);
            }
            if self.batch_bytes >= BATCH_BYTES && !self.flush().await {
                return false;
            }
        }
        self.flush().await
    }

    /// Gives the lines that have no end.
    fn finish(&mut self) {
        for stream in [Output::Stdout, Output::Stderr] {
            if let Some(line) = self.joiner.take(stream) {
                self.add(line);
            }
        }
    }

    fn add(&mut self, line: LogLine) {
        if self.mark_at_ns.is_some_and(|began| line.time_ns > began) {
            self.mark();
        }
        if wanted(&self.options, &line) {
            self.batch_bytes += size_of::<LogLine>() + line.bytes.len();
            self.batch.push(Ok(Some(line)));
        }
    }

    /// Tells once that the past has been given.
    fn mark(&mut self) {
        if self.mark_at_ns.take().is_some() {
            self.batch.push(Ok(None));
        }
    }

    /// False when nobody listens.
    async fn flush(&mut self) -> bool {
        self.batch_bytes = 0;
        if self.batch.is_empty() {
            return !self.sender.is_closed();
        }
        self.sender.send(std::mem::take(&mut self.batch)).await.is_ok()
    }
}

/// The entries that the next piece of the file completes, or `None` at its end. `rest` carries an incomplete one over.
fn read_entries(file: &mut File, rest: &mut Vec<u8>) -> io::Result<Option<Vec<LogLine>>> {
    let mut piece = Vec::with_capacity(rest.len() + PIECE_BYTES);
    piece.extend_from_slice(rest);
    if file.take(PIECE_BYTES as u64).read_to_end(&mut piece)? == 0 {
        return Ok(None);
    }
    let whole = piece.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
    let (mut unread, incomplete) = piece.split_at(whole);
    // What is longer was not written by a shim; the next newline puts us right again.
    *rest = if incomplete.len() > ENTRY_BYTES_MAX { Vec::new() } else { incomplete.to_vec() };
    let mut entries = Vec::new();
    while !unread.is_empty() {
        // Searches a word at a time, unlike `split`.
        let line = unread;
        entries.extend(parse(&line[..unread.skip_until(b'\n')?]));
    }
    Ok(Some(entries))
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
    let line = std::str::from_utf8(line).ok()?;
    let entry = parse_fixed(line).or_else(|| serde_json::from_str(line).ok())?;
    let stream = match &*entry.stream {
        "stdout" => Output::Stdout,
        "stderr" => Output::Stderr,
        _ => return None,
    };
    Some(LogLine { stream, time_ns: parse_rfc3339(&entry.time)?, bytes: entry.log.into_bytes().into() })
}

/// An entry of a log that is not numbered. All but its text has a fixed width, so only that needs the JSON parser.
fn parse_fixed(line: &str) -> Option<Entry<'_>> {
    fn last(text: &str, bytes: usize) -> Option<(&str, &str)> {
        text.split_at_checked(text.len().checked_sub(bytes)?)
    }
    let rest = line.strip_prefix(r#"{"log":"#)?.strip_suffix("\"}\n")?;
    let (rest, time) = last(rest, "1970-01-01T00:00:00.000000000Z".len())?;
    let (rest, stream) = last(rest.strip_suffix(r#"","time":""#)?, "stdout".len())?;
    let log = serde_json::from_str(rest.strip_suffix(r#","stream":""#)?).ok()?;
    Some(Entry { log, stream: stream.into(), time: time.into() })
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
    use crate::shim::log::LogWriter;
    use crate::spec::LogLimits;

    fn reader(dir: &Path, options: LogOptions) -> (Reader, mpsc::Receiver<Batch>) {
        let (sender, receiver) = mpsc::channel(1_000);
        (Reader::new(dir.to_owned(), dir.to_owned(), options, sender), receiver)
    }

    #[test]
    fn the_fixed_layout_is_what_the_shim_writes_and_agrees_with_the_json_parser() {
        let dir = tempfile::tempdir().expect("temp dir");
        let mut log = LogWriter::open(dir.path().to_owned(), LogLimits::default()).expect("open");
        log.write(Output::Stdout, b"\n\"\\\0\xff\n");
        log.write(Output::Stderr, "€\",\"stream\":\"stdout\"}\n".as_bytes());
        let stored = std::fs::read_to_string(dir.path().join(LOG_FILE)).expect("read");
        let lines: Vec<&str> = stored.split_inclusive('\n').collect();
        assert_eq!(lines.len(), 3);
        for line in lines {
            assert_eq!(parse_fixed(line), Some(serde_json::from_str(line).expect("JSON")));
            // A torn entry, with the next one right behind it.
            assert_eq!(parse([&line[..line.len() - 5], line].concat().as_bytes()), None);
        }
    }

    #[tokio::test]
    async fn lines_arrive_whole_in_few_bounded_batches() {
        let dir = tempfile::tempdir().expect("temp dir");
        let lines: Vec<String> = (0..5_000).map(|n| format!("{n} \"é\"{}\n", "x".repeat(n % 200))).collect();
        let mut log = LogWriter::open(dir.path().to_owned(), LogLimits::default()).expect("open");
        log.write(Output::Stdout, lines[..2_000].concat().as_bytes());
        let mut file = File::options().append(true).open(dir.path().join(LOG_FILE)).expect("open");
        io::Write::write_all(&mut file, b"{\"log\":\"torn\n\n\xff\n").expect("written");
        log.write(Output::Stdout, lines[2_000..].concat().as_bytes());
        for tail in [None, Some(lines.len())] {
            let (mut reader, mut receiver) = reader(dir.path(), LogOptions { tail, ..LogOptions::default() });
            reader.run(None).await.expect("read");
            drop(reader);
            let (mut given, mut batches) = (Vec::new(), 0);
            while let Some(batch) = receiver.recv().await {
                let batch: Vec<Bytes> =
                    batch.into_iter().map(|line| line.expect("read").expect("line").bytes).collect();
                assert!(batch.concat().len() < BATCH_BYTES, "{tail:?}");
                given.extend(batch);
                batches += 1;
            }
            assert!(given == lines && batches < 40, "{tail:?}: {} lines in {batches} batches", given.len());
        }
    }

    #[tokio::test]
    async fn the_past_ends_before_the_first_line_written_since_reading_began() {
        let dir = tempfile::tempdir().expect("temp dir");
        let line = |second: u32| {
            format!("{{\"log\":\"{second}\",\"stream\":\"stdout\",\"time\":\"1970-01-01T00:00:0{second}Z\"}}\n")
        };
        std::fs::write(dir.path().join(LOG_FILE), [1, 2, 3, 4].map(line).concat()).expect("written");
        let (mut reader, mut receiver) = reader(dir.path(), LogOptions { follow: true, ..LogOptions::default() });
        reader.mark_at_ns = Some(2_000_000_000);
        assert!(reader.next_file().await.expect("read"));
        reader.mark();
        assert!(reader.flush().await);
        drop(reader);
        let mut given = Vec::new();
        while let Some(batch) = receiver.recv().await {
            given.extend(batch.into_iter().map(|line| line.expect("read").map(|line| line.bytes)));
        }
        assert_eq!(given, [Some("1".into()), Some("2".into()), None, Some("3".into()), Some("4".into())]);
    }
}
