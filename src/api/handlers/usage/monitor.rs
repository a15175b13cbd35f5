//! Samples this node on a timer and on demand, and caches what other nodes have reported.

use super::history::{History, STEP, Series, Subject};
use super::rates::{Baseline, Report};
use crate::backend::{Failure, Local};
use controller::Tasks;
use futures_util::future::BoxFuture;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::NodeId;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

/// The shortest interval for a rate. The kernel counts the host's CPU time in steps of 10 ms.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// How long a node's report is reused. In a large cluster that is longer, so that all clients together cause at most
/// 100 requests per second.
const CACHE_AGE_MIN: Duration = Duration::from_secs(1);
const CACHE_AGE_PER_NODE: Duration = Duration::from_millis(10);

/// A report, or why there is none, as a phrase that follows the node's name.
pub type Fetched = Result<Arc<Report>, String>;
/// Locked during the request, so that concurrent clients share it. Holds the time of expiry.
type CacheEntry = Arc<Mutex<Option<(Instant, Fetched)>>>;

pub struct Monitor {
    local: Arc<dyn Local>,
    started: Instant,
    history: Mutex<History>,
    /// The latest sample, and the usage up to it.
    latest: Mutex<Option<(Baseline, Option<Arc<Report>>)>>,
    cache: Mutex<BTreeMap<NodeId, CacheEntry>>,
    /// The report of the last step.
    recorded: watch::Sender<Arc<Report>>,
}

impl Monitor {
    pub fn start(local: Arc<dyn Local>, tasks: &Tasks, shutdown: &CancellationToken) -> Arc<Self> {
        let (history, latest, cache, recorded) = Default::default();
        let monitor = Arc::new(Self { local, started: Instant::now(), history, latest, cache, recorded });
        let recording = Arc::clone(&monitor);
        tasks.spawn("usage-history", shutdown, move || Arc::clone(&recording).record());
        monitor
    }

    /// The report of each step from now on.
    pub fn subscribe(&self) -> watch::Receiver<Arc<Report>> {
        self.recorded.subscribe()
    }

    fn tick(&self) -> u64 {
        self.started.elapsed().as_secs() / STEP.as_secs()
    }

    async fn record(self: Arc<Self>) {
        let mut timer = tokio::time::interval_at(self.started, STEP);
        timer.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut previous: Option<Baseline> = None;
        loop {
            timer.tick().await;
            let (tick, now) = (self.tick(), Instant::now());
            self.cache.lock().await.retain(|_, entry| {
                entry.try_lock().map_or(true, |entry| entry.as_ref().is_some_and(|(expiry, _)| *expiry > now))
            });
            let sample = match self.local.sample().await {
                Ok(sample) => sample,
                Err(error) => {
                    tracing::debug!(%error, "failed to sample resource usage");
                    continue;
                }
            };
            let at = Instant::now();
            let report =
                previous.replace(Baseline::new(&sample, at)).map(|previous| Arc::new(previous.report(&sample, at)));
            if let Some(report) = &report {
                self.history.lock().await.push(tick, report);
                self.recorded.send_replace(Arc::clone(report));
            }
            *self.latest.lock().await = Some((Baseline::new(&sample, at), report));
        }
    }

    /// This node's average usage since the sample before, which is at most one [`STEP`] old.
    pub async fn current(&self) -> Result<Arc<Report>, Failure> {
        let mut latest = self.latest.lock().await;
        loop {
            match &*latest {
                Some((baseline, Some(report))) if baseline.at.elapsed() < INTERVAL_MIN => return Ok(report.clone()),
                // Just after the daemon has started.
                Some((baseline, None)) => tokio::time::sleep_until(baseline.at + INTERVAL_MIN / 2).await,
                Some(_) | None => {}
            }
            let (sample, at) = (self.local.sample().await?, Instant::now());
            let report = latest.as_ref().map(|(baseline, _)| Arc::new(baseline.report(&sample, at)));
            *latest = Some((Baseline::new(&sample, at), report.clone()));
            if let Some(report) = report {
                return Ok(report);
            }
        }
    }

    /// A series of this node, and the size of the whole history in bytes.
    pub async fn series(&self, subject: Subject) -> (Series, usize) {
        let history = self.history.lock().await;
        (history.series(self.tick(), subject), history.bytes())
    }

    /// The cached report of `node`, else that of `fetch`. `nodes` is how many the caller is asking.
    pub async fn cached(&self, node: NodeId, nodes: usize, fetch: BoxFuture<'_, Fetched>) -> Fetched {
        let entry = self.cache.lock().await.entry(node).or_default().clone();
        let mut entry = entry.lock().await;
        if let Some((_, fetched)) = entry.as_ref().filter(|(expiry, _)| *expiry > Instant::now()) {
            return fetched.clone();
        }
        let fetched = fetch.await;
        let age = CACHE_AGE_MIN.max(CACHE_AGE_PER_NODE * nodes as u32);
        *entry = Some((Instant::now() + age, fetched.clone()));
        fetched
    }
}
