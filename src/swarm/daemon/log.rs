//! The daemon's log. Events become [`Record`]s, pass the rate limiter and are written by a thread of their own, so that a
//! stalled journal or pipe never stops the daemon. The level can be changed at run time.

mod limiter;
mod record;

use super::DaemonArgs;
use limiter::Limiter;
use record::Record;
use std::io::Write as _;
use std::os::unix::net::UnixDatagram;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

/// The target of audit records, which are logged at every level and have their own rate limit.
const AUDIT: &str = "audit";
const JOURNAL_SOCKET: &str = "/run/systemd/journal/socket";
const QUEUED_RECORDS_MAX: usize = 4096;
/// How long the daemon waits at its exit for the queue to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces the filter of the running log.
pub(super) type Handle = reload::Handle<EnvFilter, Registry>;

pub(super) fn filter(level: &str) -> Result<EnvFilter, String> {
    EnvFilter::try_new(format!("{AUDIT}=info,{level}"))
        .map_err(|error| format!("invalid log level \"{level}\": {error}"))
}

pub(super) fn start(args: &DaemonArgs) -> Result<(Handle, Flush), String> {
    let (filter, handle) = reload::Layer::new(filter(&args.log_level)?);
    let output = match args.log_format.as_str() {
        "json" => Output::Json,
        _ => journal().map_or(Output::Text, Output::Journal),
    };
    let (queue, flush) = spawn(move |record| output.write(record))?;
    tracing_subscriber::registry().with(filter).with(queue).init();
    Ok((handle, flush))
}

enum Output {
    Text,
    Json,
    Journal(UnixDatagram),
}

/// A socket for the journal's native protocol, if standard error is connected to the journal (systemd.exec(5)).
fn journal() -> Option<UnixDatagram> {
    let stderr = nix::sys::stat::fstat(std::io::stderr()).ok()?;
    let is_journal = std::env::var("JOURNAL_STREAM").ok()? == format!("{}:{}", stderr.st_dev, stderr.st_ino);
    is_journal.then(UnixDatagram::unbound)?.ok()
}

impl Output {
    fn write(&self, record: &Record) {
        let line = match self {
            // Addressed each time, because journald may have been restarted.
            Self::Journal(socket) if socket.send_to(record.journal().as_bytes(), JOURNAL_SOCKET).is_ok() => return,
            Self::Journal(_) | Self::Text => record.text(),
            Self::Json => record.json(),
        };
        // The line is lost if the log's disk is full.
        let _ = std::io::stderr().write_all(line.as_bytes());
    }
}

#[derive(Default)]
struct Shared {
    limiter: Mutex<Limiter>,
    /// Records that did not fit into the queue.
    dropped: AtomicU64,
}

impl Shared {
    fn limiter(&self) -> MutexGuard<'_, Limiter> {
        self.limiter.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The layer that feeds the writer thread. `None` in the queue ends the thread.
struct Queue {
    records: SyncSender<Option<Box<Record>>>,
    shared: Arc<Shared>,
}

impl<S: Subscriber> Layer<S> for Queue {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let record = Record::of(event);
        let is_exempt = record.target == AUDIT || record.level > tracing::Level::INFO;
        let admitted = if is_exempt { Some(record) } else { self.shared.limiter().admit(record) };
        if admitted.is_some_and(|record| self.records.try_send(Some(Box::new(record))).is_err()) {
            self.shared.dropped.fetch_add(1, Relaxed);
        }
    }
}

/// Writes what is queued or suppressed when it is dropped.
pub(super) struct Flush {
    records: SyncSender<Option<Box<Record>>>,
    /// Disconnects when the thread ends.
    ended: Receiver<()>,
}

impl Drop for Flush {
    fn drop(&mut self) {
        // With a full queue the thread does not end, and writes for as long as the timeout allows.
        let _ = self.records.try_send(None);
        let _ = self.ended.recv_timeout(FLUSH_TIMEOUT);
    }
}

fn spawn(mut write: impl FnMut(&Record) + Send + 'static) -> Result<(Queue, Flush), String> {
    let ((records, queued), (running, ended)) = (mpsc::sync_channel(QUEUED_RECORDS_MAX), mpsc::channel());
    let queue = Queue { records: records.clone(), shared: Arc::default() };
    let shared = queue.shared.clone();
    let thread = std::thread::Builder::new().name("log".into()).spawn(move || {
        drain(&queued, &shared, &mut write);
        drop(running);
    });
    thread.map_err(|error| format!("cannot start the log thread: {error}"))?;
    Ok((queue, Flush { records, ended }))
}

fn drain(queued: &Receiver<Option<Box<Record>>>, shared: &Shared, write: &mut dyn FnMut(&Record)) {
    let mut window_end = Instant::now() + limiter::WINDOW;
    loop {
        let is_over = match queued.recv_timeout(window_end.saturating_duration_since(Instant::now())) {
            Ok(Some(record)) => {
                write(&record);
                false
            }
            Err(RecvTimeoutError::Timeout) => false,
            Ok(None) | Err(RecvTimeoutError::Disconnected) => true,
        };
        if is_over || Instant::now() >= window_end {
            window_end = Instant::now() + limiter::WINDOW;
            let summaries = shared.limiter().end_window();
            summaries.iter().for_each(&mut *write);
            let dropped = shared.dropped.swap(0, Relaxed);
            if dropped > 0 {
                write(&Record::of_dropped(dropped));
            }
        }
        if is_over {
            return;
        }
    }
}

#[cfg(test)]
mod tests;
