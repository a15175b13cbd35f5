//! A server with in-memory ports, and requests to it.

use super::fake::{FakeCluster, FakeLocal};
use crate::backend::Io;
use crate::{Caller, Listener, Ports, serve};
use axum::http::{HeaderMap, Method, Request, StatusCode};
use bytes::Bytes;
use futures_util::StreamExt as _;
use http_body_util::{BodyExt as _, Full};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// A running server; stops and takes its socket away when dropped.
pub struct World {
    pub cluster: Arc<FakeCluster>,
    pub local: Arc<FakeLocal>,
    pub socket: PathBuf,
    /// Sent with every request.
    pub headers: std::sync::Mutex<Vec<(&'static str, String)>>,
    /// Who the next connections are from.
    pub caller: Arc<std::sync::Mutex<Caller>>,
    /// Where managers bring connections to.
    pub carried: mpsc::Sender<Io>,
    stop: CancellationToken,
    served: Option<tokio::task::JoinHandle<()>>,
}

/// Whoever can open the socket may do everything.
struct Socket(tokio::net::UnixListener, Arc<std::sync::Mutex<Caller>>);

impl Listener for Socket {
    type Io = tokio::net::UnixStream;
    type Addr = Caller;

    async fn accept(&mut self) -> (tokio::net::UnixStream, Caller) {
        (Listener::accept(&mut self.0).await.0, self.1.lock().unwrap().clone())
    }

    fn local_addr(&self) -> std::io::Result<Caller> {
        Ok(Caller::Administrator)
    }
}

pub struct Answer {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Answer {
    /// As its definition is asked about it.
    pub fn seen(&self) -> schema::Answer<'_> {
        let content_type = self.headers.get("content-type").and_then(|kind| kind.to_str().ok()).unwrap_or_default();
        schema::Answer { status: self.status.as_u16(), content_type, body: &self.body }
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|e| panic!("{e}: {:?}", self.body))
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn message(&self) -> String {
        self.json()["message"].as_str().unwrap_or_default().to_owned()
    }
}

impl World {
    /// A node outside any swarm.
    pub fn outside() -> Self {
        let cluster = Arc::new(FakeCluster::default());
        let local = Arc::new(FakeLocal::default());
        let unique = super::fake::draw();
        let socket = std::env::temp_dir().join(format!("swarm-api-{}-{unique:032x}.sock", std::process::id()));
        let caller = Arc::new(std::sync::Mutex::new(Caller::Administrator));
        let listener = Socket(tokio::net::UnixListener::bind(&socket).unwrap(), caller.clone());
        let ports = Ports { cluster: cluster.clone(), local: local.clone() };
        let stop = CancellationToken::new();
        let (carried, connections) = mpsc::channel(8);
        let connections = futures_util::stream::unfold(connections, |mut connections| async move {
            connections.recv().await.map(|connection| (connection, connections))
        });
        let audit = crate::audit::Recorder::start(ports.clone(), None, stop.clone());
        let history = tempfile::tempdir().unwrap();
        let dir = history.path().to_owned();
        let server = serve(listener, connections.boxed(), ports, Default::default(), audit, dir, stop.clone());
        let served = Some(tokio::spawn(async move {
            server.await;
            drop(history);
        }));
        Self { cluster, local, socket, headers: Default::default(), caller, carried, stop, served }
    }

    /// The only manager of a swarm.
    pub fn manager() -> Self {
        let world = Self::outside();
        world.cluster.found();
        world
    }

    /// The answer, which is as its version of the API has it.
    pub async fn send(&self, method: Method, path: &str, body: Vec<u8>) -> Answer {
        let answer = self.ask(method.clone(), path, body).await;
        schema::check(method.as_str(), path, answer.seen());
        answer
    }

    /// As [`World::send`], unchecked.
    pub async fn ask(&self, method: Method, path: &str, body: Vec<u8>) -> Answer {
        let (parts, body) = self.open(method, path, body).await.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        Answer { status: parts.status, headers: parts.headers, body }
    }

    pub async fn open(&self, method: Method, path: &str, body: Vec<u8>) -> axum::http::Response<hyper::body::Incoming> {
        self.open_as(None, method, path, body).await
    }

    /// As somebody who shows an access token, or, without, as whoever may open the socket.
    pub async fn open_as(
        &self,
        token: Option<&str>,
        method: Method,
        path: &str,
        body: Vec<u8>,
    ) -> axum::http::Response<hyper::body::Incoming> {
        let stream = tokio::net::UnixStream::connect(&self.socket).await.unwrap();
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.unwrap();
        tokio::spawn(connection.with_upgrades());
        let mut request = Request::builder();
        if let Some(token) = token {
            request = request.header("Authorization", format!("Bearer {token}"));
        }
        request = request.method(method).uri(path).header("Host", "swarm").header("Content-Type", "application/json");
        for (name, value) in self.headers.lock().unwrap().iter() {
            request = request.header(*name, value);
        }
        let request = request.body(Full::new(Bytes::from(body))).unwrap();
        sender.send_request(request).await.unwrap()
    }

    /// Sends credentials from now on.
    pub fn log_in(&self, config: &str) {
        let encoded = base64::Engine::encode(&base64::engine::general_purpose::URL_SAFE, config);
        *self.headers.lock().unwrap() = vec![("x-registry-auth", encoded)];
    }

    /// Stops the server; returns when it has ended.
    pub async fn stop(&mut self) {
        self.stop.cancel();
        self.served.take().unwrap().await.unwrap();
    }

    pub async fn get(&self, path: &str) -> Answer {
        self.send(Method::GET, path, Vec::new()).await
    }

    pub async fn post(&self, path: &str, body: Value) -> Answer {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        self.send(Method::POST, path, body).await
    }

    pub async fn delete(&self, path: &str) -> Answer {
        self.send(Method::DELETE, path, Vec::new()).await
    }

    /// Creates what must be accepted; its id.
    pub async fn create(&self, path: &str, body: Value) -> String {
        let answer = self.post(path, body).await;
        assert_eq!(answer.status, StatusCode::CREATED, "{}", answer.text());
        let json = answer.json();
        json["ID"].as_str().or(json["Id"].as_str()).unwrap().to_owned()
    }

    /// `Version.Index` of an object.
    pub async fn version(&self, path: &str) -> u64 {
        self.get(path).await.json()["Version"]["Index"].as_u64().unwrap()
    }
}

impl Drop for World {
    fn drop(&mut self) {
        self.stop.cancel();
        let _ = std::fs::remove_file(&self.socket);
    }
}
