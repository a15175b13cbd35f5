//! Forwards the dashboard's requests to a manager, and fails over to another when it stops responding.

use crate::client::endpoint::{Endpoint, Host};
use api_types::browser::{self, SESSION_PATH, SUBPROTOCOL};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, BodyStream, Full, Limited, StreamBody};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::{
    ACCEPT, AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    SEC_WEBSOCKET_VERSION, SET_COOKIE, TRANSFER_ENCODING, UPGRADE,
};
use hyper::http::request::Builder;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use swarm_core::error::chain;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

pub type Body = UnsyncBoxBody<Bytes, hyper::Error>;

/// The time between two health checks, and the time that one may take.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);
/// Failed health checks in a row before other managers are tried.
const FAILURES_MAX: u32 = 2;
/// How long an idle connection is reused. The daemon closes it after 100 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The largest description of a session, in bytes.
const SESSION_BYTES_MAX: usize = 1 << 20;

pub fn full(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

pub async fn read_json(response: Response<Body>) -> Result<Value, String> {
    let body = Limited::new(response.into_body(), SESSION_BYTES_MAX).collect().await;
    serde_json::from_slice(&body.map_err(|error| error.to_string())?.to_bytes()).map_err(|error| error.to_string())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One manager, and the idle connections to it. They are reused because each new one may start `ssh`.
struct Manager {
    endpoint: Endpoint,
    idle: Mutex<Vec<(Instant, SendRequest<Body>)>>,
    /// Ends everything that was forwarded to it.
    lost: CancellationToken,
}

impl Manager {
    fn new(endpoint: Endpoint) -> Arc<Self> {
        Arc::new(Self { endpoint, idle: Mutex::default(), lost: CancellationToken::new() })
    }

    fn broken(&self, cause: &str) -> String {
        format!("lost the connection to the daemon at {}: {cause}", self.endpoint.host)
    }

    fn request(&self) -> Builder {
        let request = Request::builder().header(HOST, "swarm").header("x-swarm-dashboard", "1");
        match &self.endpoint.token {
            Some(token) => request.header(AUTHORIZATION, format!("Bearer {}", token.expose())),
            None => request,
        }
    }

    async fn connection(&self) -> Result<SendRequest<Body>, String> {
        let idle = {
            let mut idle = lock(&self.idle);
            idle.retain(|(since, sender)| since.elapsed() < IDLE_TIMEOUT && sender.is_ready());
            idle.pop()
        };
        if let Some((_, sender)) = idle {
            return Ok(sender);
        }
        let io = self.endpoint.dial().await.map_err(|error| error.to_string())?;
        let (sender, connection) = handshake(TokioIo::new(io)).await.map_err(|error| self.broken(&chain(&error)))?;
        tokio::spawn(connection.with_upgrades());
        Ok(sender)
    }

    /// Sends a request once. It is never repeated, since it may have been executed.
    async fn send(self: &Arc<Self>, request: Builder, body: Body) -> Result<Response<Incoming>, String> {
        let request = request.body(body).map_err(|error| error.to_string())?;
        let mut sender = self.connection().await?;
        let response = sender.send_request(request).await.map_err(|error| self.broken(&chain(&error)))?;
        let manager = self.clone();
        tokio::spawn(async move {
            if sender.ready().await.is_ok() {
                lock(&manager.idle).push((Instant::now(), sender));
            }
        });
        Ok(response)
    }

    /// The response to `GET /ui/session`, if this is a manager that has a leader.
    async fn probe(self: &Arc<Self>) -> Option<Value> {
        let probe = async {
            let response = self.send(self.request().uri(SESSION_PATH), full(Bytes::new())).await?;
            read_json(response.map(Body::new)).await
        };
        timeout(PROBE_TIMEOUT, probe).await.ok()?.ok().filter(|session| session["HasLeader"] == true)
    }

    /// Unlike a probe, this does not wait for a quorum.
    async fn responds(self: &Arc<Self>) -> bool {
        let ping = self.send(self.request().uri("/_ping"), full(Bytes::new()));
        matches!(timeout(PROBE_TIMEOUT, ping).await, Ok(Ok(_)))
    }
}

/// The managers that the context can reach.
pub struct Upstream {
    context: Endpoint,
    current: Mutex<Arc<Manager>>,
}

impl Upstream {
    pub fn new(context: Endpoint) -> Self {
        Self { current: Mutex::new(Manager::new(context.clone())), context }
    }

    /// Forwards a request without the browser's credentials. The response ends with `end`, or when the manager is lost.
    pub async fn forward(
        &self,
        mut request: Request<Incoming>,
        end: CancellationToken,
    ) -> Result<Response<Body>, String> {
        let manager = lock(&self.current).clone();
        let lost = manager.lost.clone();
        let mut over = Box::pin(async move {
            tokio::select! { () = end.cancelled() => {}, () = lost.cancelled() => {} }
        });
        let near = hyper::upgrade::on(&mut request);
        let (parts, body) = request.into_parts();
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut forwarded = manager.request().method(parts.method).uri(path);
        for name in [ACCEPT, CONTENT_TYPE, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION] {
            if let Some(value) = parts.headers.get(&name) {
                forwarded = forwarded.header(name, value);
            }
        }
        if browser::is_websocket(&parts.headers) {
            forwarded = forwarded.header(CONNECTION, "Upgrade").header(UPGRADE, "websocket");
            if parts.headers.contains_key(SEC_WEBSOCKET_PROTOCOL) {
                forwarded = forwarded.header(SEC_WEBSOCKET_PROTOCOL, SUBPROTOCOL);
            }
        }
        let mut response = tokio::select! {
            response = manager.send(forwarded, Body::new(body)) => response?,
            () = &mut over => return Err(manager.broken("it does not respond; the request may have been executed")),
        };
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let far = hyper::upgrade::on(&mut response);
            let join = async {
                let (Ok(near), Ok(far)) = tokio::join!(near, far) else { return };
                // Either side may go at any time.
                let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(near), &mut TokioIo::new(far)).await;
            };
            tokio::spawn(async {
                tokio::select! { () = join => {}, () = over => {} }
            });
            return Ok(response.map(|_| full(Bytes::new())));
        }
        for name in [CONNECTION, TRANSFER_ENCODING, SET_COOKIE] {
            response.headers_mut().remove(name);
        }
        Ok(response.map(|body| Body::new(StreamBody::new(BodyStream::new(body).take_until(over)))))
    }

    /// Checks the current manager for ever, and replaces it when it fails. `session` is its first response.
    pub async fn supervise(self: Arc<Self>, mut session: Value) {
        // The checks have a connection of their own.
        let (mut checked, mut failures) = (Manager::new(self.context.clone()), 0);
        loop {
            sleep(PROBE_INTERVAL).await;
            if let Some(response) = checked.probe().await {
                (session, failures) = (response, 0);
                continue;
            }
            failures += 1;
            if failures < FAILURES_MAX {
                continue;
            }
            if let Some(other) = self.find_healthy(&session, &checked.endpoint.host).await {
                eprintln!("The manager at {} is unavailable; using {}.", checked.endpoint.host, other.endpoint.host);
                self.switch_to(&other.endpoint);
                (checked, failures) = (other, 0);
            } else if !checked.responds().await {
                // A silent host closes no stream, and the page would wait for events.
                self.switch_to(&checked.endpoint);
            }
        }
    }

    fn switch_to(&self, endpoint: &Endpoint) {
        std::mem::replace(&mut *lock(&self.current), Manager::new(endpoint.clone())).lost.cancel();
    }

    async fn find_healthy(&self, session: &Value, failed: &Host) -> Option<Arc<Manager>> {
        let managers = session["Managers"].as_array().into_iter().flatten().filter(|manager| manager["Self"] != true);
        let addresses = managers.filter_map(|manager| manager["Address"].as_str()?.parse().ok());
        let hosts = addresses.filter_map(|address| sibling(&self.context, address)).chain([self.context.host.clone()]);
        let probe = |host| async move {
            let manager = Manager::new(Endpoint { host, ..self.context.clone() });
            manager.probe().await.map(|_| manager)
        };
        let probes: FuturesUnordered<_> = hosts.filter(|host| host != failed).map(probe).collect();
        probes.filter_map(std::future::ready).next().await
    }
}

