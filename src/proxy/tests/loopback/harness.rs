//! A proxy in a thread, and scripted peers.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use proxy::protocol::{self, Certificate, Command, Counters, Event, Route, Settings};
use proxy::{Limits, Options};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixStream};

pub const GET: &str = "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n";
pub const POST: &str = "POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 2\r\n\r\nhi";
pub const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
pub const SHORT: Duration = Duration::from_millis(50);
const LONG: Duration = Duration::from_secs(600);

pub async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(25), future).await.expect("timed out")
}

pub async fn until(mut condition: impl AsyncFnMut() -> bool) {
    soon(async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

/// No timeout that a test does not set can expire.
pub fn limits() -> Limits {
    Limits {
        handshake: LONG,
        header: LONG,
        idle: LONG,
        connect: LONG,
        response: LONG,
        hold: LONG,
        drain: LONG,
        ..Limits::default()
    }
}

pub fn route(backends: &[SocketAddr]) -> Route {
    let backend = |address: &SocketAddr| protocol::Backend {
        task: address.to_string(),
        address: *address,
        weight: 1,
        local: false,
        canary: 0,
    };
    let backends = backends.iter().map(backend).collect();
    Route {
        host: "a.test".into(),
        path: "/".into(),
        service: "id".into(),
        service_name: "web".into(),
        backends,
        ..Route::default()
    }
}

pub struct Proxy {
    pub http: std::net::TcpListener,
    pub https: SocketAddr,
    pub control: Peer<UnixStream>,
    pub directory: tempfile::TempDir,
    pub thread: std::thread::JoinHandle<std::io::Result<()>>,
}

impl Proxy {
    pub async fn start(limits: Limits, routes: Vec<Route>) -> Self {
        let mut proxy = Self::on(std::net::TcpListener::bind("127.0.0.1:0").unwrap(), limits).await;
        proxy.set_routes(routes).await;
        proxy
    }

    pub async fn with_backend(limits: Limits) -> (Self, Backend) {
        let backend = Backend::new().await;
        (Self::start(limits, vec![route(&[backend.address])]).await, backend)
    }

    pub async fn on(http: std::net::TcpListener, limits: Limits) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("control");
        let tls = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let https = tls.local_addr().unwrap();
        let options = Options {
            http: vec![http.try_clone().unwrap()],
            https: vec![tls],
            control: std::os::unix::net::UnixListener::bind(&path).unwrap(),
            access_log: Some(directory.path().join("access.log")),
            limits,
        };
        let thread = std::thread::spawn(|| proxy::run(options));
        Self { http, https, control: Peer::new(UnixStream::connect(path).await.unwrap()), directory, thread }
    }

    pub async fn command(&mut self, command: &Command) {
        self.control.send(&format!("{}\n", serde_json::to_string(command).unwrap())).await;
    }

    pub async fn event(&mut self) -> Event {
        serde_json::from_str(&self.control.line().await).unwrap()
    }

    /// Returns the errors that were reported.
    pub async fn apply(&mut self, command: Command) -> Vec<String> {
        self.command(&command).await;
        let mut errors = Vec::new();
        loop {
            match self.event().await {
                Event::Applied { sequence: 7 } => return errors,
                Event::Error { message } => errors.push(message),
                _ => {}
            }
        }
    }

    pub async fn set_routes(&mut self, routes: Vec<Route>) {
        self.apply(Command::Routes { sequence: 7, routes, settings: Settings::default(), reachable: None }).await;
    }

    pub async fn set_certificates(&mut self, certificates: Vec<Certificate>) -> Vec<String> {
        let challenges = BTreeMap::from([("token".into(), "token.thumbprint".into())]);
        let (validating, passwords) = (vec!["new.test".into()], BTreeMap::new());
        self.apply(Command::Certificates { sequence: 7, certificates, challenges, validating, passwords }).await
    }

    pub async fn counters(&mut self) -> Counters {
        self.command(&Command::Counters).await;
        loop {
            if let Event::Counters(counters) = self.event().await {
                return counters;
            }
        }
    }

    pub async fn connect(&self) -> Peer {
        Peer::new(TcpStream::connect(self.http.local_addr().unwrap()).await.unwrap())
    }

    /// Sends `text` on a new connection.
    pub async fn send(&self, text: &str) -> Peer {
        let mut client = self.connect().await;
        client.send(text).await;
        client
    }

    pub fn log_path(&self) -> PathBuf {
        self.directory.path().join("access.log")
    }

    /// Waits for a line with this status in the access log.
    pub async fn logged(&self, status: u16) -> Value {
        let find = || {
            let text = std::fs::read_to_string(self.log_path()).ok()?;
            text.lines()
                .filter_map(|line| serde_json::from_str::<Value>(line).ok())
                .find(|line| line["status"] == status)
        };
        until(async || find().is_some()).await;
        find().unwrap()
    }
}

pub struct Backend {
    pub listener: TcpListener,
    pub address: SocketAddr,
}

impl Backend {
    pub async fn new() -> Self {
        Self::listen(refusing().0)
    }

    pub fn listen(socket: TcpSocket) -> Self {
        Self { address: socket.local_addr().unwrap(), listener: socket.listen(1024).unwrap() }
    }

    pub async fn accept(&self) -> Peer {
        Peer::new(soon(self.listener.accept()).await.unwrap().0)
    }

    /// Answers every request with `name` and the request's target.
    pub fn serve(self, name: &'static str) -> SocketAddr {
        tokio::spawn(async move {
            while let Ok((stream, _)) = self.listener.accept().await {
                tokio::spawn(async move {
                    let mut peer = Peer::new(stream);
                    while peer.0.fill_buf().await.is_ok_and(|input| !input.is_empty()) {
                        let body = format!("{name} {}", peer.message().await.head.split(' ').nth(1).unwrap());
                        peer.send(&format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())).await;
                    }
                });
            }
        });
        self.address
    }
}

