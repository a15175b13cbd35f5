//! Takes a node's records to the daemon's log and, through the spool, to the leader.

use super::Peer;
use super::spool::Spool;
use crate::Ports;
use crate::handlers::audit::{outcome_name, user_kind_name};
use axum::http::StatusCode;
use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use swarm_core::Mono;
use swarm_core::audit_log::{Class, FOLD_INTERVAL, Limiter, Outcome, Record, User, UserKind};
use swarm_core::backoff::Backoff;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// How long a manager holds a response back for the commit of its record. Once a commit has taken longer, responses do
/// not wait until one is fast again.
const COMMIT_WAIT: Duration = Duration::from_millis(100);
/// Between two deliveries of a worker, so that many busy workers write few Raft entries.
const WORKER_PAUSE: Duration = Duration::from_secs(1);
const RETRY_DELAY_MIN: Duration = Duration::from_millis(500);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(8);
/// Execs that were created here and not started yet.
const EXECS_MAX: usize = 256;

/// The audit log as one connection writes to it. Clones share everything but the peer.
#[derive(Clone)]
pub struct Recorder {
    shared: Arc<Shared>,
    peer: Arc<Peer>,
}

struct Shared {
    ports: Ports,
    started: Instant,
    state: Mutex<State>,
    spool: Mutex<Spool>,
    pushed: Notify,
    /// Whether the last delivery succeeded within [`COMMIT_WAIT`]. Sent after each one.
    is_fast: watch::Sender<bool>,
}

struct State {
    limiter: Limiter,
    /// The ID of each exec, with the record of its creation.
    execs: VecDeque<(String, Record)>,
}

impl Recorder {
    /// Starts the delivery, which ends with `shutdown`. Undelivered records are saved in the file `spool`.
    pub fn start(ports: Ports, spool: Option<PathBuf>, shutdown: CancellationToken) -> Self {
        let state = Mutex::new(State { limiter: Limiter::default(), execs: VecDeque::new() });
        let spool = Mutex::new(Spool::open(spool));
        let (started, is_fast) = (Instant::now(), watch::Sender::new(true));
        let shared = Arc::new(Shared { ports, started, state, spool, pushed: Notify::new(), is_fast });
        let recorder = Self { shared, peer: Arc::default() };
        let (tasks, delivering) = (recorder.ports().cluster.background_tasks(), recorder.clone());
        tasks.spawn("audit-delivery", &shutdown, move || delivering.clone().deliver());
        // It still has work after the shutdown, which would cancel a task that can be restarted.
        tokio::spawn(tasks.fatal_on_panic("audit-folding", recorder.clone().report_folded(shutdown)));
        recorder
    }

    /// The recorder for a connection of `peer`.
    #[must_use]
    pub fn of(&self, peer: Peer) -> Self {
        Self { shared: self.shared.clone(), peer: Arc::new(peer) }
    }

    /// Records that a listener rejected the peer. `reason` must not quote the client.
    pub fn rejected(&self, reason: &str) {
        let (detail, status) = (reason.to_owned(), StatusCode::UNAUTHORIZED.as_u16());
        self.record(Record { detail, outcome: Outcome::Denied, status, ..self.blank("api.connect", Class::Rejected) });
    }

