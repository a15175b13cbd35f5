//! `/events`: what was committed in the cluster and what happened on its hosts, as one stream.
//!
//! One task reads both ports, keeps the newest events for `since`, and passes them on. What happens on other nodes a
//! manager asks of them ([`peer::events`]). A client too slow to follow is cut off rather than left with a gap it does not
//! know of.

use crate::backend::{Cluster, LocalEvent, Watched};
use crate::json::event::{self, Record, describe};
use crate::json::{Fields, parse_timestamp_ns};
use crate::peer::events::{BEHIND_EVENTS_MAX, HISTORY_EVENTS, Mark, Others, TASK_LABEL};
use crate::peer::fan_out::{NODE_ID_LABEL, NODE_NAME_LABEL};
use crate::peer::{self, Origin};
use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::request::{Call, Outcome};
use crate::server::version::ApiVersion;
use crate::{Ports, Server};
use axum::body::Body;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::response::IntoResponse as _;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use swarm_core::WallTime;
use swarm_core::access::Scope;
use tokio::sync::{OwnedMutexGuard, broadcast, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// Clients that may wait to be let in at once.
const SUBSCRIBE_QUEUE: usize = 64;

/// Three for each health check.
const HISTORY_CHECK_EVENTS: usize = 48;

const FILTERS: [&str; 14] = [
    "config",
    "container",
    "daemon",
    "event",
    "image",
    "label",
    "network",
    "node",
    "plugin",
    "scope",
    "secret",
    "service",
    "type",
    "volume",
];

/// Filters by name or id that are of objects of one kind; `image` is of two.
const KINDS: [&str; 9] = ["config", "container", "daemon", "network", "node", "plugin", "secret", "service", "volume"];

/// Attribute of the events of an exec.
const EXEC_ID: &str = "execID";

/// When a connection last listed the cluster's containers. Traefik inspects each of them before it subscribes, which takes
/// long across nodes, and would never learn of a task that started in between.
#[derive(Clone, Default)]
pub struct LastList(Arc<AtomicI64>);

impl LastList {
    const AGE_NS_MAX: i64 = 30_000_000_000;

    pub fn record(&self, now: WallTime) {
        self.0.store(now.0.saturating_mul(1_000_000), Ordering::Relaxed);
    }

    fn take(&self, now_ns: i64) -> Option<i64> {
        Some(self.0.swap(0, Ordering::Relaxed)).filter(|at| *at != 0 && now_ns - at < Self::AGE_NS_MAX)
    }
}

/// What a client gets on its way in: what was, and what comes.
struct Subscription {
    history: Vec<Arc<Record>>,
    live: broadcast::Receiver<Arc<Record>>,
}

/// Client of the task that owns the events.
#[derive(Clone)]
pub struct Hub {
    subscribe: mpsc::Sender<oneshot::Sender<Subscription>>,
    others: Others,
}

impl Hub {
    /// Starts the task; it ends with `shutdown`.
    pub fn start(ports: &Ports, shutdown: CancellationToken) -> Self {
        let (subscribe, subscribers) = mpsc::channel(SUBSCRIBE_QUEUE);
        let others = Others::start(ports.cluster.clone(), shutdown.clone());
        let (cluster, watched, local) = (ports.cluster.clone(), ports.cluster.watch(), ports.local.events());
        let inputs = Inputs { cluster, watched: watched.fuse(), local: local.fuse(), subscribers };
        ports.cluster.background_tasks().spawn_with_state("events", &shutdown, inputs, run);
        Self { subscribe, others }
    }

    async fn subscribe(&self) -> Result<Subscription, ApiError> {
        let gone = || ApiError::unavailable("the daemon is shutting down");
        let (answer, subscription) = oneshot::channel();
        self.subscribe.send(answer).await.map_err(|_| gone())?;
        subscription.await.map_err(|_| gone())
    }
}

struct Inputs {
    cluster: Arc<dyn Cluster>,
    watched: stream::Fuse<stream::BoxStream<'static, Watched>>,
    local: stream::Fuse<stream::BoxStream<'static, LocalEvent>>,
    subscribers: mpsc::Receiver<oneshot::Sender<Subscription>>,
}

/// A panic loses an event, so it also ends the clients' streams and drops the history.
async fn run(mut inputs: OwnedMutexGuard<Inputs>) {
    let Inputs { cluster, watched, local, subscribers } = &mut *inputs;
    let mut live = broadcast::Sender::new(BEHIND_EVENTS_MAX);
    // Health checks have a history of their own, or they would be all of it.
    let mut histories: [VecDeque<Arc<Record>>; 2] = Default::default();
    let mut told = false;
    loop {
        let records = tokio::select! {
            subscriber = subscribers.recv() => {
                let Some(subscriber) = subscriber else { return };
                let [events, checks] = &histories;
                let mut history: Vec<Arc<Record>> = events.iter().cloned().collect();
                for check in checks {
                    let at = history.iter().rposition(|other| other.time_ns <= check.time_ns).map_or(0, |at| at + 1);
                    history.insert(at, Arc::clone(check));
                }
                // A client that went away meanwhile is no concern.
                let _ = subscriber.send(Subscription { history, live: live.subscribe() });
                continue;
            }
            next = watched.next(), if !watched.is_done() => match next {
                Some(Watched::Committed { wall, events, .. }) => {
                    told = true;
                    events.iter().filter_map(|event| describe(event, wall)).collect()
                }
                // Nothing was told yet, so nothing is missing: this node just became a manager.
                Some(Watched::Resync) if !told => continue,
                Some(Watched::Resync) => {
                    told = false;
                    // Events are missing: clients must look for themselves, so their streams end.
                    live = broadcast::Sender::new(BEHIND_EVENTS_MAX);
                    histories = Default::default();
                    continue;
                }
                None => continue,
            },
            next = local.next(), if !local.is_done() => match next {
                Some(event) => vec![happened_here(event, &**cluster)],
                None => continue,
            },
        };
        for record in records {
            let record = Arc::new(record);
            let is_check = record.attributes.contains_key(event::HEALTH_CHECK);
            let history = &mut histories[usize::from(is_check)];
            if history.len() == if is_check { HISTORY_CHECK_EVENTS } else { HISTORY_EVENTS } {
                history.pop_front();
            }
            history.push_back(Arc::clone(&record));
            // Nobody listening is fine.
            let _ = live.send(record);
        }
    }
}

/// In a swarm, with the node, so that clients of a manager can tell where it was.
fn happened_here(event: LocalEvent, cluster: &dyn Cluster) -> Record {
    let mut record = Record::local(event);
    if let Some(node) = cluster.status().node {
        record.attributes.insert(NODE_ID_LABEL.to_owned(), node.to_string());
        if let Some(view) = cluster.known() {
            record.attributes.insert(NODE_NAME_LABEL.to_owned(), view.node_name(node));
        }
    }
    record
}

struct Client {
    history: VecDeque<Arc<Record>>,
    /// To be told where the history ends: this moment.
    mark: Option<Mark>,
    live: broadcast::Receiver<Arc<Record>>,
    /// Of other nodes.
    elsewhere: Option<peer::events::Listener>,
    scope: Scope,
    filters: Filters,
    since_ns: Option<i64>,
    until_ns: Option<i64>,
    /// Cancelled when the daemon ends or the time asked for is over.
    end: CancellationToken,
}

/// What a client is told next.
enum Told {
    Event(Arc<Record>),
    Mark(Mark),
}

pub async fn events(call: Call, server: &Server) -> Outcome {
    let filters = Filters::read(&call.query, &FILTERS)?;
    let (since, until) = (call.query.text("since"), call.query.text("until"));
    let since_ns = parse_timestamp_ns("since", since)?;
    let until_ns = parse_timestamp_ns("until", until)?;
    if since_ns.zip(until_ns).is_some_and(|(since_ns, until_ns)| since_ns > until_ns) {
        let words = format!("`since` time ({since}) cannot be after `until` time ({until})");
        return Err(ApiError::bad(words));
    }
    let form = Form::of(&call);
    let now_ns = call.ports.cluster.now().0.saturating_mul(1_000_000);
    let asks_for_past = since_ns.is_some() || until_ns.is_some();
    let mut elsewhere = match peer::entered(&call).filter(|_| may_be_elsewhere(&filters)) {
        Some(_) => Some(server.events.others.listen().await),
        None => None,
    };
    let Subscription { history, live } = server.events.subscribe().await?;
    let listed_ns = server.last_list.take(now_ns).filter(|_| !asks_for_past);
    let has_past = asks_for_past || listed_ns.is_some();
    let mut history = if has_past { history } else { Vec::new() };
    if let Some(elsewhere) = elsewhere.as_mut().filter(|_| has_past) {
        history.extend(elsewhere.past(since_ns.or(listed_ns), until_ns).await);
        // Stable: what one node tells stays in its order.
        history.sort_by_key(|record| record.time_ns);
    }
    if let Some(listed_ns) = listed_ns {
        history.retain(|it| it.time_ns >= if it.attributes.contains_key(TASK_LABEL) { listed_ns } else { now_ns });
    }
    let end = CancellationToken::new();
    if let Some(until_ns) = until_ns {
        end_at(until_ns.saturating_sub(now_ns), end.clone());
    }
    let mark = (call.origin == Origin::Manager).then_some(Mark { now_ns });
    let (history, scope) = (history.into(), call.scope.clone());
    let client = Client { history, mark, live, elsewhere, scope, filters, since_ns, until_ns, end };
    let lines = stream::unfold(client, move |mut client| async move {
        loop {
            let line = match client.next().await? {
                Told::Event(record) => form.write(&record),
                Told::Mark(mark) => Some(mark.line()),
            };
            if let Some(line) = line {
                return Some((Ok::<_, Infallible>(line), client));
            }
        }
    });
    Ok(([(CONTENT_TYPE, form.media_type)], Body::from_stream(lines)).into_response())
}

/// The events that `scope` may see from now on, after this node's recent ones if `with_past`. The stream ends
/// when its reader falls behind.
pub async fn follow(server: &Server, scope: Scope, with_past: bool) -> Option<stream::BoxStream<'static, Arc<Record>>> {
    let filters = Filters::read(&Default::default(), &FILTERS).ok()?;
    let elsewhere = Some(server.events.others.listen().await);
    let Subscription { history, live } = server.events.subscribe().await.ok()?;
    let (history, end) = (if with_past { history.into() } else { VecDeque::new() }, CancellationToken::new());
    let client = Client { history, mark: None, live, elsewhere, scope, filters, since_ns: None, until_ns: None, end };
    let records = stream::unfold(client, |mut client| async move {
        match client.next().await? {
            Told::Event(record) => Some((record, client)),
            Told::Mark(_) => None,
        }
    });
    Some(records.boxed())
}

