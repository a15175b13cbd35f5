//! What happens on the other nodes, as a manager tells its clients: one socket, whole cluster.
//!
//! While anybody listens, each node is followed over one connection, however many listen; a node that went away is
//! asked again, for what it has told since. What was before is asked of all nodes by whoever wants it. Containers that
//! are no tasks are left out: in no other answer of a manager are those of other nodes.
//!
//! A node writes a [`Mark`] to a manager where its past ends, which no client sees.

use crate::backend::Cluster;
use crate::json::event::Record;
use crate::peer::fan_out::{NODE_ID_LABEL, NODE_NAME_LABEL};
use crate::peer::{self, Elsewhere};
use crate::server::error::ApiError;
use axum::body::{Body, BodyDataStream};
use axum::http::{Request, StatusCode};
use bytes::BytesMut;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::NodeId;
use tokio::sync::{Notify, broadcast, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Events kept for `since` (as dockerd keeps).
pub const HISTORY_EVENTS: usize = 256;
/// Events a client may be behind before it is cut off.
pub const BEHIND_EVENTS_MAX: usize = 1024;
/// For all nodes together: a client waits for it.
const DEADLINE: Duration = Duration::from_secs(2);
/// To reach a node, and for the head of its answer.
const DIAL: Duration = Duration::from_secs(5);
/// How often it is looked which nodes there are, and those are asked again that went away.
const LOOK: Duration = Duration::from_secs(2);
/// Nodes asked for their past at the same time.
const AT_ONCE: usize = 64;
/// Of the past of all nodes: that of some dozens of busy ones.
const PAST_EVENTS_MAX: usize = 32 * HISTORY_EVENTS;
/// Of one event: labels are its largest part.
const LINE_BYTES_MAX: usize = 1024 * 1024;

/// Attribute of the containers of tasks.
pub const TASK_LABEL: &str = "com.docker.swarm.task.id";

/// The moment, by the node's clock, from which on it tells what happens as it happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    pub now_ns: i64,
}

impl Mark {
    /// Between events, which are objects, a number.
    pub fn line(self) -> String {
        format!("{}\n", self.now_ns)
    }
}

/// Client of the task that follows the other nodes.
#[derive(Clone)]
pub struct Others {
    cluster: Arc<dyn Cluster>,
    live: broadcast::Sender<Arc<Record>>,
    wanted: Arc<Notify>,
    /// Whether every node that could be reached is being followed.
    following: watch::Sender<bool>,
}

impl Others {
    /// Starts the task; it ends with `shutdown`, and rests while nobody listens.
    pub fn start(cluster: Arc<dyn Cluster>, shutdown: CancellationToken) -> Self {
        let (live, following) = (broadcast::Sender::new(BEHIND_EVENTS_MAX), watch::Sender::new(false));
        let others = Self { cluster, live, wanted: Arc::default(), following };
        let task = others.clone();
        others.cluster.background_tasks().spawn("events-of-nodes", &shutdown, move || task.clone().run());
        others
    }

    async fn run(self) {
        // After a restart there may be listeners already.
        self.following.send_replace(false);
        loop {
            if self.live.receiver_count() == 0 {
                self.wanted.notified().await;
            }
            self.follow().await;
        }
    }

    /// What happens from now on; waits, but not for long, until the nodes are followed.
    pub async fn listen(&self) -> Listener {
        let live = self.live.subscribe();
        self.wanted.notify_one();
        let mut following = self.following.subscribe();
        if timeout(DEADLINE, following.wait_for(|following| *following)).await.is_err() {
            tracing::debug!("timed out subscribing to events from all nodes");
        }
        Listener { others: self.clone(), live, told: BTreeSet::new() }
    }

