//! Client connections: handshake, choice of protocol, timeouts and closing.

pub(crate) mod framing;
pub(crate) mod interim;
pub(crate) mod origin;
pub(crate) mod socket;
pub(crate) mod transport;

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt, StreamExt};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at, timeout};
use tokio_rustls::TlsAcceptor;

use crate::backend::Stream;
use crate::forward::respond;
use crate::limits::{HEAD_BYTES, HEAD_FIELDS, STREAMS};
use crate::record::{Record, log_unparsed};
use crate::target::Originals;
use crate::worker::{LocalExecutor, Worker, tune};
use interim::Interim;
use origin::Origin;
use socket::Socket;

/// How often a connection checks its timeouts.
const TICK: Duration = Duration::from_secs(1);
/// How long a client may leave output unread or unacknowledged, unless a route allows more. The kernel enforces it.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
/// How long input is discarded before closing. Unread input would cause a reset, which can destroy the last response.
pub(crate) const LINGER: Duration = Duration::from_secs(2);
/// What hyper may buffer in each direction of an HTTP/1 connection, and of a response over HTTP/2.
const BUFFER_BYTES: usize = 64 * 1024;
/// Encrypted output that may wait for a slow client.
const TLS_BUFFER_BYTES: usize = 32 * 1024;
const STREAM_WINDOW: u32 = 512 * 1024;
const CONNECTION_WINDOW: u32 = 4 * STREAM_WINDOW;
/// How many requests an HTTP/2 client may cancel at once, and per tick, before it is disconnected ("rapid reset").
const CANCELLATION_BURST: u32 = 500;
const CANCELLATION_RATE: u32 = 100;

/// What the requests of one connection share.
pub(crate) struct Client {
    pub worker: Rc<Worker>,
    /// The other end, or the client that its PROXY protocol header names.
    pub peer: Origin,
    pub has_proxy_header: bool,
    pub server_name: Option<String>,
    /// Requests in progress.
    pub active: Cell<u32>,
    /// Requests that were cancelled before their response, less an allowance for each tick.
    pub cancelled: Cell<u32>,
    /// Whether a request began, ended or moved data since the last tick.
    pub progressed: Cell<bool>,
    pub upgrade: RefCell<Option<Box<Upgrade>>>,
    /// The longest of the routes that it has used.
    pub send_timeout: Cell<Duration>,
    /// HTTP/2 request bodies that nobody wants. The task that `connection` wakes reads them.
    pub discarding: RefCell<FuturesUnordered<LocalBoxFuture<'static, ()>>>,
    pub connection: AtomicWaker,
    pub interim: Arc<Interim>,
}

/// A backend connection that has switched protocols.
pub(crate) struct Upgrade {
    pub backend: Stream,
    /// What the backend sent after its response.
    pub received: Bytes,
    pub record: Record,
}

pub(crate) async fn serve(worker: Rc<Worker>, stream: std::net::TcpStream, address: IpAddr, tls: bool) {
    // The steps are boxed so that a connection has the memory of only one at a time.
    let opening = Box::pin(timeout(worker.state.limits.handshake, open(worker, stream, address, tls)));
    let Ok(Ok((client, socket, is_http2))) = opening.await else { return };
    let orderly = match is_http2 {
        true => Box::pin(serve_http2(&client, &socket)).await,
        false => Box::pin(serve_http1(&client, &socket)).await,
    };
    // It refers to the client, and is left over if the response to the upgrade could not be sent.
    client.upgrade.take();
    if orderly {
        let _ = Box::pin(timeout(LINGER, close(socket))).await;
    }
}