/// Cancels `end` after so many nanoseconds, unless it is cancelled before.
fn end_at(left_ns: i64, end: CancellationToken) {
    let left = Duration::from_nanos(u64::try_from(left_ns).unwrap_or(0));
    tokio::spawn(async move {
        tokio::select! { () = tokio::time::sleep(left) => end.cancel(), () = end.cancelled() => {} }
    });
}

/// Whether these filters let through anything that other nodes tell.
fn may_be_elsewhere(filters: &Filters) -> bool {
    let of_nodes = |kind: &str| matches!(kind, "container" | "image" | "network" | "volume");
    filters.any("scope", |scope| scope == event::LOCAL) && filters.any("type", of_nodes)
}

impl Drop for Client {
    fn drop(&mut self) {
        self.end.cancel();
    }
}

impl Client {
    async fn next(&mut self) -> Option<Told> {
        loop {
            let record = match self.history.pop_front() {
                Some(record) => record,
                None => {
                    if let Some(mark) = self.mark.take() {
                        return Some(Told::Mark(mark));
                    }
                    let elsewhere = &mut self.elsewhere;
                    let elsewhere = async move {
                        match elsewhere {
                            Some(elsewhere) => elsewhere.next().await,
                            None => std::future::pending().await,
                        }
                    };
                    tokio::select! {
                        biased;
                        received = self.live.recv() => received.ok()?,
                        received = elsewhere => received?,
                        () = self.end.cancelled() => return None,
                    }
                }
            };
            let early = self.since_ns.is_some_and(|since| record.time_ns < since);
            let late = self.until_ns.is_some_and(|until| record.time_ns > until);
            // Before the filters, which could otherwise be used to guess what is hidden.
            let record = self.without_keys(record);
            if !early && !late && self.scope.has(record.stack.as_deref()) && passes(&self.filters, &record) {
                return Some(Told::Event(record));
            }
        }
    }
}

