//! The life of a request: check it, route it, get a backend connection, send it and pass the response on.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode, Version};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::backend::{Connection, Failure, Reuse};
use crate::body::{Download, Progress, Source, Upload};
use crate::client::{Client, Upgrade};
use crate::headers;
use crate::options::compress::Gzip;
use crate::options::sticky::{self, Affinity};
use crate::options::{Rules, maintenance_page};
use crate::protocol::Sticky;
use crate::record::Record;
use crate::rejection::Rejection;
use crate::state::{Lease, Service, State};
use crate::table::{Route, Table};
use crate::target::Originals;

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// Failed attempts to connect for one request, unless it is held.
const CONNECT_ATTEMPTS: u32 = 8;
/// How often a request is sent again after a pooled connection has failed.
const RESENDS: u32 = 2;
/// Bounds of the pause between attempts to connect to a task that does not listen yet.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// The routes may still list a task that has just crashed, so a request that it refuses waits this long for new ones.
const CRASH_NOTICE_TIME: Duration = Duration::from_secs(1);

pub(crate) fn respond(
    client: Rc<Client>,
    request: Request<Incoming>,
    originals: Originals,
) -> impl Future<Output = Response<Download>> {
    // Outside the future, which would otherwise keep room for the request twice.
    let (mut head, body) = request.into_parts();
    let mut upload = Upload::new(body, head.version == Version::HTTP_2, &client);
    let mut record = Record::new(client, &head, originals);
    async move {
        let result = forward(&mut record, &mut head, &mut upload).await;
        finish(record, &head, result)
    }
}

async fn forward(record: &mut Record, head: &mut Parts, upload: &mut Upload) -> Result<Response<Source>, Rejection> {
    let client = record.client.clone();
    let worker = &client.worker;
    let route = match find_route(record, head)? {
        Found::Route(route) => route,
        Found::Answer(status, answer) => return Ok(text(status, answer, head)),
    };
    if worker.requests.get() > worker.max_requests {
        return Err(Rejection::Overloaded);
    }

    let progress = upload.progress();
    let repeatable = progress.is_none() && head.method.is_idempotent();
    // gRPC has deadlines of its own, and a stream may send its headers with its first message.
    let is_grpc = has_type(&head.headers, "application/grpc");
    let mut limit = if is_grpc { worker.state.limits.silence } else { worker.state.limits.response };
    headers::prepare_request(head, record.origin(), progress.is_some());

    let (mut sticky, mut affinity) = (None, None);
    if let Some(rules) = &route.rules {
        record.configured = Some(route.clone());
        match Box::pin(rules.admit(&route, record, head, upload)).await {
            Ok(None) => {}
            Ok(Some(refusal)) => return Ok(refusal),
            // These count as failures of the route, so that `swarm status` reports them.
            Err(fault @ (Rejection::NoAuthService | Rejection::NoPasswords | Rejection::InvalidOptions)) => {
                record.set_route(route.clone());
                return Err(fault);
            }
            Err(refusal) => return Err(refusal),
        }
        (limit, sticky) = (rules.timeout().unwrap_or(limit), rules.options.sticky);
        affinity = sticky.and_then(|it| Affinity::of(it, &route.service_name, record.origin().address, &head.headers));
    }
    let wanted = Wanted { rules: route.rules.as_ref(), affinity, upgrades: head.headers.contains_key(header::UPGRADE) };

    let mut reuse = if repeatable { Reuse::Any } else { Reuse::Recent };
    for _ in 0..=RESENDS {
        let (mut lease, connection) = connect(record, &wanted, reuse).await?;
        if is_grpc {
            lease.mark_stream();
        }
        let task = record.lease.insert(lease).task();
        let result = match connection {
            Connection::Http1 { connection, reused } => {
                let interim = (head.version == Version::HTTP_11).then(|| client.interim.clone());
                let connection = connection.patched(&record.originals, wanted.upgrades).informing(interim);
                let response = pin!(connection.send((worker.pool.clone(), task.clone()), head, upload, reused));
                within(limit, progress.as_deref(), response).await
            }
            Connection::Http2 { connection, reused } => {
                within(limit, progress.as_deref(), Box::pin(connection.send(head, &record.originals, upload, reused)))
                    .await
            }
        };
        if let Some(failure) = progress.as_ref().filter(|_| result.is_err()).and_then(|progress| progress.failure()) {
            return Err(failure);
        }
        match result {
            Ok(response) => {
                if let (Some(Sticky::Cookie), Some(lease)) = (sticky, &record.lease) {
                    let cookie = sticky::cookie(affinity, &route.service_name, lease.task(), record.origin().https);
                    record.cookies.extend(cookie);
                }
                return Ok(response);
            }
            Err(Failure::Final(rejection)) => return Err(rejection),
            Err(Failure::Stale) if !repeatable => break,
            Err(Failure::Stale | Failure::NotSent) => reuse = Reuse::None,
        }
    }
    Err(Rejection::Closed)
}

