//! What all threads share: the configuration and the counters.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::Limits;
use crate::protocol::{self, Counters, LATENCY_BOUNDS_MS, Latency};
use crate::table::Table;
use crate::tls::Certificates;

/// How long other backends are preferred to one that did not accept a connection.
const AVOID: Duration = Duration::from_secs(3);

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
            registry: Mutex::default(),
        }
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn set_routes(&self, routes: Vec<protocol::Route>) {
        let mut registry = self.registry();
        registry.generation += 1;
        let table = Table::new(routes, &self.table.borrow(), &mut registry);
        for (task, generation) in registry.tasks.values() {
            task.removed.store(*generation != registry.generation, Relaxed);
        }
        self.table.send_replace(table);
        registry.tasks.retain(|_, (task, _)| Arc::strong_count(task) > 1);
        registry.services.retain(|_, service| Arc::strong_count(service) > 1);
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
            if let open @ 1.. = task.open.load(Relaxed) {
                *counters.open.entry(task.id.clone()).or_default() += open;
            }
        }
        counters
    }

    /// The IDs of the services for which requests are held.
    pub fn awaited_services(&self) -> Vec<String> {
        let registry = self.registry();
        registry.services.iter().filter(|(_, service)| service.held.load(Relaxed) > 0).map(|s| s.0.clone()).collect()
    }
}

/// The services and tasks that a route or a request refers to. They outlive each table.
#[derive(Default)]
pub(crate) struct Registry {
    generation: u64,
    serial: u64,
    services: BTreeMap<String, Arc<Service>>,
    /// With the generation of the last table that had the task.
    tasks: BTreeMap<(String, SocketAddr), (Arc<Task>, u64)>,
}

impl Registry {
    pub fn service(&mut self, id: String) -> Arc<Service> {
        self.services.entry(id).or_default().clone()
    }

    pub fn task(&mut self, id: String, address: SocketAddr) -> Arc<Task> {
        let (task, generation) = self.tasks.entry((id.clone(), address)).or_insert_with(|| {
            self.serial += 1;
            let (open, avoid_until, removed) = Default::default();
            (Arc::new(Task { serial: self.serial, id, address, open, avoid_until, removed }), 0)
        });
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
}

/// One port of a task.
pub(crate) struct Task {
    /// Keys the connection pools. The address would not do, since a later task can have the same.
    pub serial: u64,
    pub id: String,
    pub address: SocketAddr,
    open: AtomicU64,
    /// By [`milliseconds`], or 0.
    avoid_until: AtomicU64,
    removed: AtomicBool,
}

impl Task {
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

/// A monotonic clock that fits in an atomic.
fn milliseconds() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_millis() as u64
}

/// Counts a request as open on a task.
pub(crate) struct Lease(Arc<Task>);

impl Lease {
    pub fn new(task: &Arc<Task>) -> Self {
        task.open.fetch_add(1, Relaxed);
        Self(task.clone())
    }

    pub fn task(&self) -> &Arc<Task> {
        &self.0
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Relaxed);
    }
}
