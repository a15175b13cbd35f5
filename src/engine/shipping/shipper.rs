//! The loop that ships one log. Entries stay in a window in memory until the collector has confirmed them, and only then
//! is the position saved. After a failure the whole window is sent again.

use super::format::Format;
use super::lock;
use super::sink::Sink;
use runtime::container::{LogCursor, LogEntry, Watch};
use std::io;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use swarm_core::backoff::Backoff;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// Delay after a write to the log, so that lines are read in batches.
const COALESCE: Duration = Duration::from_millis(10);
/// For a log that cannot be watched.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// See [`super::Counts`].
#[derive(Default)]
pub(super) struct Counters {
    pub shipped: AtomicU64,
    pub rotated: AtomicU64,
    pub rejected: AtomicU64,
    pub expired: AtomicU64,
    pub errors: AtomicU64,
    pub failing: AtomicU64,
}

/// A log, shared between its shipper and the engine.
pub(super) struct Log {
    /// Locked on blocking threads only.
    pub cursor: Mutex<LogCursor>,
    pub format: Mutex<Arc<Format>>,
    /// The container is gone, so the log will not grow.
    pub removed: CancellationToken,
    /// A removed log has been shipped or has expired.
    pub done: CancellationToken,
}

impl Log {
    pub fn new(cursor: LogCursor, format: Format) -> Self {
        let (removed, done) = (CancellationToken::new(), CancellationToken::new());
        Self { cursor: Mutex::new(cursor), format: Mutex::new(Arc::new(format)), removed, done }
    }

    pub fn format(&self) -> Arc<Format> {
        lock(&self.format).clone()
    }
}

#[derive(Default)]
struct Window {
    entries: Vec<LogEntry>,
    bytes: usize,
    /// How many the sink has been given since its last failure.
    sent: usize,
    /// When to confirm at the latest.
    due: Option<Instant>,
}

pub(super) struct Shipper {
    log: Arc<Log>,
    counters: Arc<Counters>,
    watch: Option<Watch>,
    closing: CancellationToken,
    sink: Sink,
    window: Window,
    /// Set while attempts fail.
    backoff: Option<Backoff>,
    /// The failure that was last logged.
    cause: String,
}

impl Shipper {
    pub fn new(log: Arc<Log>, counters: Arc<Counters>, watch: Option<Watch>, closing: CancellationToken) -> Self {
        Self {
            log,
            counters,
            watch,
            closing,
            sink: Sink::default(),
            window: Window::default(),
            backoff: None,
            cause: String::new(),
        }
    }

    pub async fn run(mut self) {
        let done = self.log.done.clone();
        let finished = done.run_until_cancelled(self.ship()).await;
        self.counters.failing.fetch_sub(u64::from(self.backoff.is_some()), Relaxed);
        if finished != Some(false) {
            let unread = self.with_cursor(|cursor| Ok(cursor.unread())).await.unwrap_or(0);
            let lost = unread + self.window.entries.len() as u64;
            self.count_lost(&self.counters.expired, lost, "the container was removed and its collector stayed down");
            done.cancel();
        }
    }

    /// True when all of a removed log is shipped, false when the daemon stops first.
    async fn ship(&mut self) -> bool {
        loop {
            // Before the read, so that its end is the end of the log.
            let (removed, closing) = (self.log.removed.is_cancelled(), self.closing.is_cancelled());
            let outcome = match self.step(removed || closing).await {
                Ok(true) if removed || closing => return removed,
                Ok(true) => self.idle().await,
                Ok(false) => Ok(()),
                Err(error) => Err(error),
            };
            if let Err(error) = outcome {
                let delay = self.fail(&error);
                if self.closing.run_until_cancelled(sleep(delay)).await.is_none() {
                    return false;
                }
            }
        }
    }

