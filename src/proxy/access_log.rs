//! The access log: one JSON object per line.
//!
//! Workers collect lines and pass them in batches to a thread that writes and rotates the file. When the disk is slow
//! or full, lines are dropped and counted, so that no request waits for it.

use std::borrow::Cow;
use std::cell::RefCell;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use serde::Serialize;
use time::macros::format_description;
use tokio::sync::Notify;

const BATCH_BYTES: usize = 32 * 1024;
const QUEUED_BATCHES: usize = 64;
/// The longest time for which a line stays in a worker's buffer.
const FLUSH_DELAY: Duration = Duration::from_millis(100);

#[derive(Default, Serialize)]
pub(crate) struct Entry<'a> {
    /// Set by [`Buffer::push`].
    pub time: &'a str,
    pub client: &'a str,
    pub scheme: &'a str,
    pub protocol: &'a str,
    pub method: &'a str,
    pub host: &'a str,
    pub path: &'a str,
    pub status: u16,
    pub bytes: u64,
    pub duration_ms: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub task: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_agent: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<Cow<'a, str>>,
}

#[derive(Clone)]
pub(crate) struct Sender {
    batches: mpsc::SyncSender<Vec<u8>>,
    dropped: Arc<AtomicU64>,
}

/// Starts the thread that writes the log. It ends with the last sender.
pub(crate) fn start(path: PathBuf, max_bytes: u64) -> io::Result<(Sender, JoinHandle<()>)> {
    let (batches, queue) = mpsc::sync_channel::<Vec<u8>>(QUEUED_BATCHES);
    let sender = Sender { batches, dropped: Arc::default() };
    let dropped = sender.dropped.clone();
    let thread = std::thread::Builder::new().name("proxy-log".into()).spawn(move || {
        let mut failing = false;
        for mut batch in queue {
            let (length, lost) = (batch.len(), dropped.swap(0, Relaxed));
            if lost > 0 {
                let _ = writeln!(batch, r#"{{"time":"{}","dropped":{lost}}}"#, Clock::default().now());
            }
            let result = append(&path, &batch, max_bytes);
            if let Err(error) = &result {
                dropped.fetch_add(lost + lines(&batch[..length]), Relaxed);
                if !failing {
                    tracing::warn!(%error, path = %path.display(), "cannot write the access log");
                }
            }
            failing = result.is_err();
        }
    })?;
    Ok((sender, thread))
}

/// Opens the file anew for each batch, because a predecessor or an administrator may have rotated it.
fn append(path: &Path, batch: &[u8], max_bytes: u64) -> io::Result<()> {
    if path.metadata().is_ok_and(|file| file.len() + batch.len() as u64 > max_bytes) {
        std::fs::rename(path, path.with_added_extension("1"))?;
    }
    OpenOptions::new().append(true).create(true).mode(0o640).open(path)?.write_all(batch)
}

fn lines(batch: &[u8]) -> u64 {
    batch.iter().filter(|byte| **byte == b'\n').count() as u64
}

/// Formats the time at most once per millisecond.
#[derive(Default)]
struct Clock {
    millisecond: u128,
    text: String,
}

impl Clock {
    fn now(&mut self) -> &str {
        let now = SystemTime::now();
        let millisecond = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
        if std::mem::replace(&mut self.millisecond, millisecond) != millisecond {
            let format = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z");
            self.text = time::OffsetDateTime::from(now).format(format).unwrap_or_default();
        }
        &self.text
    }
}

/// The lines of one worker.
pub(crate) struct Buffer {
    sender: Sender,
    batch: RefCell<Vec<u8>>,
    clock: RefCell<Clock>,
    started: Notify,
}

impl Buffer {
    pub fn new(sender: Sender) -> Self {
        Self { sender, batch: RefCell::default(), clock: RefCell::default(), started: Notify::new() }
    }

    pub fn push(&self, entry: Entry<'_>) {
        let mut batch = self.batch.borrow_mut();
        if batch.is_empty() {
            batch.reserve(BATCH_BYTES + 1024);
            self.started.notify_one();
        }
        let _ = serde_json::to_writer(&mut *batch, &Entry { time: self.clock.borrow_mut().now(), ..entry });
        batch.push(b'\n');
        if batch.len() >= BATCH_BYTES {
            drop(batch);
            self.flush();
        }
    }

    pub async fn flush_regularly(&self) {
        loop {
            self.started.notified().await;
            tokio::time::sleep(FLUSH_DELAY).await;
            self.flush();
        }
    }

    fn flush(&self) {
        let batch = self.batch.take();
        if !batch.is_empty()
            && let Err(mpsc::TrySendError::Full(batch)) = self.sender.batches.try_send(batch)
        {
            self.sender.dropped.fetch_add(lines(&batch), Relaxed);
        }
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        self.flush();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_could_not_be_written_are_counted_in_the_log() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("missing/access.log");
        let (sender, thread) = start(path.clone(), 1 << 20).unwrap();
        sender.batches.send(b"1\n2\n".into()).unwrap();
        while sender.dropped.load(Relaxed) == 0 {
            std::thread::yield_now();
        }
        std::fs::create_dir(path.parent().unwrap()).unwrap();
        sender.batches.send(b"3\n".into()).unwrap();
        drop(sender);
        thread.join().unwrap();
        let text = std::fs::read_to_string(path).unwrap();
        assert!(text.starts_with("3\n{") && text.ends_with("\"dropped\":2}\n"), "{text}");
    }
}
