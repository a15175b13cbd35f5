//! `GET /watch`: a snapshot of the cluster as compact rows, then the rows that change.
//!
//! Each stream polls this manager's own copy of the store, so it needs no quorum, and a slow client gets fewer and larger
//! deltas instead of a queue. Whatever is asked of other nodes is asked once for all streams.

mod tables;

use crate::Server;
use crate::backend::Cluster;
use crate::handlers::events;
use crate::json::{Fields, Written as _};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome};
use crate::server::role::require_manager;
use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::IntoResponse as _;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::access::Scope;
use swarm_core::health::Measurements;
use tables::{Inputs, Tables};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// A stream pauses this many times as long as its last delta took, which bounds its share of a core.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MAX: Duration = Duration::from_secs(2);
const KEEP_ALIVE: Duration = Duration::from_secs(5);
const STREAMS_MAX: usize = 128;
const EVENTS_PER_LINE_MAX: usize = 256;
/// How often the leader is asked which managers keep up.
const REPLICATION_INTERVAL: Duration = Duration::from_secs(5);
/// How often certificates are checked, which takes a handshake with every node.
const MEASURE_INTERVAL: Duration = Duration::from_secs(600);

/// What all streams share: the measurements behind `swarm status`, taken only while a stream is open.
#[derive(Clone)]
pub struct Watchers {
    measured: watch::Sender<Option<Arc<Measurements>>>,
    wanted: Arc<Notify>,
}

impl Watchers {
    /// Starts the task that measures; it ends with `shutdown`.
    pub fn start(cluster: Arc<dyn Cluster>, shutdown: CancellationToken) -> Self {
        let watchers = Self { measured: watch::Sender::new(None), wanted: Arc::default() };
        let (tasks, measuring) = (cluster.background_tasks(), watchers.clone());
        tasks.spawn("watch-measurements", &shutdown, move || measuring.clone().measure(Arc::clone(&cluster)));
        watchers
    }

    async fn measure(self, cluster: Arc<dyn Cluster>) {
        let (mut measured, mut due) = (Measurements::default(), Instant::now());
        loop {
            while self.measured.is_closed() {
                self.measured.send_replace(None);
                self.wanted.notified().await;
            }
            if due <= Instant::now() {
                measured = cluster.measure().await.unwrap_or_default();
                due = Instant::now() + MEASURE_INTERVAL;
            }
            measured.replicating = cluster.replicating().await;
            self.measured.send_replace(Some(Arc::new(measured.clone())));
            sleep(REPLICATION_INTERVAL).await;
        }
    }
}

pub async fn stream(call: Call, server: &Server) -> Outcome {
    require_manager(&call.ports.cluster.status())?;
    if server.watchers.measured.receiver_count() >= STREAMS_MAX {
        let message = format!("this manager serves {STREAMS_MAX} streams of /watch already; use another manager");
        return Err(ApiError::unavailable(message));
    }
    let mut feed = Feed {
        cluster: call.unscoped.cluster.clone(),
        measured: server.watchers.measured.subscribe(),
        tables: Some(Tables::new(call.scope.clone())),
        pause: POLL_INTERVAL,
        audit: None,
    };
    server.watchers.wanted.notify_one();
    let snapshot = feed.poll().await.ok_or_else(|| ApiError::unavailable("this node is no longer a manager"))?;
    let changes = stream::unfold(feed, |mut feed| async move { Some((feed.next().await?, feed)) });
    // `None` ends the response.
    let changes = changes.map(Some).chain(stream::iter([None]));
    let events = match call.query.flag("events") {
        true => event_lines(server.clone(), call.scope.clone()),
        false => stream::empty().boxed(),
    };
    let live = stream::select(changes, events.map(Some)).take_while(|lines| std::future::ready(lines.is_some()));
    let lines = stream::iter([snapshot]).chain(live.map(Option::unwrap_or_default));
    let body = Body::from_stream(lines.map(Ok::<_, Infallible>));
    Ok(([(CONTENT_TYPE, "application/x-ndjson"), (CACHE_CONTROL, "no-store")], body).into_response())
}

/// The state of one stream.
struct Feed {
    /// Not narrowed: [`Tables`] applies the scope, off the async threads.
    cluster: Arc<dyn Cluster>,
    measured: watch::Receiver<Option<Arc<Measurements>>>,
    /// Lent to a blocking thread during a poll.
    tables: Option<Tables>,
    pause: Duration,
    /// The newest audit record at the last poll.
    audit: Option<u64>,
}

impl Feed {
    /// The next lines. `None` when this node has stopped being a manager.
    async fn next(&mut self) -> Option<Vec<u8>> {
        let silent_until = Instant::now() + KEEP_ALIVE;
        while Instant::now() < silent_until {
            sleep(self.pause).await;
            let lines = self.poll().await?;
            if !lines.is_empty() {
                return Some(lines);
            }
        }
        Some(line(Fields::new().set("Type", "ping").set("Now", self.cluster.now().0)))
    }

    /// The lines for what has changed since the last poll, if any.
    async fn poll(&mut self) -> Option<Vec<u8>> {
        let (view, measured) = (self.cluster.known()?, self.measured.borrow().clone());
        let audit = view.audit().last_id();
        let inputs = Inputs { view, status: self.cluster.status(), measured, now: self.cluster.now() };
        let (mut tables, began) = (self.tables.take()?, Instant::now());
        let (tables, mut lines) = match tables.is_current(&inputs) {
            true => (tables, Vec::new()),
            false => {
                let update = move || {
                    let lines = tables.update(inputs);
                    (tables, lines)
                };
                tokio::task::spawn_blocking(update).await.ok()?
            }
        };
        self.tables = Some(tables);
        self.pause = (began.elapsed() * PAUSE_FACTOR).clamp(POLL_INTERVAL, PAUSE_MAX);
        if self.audit.replace(audit).is_some_and(|seen| seen != audit) {
            lines.extend(line(Fields::new().set("Type", "audit")));
        }
        Some(lines)
    }
}

/// Batches of Docker events. A client that falls behind is told so, and goes on with the newest.
fn event_lines(server: Server, scope: Scope) -> BoxStream<'static, Vec<u8>> {
    let subscriptions = stream::unfold((server, scope, true), |(server, scope, is_first)| async move {
        if !is_first {
            sleep(PAUSE_MAX).await;
        }
        Some((events::follow(&server, scope.clone(), is_first).await?, (server, scope, false)))
    });
    let batch = |events: Vec<Fields>| Fields::new().set("Type", "events").set("Events", events);
    let lines = subscriptions.flat_map(move |records| {
        let batches = records.map(|record| record.fields(Fields::new())).ready_chunks(EVENTS_PER_LINE_MAX).map(batch);
        batches.chain(stream::iter([batch(Vec::new()).set("Missed", true)]))
    });
    lines.map(line).boxed()
}

fn line(fields: Fields) -> Vec<u8> {
    let mut line = Vec::new();
    fields.write(&mut line);
    line.push(b'\n');
    line
}
