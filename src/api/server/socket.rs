//! A client's socket, which fails shortly after the token of its latest request is revoked.
//!
//! This works below HTTP, so it also reaches upgraded connections and clients that have stopped reading.

use crate::backend::Duplex;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tokio_util::task::AbortOnDropHandle;

/// Time to send the end of a response, or a WebSocket's close frame.
const GRACE: Duration = Duration::from_secs(1);

/// A response extension: the connection is closed after this is cancelled.
#[derive(Clone)]
pub struct CloseAfter(pub CancellationToken, pub Arc<super::auth::Held>);

/// Decides when a [`Socket`] fails.
#[derive(Default)]
pub struct Closer {
    closed: CancellationToken,
    timer: Mutex<Option<AbortOnDropHandle<()>>>,
}

impl Closer {
    /// Replaces the previous condition, because the requests of one connection may have different tokens.
    pub fn set(&self, condition: Option<CloseAfter>) {
        let timer = condition.map(|CloseAfter(end, held)| {
            let closed = self.closed.clone();
            AbortOnDropHandle::new(tokio::spawn(async move {
                // The connection counts against the token's limits until its next response or its end.
                let _held = held;
                end.cancelled().await;
                tokio::time::sleep(GRACE).await;
                closed.cancel();
            }))
        });
        *self.timer.lock().unwrap_or_else(PoisonError::into_inner) = timer;
    }
}

type Closed = Pin<Box<WaitForCancellationFutureOwned>>;

pub struct Socket<T> {
    io: T,
    pub closer: Arc<Closer>,
    /// One for each direction, because different tasks may poll them.
    read_closed: Closed,
    write_closed: Closed,
}

impl<T> Socket<T> {
    pub fn new(io: T) -> Self {
        let closer = Arc::<Closer>::default();
        let closed = || Box::pin(closer.closed.clone().cancelled_owned());
        Self { io, read_closed: closed(), write_closed: closed(), closer }
    }
}

fn ensure_open(closed: &mut Closed, cx: &mut Context<'_>) -> io::Result<()> {
    if closed.as_mut().poll(cx).is_ready() { Err(io::ErrorKind::ConnectionAborted.into()) } else { Ok(()) }
}

impl<T: Duplex> AsyncRead for Socket<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ensure_open(&mut self.read_closed, cx)?;
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl<T: Duplex> AsyncWrite for Socket<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ensure_open(&mut self.write_closed, cx)?;
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ensure_open(&mut self.write_closed, cx)?;
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ensure_open(&mut self.write_closed, cx)?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ensure_open(&mut self.write_closed, cx)?;
        Pin::new(&mut self.io).poll_shutdown(cx)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }
}