async fn open(
    worker: Rc<Worker>,
    stream: std::net::TcpStream,
    address: IpAddr,
    tls: bool,
) -> io::Result<(Rc<Client>, Socket, bool)> {
    let mut stream = TcpStream::from_std(stream)?;
    tune(&stream)?;
    SockRef::from(&stream).set_tcp_user_timeout(Some(SEND_TIMEOUT))?;
    let is_trusted = worker.state.table.borrow().settings.trusts(address);
    let named = if is_trusted { origin::read_proxy_header(&mut stream).await? } else { None };
    let (socket, is_http2, server_name) = if tls {
        let acceptor = TlsAcceptor::from(worker.tls.clone());
        let stream = acceptor.accept_with(stream, |session| session.set_buffer_limit(Some(TLS_BUFFER_BYTES))).await?;
        let (_, session) = stream.get_ref();
        let is_http2 = session.alpn_protocol() == Some(b"h2");
        let server_name = session.server_name().map(crate::tls::normal_name);
        (Socket::new(Box::new(stream), !is_http2), is_http2, server_name)
    } else {
        let mut start = [0; 3];
        stream.peek(&mut start).await?;
        let is_http2 = &start == b"PRI";
        (Socket::new(Box::new(stream), !is_http2), is_http2, None)
    };
    let client = Client {
        worker,
        peer: Origin::new(named.unwrap_or(address), tls),
        has_proxy_header: named.is_some(),
        server_name,
        active: Cell::new(0),
        cancelled: Cell::new(0),
        progressed: Cell::new(false),
        upgrade: RefCell::new(None),
        send_timeout: Cell::new(SEND_TIMEOUT),
        discarding: RefCell::default(),
        connection: AtomicWaker::new(),
        interim: Arc::default(),
    };
    Ok((Rc::new(client), socket, is_http2))
}

async fn close(mut socket: Socket) -> io::Result<u64> {
    socket.stop_scanning();
    socket.shutdown().await?;
    tokio::io::copy(&mut socket, &mut tokio::io::sink()).await
}

/// Measures for how long a connection has made no progress. One timer for each connection costs less than one for
/// each read and write.
struct Ticker {
    interval: Interval,
    progressed: Instant,
    /// What the socket has.
    send_timeout: Duration,
}

impl Ticker {
    fn new() -> Self {
        let mut interval = interval_at(Instant::now() + TICK, TICK);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { interval, progressed: Instant::now(), send_timeout: SEND_TIMEOUT }
    }

    fn poll_quiet(&mut self, cx: &mut Context<'_>, client: &Client, socket: &Socket) -> Poll<Duration> {
        self.interval.poll_tick(cx).map(|_| {
            if std::mem::replace(&mut self.send_timeout, client.send_timeout.get()) != self.send_timeout {
                socket.set_send_timeout(self.send_timeout);
            }
            let now = Instant::now();
            if client.progressed.take() {
                self.progressed = now;
            }
            now - self.progressed
        })
    }
}

pub(crate) fn http1_server() -> http1::Builder {
    let mut builder = http1::Builder::new();
    // Without `half_close`, hyper allocates a second read buffer during each request to watch for the end of input.
    builder.half_close(true).title_case_headers(true).max_header_size(HEAD_BYTES).max_buf_size(BUFFER_BYTES);
    builder.max_headers(HEAD_FIELDS);
    builder
}

enum End {
    Done(hyper::Result<()>),
    Idle,
    SlowHead,
    Abandoned,
}

