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
use crate::record::Record;
use crate::rejection::Rejection;
use crate::state::{Lease, Service, State};
use crate::table::Table;

const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";
/// Failed attempts to connect for one request, unless it is held.
const CONNECT_ATTEMPTS: u32 = 8;
/// How often a request is sent again after a pooled connection has failed.
const RESENDS: u32 = 2;
/// Bounds of the pause between attempts to connect to a task that does not listen yet.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(250);

pub(crate) fn respond(client: Rc<Client>, request: Request<Incoming>) -> impl Future<Output = Response<Download>> {
    // Outside the future, which would otherwise keep room for the request twice.
    let (mut head, body) = request.into_parts();
    let mut upload = Upload::new(body, head.version == Version::HTTP_2, &client);
    let mut record = Record::new(client, &head);
    async move {
        let result = forward(&mut record, &mut head, &mut upload).await;
        finish(record, &head, result)
    }
}

async fn forward(record: &mut Record, head: &mut Parts, upload: &mut Upload) -> Result<Response<Source>, Rejection> {
    let client = record.client.clone();
    let worker = &client.worker;
    record.host = headers::check_target(head)?;
    if let Some(name) = client.server_name.as_ref().filter(|name| **name != record.host)
        && !worker.state.certificates.borrow().is_shared(name, &record.host)
    {
        return Err(Rejection::Misdirected);
    }
    if !client.tls
        && let Some(token) = head.uri.path().strip_prefix(CHALLENGE_PATH)
        && let Some(authorization) = worker.state.certificates.borrow().challenges.get(token)
    {
        return Ok(text(StatusCode::OK, authorization.clone(), head));
    }
    if worker.requests.get() > worker.max_requests {
        return Err(Rejection::Overloaded);
    }

    let progress = upload.progress();
    let repeatable = progress.is_none() && head.method.is_idempotent();
    // gRPC has deadlines of its own, and a stream may send its headers with its first message.
    let is_grpc = head.headers.get(header::CONTENT_TYPE).is_some_and(|t| t.as_bytes().starts_with(b"application/grpc"));
    let limit = if is_grpc { worker.state.limits.silence } else { worker.state.limits.response };
    headers::prepare_request(head, &client, progress.is_some());

    let mut reuse = if repeatable { Reuse::Any } else { Reuse::Recent };
    for _ in 0..=RESENDS {
        let (lease, connection) = connect(record, head.uri.path(), reuse).await?;
        let task = record.lease.insert(lease).task();
        let result = match connection {
            Connection::Http1 { connection, reused } => {
                let response = pin!(connection.send((worker.pool.clone(), task.clone()), head, upload, reused));
                within(limit, progress.as_deref(), response).await
            }
            Connection::Http2 { connection, reused } => {
                within(limit, progress.as_deref(), Box::pin(connection.send(head, upload, reused))).await
            }
        };
        match result {
            Ok(response) => return Ok(response),
            Err(_) if progress.as_ref().is_some_and(|progress| progress.failed.get()) => {
                return Err(Rejection::BROKEN_BODY);
            }
            Err(Failure::Final(rejection)) => return Err(rejection),
            Err(Failure::Stale) if !repeatable => break,
            Err(Failure::Stale | Failure::NotSent) => reuse = Reuse::None,
        }
    }
    Err(Rejection::Closed)
}

/// Routes the request and connects to a backend. Each attempt uses the newest routes.
async fn connect(record: &mut Record, path: &str, reuse: Reuse) -> Result<(Lease, Connection), Rejection> {
    let client = record.client.clone();
    let state = &*client.worker.state;
    let mut hold: Option<Hold> = None;
    let mut attempts = 0;
    loop {
        let (route, lease) = {
            let table = state.table.borrow();
            let route = table.find(&record.host, path)?;
            match (route.tls, client.tls) {
                (true, false) => return Err(Rejection::Redirect),
                (false, true) => return Err(Rejection::HttpOnly),
                _ => (route.clone(), route.balancer.next(state.daemons.load(Relaxed) == 0).map(Lease::new)),
            }
        };
        record.set_route(route.clone());
        let refusal = if let Some(lease) = lease {
            let is_last_resort = lease.task().is_avoided();
            let error = match client.worker.pool.get(lease.task(), route.h2c, reuse, state.limits.connect).await {
                Ok(connection) => return Ok((lease, connection)),
                Err(kind) => Rejection::Unreachable(kind),
            };
            attempts += 1;
            if attempts < CONNECT_ATTEMPTS && (attempts == 1 || !is_last_resort) {
                continue;
            }
            if !route.wake {
                record.lease = Some(lease);
                return Err(error);
            }
            Some(error)
        } else if !route.wake {
            return Err(Rejection::NoBackend);
        } else if let Some(reason) = &route.unavailable {
            return Err(Rejection::Unavailable(reason.clone()));
        } else {
            None
        };
        match &mut hold {
            // The routes may have changed before the hold began to watch them, so it does not wait yet.
            None => hold = Some(Hold::new(state, &route.service)?),
            Some(hold) => Box::pin(hold.wait(state.limits.hold, refusal)).await?,
        }
    }
}

/// A request's place among those that wait for a service to start.
struct Hold {
    service: Arc<Service>,
    since: Instant,
    table: watch::Receiver<Table>,
}

impl Hold {
    fn new(state: &State, service: &Arc<Service>) -> Result<Self, Rejection> {
        let join = |held| (held < state.limits.held).then_some(held + 1);
        if service.held.fetch_update(Relaxed, Relaxed, join).map_err(|_| Rejection::TooManyHeld)? == 0 {
            state.waiting.send_replace(());
        }
        Ok(Self { service: service.clone(), since: Instant::now(), table: state.table.subscribe() })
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
            record.error = Some(rejection).filter(|rejection| !matches!(rejection, Rejection::Redirect));
            response
        }
    };
    *response.version_mut() = Version::HTTP_11;
    headers::prepare_response(response.headers_mut());
    let closes = record.error.as_ref().is_some_and(Rejection::closes_connection);
    if head.version != Version::HTTP_2 && (closes || *record.client.worker.state.draining.borrow()) {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    record.respond(response.status());
    response.map(|source| Download { source, record: Some(record) })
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
    headers::prepare_response(&mut parts.headers);
    parts.headers.remove(header::CONTENT_LENGTH);
    parts.headers.insert(header::UPGRADE, protocol);
    parts.headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    record.respond(parts.status);
    record.client.clone().upgrade.replace(Some(Box::new(Upgrade { backend, received, record })));
    Response::from_parts(parts, Download { source: Source::Fixed(Bytes::new()), record: None })
}

fn explain(rejection: &Rejection, head: &Parts, record: &Record) -> Response<Source> {
    let mut response = text(rejection.status(), format!("{rejection}\n"), head);
    if rejection.status() == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    }
    if let Rejection::Redirect = rejection {
        let port = Some(record.client.worker.state.https_port).filter(|port| *port != 443);
        let port = port.map(|port| format!(":{port}")).unwrap_or_default();
        let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        if let Ok(location) = HeaderValue::try_from(format!("https://{}{port}{}{query}", record.host, head.uri.path()))
        {
            response.headers_mut().insert(header::LOCATION, location);
        }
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