enum Found {
    Route(Arc<Route>),
    /// To a health check or a challenge.
    Answer(StatusCode, String),
}

/// Finds out who sent the request, and which route may serve it.
fn find_route(record: &mut Record, head: &mut Parts) -> Result<Found, Rejection> {
    let client = record.client.clone();
    let state = &client.worker.state;
    let table = state.table.borrow();
    if table.settings.health_path.as_deref() == Some(head.uri.path()) {
        record.is_logged = false;
        return Ok(Found::Answer(StatusCode::OK, "ok\n".to_owned()));
    }
    if let Some(readiness) = table.settings.readiness.as_ref().filter(|it| it.path == head.uri.path()) {
        record.is_logged = false;
        if state.has_lost_daemon() {
            return Ok(Found::Answer(
                StatusCode::SERVICE_UNAVAILABLE,
                "this node's daemon is not running\n".to_owned(),
            ));
        }
        let status = if readiness.passes { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        return Ok(Found::Answer(status, format!("{}\n", readiness.text)));
    }
    if table.settings.trusts(client.peer.address) {
        record.forwarded = Some(Box::new(client.peer.forwarded(&head.headers, &table.settings)));
    }
    record.host = headers::check_target(head)?;
    // A load balancer that encrypts again may use one server name for all hosts.
    if let Some(name) = client.server_name.as_ref().filter(|name| **name != record.host && record.forwarded.is_none())
        && !state.certificates.borrow().is_shared(name, &record.host)
    {
        table.find(&record.host, head.uri.path())?;
        return Err(Rejection::Misdirected);
    }
    if let Some(token) = head.uri.path().strip_prefix(CHALLENGE_PATH)
        && let Some(authorization) = state.certificates.borrow().challenges.get(token)
    {
        return Ok(Found::Answer(StatusCode::OK, authorization.clone()));
    }
    let route = table.find(&record.host, head.uri.path());
    record.matched = route.as_deref().ok().cloned();
    // The placeholder is presented for a name only so that the CA can get its challenge.
    if client.server_name.as_ref().is_some_and(|name| state.certificates.borrow().lacks(name)) {
        return Err(Rejection::NoCertificate);
    }
    let route = route?;
    check_scheme(record, route)?;
    Ok(Found::Route(route.clone()))
}

fn check_scheme(record: &Record, route: &Route) -> Result<(), Rejection> {
    if !route.tls && record.client.peer.https {
        Err(Rejection::HttpOnly)
    } else if !route.tls || record.origin().https {
        Ok(())
    } else if record.forwarded.is_some() || !record.client.worker.state.certificates.borrow().lacks(&record.host) {
        Err(Rejection::Redirect)
    } else if route.plain_until_certified {
        Ok(())
    } else {
        // Browsers would remember a redirect to a handshake that fails.
        Err(Rejection::NoCertificate)
    }
}

fn has_type(headers: &header::HeaderMap, start: &str) -> bool {
    let given = headers.get(header::CONTENT_TYPE).and_then(|value| value.as_bytes().get(..start.len()));
    given.is_some_and(|given| given.eq_ignore_ascii_case(start.as_bytes()))
}

/// What a request needs of its backend.
struct Wanted<'a> {
    /// The rules that admitted it.
    rules: Option<&'a Arc<Rules>>,
    affinity: Option<Affinity>,
    /// Only HTTP/1.1 can do that.
    upgrades: bool,
}