impl Client {
    /// Whoever knows the id of an exec can start it: for whoever may not do everything it is not in the events.
    fn without_keys(&self, record: Arc<Record>) -> Arc<Record> {
        if self.scope.is_everything() || !record.attributes.contains_key(EXEC_ID) {
            return record;
        }
        let mut record = (*record).clone();
        record.attributes.remove(EXEC_ID);
        // Arguments often contain passwords. A caller who can run an exec there could read them anyway.
        if self.scope.is_read_only() && record.action.contains(": ") {
            record.action = record.action.splitn(3, ' ').take(2).collect::<Vec<_>>().join(" ");
        }
        Arc::new(record)
    }
}

/// Several values of one filter are alternatives, all filters must hold.
fn passes(filters: &Filters, record: &Record) -> bool {
    let name = record.attributes.get("name").map_or("", String::as_str);
    let is = |wanted: &str| record.id.starts_with(wanted) || name.starts_with(wanted);
    let of_kind = |kind: &str| filters.values(kind).is_empty() || (record.kind == kind && filters.any(kind, is));
    KINDS.into_iter().all(of_kind)
        && filters.any("image", |image| is_of_image(record, image))
        && filters.any("type", |kind| record.kind == kind)
        && filters.any("event", |action| record.action == action || record.action.starts_with(&format!("{action}:")))
        && filters.any("scope", |scope| record.scope == scope)
        && filters.labels("label", &record.attributes)
}