    pub(super) fn ports(&self) -> &Ports {
        &self.shared.ports
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn spool(&self) -> MutexGuard<'_, Spool> {
        self.shared.spool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> Mono {
        Mono(0) + self.shared.started.elapsed()
    }

    /// A record of the peer's.
    pub(super) fn blank(&self, action: &str, class: Class) -> Record {
        let address = self.peer.address.map(|address| address.to_canonical().to_string()).unwrap_or_default();
        let (user, action) = (self.peer.user.clone(), action.to_owned());
        Record { class, user, address, action, count: 1, ..Record::default() }
    }

    /// The peer, when it has shown a valid token.
    pub(super) fn token_user(&self, token: &str) -> User {
        let User { kind, name, login } = &self.peer.user;
        let login = if login.is_empty() && *kind == UserKind::Unix { name } else { login };
        User { kind: UserKind::Token, name: token.to_owned(), login: login.clone() }
    }

    pub(super) fn new_key(&self) -> u64 {
        self.ports().cluster.random() as u64
    }

    /// The record as it is stored: with the time, this node's name, and a key unless it has one.
    pub(super) fn stamped(&self, record: Record) -> Record {
        let cluster = &self.ports().cluster;
        let key = if record.key == 0 { self.new_key() } else { record.key };
        // On a worker it stays empty, and the leader fills it in.
        let node = cluster.known().zip(cluster.status().node).map(|(view, node)| view.node_name(node));
        Record { key, time: cluster.now(), node: node.unwrap_or_default(), ..record }.sanitized()
    }

    /// Writes a record that no transaction carries, and returns its key.
    pub(super) fn record(&self, record: Record) -> u64 {
        let record = self.stamped(record);
        let key = record.key;
        // Logins are limited too, because a read-only token can cause them.
        let is_limited = record.outcome != Outcome::Success || record.action.starts_with("dashboard.");
        let admitted = if is_limited { self.state().limiter.admit(record, self.now()) } else { Some(record) };
        if let Some(record) = admitted {
            self.keep(record);
        }
        key
    }

    fn keep(&self, record: Record) {
        log(&record);
        let Some(cluster) = self.ports().cluster.status().cluster else { return };
        let mut spool = self.spool();
        spool.enter(cluster);
        spool.push(record);
        self.shared.pushed.notify_one();
    }

    /// Waits at most [`COMMIT_WAIT`] until the records so far would outlive the daemon.
    pub(super) async fn saved(&self) {
        let written = self.spool().written();
        let _ = timeout(COMMIT_WAIT, written).await;
    }

    /// On a manager, waits at most [`COMMIT_WAIT`] until the record with this key is committed.
    pub(super) async fn committed(&self, key: u64) {
        if !self.ports().cluster.status().manager {
            return;
        }
        let mut is_fast = self.shared.is_fast.subscribe();
        let is_waiting = || self.spool().backlog.records().any(|record| record.key == key);
        let delivered =
            async { while *is_fast.borrow_and_update() && is_waiting() && is_fast.changed().await.is_ok() {} };
        if timeout(COMMIT_WAIT, delivered).await.is_err() {
            self.shared.is_fast.send_replace(false);
        }
    }

    /// As [`Self::committed`], for all records so far.
    pub(super) async fn flushed(&self) {
        let newest = self.spool().backlog.records().last().map(|record| record.key);
        if let Some(key) = newest {
            self.committed(key).await;
        }
    }

    pub(super) fn exec_created(&self, id: String, record: Record) {
        let execs = &mut self.state().execs;
        execs.truncate(EXECS_MAX - 1);
        execs.push_front((id, record.sanitized()));
    }

    /// The record of an exec's creation, if that was here and recently.
    pub(super) fn exec(&self, id: &str) -> Option<Record> {
        self.state().execs.iter().find(|(known, _)| known == id).map(|(_, record)| record.clone())
    }

    async fn report_folded(self, shutdown: CancellationToken) {
        loop {
            let is_last = shutdown.run_until_cancelled(sleep(FOLD_INTERVAL)).await.is_none();
            let folded = self.state().limiter.flush(self.now());
            for record in folded {
                self.keep(record);
            }
            if is_last {
                return self.saved().await;
            }
        }
    }

    async fn deliver(self) {
        let cluster = &self.ports().cluster;
        let mut backoff = Backoff::new(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
        loop {
            let status = cluster.status();
            let batch = status.cluster.map(|cluster| {
                let mut spool = self.spool();
                spool.enter(cluster);
                spool.backlog.batch()
            });
            let Some(batch) = batch.filter(|batch| !batch.is_empty()) else {
                self.shared.pushed.notified().await;
                continue;
            };
            let began = Instant::now();
            if let Err(error) = cluster.deliver_audit(batch.clone()).await {
                self.shared.is_fast.send_replace(false);
                if !backoff.has_failed() {
                    tracing::info!(%error, "audit records stay on this node until the leader takes them");
                }
                self.spool().sync();
                sleep(backoff.next_delay()).await;
                continue;
            }
            backoff.reset();
            self.spool().delivered(&batch);
            let count = self.spool().backlog.take_dropped();
            self.shared.is_fast.send_replace(began.elapsed() < COMMIT_WAIT);
            if count > 0 {
                let detail = "this node's backlog was full; the records are in its daemon's log".to_owned();
                let user = User { kind: UserKind::Node, ..User::default() };
                self.record(Record { user, detail, count, ..self.blank("audit.overflow", Class::Host) });
            }
            if !status.manager {
                sleep(WORKER_PAUSE).await;
            }
        }
    }
}

/// Writes a record to the daemon's log.
pub(super) fn log(record: &Record) {
    fn filled(text: &str) -> Option<&str> {
        Some(text).filter(|text| !text.is_empty())
    }
    tracing::info!(
        target: "audit",
        action = record.action.as_str(),
        object = filled(&record.object),
        stack = filled(&record.stack),
        fields = filled(&record.fields.join(",")),
        detail = filled(&record.detail),
        result = outcome_name(record.outcome),
        status = (record.status != 0).then_some(record.status),
        count = (record.count > 1).then_some(record.count),
        user = filled(&record.user.name),
        user_kind = user_kind_name(record.user.kind),
        login = filled(&record.user.login),
        address = filled(&record.address),
        dashboard = record.dashboard.then_some(true),
        "audit"
    );
}