/// How the context's credentials reach the manager at `address`, if they do.
fn sibling(context: &Endpoint, address: IpAddr) -> Option<Host> {
    match &context.host {
        Host::Tcp(own) if context.tls.is_some() => {
            Some(Host::Tcp(SocketAddr::new(address, browser::split_host(own).1.parse().ok()?).to_string()))
        }
        Host::Ssh(target) => Some(Host::Ssh(target.unattended_at(address))),
        Host::Tcp(_) | Host::Unix(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tls_and_ssh_reach_other_managers() {
        let other = |host: &str, has_tls: bool| {
            let tls = has_tls.then(|| crate::tls::client(None, None).expect("it needs no files"));
            let context = Endpoint { host: Host::parse(host, 2376).expect("it is valid"), tls, token: None };
            sibling(&context, IpAddr::from([0xfd00, 0, 0, 0, 0, 0, 0, 2])).map(|host| host.to_string())
        };
        assert_eq!(other("tcp://host1:7000", true).as_deref(), Some("tcp://[fd00::2]:7000"));
        assert_eq!(other("ssh://me@host1:2222", false).as_deref(), Some("ssh://me@[fd00::2]:2222"));
        assert_eq!((other("tcp://host1", false), other("unix:///a.sock", false)), (None, None));
    }
}