/// An image's own events, and those of the containers made from it; with or without the tag.
fn is_of_image(record: &Record, image: &str) -> bool {
    let attribute = if record.kind == "image" { "name" } else { "image" };
    let name = record.attributes.get(attribute).map_or("", String::as_str);
    let is = |text: &str| text == image || without_tag(text) == image;
    is(&record.id) || (!name.is_empty() && is(name))
}

fn without_tag(reference: &str) -> &str {
    let bare = reference.split_once('@').map_or(reference, |(bare, _)| bare);
    let slash = bare.rfind('/').map_or(0, |at| at + 1);
    bare[slash..].find(':').map_or(bare, |colon| &bare[..slash + colon])
}

/// How one client has its events written.
#[derive(Clone, Copy)]
struct Form {
    version: ApiVersion,
    media_type: &'static str,
}

/// What a client may ask for in `Accept` (API v1.52 and v1.53); else it is called JSON, which lines of JSON are not.
const MEDIA_TYPES: [&str; 3] = ["application/x-ndjson", JSON_SEQUENCE, "application/jsonl"];
const JSON_SEQUENCE: &str = "application/json-seq";
/// RFC 7464: in front of each text of a sequence.
const RECORD_SEPARATOR: char = '\u{1e}';
/// From here on an event is not told a second time in the form of before 1.10.
const NO_LEGACY_SINCE: u16 = 52;

impl Form {
    fn of(call: &Call) -> Self {
        let accepted = call.headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let mut names = accepted.split(',').map(|name| name.split(';').next().unwrap_or_default().trim());
        let known = names.find_map(|name| MEDIA_TYPES.into_iter().find(|known| *known == name));
        let asked = known.filter(|_| call.version.has(NO_LEGACY_SINCE));
        Self { version: call.version, media_type: asked.unwrap_or("application/json") }
    }

