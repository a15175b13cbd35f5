//! What all threads share: the configuration and the counters.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use futures_util::task::AtomicWaker;
use tokio::sync::watch;

use crate::Limits;
use crate::minutes::MINUTES_KEPT;
use crate::options::rate::Rates;
use crate::options::sticky;
use crate::outcomes::Tally;
use crate::outlier::History;
use crate::protocol::{self, Analysis, Counters, LATENCY_BOUNDS_MS, Latency, RouteMinute, Settings};
use crate::table::Table;
use crate::tls::Certificates;
use crate::trial::Trial;

/// How long other backends are preferred to one that did not accept a connection.
const AVOID: Duration = Duration::from_secs(3);

/// A restart of the daemon takes less. After this, leases may end and tasks may be replaced without the table following.
const DAEMON_GRACE: Duration = Duration::from_secs(10);

pub(crate) struct State {
    pub limits: Limits,
    pub https_port: u16,
    /// A request takes its [`Lease`] while it borrows the table. So once the table has been replaced, the counters
    /// include every request that a removed task will ever get.
    pub table: watch::Sender<Table>,
    pub certificates: watch::Sender<Certificates>,
    pub draining: watch::Sender<bool>,
    /// Changes when the first request starts to wait for a service.
    pub waiting: watch::Sender<()>,
    /// The number of control connections.
    pub daemons: AtomicU64,
    /// When one of them last ended.
    pub daemon_left: watch::Sender<Instant>,
    pub rates: Rates,
    registry: Mutex<Registry>,
}

impl State {
    pub fn new(limits: Limits, https_port: u16) -> Self {
        Self {
            limits,
            https_port,
            table: watch::Sender::default(),
            certificates: watch::Sender::default(),
            draining: watch::Sender::default(),
            waiting: watch::Sender::default(),
            daemons: AtomicU64::new(0),
            daemon_left: watch::Sender::new(Instant::now()),
            rates: Rates::new(),
            registry: Mutex::default(),
        }
    }