/// A port that is reserved and refuses connections.
pub fn refusing() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

#[derive(Debug)]
pub struct Message {
    pub head: String,
    pub body: String,
}

impl Message {
    pub fn status(&self) -> u16 {
        self.head[9..12].parse().unwrap()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }
}

pub struct Peer<S = TcpStream>(pub BufReader<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Peer<S> {
    pub fn new(stream: S) -> Self {
        Self(BufReader::new(stream))
    }

    pub async fn send(&mut self, text: &str) {
        soon(self.0.write_all(text.as_bytes())).await.unwrap();
        self.0.flush().await.unwrap();
    }

    pub async fn line(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(soon(self.0.read_line(&mut line)).await.unwrap(), 0, "the connection was closed");
        line
    }

    pub async fn exactly(&mut self, length: usize) -> String {
        let mut bytes = vec![0; length];
        soon(self.0.read_exact(&mut bytes)).await.unwrap();
        String::from_utf8(bytes).unwrap()
    }

    pub async fn head(&mut self) -> Message {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head += &self.line().await;
        }
        Message { head, body: String::new() }
    }

    pub async fn chunk(&mut self) -> String {
        let length = usize::from_str_radix(self.line().await.trim(), 16).unwrap();
        let data = self.exactly(length).await;
        assert_eq!(self.line().await, "\r\n");
        data
    }

    pub async fn message(&mut self) -> Message {
        let mut message = self.head().await;
        if message.header("Transfer-Encoding").is_some() {
            while let Some(chunk) = Some(self.chunk().await).filter(|chunk| !chunk.is_empty()) {
                message.body += &chunk;
            }
        } else if let Some(length) = message.header("Content-Length") {
            message.body = self.exactly(length.parse().unwrap()).await;
        }
        message
    }

    pub async fn request(&mut self, text: &str) -> Message {
        self.send(text).await;
        self.message().await
    }

    /// Reads a request and sends `response`.
    pub async fn answer(&mut self, response: &str) -> Message {
        let request = self.message().await;
        self.send(response).await;
        request
    }

    /// Everything until the connection is closed or reset.
    pub async fn rest(&mut self) -> String {
        let mut bytes = Vec::new();
        let _ = soon(self.0.read_to_end(&mut bytes)).await;
        String::from_utf8_lossy(&bytes).into()
    }
}