    /// `None` for what this client does not know.
    fn write(self, record: &Record) -> Option<String> {
        if record.kind == "image" && record.action == "create" && !self.version.has(46) {
            return None;
        }
        let mut fields = Fields::new();
        if matches!(record.kind.as_str(), "container" | "image") && !self.version.has(NO_LEGACY_SINCE) {
            fields = fields.set("status", record.action.as_str()).set("id", record.id.as_str());
            if record.kind == "container" {
                fields = fields.set("from", record.attributes.get("image").cloned().unwrap_or_default());
            }
        }
        let line: Value = record.fields(fields).into();
        let separator = if self.media_type == JSON_SEQUENCE { RECORD_SEPARATOR.to_string() } else { String::new() };
        Some(format!("{separator}{line}\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::request::Query;
    use serde_json::json;

    fn record(kind: &str, id: &str, attributes: &[(&str, &str)]) -> Record {
        let attributes = attributes.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Record {
            kind: kind.to_owned(),
            action: "start".to_owned(),
            scope: "local",
            id: id.to_owned(),
            attributes,
            time_ns: 1,
            stack: None,
        }
    }

    fn filters(text: &str) -> Filters {
        let encoded: String = text.bytes().map(|byte| format!("%{byte:02X}")).collect();
        Filters::read(&Query::parse(&format!("/events?filters={encoded}").parse().unwrap()).unwrap(), &FILTERS).unwrap()
    }

    #[test]
    fn an_image_is_asked_for_with_its_containers_and_with_or_without_the_tag() {
        let container = record("container", "ab12", &[("name", "web"), ("image", "registry:5000/redis:7")]);
        let image = record("image", "registry:5000/redis:7", &[("name", "registry:5000/redis:7")]);
        let volume = record("volume", "redis", &[]);
        for asked in ["registry:5000/redis:7", "registry:5000/redis"] {
            let filters = filters(&format!(r#"{{"image":["{asked}"]}}"#));
            assert!(passes(&filters, &container) && passes(&filters, &image), "{asked}");
            assert!(!passes(&filters, &volume));
        }
        assert!(!passes(&filters(r#"{"image":["redis"]}"#), &image));
    }

    #[test]
    fn values_of_a_filter_are_alternatives_and_filters_must_all_hold() {
        let container = record("container", "ab12", &[("name", "web"), ("image", "redis:7"), ("team", "a")]);
        assert!(passes(&filters(r#"{"container":["db","web"]}"#), &container));
        assert!(passes(&filters(r#"{"container":["ab"],"image":["redis"],"label":["team=a"]}"#), &container));
        assert!(!passes(&filters(r#"{"container":["web"],"image":["nginx"]}"#), &container));
        assert!(!passes(&filters(r#"{"container":["web"],"network":["web"]}"#), &container));
        assert!(passes(&filters(r#"{"scope":["local"],"event":["start","stop"],"type":["container"]}"#), &container));
        assert!(!passes(&filters(r#"{"scope":["swarm"]}"#), &container));
        assert!(passes(&filters(r#"{"container":["we"]}"#), &container), "a name matches by its prefix");
    }

    #[test]
    fn the_older_form_is_told_to_older_clients_alone() {
        let form = |minor| Form { version: ApiVersion { major: 1, minor }, media_type: "application/json" };
        let container = record("container", "ab", &[("image", "redis:7")]);
        let written = |minor| serde_json::from_str::<Value>(&form(minor).write(&container).unwrap()).unwrap();
        assert_eq!(written(51)["status"], "start");
        assert_eq!((&written(51)["id"], &written(51)["from"]), (&json!("ab"), &json!("redis:7")));
        assert!(written(52).get("status").is_none() && written(52).get("id").is_none());
        let created = Record { action: "create".to_owned(), ..record("image", "a", &[]) };
        assert!(form(45).write(&created).is_none() && form(46).write(&created).is_some());
    }
}
