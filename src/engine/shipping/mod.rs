//! Log drivers: ships containers' logs from their local files to collectors.
//!
//! Each container has one task, its [`Shipper`]. Nothing else waits for a collector. The log of a removed container moves
//! to a directory of its own until it has been shipped or has expired.

mod datagram;
mod format;
#[cfg(test)]
mod format_tests;
mod journal_limit;
mod loki;
mod resolve;
mod shipper;
mod sink;
mod stream;
#[cfg(test)]
mod tests;

pub use journal_limit::JournalLimit;

use crate::lock;
use crate::tasks::{Notes, name_of, now_ns};
use format::Format;
use node::agent::engine::EngineError;
use runtime::Containers;
use runtime::container::{LogCursor, Watch};
use runtime::spec::{ContainerSpec, LogLimits};
use serde::{Deserialize, Serialize};
use shipper::{Counters, Log, Shipper};
use std::collections::{HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use swarm_core::logging::{self, BadOption, Container, Kind};
use swarm_core::model::LogDriver;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

const ANNOTATION: &str = "swarm.log-driver";
/// How long the log of a removed container waits for its collector, from the removal or the daemon's start.
const REMOVED_AGE_MAX: Duration = Duration::from_secs(3600);
/// Logs of removed containers; beyond these the oldest expire.
const REMOVED_MAX: usize = 1_000;
const REMOVED_BYTES_MAX: u64 = 1 << 30;
/// How long a stopping daemon waits for collectors. What they have not confirmed is sent again after the restart.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// One driver's totals since the daemon started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub driver: &'static str,
    pub shipped: u64,
    /// Rotated away, or not written, before they were read.
    pub lost_rotated: u64,
    /// Refused by the collector for good.
    pub lost_rejected: u64,
    /// Of removed containers.
    pub lost_expired: u64,
    /// Failed attempts.
    pub errors: u64,
    /// Containers whose last attempt failed.
    pub failing: u64,
}

/// Stored with a container, so that a new default does not change its driver.
#[derive(Default, Serialize, Deserialize)]
struct Choice {
    driver: LogDriver,
    created_ns: i64,
}

impl Choice {
    fn of(spec: &ContainerSpec) -> Self {
        spec.annotations.get(ANNOTATION).and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }
}

/// The container's log driver, without options that may contain credentials: those may be the daemon's.
pub(crate) fn shown_driver(spec: &ContainerSpec) -> LogDriver {
    let mut driver = Choice::of(spec).driver;
    driver.options.retain(|key, value| !logging::may_have_credentials(key, value));
    driver
}

/// Before a container starts again: release 0.1.0 keeps its driver when it rewrites the specification, but not this flag.
pub(crate) fn restore_numbering(spec: &mut ContainerSpec) {
    spec.log.numbered = Kind::of(&Choice::of(spec).driver).is_some();
}

/// The shippers of this host; clones are the same.
#[derive(Clone)]
pub struct Shipping(Arc<Inner>);

struct Inner {
    containers: Containers,
    default: LogDriver,
    removed_dir: PathBuf,
    counters: [Arc<Counters>; Kind::ALL.len()],
    /// By container ID.
    live: Mutex<HashMap<String, Arc<Log>>>,
    removed: Mutex<Removed>,
    closing: CancellationToken,
    tasks: TaskTracker,
}

impl Shipping {
    /// Resumes shipping for all containers, and for the removed ones in `removed_dir`.
    pub async fn start(containers: Containers, default: LogDriver, removed_dir: PathBuf) -> Self {
        let this = Self(Arc::new(Inner {
            containers,
            default,
            removed_dir,
            counters: Default::default(),
            live: Mutex::default(),
            removed: Mutex::default(),
            closing: CancellationToken::new(),
            tasks: TaskTracker::new(),
        }));
        this.blocking(|this| {
            this.0.containers.list().unwrap_or_default().iter().for_each(|id| this.follow_now(id));
            let entries = std::fs::read_dir(&this.0.removed_dir).into_iter().flatten().flatten();
            let mut dirs: Vec<_> = entries.map(|entry| entry.path()).collect();
            dirs.sort();
            dirs.into_iter().for_each(|dir| this.resume_removed(dir));
        })
        .await;
        this
    }

    pub fn counts(&self) -> Vec<Counts> {
        let one = |(kind, counters): (Kind, &Arc<Counters>)| Counts {
            driver: kind.name(),
            shipped: counters.shipped.load(Relaxed),
            lost_rotated: counters.rotated.load(Relaxed),
            lost_rejected: counters.rejected.load(Relaxed),
            lost_expired: counters.expired.load(Relaxed),
            errors: counters.errors.load(Relaxed),
            failing: counters.failing.load(Relaxed),
        };
        Kind::ALL.into_iter().zip(&self.0.counters).map(one).collect()
    }