    pub fn has_lost_daemon(&self) -> bool {
        self.daemons.load(Relaxed) == 0 && self.daemon_left.borrow().elapsed() >= DAEMON_GRACE
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn set_routes(&self, routes: Vec<protocol::Route>, settings: Settings, reachable: Option<Vec<String>>) {
        let reachable: Option<BTreeSet<String>> = reachable.map(BTreeSet::from_iter);
        let mut registry = self.registry();
        registry.generation += 1;
        let table = Table::new(routes, settings, &self.table.borrow(), &mut registry);
        for (task, generation) in registry.tasks.values() {
            let is_removed = *generation != registry.generation;
            task.removed.store(is_removed, Relaxed);
            task.set_lost(is_removed && reachable.as_ref().is_some_and(|reachable| !reachable.contains(&task.id)));
        }
        self.table.send_replace(table);
        registry.tasks.retain(|_, (task, _)| Arc::strong_count(task) > 1);
        registry.services.retain(|_, service| Arc::strong_count(service) > 1);
        let unused: Vec<_> = registry.tallies.extract_if(.., |_, tally| Arc::strong_count(tally) == 1).collect();
        registry
            .removed_routes
            .extend(unused.iter().filter_map(|((service, route), it)| it.minute.close(service, route)));
        registry.trials.retain(|_, trial| Arc::strong_count(trial) > 1);
    }

    /// The tasks that are no backends any more, and have requests in progress.
    pub fn draining_tasks(&self) -> Vec<Arc<Task>> {
        let registry = self.registry();
        let tasks = registry.tasks.values().map(|(task, _)| task);
        tasks.filter(|task| task.is_removed() && task.open.load(Relaxed) > 0).cloned().collect()
    }

    pub fn counters(&self) -> Counters {
        let registry = self.registry();
        let mut counters = Counters::default();
        for (id, service) in &registry.services {
            counters.requests.insert(id.clone(), service.requests.load(Relaxed));
            counters.responses.insert(id.clone(), service.responses.each_ref().map(|count| count.load(Relaxed)));
            counters.unanswered.insert(id.clone(), service.unanswered.load(Relaxed));
            let counts = service.latency.iter().map(|count| count.load(Relaxed)).collect();
            counters.latency.insert(id.clone(), Latency { counts, micros: service.latency_micros.load(Relaxed) });
            counters.active.insert(id.clone(), service.active.load(Relaxed));
        }
        for (task, _) in registry.tasks.values() {
            counters.ejected.extend(task.history.is_reported(milliseconds()).then(|| task.id.clone()));
            if let open @ 1.. = task.open.load(Relaxed) {
                *counters.open.entry(task.id.clone()).or_default() += open;
            }
        }
        for ((service, route), tally) in &registry.tallies {
            counters.routes.entry(service.clone()).or_default().insert(route.clone(), tally.counts());
        }
        counters.trials = registry.trials.iter().map(|(id, trial)| (id.clone(), trial.counters())).collect();
        counters
    }

    /// Closes the open minute, unless it is `minute`.
    pub fn begin_minute(&self, minute: i64) {
        let mut registry = self.registry();
        let Some(ended) = registry.open_minute.replace(minute).filter(|open| *open != minute) else { return };
        let mut routes = std::mem::take(&mut registry.removed_routes);
        routes.extend(registry.tallies.iter().filter_map(|((service, route), it)| it.minute.close(service, route)));
        if !routes.is_empty() {
            registry.minutes.push_back((ended, routes));
        }
        if registry.minutes.len() > MINUTES_KEPT {
            registry.minutes.pop_front();
        }
    }

    pub fn minutes(&self, since: i64) -> Vec<(i64, Vec<RouteMinute>)> {
        self.registry().minutes.iter().filter(|(minute, _)| *minute >= since).cloned().collect()
    }

    /// The IDs of the services for which requests are held.
    pub fn awaited_services(&self) -> Vec<String> {
        let registry = self.registry();
        registry.services.iter().filter(|(_, service)| service.waking.load(Relaxed) > 0).map(|s| s.0.clone()).collect()
    }
}

/// The services and tasks that a route or a request refers to. They outlive each table.
#[derive(Default)]
pub(crate) struct Registry {
    generation: u64,
    serial: u64,
    services: BTreeMap<String, Arc<Service>>,
    /// With the generation of the last table that had the task.
    tasks: BTreeMap<(String, SocketAddr, bool), (Arc<Task>, u64)>,
    trials: BTreeMap<String, Arc<Trial>>,
    /// By service ID and route.
    tallies: BTreeMap<(String, String), Arc<Tally>>,
    /// The minute that the tallies count for.
    open_minute: Option<i64>,
    /// What the routes that have been removed in that minute had counted.
    removed_routes: Vec<RouteMinute>,
    minutes: VecDeque<(i64, Vec<RouteMinute>)>,
}

impl Registry {
    pub fn service(&mut self, id: String) -> Arc<Service> {
        self.services.entry(id).or_default().clone()
    }

    pub fn tally(&mut self, route: &protocol::Route) -> Arc<Tally> {
        let name = format!("{}{}", route.host, route.path.trim_end_matches('/'));
        self.tallies.entry((route.service.clone(), name)).or_default().clone()
    }

    pub fn serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    pub fn trial(&mut self, service: &str, analysis: Analysis) -> Arc<Trial> {
        let known = self.trials.get(service).filter(|trial| trial.analysis == analysis).cloned();
        let trial = known.unwrap_or_else(|| Arc::new(Trial::new(analysis)));
        self.trials.insert(service.to_owned(), trial.clone());
        trial
    }