/// Routes the request and connects to a backend. Each attempt uses the newest routes.
async fn connect(record: &mut Record, wanted: &Wanted<'_>, reuse: Reuse) -> Result<(Lease, Connection), Rejection> {
    let client = record.client.clone();
    let state = &*client.worker.state;
    let mut hold: Option<Hold> = None;
    let mut attempts = 0;
    loop {
        let (route, lease) = {
            let table = state.table.borrow();
            let route = table.find(&record.host, record.uri.path())?;
            check_scheme(record, route)?;
            if route.rules.as_ref().is_some_and(|new| wanted.rules.is_none_or(|old| !Arc::ptr_eq(old, new))) {
                return Err(Rejection::Changed);
            }
            if route.fails_over && (table.settings.is_fenced || state.has_lost_daemon()) {
                return Err(Rejection::Fenced);
            }
            let own = wanted.affinity.and_then(|affinity| route.balancer.sticky(affinity));
            (route.clone(), own.or_else(|| route.balancer.next(state.daemons.load(Relaxed) == 0)).map(Lease::new))
        };
        record.set_route(route.clone());
        let refusal = if let Some(lease) = lease {
            let is_last_resort = lease.task().is_avoided();
            let h2c = route.h2c && !wanted.upgrades;
            let error = match client.worker.pool.get(lease.task(), h2c, reuse, state.limits.connect).await {
                Ok(connection) => return Ok((lease, connection)),
                Err(kind) => Rejection::Unreachable(kind),
            };
            attempts += 1;
            if attempts < CONNECT_ATTEMPTS && (attempts == 1 || !is_last_resort) {
                route.trial.iter().for_each(|trial| trial.count(lease.task(), true, false, Duration::ZERO));
                continue;
            }
            let awaits_routes =
                route.holds && hold.as_ref().is_none_or(|hold| hold.since.elapsed() < CRASH_NOTICE_TIME);
            if !route.wake && !awaits_routes {
                record.lease = Some(lease);
                return Err(error);
            }
            Some(error)
        } else if !route.wake {
            // After that, the service is down and not being replaced, and clients are better served by an error.
            let is_replaced =
                route.holds && route.vacant_since.is_some_and(|since| since.elapsed() < 2 * state.limits.hold);
            if !is_replaced {
                return Err(Rejection::NoBackend);
            }
            None
        } else if let Some(reason) = &route.unavailable {
            return Err(Rejection::Unavailable(reason.clone()));
        } else {
            None
        };
        match &mut hold {
            // The routes may have changed before the hold began to watch them, so it does not wait yet.
            None => hold = Some(Hold::new(state, &route.service, route.wake)?),
            Some(hold) => Box::pin(hold.wait(state.limits.hold, refusal)).await?,
        }
    }
}

/// A request's place among those that wait for a service to start.
struct Hold {
    service: Arc<Service>,
    wakes: bool,
    since: Instant,
    table: watch::Receiver<Table>,
}

impl Hold {
    fn new(state: &State, service: &Arc<Service>, wakes: bool) -> Result<Self, Rejection> {
        let join = |held| (held < state.limits.held).then_some(held + 1);
        service.held.try_update(Relaxed, Relaxed, join).map_err(|_| Rejection::TooManyHeld)?;
        if wakes && service.waking.fetch_add(1, Relaxed) == 0 {
            state.waiting.send_replace(());
        }
        Ok(Self { service: service.clone(), wakes, since: Instant::now(), table: state.table.subscribe() })
    }

    /// Waits for new routes. After a `refusal` it waits only briefly, since the task may be about to listen.
    async fn wait(&mut self, limit: Duration, refusal: Option<Rejection>) -> Result<(), Rejection> {
        let waited = self.since.elapsed();
        if waited >= limit {
            return Err(refusal.unwrap_or(Rejection::NotStarted));
        }
        let pause = if refusal.is_some() { (waited / 8).clamp(PAUSE_MIN, PAUSE_MAX) } else { limit - waited };
        let _ = tokio::time::timeout(pause, self.table.changed()).await;
        Ok(())
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.service.held.fetch_sub(1, Relaxed);
        self.service.waking.fetch_sub(u64::from(self.wakes), Relaxed);
    }
}

/// Waits for `response` until the request has made no progress for `limit`.
async fn within<T>(
    limit: Duration,
    progress: Option<&Progress>,
    mut response: impl Future<Output = Result<T, Failure>> + Unpin,
) -> Result<T, Failure> {
    let mut timer = pin!(tokio::time::sleep(limit));
    poll_fn(|cx| {
        let result = Pin::new(&mut response).poll(cx);
        while result.is_pending() && timer.as_mut().poll(cx).is_ready() {
            match progress {
                Some(progress) if progress.last.get().elapsed() < limit => {
                    timer.as_mut().reset(progress.last.get() + limit)
                }
                Some(progress) if progress.awaits_client.get() => {
                    return Poll::Ready(Err(Failure::Final(Rejection::SlowBody)));
                }
                _ => return Poll::Ready(Err(Failure::Final(Rejection::Timeout))),
            }
        }
        result
    })
    .await
}