/// Returns whether the connection should be closed in an orderly way.
async fn serve_http1(client: &Rc<Client>, socket: &Socket) -> bool {
    let state = &client.worker.state;
    let service = service_fn(|request| {
        Box::pin(respond(client.clone(), request, socket.take_originals()).map(Ok::<_, Infallible>))
    });
    let mut connection = http1_server().serve_connection(TokioIo::new(socket.clone()), service);
    let mut ticker = Ticker::new();
    let mut head_since = None;
    let end = poll_fn(|cx| {
        let interim = client.interim.take(cx.waker());
        if !interim.is_empty() {
            socket.send_interim(cx, interim);
        }
        if let Poll::Ready(result) = connection.poll_without_shutdown(cx) {
            return Poll::Ready(End::Done(result));
        }
        while let Poll::Ready(quiet) = ticker.poll_quiet(cx, client, socket) {
            let since = head_since.take().filter(|_| !quiet.is_zero());
            if socket.is_blocked() {
                client.progressed.set(true);
            } else if client.active.get() > 0 {
                if quiet >= state.limits.silence || !quiet.is_zero() && socket.has_hung_up() {
                    return Poll::Ready(End::Abandoned);
                }
            } else if quiet >= state.limits.idle {
                return Poll::Ready(End::Idle);
            } else if socket.is_in_head() {
                if head_since.insert(since.unwrap_or_else(Instant::now)).elapsed() >= state.limits.header {
                    return Poll::Ready(End::SlowHead);
                }
            } else if !quiet.is_zero() && *state.draining.borrow() {
                // A busy client gets `Connection: close` instead, since closing would race with its next request.
                return Poll::Ready(End::Idle);
            }
        }
        Poll::Pending
    })
    .await;

    match end {
        End::Done(Ok(())) => {
            if let Some(upgrade) = client.upgrade.take() {
                let received = [&connection.into_parts().read_buf[..], &socket.stop_scanning()].concat();
                Box::pin(tunnel(socket.clone(), received, upgrade)).await;
            }
        }
        End::Done(Err(error)) if error.is_parse_too_large() => log_unparsed(client, 431, "the headers are too large"),
        End::Done(Err(error)) if error.is_parse() => {
            log_unparsed(client, 400, socket.violation().unwrap_or("invalid request syntax"));
        }
        End::Done(Err(_)) | End::Abandoned => return false,
        End::Idle => {}
        End::SlowHead => {
            log_unparsed(client, 408, "the headers did not arrive in time");
            let response = b"HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
            let _ = socket.clone().write_all(response).now_or_never();
        }
    }
    true
}

/// Copies bytes both ways until the backend has finished or either side fails.
async fn tunnel(mut socket: Socket, received: Vec<u8>, mut upgrade: Box<Upgrade>) {
    let (from_backend, mut to_backend) = tokio::io::split(&mut upgrade.backend);
    let mut from_backend = AsyncReadExt::chain(&upgrade.received[..], from_backend);
    let mut from_client = AsyncReadExt::chain(&received[..], socket.clone());
    let upload = async {
        tokio::io::copy(&mut from_client, &mut to_backend).await?;
        to_backend.shutdown().await
    };
    tokio::select! {
        biased;
        sent = tokio::io::copy(&mut from_backend, &mut socket) => upgrade.record.bytes = sent.unwrap_or(0),
        Err(_) = upload => {}
    }
}

/// Returns whether the connection should be closed in an orderly way.
async fn serve_http2(client: &Rc<Client>, socket: &Socket) -> bool {
    let state = &client.worker.state;
    let service = service_fn(|request| respond(client.clone(), request, Originals::default()).map(Ok::<_, Infallible>));
    let mut connection = pin!(
        http2::Builder::new(LocalExecutor)
            .max_concurrent_streams(STREAMS)
            .max_pending_accept_reset_streams(STREAMS as usize)
            .max_header_list_size(HEAD_BYTES as u32)
            .max_send_buf_size(BUFFER_BYTES)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .serve_connection(TokioIo::new(socket.clone()), service)
    );
    let mut ticker = Ticker::new();
    let mut closing = false;
    poll_fn(|cx| {
        if client.cancelled.get() > CANCELLATION_BURST {
            return Poll::Ready(false);
        }
        while let Poll::Ready(quiet) = ticker.poll_quiet(cx, client, socket) {
            client.cancelled.update(|count| count.saturating_sub(CANCELLATION_RATE));
            let is_idle = client.active.get() == 0;
            // The second idle period is for the client to react to GOAWAY.
            let expired =
                if is_idle { closing && quiet >= 2 * state.limits.idle } else { quiet >= state.limits.silence };
            if expired {
                return Poll::Ready(false);
            }
            if !closing && (is_idle && quiet >= state.limits.idle || *state.draining.borrow()) {
                closing = true;
                connection.as_mut().graceful_shutdown();
            }
        }
        client.connection.register(cx.waker());
        while let Poll::Ready(Some(())) = client.discarding.borrow_mut().poll_next_unpin(cx) {}
        connection.as_mut().poll(cx).map(|result| result.is_ok())
    })
    .await
}