    pub fn task(&mut self, backend: &protocol::Backend, tls: bool) -> Arc<Task> {
        let (id, address, serial) = (&backend.task, backend.address, self.serial());
        let (task, generation) = self.tasks.entry((id.clone(), address, tls)).or_insert_with(|| {
            let (open, streams, canary, avoid_until, removed, lost, readers, history) = Default::default();
            let (id, key) = (id.clone(), sticky::hash(id.as_bytes()));
            let task = Task {
                serial,
                id,
                key,
                address,
                tls,
                open,
                streams,
                canary,
                avoid_until,
                removed,
                lost,
                readers,
                history,
            };
            (Arc::new(task), 0)
        });
        task.canary.store(backend.canary, Relaxed);
        *generation = self.generation;
        task.clone()
    }
}

#[derive(Default)]
pub(crate) struct Service {
    pub requests: AtomicU64,
    pub responses: [AtomicU64; 5],
    pub unanswered: AtomicU64,
    pub latency: [AtomicU64; LATENCY_BOUNDS_MS.len() + 1],
    pub latency_micros: AtomicU64,
    pub active: AtomicU64,
    pub held: AtomicU64,
    /// Those of `held` that ask for a task to be started.
    pub waking: AtomicU64,
}

/// One port of a task.
pub(crate) struct Task {
    /// Keys the connection pools. The address would not do, since a later task can have the same.
    pub serial: u64,
    pub id: String,
    /// A hash of the ID, for sticky sessions.
    pub key: u64,
    pub address: SocketAddr,
    pub tls: bool,
    pub history: History,
    open: AtomicU64,
    /// Those of the open requests that have no foreseeable end.
    streams: AtomicU64,
    canary: AtomicU64,
    /// By [`milliseconds`], or 0.
    avoid_until: AtomicU64,
    removed: AtomicBool,
    lost: AtomicBool,
    /// One for each connection.
    readers: Mutex<Vec<Weak<AtomicWaker>>>,
}

impl Task {
    /// See [`protocol::Backend::canary`].
    pub fn canary(&self) -> u64 {
        self.canary.load(Relaxed)
    }

    pub fn has_only_streams(&self) -> bool {
        self.streams.load(Relaxed) >= self.open.load(Relaxed)
    }

    /// Whether the network has no path to it any more.
    pub fn is_lost(&self) -> bool {
        self.lost.load(Relaxed)
    }

    /// A waker that is woken when the task is lost.
    pub fn watch(&self) -> Arc<AtomicWaker> {
        let (waker, mut readers) = (Arc::default(), self.readers.lock().unwrap_or_else(PoisonError::into_inner));
        if readers.len() == readers.capacity() {
            readers.retain(|reader| reader.strong_count() > 0);
        }
        readers.push(Arc::downgrade(&waker));
        waker
    }

    fn set_lost(&self, lost: bool) {
        if !self.lost.swap(lost, Relaxed) && lost {
            let readers = self.readers.lock().unwrap_or_else(PoisonError::into_inner);
            readers.iter().filter_map(Weak::upgrade).for_each(|reader| reader.wake());
        }
    }

    pub fn is_removed(&self) -> bool {
        self.removed.load(Relaxed)
    }

    pub fn is_avoided(&self) -> bool {
        let until = self.avoid_until.load(Relaxed);
        until != 0 && milliseconds() < until
    }

    pub fn set_reachable(&self, reachable: bool) {
        self.avoid_until.store(if reachable { 0 } else { milliseconds() + AVOID.as_millis() as u64 }, Relaxed);
    }
}

/// A monotonic clock that fits in an atomic, and is never 0.
pub(crate) fn milliseconds() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_millis() as u64 + 1
}

/// Counts a request as open on a task.
pub(crate) struct Lease {
    task: Arc<Task>,
    is_stream: bool,
}

impl Lease {
    pub fn new(task: &Arc<Task>) -> Self {
        task.open.fetch_add(1, Relaxed);
        Self { task: task.clone(), is_stream: false }
    }

    pub fn task(&self) -> &Arc<Task> {
        &self.task
    }

    pub fn is_stream(&self) -> bool {
        self.is_stream
    }

    /// The request has no foreseeable end, so the task's stop must not wait for it.
    pub fn mark_stream(&mut self) {
        self.task.streams.fetch_add((!std::mem::replace(&mut self.is_stream, true)).into(), Relaxed);
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.is_stream {
            self.task.streams.fetch_sub(1, Relaxed);
        }
        self.task.open.fetch_sub(1, Relaxed);
    }
}