    /// Reads, sends and, if it is time, confirms. True at the end of the log.
    async fn step(&mut self, ending: bool) -> io::Result<bool> {
        let format = self.log.format();
        let (bytes_max, age_max) = Sink::window_limits(&format);
        let mut at_end = false;
        // While the collector is down the backlog stays on disk: a node may have a thousand logs waiting.
        let is_retry = self.backoff.is_some() && !self.window.entries.is_empty();
        if self.window.bytes < bytes_max && !is_retry {
            let batch = self.with_cursor(LogCursor::read).await?;
            at_end = batch.is_none();
            let batch = batch.unwrap_or_default();
            self.count_lost(
                &self.counters.rotated,
                batch.lost,
                "they left the local log first; raise max-size or max-file",
            );
            self.window.bytes +=
                batch.entries.iter().map(|entry| entry.text.len() + size_of::<LogEntry>()).sum::<usize>();
            self.window.entries.extend(batch.entries);
        }
        let window = &mut self.window;
        let Some(last) = window.entries.last().map(|entry| entry.position) else { return Ok(at_end) };
        let due = *window.due.get_or_insert_with(|| Instant::now() + age_max);
        self.sink.send(&format, &window.entries[window.sent..]).await?;
        window.sent = window.entries.len();
        if window.bytes >= bytes_max || Instant::now() >= due || self.backoff.is_some() || (ending && at_end) {
            let rejected = self.sink.confirm(&format, &window.entries).await?;
            let count = std::mem::take(window).entries.len() as u64;
            self.counters.shipped.fetch_add(count - rejected.count, Relaxed);
            self.count_lost(&self.counters.rejected, rejected.count, &rejected.reason);
            let container = &format.name;
            if self.backoff.take().is_some() {
                self.counters.failing.fetch_sub(1, Relaxed);
                tracing::info!(container, collector = %format.collector.address, "shipping logs again");
            }
            if let Err(error) = self.with_cursor(move |cursor| cursor.save(last)).await {
                tracing::warn!(container, %error, "cannot save the log position; a restart will repeat lines");
            }
        }
        Ok(at_end)
    }

    /// Waits until there is something to do.
    async fn idle(&mut self) -> io::Result<()> {
        let grown = async {
            let watched = match &mut self.watch {
                Some(watch) => watch.changed().await.is_ok(),
                None => false,
            };
            sleep(if watched { COALESCE } else { POLL_INTERVAL }).await;
        };
        let due = self.window.due;
        tokio::select! {
            () = grown => {}
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
            error = self.sink.closed(), if due.is_some() => return Err(error),
            () = self.log.removed.cancelled() => {}
            () = self.closing.cancelled() => {}
        }
        Ok(())
    }

    /// Prepares the next attempt, and returns the delay before it.
    fn fail(&mut self, error: &io::Error) -> Duration {
        let format = self.log.format();
        let collector = &format.collector;
        self.counters.errors.fetch_add(1, Relaxed);
        self.counters.failing.fetch_add(u64::from(self.backoff.is_none()), Relaxed);
        let earlier = std::mem::replace(&mut self.cause, node::error::chain(error));
        if self.backoff.is_none() || earlier != self.cause {
            tracing::warn!(
                container = format.name,
                driver = collector.kind.name(),
                collector = %collector.address,
                error = self.cause,
                "cannot ship logs; they stay in the local file until the collector is reachable"
            );
        }
        self.sink.disconnect();
        self.window.sent = 0;
        let (first, longest) = collector.backoff;
        let delay = self.backoff.get_or_insert(Backoff::new(first, longest)).next_delay();
        // Containers that lost their collector together do not return together.
        delay.mul_f64(rand::random_range(0.5..=1.0))
    }

    fn count_lost(&self, counter: &AtomicU64, lines: u64, reason: &str) {
        if lines > 0 {
            counter.fetch_add(lines, Relaxed);
            let format = self.log.format();
            let driver = format.collector.kind.name();
            tracing::warn!(container = format.name, driver, lines, reason, "log lines were not shipped");
        }
    }

    fn with_cursor<T: Send + 'static, F: FnOnce(&mut LogCursor) -> io::Result<T> + Send + 'static>(
        &self,
        work: F,
    ) -> impl Future<Output = io::Result<T>> + use<T, F> {
        let log = self.log.clone();
        async move { tokio::task::spawn_blocking(move || work(&mut lock(&log.cursor))).await? }
    }
}