    /// Until nobody listens any more.
    async fn follow(&self) {
        let (mut followers, mut followed) = (JoinSet::new(), BTreeMap::new());
        let mut look = interval(LOOK);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // Held by the first followers until they have their mark.
        let (first, mut all_marked) = mpsc::channel::<Infallible>(1);
        let mut first = Some(first);
        loop {
            tokio::select! {
                _ = look.tick() => {
                    for node in self.nodes() {
                        if let Some(since_ns) = next_since(&mut followed, node.node) {
                            followers.spawn(follow_one(self.clone(), node, since_ns, first.clone()));
                        }
                    }
                    first = None;
                }
                Some(Ok((node, since_ns))) = followers.join_next() => {
                    followed.insert(node, Followed::Until(since_ns));
                }
                None = all_marked.recv(), if first.is_none() && !*self.following.borrow() => {
                    self.following.send_replace(true);
                }
                () = self.live.closed() => {
                    self.following.send_replace(false);
                    // Whoever came meanwhile may have seen that all are followed.
                    if self.live.receiver_count() == 0 {
                        return;
                    }
                    self.following.send_replace(true);
                }
            }
        }
    }

    /// The other nodes, but for those that are known not to answer.
    fn nodes(&self) -> Vec<Elsewhere> {
        let Some((own, view)) = self.cluster.status().node.zip(self.cluster.known()) else { return Vec::new() };
        let others =
            view.nodes().filter(|node| node.id != own && crate::peer::fan_out::absence(node.status.state).is_none());
        others.map(|node| Elsewhere::events(node.id, view.node_name(node.id))).collect()
    }
}

/// How far a node has been followed.
enum Followed {
    Now,
    /// Until this time of its clock, if it was ever reached.
    Until(Option<i64>),
}

/// From where on a node is to be followed that is not: `None` where it is.
fn next_since(followed: &mut BTreeMap<NodeId, Followed>, node: NodeId) -> Option<Option<i64>> {
    match followed.insert(node, Followed::Now) {
        None => Some(None),
        Some(Followed::Until(since_ns)) => Some(since_ns),
        Some(Followed::Now) => None,
    }
}

/// Passes on what a node tells until it goes away. With the node, from where on to ask it the next time.
async fn follow_one(
    others: Others,
    there: Elsewhere,
    since_ns: Option<i64>,
    mut first: Option<mpsc::Sender<Infallible>>,
) -> (NodeId, Option<i64>) {
    let mut next_ns = since_ns;
    match Lines::ask(&*others.cluster, &there, since_ns, None).await {
        Ok(mut lines) => {
            while let Some(line) = lines.next().await {
                match line {
                    Line::Event(record) => {
                        next_ns = next_ns.max(Some(record.time_ns.saturating_add(1)));
                        // Nobody listening is noticed elsewhere.
                        let _ = others.live.send(Arc::new(record));
                    }
                    Line::Mark(mark) => {
                        next_ns = next_ns.max(Some(mark.now_ns));
                        first = None;
                    }
                }
            }
        }
        Err(error) => tracing::debug!(node = there.name, error = error.message, "failed to stream events from node"),
    }
    drop(first);
    (there.node, next_ns)
}

/// One client's ear.
pub struct Listener {
    others: Others,
    live: broadcast::Receiver<Arc<Record>>,
    /// Of the past that was asked for, to tell nothing twice.
    told: BTreeSet<(i64, String, String)>,
}

impl Listener {
    /// `None` when this listener was too slow, and misses events.
    pub async fn next(&mut self) -> Option<Arc<Record>> {
        loop {
            let record = self.live.recv().await.ok()?;
            if self.told.is_empty() || !self.told.remove(&key(&record)) {
                return Some(record);
            }
        }
    }

    /// What the nodes that answer still know from between two times; at most the newest [`PAST_EVENTS_MAX`].
    pub async fn past(&mut self, since_ns: Option<i64>, until_ns: Option<i64>) -> Vec<Arc<Record>> {
        let cluster = &self.others.cluster;
        let asked = self.others.nodes().into_iter().map(|there| past_of(&**cluster, there, since_ns, until_ns));
        let answers = stream::iter(asked).buffer_unordered(AT_ONCE).take_until(sleep(DEADLINE));
        let mut answers = std::pin::pin!(answers);
        let mut all = Vec::new();
        while let Some(records) = answers.next().await {
            all.extend(records);
            all.sort_by_key(|record: &Arc<Record>| record.time_ns);
            all.drain(..all.len().saturating_sub(PAST_EVENTS_MAX));
        }
        self.told = all.iter().map(|record| key(record)).collect();
        all
    }
}

