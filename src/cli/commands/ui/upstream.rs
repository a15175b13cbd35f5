//! Forwards the dashboard's requests to a manager, and fails over to another when it stops responding.

use crate::client::endpoint::{Endpoint, Host};
use crate::client::{self, empty};
use crate::json::{list, text};
use api_types::browser::{self, SESSION_PATH, SUBPROTOCOL};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, BodyStream, Full, Limited, StreamBody};
use hyper::body::Incoming;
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
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

pub type Body = UnsyncBoxBody<Bytes, hyper::Error>;

/// The time between two health checks, and the time that one may take.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);
/// Failed health checks in a row before other managers are tried.
const FAILURES_MAX: u32 = 2;
/// The largest response that is read as JSON, in bytes.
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

/// Whether the page can use the manager that has sent this session. An earlier release would carry out some dry runs.
pub fn suits_page(session: &Value) -> bool {
    session["FeatureLevel"].as_u64() >= Some(5)
}

enum Unusable {
    Unavailable,
    /// It does not accept the context's credentials.
    Rejects,
}

/// One manager, with its connections.
struct Manager {
    endpoint: Endpoint,
    /// Ends everything that was forwarded to it.
    lost: CancellationToken,
}

impl Manager {
    fn new(endpoint: Endpoint) -> Arc<Self> {
        Arc::new(Self { endpoint, lost: CancellationToken::new() })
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

    async fn send(&self, request: Builder, body: client::Body) -> Result<Response<Incoming>, String> {
        let request = request.body(body).map_err(|error| error.to_string())?;
        self.endpoint.send(request).await.map_err(|error| error.to_string())
    }

    async fn get(&self, path: &str) -> Result<Value, Unusable> {
        let get = async {
            let response = self.send(self.request().uri(path), empty()).await.map_err(|_| Unusable::Unavailable)?;
            if response.status() == StatusCode::UNAUTHORIZED {
                return Err(Unusable::Rejects);
            }
            read_json(response.map(Body::new)).await.map_err(|_| Unusable::Unavailable)
        };
        timeout(PROBE_TIMEOUT, get).await.unwrap_or(Err(Unusable::Unavailable))
    }

    /// The response to `GET /ui/session`, if this is a manager that has a leader.
    async fn probe(&self) -> Result<Value, Unusable> {
        let session = self.get(SESSION_PATH).await?;
        if session["HasLeader"] == true && suits_page(&session) { Ok(session) } else { Err(Unusable::Unavailable) }
    }

    async fn cluster_id(&self) -> Option<String> {
        self.get("/info").await.ok()?["Swarm"]["Cluster"]["ID"].as_str().map(str::to_owned)
    }

    /// Unlike a probe, this does not wait for a quorum.
    async fn responds(&self) -> bool {
        let ping = self.send(self.request().uri("/_ping"), empty());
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
            response = manager.send(forwarded, body.map_err(std::io::Error::other).boxed_unsync()) => response?,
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

    /// Checks the current manager while the credentials are valid, and replaces it when it fails. `session` is its first response.
    pub async fn supervise(self: Arc<Self>, mut session: Value) {
        let (mut failures, cluster) = (0, Manager::new(self.context.clone()).cluster_id().await);
        // Kept during an outage, so that each is logged in to once.
        let mut others = Vec::new();
        loop {
            let current = lock(&self.current).clone();
            sleep(PROBE_INTERVAL).await;
            match current.probe().await {
                Ok(response) => {
                    (session, failures) = (response, 0);
                    others.clear();
                    continue;
                }
                // No other manager would accept them, and each attempt is an audit record.
                Err(Unusable::Rejects) => {
                    eprintln!(
                        "The cluster no longer accepts this context's credentials. Renew them, and run \"swarm ui\" again."
                    );
                    return;
                }
                Err(Unusable::Unavailable) => {}
            }
            failures += 1;
            if failures < FAILURES_MAX {
                continue;
            }
            if others.is_empty() {
                let hosts =
                    candidates(&self.context, &session).into_iter().filter(|host| *host != current.endpoint.host);
                others = hosts.map(|host| Manager::new(self.context.at(host))).collect();
            }
            if let Some(other) = find_healthy(&others, cluster.as_deref()).await {
                eprintln!("The manager at {} is unavailable; using {}.", current.endpoint.host, other.endpoint.host);
                self.switch_to(other);
                (failures, others) = (0, Vec::new());
            } else if !current.responds().await {
                // A silent host closes no stream, and the page would wait for events.
                self.switch_to(Manager::new(self.context.at(current.endpoint.host.clone())));
            }
        }
    }

    fn switch_to(&self, manager: Arc<Manager>) {
        std::mem::replace(&mut *lock(&self.current), manager).lost.cancel();
    }
}

/// The first that has a leader. A name or a private address may lead to another cluster, so the ID is compared,
/// unless the first manager did not report one.
async fn find_healthy(managers: &[Arc<Manager>], cluster: Option<&str>) -> Option<Arc<Manager>> {
    let probe = |manager: Arc<Manager>| async move {
        manager.probe().await.ok()?;
        (cluster.is_none() || manager.cluster_id().await.as_deref() == cluster).then_some(manager)
    };
    let probes: FuturesUnordered<_> = managers.iter().cloned().map(probe).collect();
    probes.filter_map(std::future::ready).next().await
}

/// Where the context's credentials may reach a manager. An advertised address is often private, so the host name is
/// tried too, which DNS or `~/.ssh/config` can map to a public one.
fn candidates(context: &Endpoint, session: &Value) -> Vec<Host> {
    let mut hosts = vec![context.host.clone()];
    for manager in list(session, "/Managers").iter().filter(|manager| manager["Self"] != true) {
        let Ok(address) = text(manager, "/Address").parse::<IpAddr>() else { continue };
        let name = Some(text(manager, "/Name")).filter(|name| is_host_name(name));
        match &context.host {
            Host::Tcp(own) if context.tls.is_some() => {
                let Ok(port) = browser::split_host(own).1.parse() else { continue };
                hosts.push(Host::Tcp(SocketAddr::new(address, port).to_string()));
                hosts.extend(name.map(|name| Host::Tcp(format!("{name}:{port}"))));
            }
            Host::Ssh(target) => {
                let address = address.to_string();
                hosts.extend(
                    [target.unattended_at(&address), target.unattended_with_settings_at(&address)].map(Host::Ssh),
                );
                hosts.extend(name.map(|name| Host::Ssh(target.unattended_at(name))));
            }
            Host::Tcp(_) | Host::Unix(_) => {}
        }
    }
    hosts
}

/// ssh may pass a name to a shell, in a `ProxyCommand`.
fn is_host_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tls_and_ssh_reach_other_managers_by_address_and_by_name() {
        let others = |host: &str, has_tls: bool, name: &str| {
            let tls = has_tls.then(|| crate::tls::client(None, None).expect("it needs no files"));
            let context = Endpoint::new(Host::parse(host, 2376).expect("it is valid"), tls);
            let own = json!({ "Name": "host1", "Address": "fd00::1", "Self": true });
            let session = json!({ "Managers": [own, { "Name": name, "Address": "fd00::2", "Self": false }] });
            let describe = |host: &Host| match host {
                Host::Ssh(target) => target.destination().join(" "),
                _ => host.to_string(),
            };
            candidates(&context, &session).iter().skip(1).map(describe).collect::<Vec<_>>()
        };
        assert_eq!(others("tcp://host1:7000", true, "host2"), ["tcp://[fd00::2]:7000", "tcp://host2:7000"]);
        let ssh = ["-l me -- fd00::2", "-l me -oHostName=fd00::2 -- prod", "-l me -- host2"];
        assert_eq!(others("ssh://me@prod", false, "host2"), ssh);
        assert_eq!(others("ssh://me@prod", false, "$(x)"), ssh[..2]);
        assert!(others("tcp://host1", false, "host2").is_empty() && others("unix:///a", false, "host2").is_empty());
    }

    #[tokio::test]
    async fn a_manager_of_another_cluster_is_not_used() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let managers = [Manager::new(Endpoint::new(Host::Tcp(listener.local_addr().unwrap().to_string()), None))];
        tokio::spawn(async move {
            let body = json!({ "HasLeader": true, "FeatureLevel": 5, "Swarm": { "Cluster": { "ID": "staging" } } })
                .to_string();
            let service = hyper::service::service_fn(|_| {
                std::future::ready(Ok::<_, hyper::Error>(Response::new(Full::<Bytes>::from(body.clone()))))
            });
            let stream = TokioIo::new(listener.accept().await.unwrap().0);
            hyper::server::conn::http1::Builder::new().serve_connection(stream, service).await
        });
        assert!(find_healthy(&managers, Some("production")).await.is_none());
        assert!(find_healthy(&managers, Some("staging")).await.is_some());
    }

    #[tokio::test]
    async fn the_checks_end_once_the_credentials_are_rejected() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let upstream = Upstream::new(Endpoint::new(Host::Tcp(listener.local_addr().unwrap().to_string()), None));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let service = hyper::service::service_fn(|_| {
                    std::future::ready(Response::builder().status(401).body(Full::<Bytes>::from("{}")))
                });
                tokio::spawn(
                    hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service),
                );
            }
        });
        timeout(Duration::from_secs(30), Arc::new(upstream).supervise(json!({}))).await.expect("it stops by itself");
    }
}
