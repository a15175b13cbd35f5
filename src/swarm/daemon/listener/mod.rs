//! The doors of the API: each `-H` of the daemon is one, and all lead to the same server.
//!
//! Each door is a task of its own, so that none waits for what goes on at another. What comes in is a client that has
//! shown who it is: by opening the unix socket, whose mode and group say who can, by a certificate, or by an access
//! token. What it may do is the API's to say.

mod address;
mod auth;
mod browser;
pub mod certificate;
mod peer;
mod tcp;
mod unix;

pub use address::{Address, Given, Group, adopt, count_given, listen, listen_tcp};
pub use browser::Names;
pub use peer::Identified;

use api::audit::Recorder;
use api::{Caller, Listener};
use bytes::Bytes;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::task::JoinSet;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::server::TlsStream;
use unix::Careful;

/// Clients between a door and the server, which takes them in no time.
const ARRIVED: usize = 64;

/// How clients are received over TLS.
#[derive(Clone)]
pub struct Reception {
    pub tls: Arc<ServerConfig>,
    /// Their authority is the operator's own: it vouches for whom it likes. That of the cluster has made certificates
    /// for access tokens and for nodes, and for nobody else.
    pub operators_own: bool,
    pub names: Names,
}

/// As it is now; `None`: there is none yet, and nobody is let in.
pub type Settings = watch::Receiver<Option<Reception>>;

/// Accepts clients at all doors.
pub struct Doors {
    arriving: mpsc::Sender<(Connection, Caller)>,
    arrived: mpsc::Receiver<(Connection, Caller)>,
    /// Closed when this is dropped.
    open: JoinSet<()>,
    audit: Option<Recorder>,
}

impl Doors {
    pub fn new() -> Self {
        let (arriving, arrived) = mpsc::channel(ARRIVED);
        Self { arriving, arrived, open: JoinSet::new(), audit: None }
    }

    /// Has the TLS listeners that are added from now on record failed authentications.
    pub fn recording_to(self, audit: Recorder) -> Self {
        Self { audit: Some(audit), ..self }
    }

    pub fn add_socket(&mut self, listener: UnixListener) {
        self.add_socket_for(listener, Caller::Administrator);
    }

    pub fn add_socket_for(&mut self, mut listener: UnixListener, caller: Caller) {
        let arriving = self.arriving.clone();
        self.open.spawn(async move {
            loop {
                let (stream, _) = Listener::accept(&mut listener).await;
                let client = (Connection::Socket(Careful::new(stream)), caller.clone());
                if arriving.send(client).await.is_err() {
                    return;
                }
            }
        });
    }

    pub fn add_tls(&mut self, listener: TcpListener, settings: Settings) {
        self.open.spawn(tcp::serve(listener, settings, self.arriving.clone(), self.audit.clone()));
    }
}

impl Listener for Doors {
    type Io = Connection;
    type Addr = Caller;

    async fn accept(&mut self) -> (Connection, Caller) {
        match self.arrived.recv().await {
            Some(client) => client,
            // Not while `arriving` is held.
            None => std::future::pending().await,
        }
    }

    /// They are several, and nobody asks.
    fn local_addr(&self) -> io::Result<Caller> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// One client's connection.
pub enum Connection {
    Socket(Careful),
    Tls(Box<Secured>),
}

/// Over TLS. What was read ahead, to see who it is, comes first.
pub struct Secured {
    stream: TlsStream<TcpStream>,
    ahead: Bytes,
    _place: OwnedSemaphorePermit,
}

impl AsyncRead for Connection {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Socket(io) => Pin::new(io).poll_read(cx, buf),
            Self::Tls(io) if !io.ahead.is_empty() => {
                let length = io.ahead.len().min(buf.remaining());
                buf.put_slice(&io.ahead.split_to(length));
                Poll::Ready(Ok(()))
            }
            Self::Tls(io) => Pin::new(&mut io.stream).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self::Socket(io) => Pin::new(io).poll_write(cx, bytes),
            Self::Tls(io) => Pin::new(&mut io.stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut *self {
            Self::Socket(io) => Pin::new(io).poll_write_vectored(cx, pieces),
            Self::Tls(io) => Pin::new(&mut io.stream).poll_write_vectored(cx, pieces),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Self::Socket(io) => io.is_write_vectored(),
            Self::Tls(io) => io.stream.is_write_vectored(),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Socket(io) => Pin::new(io).poll_flush(cx),
            Self::Tls(io) => Pin::new(&mut io.stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut *self {
            Self::Socket(io) => Pin::new(io).poll_shutdown(cx),
            Self::Tls(io) => Pin::new(&mut io.stream).poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests;
