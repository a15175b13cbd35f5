//! The record of one request. It keeps the request counted as open, and writes the access log when dropped.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hyper::header::{HeaderValue, USER_AGENT};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode, Uri, Version};
use tokio::time::Instant;

use crate::access_log::Entry;
use crate::client::Client;
use crate::client::origin::Origin;
use crate::outcomes::{Outcome, Target};
use crate::protocol::LATENCY_BOUNDS_MS;
use crate::rejection::Rejection;
use crate::state::Lease;
use crate::table::Route;
use crate::target::Originals;

/// nginx's status for a request that the client gave up before the response.
const CLIENT_CLOSED: u16 = 499;
/// A client that leaves sooner has changed its mind, which says nothing about the service.
const UNANSWERED_AFTER: Duration = Duration::from_secs(1);
/// Texts from the client are cut to this length in the log.
const TEXT_BYTES: usize = 1024;

pub(crate) struct Record {
    pub client: Rc<Client>,
    started: Instant,
    method: Method,
    /// As the client sent it.
    pub uri: Uri,
    pub originals: Originals,
    version: Version,
    user_agent: Option<HeaderValue>,
    /// Set if the peer is a trusted proxy.
    pub forwarded: Option<Box<Origin>>,
    /// The route that counts the request.
    route: Option<Arc<Route>>,
    /// The route that matched, even if the proxy then failed the request itself.
    pub matched: Option<Arc<Route>>,
    /// The route whose options apply. A request that they refuse is not counted.
    pub configured: Option<Arc<Route>>,
    /// To be set by the response.
    pub cookies: Vec<HeaderValue>,
    /// Until the response's head.
    latency: Option<Duration>,
    /// The response reports a server's error in another way than by its status.
    pub has_failed: bool,
    pub is_logged: bool,
    pub host: String,
    pub lease: Option<Lease>,
    pub status: Option<StatusCode>,
    /// Of the response body.
    pub bytes: u64,
    pub error: Option<Rejection>,
}

impl Record {
    pub fn new(client: Rc<Client>, head: &Parts, originals: Originals) -> Self {
        client.active.update(|count| count + 1);
        client.worker.requests.update(|count| count + 1);
        client.progressed.set(true);
        Self {
            client,
            started: Instant::now(),
            method: head.method.clone(),
            uri: head.uri.clone(),
            originals,
            version: head.version,
            user_agent: head.headers.get(USER_AGENT).cloned(),
            forwarded: None,
            route: None,
            configured: None,
            matched: None,
            cookies: Vec::new(),
            latency: None,
            has_failed: false,
            is_logged: true,
            host: String::new(),
            lease: None,
            status: None,
            bytes: 0,
            error: None,
        }
    }

    pub fn origin(&self) -> &Origin {
        self.forwarded.as_deref().unwrap_or(&self.client.peer)
    }

    /// The response's head is ready.
    pub fn respond(&mut self, status: StatusCode) {
        if let (None, Some(route)) = (self.status.replace(status), &self.route) {
            let micros = self.latency.insert(self.started.elapsed()).as_micros() as u64;
            route.service.latency[LATENCY_BOUNDS_MS.partition_point(|bound| bound * 1000 < micros)]
                .fetch_add(1, Relaxed);
            route.service.latency_micros.fetch_add(micros, Relaxed);
        }
    }

    /// Counts the request for the route's service, once however often it is routed.
    pub fn set_route(&mut self, route: Arc<Route>) {
        let previous = self.route.take();
        if !previous.as_ref().is_some_and(|previous| Arc::ptr_eq(&previous.service, &route.service)) {
            route.service.requests.fetch_add(1, Relaxed);
            route.service.active.fetch_add(1, Relaxed);
            previous.map(|previous| previous.service.active.fetch_sub(1, Relaxed));
        }
        self.route = Some(route);
    }