fn finish(mut record: Record, head: &Parts, result: Result<Response<Source>, Rejection>) -> Response<Download> {
    let mut response = match result {
        Ok(response) if response.status() == StatusCode::SWITCHING_PROTOCOLS => return switch(record, head, response),
        Ok(response) => response,
        Err(rejection) => {
            let response = explain(&rejection, head, &record);
            record.error = Some(rejection).filter(|rejection| !rejection.status().is_redirection());
            response
        }
    };
    *response.version_mut() = Version::HTTP_11;
    prepare_response(&mut record, response.headers_mut());
    let is_stream =
        ["text/event-stream", "multipart/x-mixed-replace"].iter().any(|it| has_type(response.headers(), it));
    record.lease.iter_mut().filter(|_| is_stream).for_each(Lease::mark_stream);
    let rules = record.configured.as_ref().and_then(|route| route.rules.as_ref());
    let compresses = rules.is_some_and(|rules| rules.options.compress);
    let gzip = if compresses { Gzip::start(&record.client.worker, head, &mut response) } else { None };
    // HTTP/1.0 has no other way to end a body of unknown length.
    let has_length = gzip.is_none() && response.body().size_hint().exact().is_some();
    let closes = record.error.as_ref().is_some_and(Rejection::closes_connection)
        || head.version == Version::HTTP_10 && !has_length;
    if head.version != Version::HTTP_2 && (closes || *record.client.worker.state.draining.borrow()) {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    record.respond(response.status());
    response.map(|source| Download { source, record: Some(record), gzip })
}

fn prepare_response(record: &mut Record, headers: &mut header::HeaderMap) {
    headers::prepare_response(headers);
    if let Some(rules) = record.configured.as_ref().and_then(|route| route.rules.as_ref()) {
        rules.set_response_headers(headers);
    }
    for cookie in record.cookies.drain(..) {
        headers.append(header::SET_COOKIE, cookie);
    }
    // UNKNOWN, INTERNAL, UNAVAILABLE and DATA_LOSS, in a response that has only headers.
    let is_server_error = |status: &HeaderValue| matches!(status.as_bytes(), b"2" | b"13" | b"14" | b"15");
    record.has_failed =
        has_type(headers, "application/grpc") && headers.get("grpc-status").is_some_and(is_server_error);
}

/// Leaves the backend connection with the client connection, which joins the two once it has sent the response.
fn switch(mut record: Record, head: &Parts, response: Response<Source>) -> Response<Download> {
    let (mut parts, source) = response.into_parts();
    let protocol = parts.headers.get(header::UPGRADE).cloned();
    let protocol =
        protocol.filter(|protocol| headers::has_element(&head.headers, header::UPGRADE, protocol.as_bytes()));
    let upgraded = if let Source::Http1(exchange) = source { exchange.into_upgraded() } else { None };
    let Some((protocol, (backend, received))) = protocol.zip(upgraded) else {
        return finish(record, head, Err(Rejection::InvalidResponse));
    };
    prepare_response(&mut record, &mut parts.headers);
    record.lease.iter_mut().for_each(Lease::mark_stream);
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.insert(header::UPGRADE, protocol);
    parts.headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    record.respond(parts.status);
    record.client.clone().upgrade.replace(Some(Box::new(Upgrade { backend, received, record })));
    Response::from_parts(parts, Download { source: Source::Fixed(Bytes::new()), record: None, gzip: None })
}

fn explain(rejection: &Rejection, head: &Parts, record: &Record) -> Response<Source> {
    let body = if let Rejection::Maintenance(message) = rejection {
        maintenance_page(message)
    } else {
        format!("{rejection}\n")
    };
    let mut response = text(rejection.status(), body, head);
    let mut set = |name, value: &str| response.headers_mut().extend(value.parse().ok().map(|value| (name, value)));
    if let Rejection::Maintenance(_) = rejection {
        set(header::CONTENT_TYPE, "text/html; charset=utf-8");
        set(header::RETRY_AFTER, "60");
    } else if let Rejection::RateLimited(wait) = rejection {
        set(header::RETRY_AFTER, &(wait.as_secs() + 1).to_string());
    } else if let Rejection::Unauthorized = rejection {
        set(header::WWW_AUTHENTICATE, &format!("Basic realm=\"{}\", charset=\"UTF-8\"", record.host));
    } else if let Rejection::Moved(location) = rejection {
        set(header::LOCATION, location);
    } else if let Rejection::Redirect = rejection {
        // Clients of a load balancer use its ports, not ours.
        let is_direct = record.forwarded.is_none() && !record.client.has_proxy_header;
        let port = Some(record.client.worker.state.https_port).filter(|port| *port != 443 && is_direct);
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let target = record.originals.encode(&format!("{}{query}", head.uri.path()));
        set(header::LOCATION, &format!("https://{}{port}{target}", record.host));
    } else if rejection.status() == StatusCode::SERVICE_UNAVAILABLE {
        set(header::RETRY_AFTER, "1");
    }
    response
}

fn text(status: StatusCode, text: String, head: &Parts) -> Response<Source> {
    let mut response =
        Response::new(Source::Fixed(if head.method == Method::HEAD { Bytes::new() } else { text.into() }));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}