fn key(record: &Record) -> (i64, String, String) {
    (record.time_ns, record.id.clone(), record.action.clone())
}

async fn past_of(
    cluster: &dyn Cluster,
    there: Elsewhere,
    since_ns: Option<i64>,
    until_ns: Option<i64>,
) -> Vec<Arc<Record>> {
    let mut records = Vec::new();
    match Lines::ask(cluster, &there, since_ns, until_ns).await {
        Ok(mut lines) => {
            while let Some(Line::Event(record)) = lines.next().await {
                records.push(Arc::new(record));
            }
        }
        Err(error) => {
            tracing::debug!(node = there.name, error = error.message, "failed to fetch event history from node")
        }
    }
    records
}

/// What a node writes.
enum Line {
    Event(Record),
    Mark(Mark),
}

/// The answer of one node.
struct Lines {
    node: Elsewhere,
    body: BodyDataStream,
    /// Behind the last whole line.
    rest: BytesMut,
}

impl Lines {
    async fn ask(
        cluster: &dyn Cluster,
        there: &Elsewhere,
        since_ns: Option<i64>,
        until_ns: Option<i64>,
    ) -> Result<Self, ApiError> {
        let time = |name: &str, at_ns: Option<i64>| {
            // Zero would be no time at all.
            let at_ns = at_ns.map(|at_ns| at_ns.max(1));
            at_ns.map_or_else(String::new, |at_ns| {
                format!("&{name}={}.{:09}", at_ns / 1_000_000_000, at_ns % 1_000_000_000)
            })
        };
        // {"scope":["local"]}
        let filters = "%7B%22scope%22%3A%5B%22local%22%5D%7D";
        let query = format!("filters={filters}{}{}", time("since", since_ns), time("until", until_ns));
        let answer = peer::send(cluster, there, DIAL, |version| {
            let uri = format!("/v{version}{}?{query}", there.path());
            Request::builder().uri(uri).header("Host", "node").body(Body::empty())
        });
        let answer = timeout(DIAL, answer).await.map_err(|_| ApiError::unavailable("request timed out"))??;
        let (parts, body) = answer.into_parts();
        match parts.status {
            StatusCode::OK => {
                let body = Body::new(body).into_data_stream();
                Ok(Self { node: there.clone(), body, rest: BytesMut::new() })
            }
            status => Err(ApiError::new(status, format!("unexpected response status {status}"))),
        }
    }

    /// `None` when the node went away or ended it.
    async fn next(&mut self) -> Option<Line> {
        loop {
            while let Some(end) = self.rest.iter().position(|byte| *byte == b'\n') {
                let line = self.rest.split_to(end + 1);
                match serde_json::from_slice::<Value>(&line) {
                    Ok(Value::Number(now_ns)) => return Some(Line::Mark(Mark { now_ns: now_ns.as_i64()? })),
                    Ok(event) => {
                        if let Some(event) = Record::read(&event).and_then(|record| self.of_cluster(record)) {
                            return Some(Line::Event(event));
                        }
                    }
                    Err(error) => tracing::debug!(node = self.node.name, %error, "cannot parse event"),
                }
            }
            if self.rest.len() > LINE_BYTES_MAX {
                return None;
            }
            self.rest.extend_from_slice(&self.body.next().await?.ok()?);
        }
    }

    /// With the node as this manager knows it.
    fn of_cluster(&self, mut record: Record) -> Option<Record> {
        if record.kind == "container" && !record.attributes.contains_key(TASK_LABEL) {
            return None;
        }
        record.attributes.insert(NODE_ID_LABEL.to_owned(), self.node.node.to_string());
        record.attributes.insert(NODE_NAME_LABEL.to_owned(), self.node.name.clone());
        Some(record)
    }
}