    /// `None` if the request says nothing about the route's health.
    fn outcome(&self, route: &Route) -> Option<Outcome> {
        let target = Target::of(&self.method, &self.uri);
        let Some(status) = self.status else {
            // Without a lease, it was still waiting for its service to start or for a connection.
            let is_late = self.started.elapsed() >= UNANSWERED_AFTER && (self.lease.is_some() || !route.wake);
            return (is_late && route.tally.expects_prompt_response(target)).then_some(Outcome::Unanswered);
        };
        // A stream has no proper end, and each update cuts those of the old tasks.
        let is_stream = self.lease.as_ref().is_some_and(Lease::is_stream);
        let is_cut = !is_stream && self.error.as_ref().is_some_and(|error| error.status().is_server_error());
        let outcome = if is_cut || self.has_failed { Outcome::Failed } else { Outcome::of(status) };
        if self.lease.is_none() {
            // A redirect or a login page in front of the service is no sign that the service works.
            return Some(outcome)
                .filter(|it| it.is_failure() && !matches!(self.error, Some(Rejection::Maintenance(_))));
        }
        if outcome == Outcome::Served {
            route.tally.served(target, self.latency >= Some(UNANSWERED_AFTER));
        }
        Some(outcome)
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let client = &self.client;
        client.active.update(|count| count - 1);
        client.worker.requests.update(|count| count - 1);
        client.progressed.set(true);
        if self.status.is_none() {
            client.cancelled.update(|count| count.saturating_add(1));
        }
        let status = self.status.map_or(CLIENT_CLOSED, |status| status.as_u16());
        let matched = self.route.as_ref().or(self.matched.as_ref());
        let outcome = matched.and_then(|route| self.outcome(route));
        if let Some(route) = matched {
            let latency = self.latency.unwrap_or_else(|| self.started.elapsed());
            route.tally.minute.count(self.uri.path(), latency, outcome.is_some_and(Outcome::is_failure));
        }
        if let Some((route, outcome)) = matched.zip(outcome) {
            route.tally.count(outcome);
            // An ejection would hide a canary's failures from its analysis.
            if let Some(lease) = self.lease.as_ref().filter(|_| route.trial.is_none() || !outcome.is_failure()) {
                route.balancer.count(lease.task(), outcome);
            }
        }
        if let Some(route) = &self.route {
            // A backend may send any status up to 999.
            route.service.responses[usize::from(status / 100).clamp(1, 5) - 1].fetch_add(1, Relaxed);
            route.service.active.fetch_sub(1, Relaxed);
            let is_unanswered = self.status.is_none() && self.started.elapsed() >= UNANSWERED_AFTER;
            if is_unanswered {
                route.service.unanswered.fetch_add(1, Relaxed);
            }
            if let Some((trial, lease)) = route.trial.as_ref().zip(self.lease.as_ref())
                && (self.status.is_some() || is_unanswered)
            {
                let is_broken = self.error.as_ref().is_some_and(|error| error.status().is_server_error());
                let has_failed = status >= 500 || is_unanswered || is_broken || self.has_failed;
                let is_rejected = self.status.is_some_and(|status| status.is_client_error());
                trial.count(
                    lease.task(),
                    has_failed,
                    is_rejected,
                    self.latency.unwrap_or_else(|| self.started.elapsed()),
                );
            }
        }
        let Some(log) = client.worker.log.as_ref().filter(|_| self.is_logged) else { return };
        let user_agent = self.user_agent.as_ref().map(|value| String::from_utf8_lossy(value.as_bytes()));
        let restored = (!self.originals.is_empty()).then(|| {
            let mut path = self.uri.path().as_bytes().to_vec();
            self.originals.restore(&mut path);
            String::from_utf8_lossy(&path).into_owned()
        });
        log.push(Entry {
            method: cut(self.method.as_str()),
            host: cut(&self.host),
            path: &without_controls(cut(restored.as_deref().unwrap_or(self.uri.path()))),
            protocol: match self.version {
                Version::HTTP_10 => "HTTP/1.0",
                Version::HTTP_2 => "HTTP/2",
                _ => "HTTP/1.1",
            },
            bytes: self.bytes,
            duration_ms: self.started.elapsed().as_micros() as f64 / 1000.0,
            service: self.route.as_ref().or(self.configured.as_ref()).map(|route| route.service_name.as_str()),
            task: self.lease.as_ref().map(|lease| lease.task().id.as_str()),
            user_agent: user_agent.as_deref().map(|text| without_controls(cut(text))).as_deref(),
            error: self.error.as_ref().map(|error| error.to_string().into()),
            ..entry(self.origin(), status)
        });
    }
}

/// Logs a request that was rejected before its headers were parsed.
pub(crate) fn log_unparsed(client: &Client, status: u16, reason: &str) {
    if let Some(log) = &client.worker.log {
        log.push(Entry { error: Some(Cow::Borrowed(reason)), ..entry(&client.peer, status) });
    }
}

fn entry(origin: &Origin, status: u16) -> Entry<'_> {
    Entry { client: origin.text.to_str().unwrap_or_default(), scheme: origin.scheme(), status, ..Entry::default() }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES)]
}

/// JSON leaves the C1 controls as they are, and a terminal takes U+009B for the start of an escape sequence.
fn without_controls(text: &str) -> Cow<'_, str> {
    if text.is_ascii() { text.into() } else { text.replace(|c| ('\u{80}'..='\u{9f}').contains(&c), "\u{fffd}").into() }
}