    /// Gives collectors a moment to confirm what they were sent.
    pub async fn close(&self) {
        self.0.closing.cancel();
        self.0.tasks.close();
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.0.tasks.wait()).await;
    }

    /// Sets up the log of a new container, whose specification is otherwise complete.
    pub(crate) fn configure(
        &self,
        id: &str,
        own: Option<&LogDriver>,
        spec: &mut ContainerSpec,
    ) -> Result<(), EngineError> {
        let failed = |words: String| EngineError(format!("log option {words}"));
        let driver = logging::effective(own, &self.0.default);
        let (asked, default) = (driver.limits().map_err(failed)?, LogLimits::default());
        spec.log = LogLimits {
            max_size: asked.file_bytes_max.unwrap_or(default.max_size),
            max_files: asked.files_max.unwrap_or(default.max_files),
            off: driver.keeps_nothing(),
            numbered: Kind::of(&driver).is_some(),
        };
        if driver != LogDriver::default() {
            let choice = serde_json::to_string(&Choice { driver, created_ns: now_ns() });
            spec.annotations.insert(ANNOTATION.to_owned(), choice.map_err(|error| failed(error.to_string()))?);
        }
        format_of(id, spec).map(drop).map_err(|bad| failed(bad.to_string()))
    }

    /// Ships the log of a container that is about to start. Called again, it picks up a new name.
    pub(crate) async fn follow(&self, id: &str) {
        let id = id.to_owned();
        self.blocking(move |this| this.follow_now(&id)).await;
    }

    /// Takes over the log of a container that has ended and is about to be deleted.
    pub(crate) async fn keep(&self, id: &str) {
        let Some(log) = lock(&self.0.live).remove(id) else { return };
        // Names sort by age.
        let dir = self.0.removed_dir.join(format!("{:020}.{id}", now_ns()));
        self.blocking(move |this| {
            if let Err(error) = lock(&log.cursor).move_to(&dir) {
                let container = &log.format().name;
                tracing::warn!(container, %error, "cannot keep the unshipped log of a removed container");
            }
            this.retire(log, dir);
        })
        .await;
    }

    fn follow_now(&self, id: &str) {
        let containers = &self.0.containers;
        let Some(format) = containers.spec(id).ok().and_then(|spec| usable_format(id, &spec)) else { return };
        let mut live = lock(&self.0.live);
        match live.get(id) {
            Some(log) => *lock(&log.format) = Arc::new(format),
            None => {
                let log = self.spawn(containers.log_cursor(id), format, containers.watch_log(id).ok());
                live.insert(id.to_owned(), log);
            }
        }
    }

    fn resume_removed(&self, dir: PathBuf) {
        let cursor = LogCursor::open(dir.clone());
        let id = dir.extension().unwrap_or_default().to_string_lossy();
        match cursor.spec().ok().and_then(|spec| usable_format(&id, &spec)) {
            Some(format) => self.retire(self.spawn(cursor, format, None), dir),
            // The move was interrupted, so the container still has its log.
            None => drop(std::fs::remove_dir_all(&dir)),
        }
    }

    fn spawn(&self, cursor: LogCursor, format: Format, watch: Option<Watch>) -> Arc<Log> {
        let counters = self.0.counters[format.collector.kind as usize].clone();
        let log = Arc::new(Log::new(cursor, format));
        self.0.tasks.spawn(Shipper::new(log.clone(), counters, watch, self.0.closing.clone()).run());
        log
    }

    /// Starts the time limit of a removed container's log, and deletes `dir` when its shipper is done.
    fn retire(&self, log: Arc<Log>, dir: PathBuf) {
        let bytes = lock(&log.cursor).measure();
        log.removed.cancel();
        lock(&self.0.removed).push(log.done.clone(), bytes);
        let done = log.done.clone();
        tokio::spawn(async move {
            let _ = tokio::time::timeout(REMOVED_AGE_MAX, done.cancelled()).await;
            done.cancel();
            let _ = tokio::fs::remove_dir_all(dir).await;
        });
    }

    async fn blocking(&self, work: impl FnOnce(&Self) + Send + 'static) {
        let this = self.clone();
        if let Err(error) = tokio::task::spawn_blocking(move || work(&this)).await {
            tracing::error!(%error, "log shipping failed");
        }
    }
}

/// The logs of removed containers with their sizes, oldest first.
#[derive(Default)]
struct Removed(VecDeque<(CancellationToken, u64)>);

impl Removed {
    /// Adds a log, and expires older ones that no longer fit.
    fn push(&mut self, done: CancellationToken, bytes: u64) {
        self.0.retain(|(done, _)| !done.is_cancelled());
        let mut total = bytes + self.0.iter().map(|(_, bytes)| bytes).sum::<u64>();
        while (total > REMOVED_BYTES_MAX || self.0.len() >= REMOVED_MAX)
            && let Some((oldest, bytes)) = self.0.pop_front()
        {
            oldest.cancel();
            total -= bytes;
        }
        self.0.push_back((done, bytes));
    }
}

/// `None` if the container's driver ships nothing.
fn format_of(id: &str, spec: &ContainerSpec) -> Result<Option<Format>, BadOption> {
    if !spec.log.numbered {
        return Ok(None);
    }
    let (choice, notes) = (Choice::of(spec), Notes::of(spec));
    let container = Container {
        id: id.to_owned(),
        name: name_of(spec),
        image_id: notes.image_id,
        image_name: notes.image,
        command: spec.process.args.clone(),
        env: spec.process.env.clone(),
        labels: spec.labels.clone(),
        hostname: nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned(),
    };
    Format::new(&choice.driver, &container, choice.created_ns)
}

fn usable_format(id: &str, spec: &ContainerSpec) -> Option<Format> {
    let warn = |error: &BadOption| tracing::warn!(container = name_of(spec), %error, "invalid log option");
    format_of(id, spec).inspect_err(warn).ok()?
}
