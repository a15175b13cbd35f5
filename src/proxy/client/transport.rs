//! The byte stream of a client connection: TCP, or TLS over TCP.

use std::io::{self, ErrorKind};
use std::net::Shutdown;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

pub(crate) trait Transport: AsyncRead + AsyncWrite + Unpin {
    /// `None` in tests that have no socket.
    fn tcp(&self) -> Option<&TcpStream>;

    /// Whether the client has closed its sending side, even if input is still unread.
    fn has_hung_up(&self) -> bool {
        let ready = self.tcp().and_then(|tcp| tcp.ready(Interest::READABLE).now_or_never());
        ready.is_some_and(|ready| ready.is_ok_and(|ready| ready.is_read_closed()))
    }

    /// Reads input for the HTTP layer.
    fn poll_input(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(self).poll_read(cx, buf)
    }
}

impl Transport for TcpStream {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self)
    }
}

impl Transport for TlsStream<TcpStream> {
    fn tcp(&self) -> Option<&TcpStream> {
        Some(self.get_ref().0)
    }

    fn poll_input(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(ready!(Pin::new(&mut *self).poll_read(cx, buf)).or_else(|error| {
            // Many clients omit close_notify, and HTTP's own framing shows whether a request is complete.
            if error.kind() == ErrorKind::UnexpectedEof {
                return Ok(());
            }
            // Nothing may follow a fatal alert, but rustls would still encrypt a response.
            let _ = SockRef::from(self.get_ref().0).shutdown(Shutdown::Write);
            Err(error)
        }))
    }
}
