//! Runs hyper against a peer in memory, without a runtime.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll};

use futures_util::FutureExt;
use hyper::HeaderMap;
use hyper::body::{Body, Frame, Incoming};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::client::transport::Transport;

/// Far more than any input needs.
const POLLS_MAX: usize = 16 * super::INPUT_BYTES;

/// Sends fixed bytes, then closes. It discards what it receives.
pub(super) struct Peer {
    bytes: Vec<u8>,
    read_size: usize,
    /// How many bytes have been read from it.
    pub position: Rc<Cell<usize>>,
}

impl Peer {
    pub fn client(bytes: &[u8], read_size: usize) -> Self {
        Self { bytes: bytes.to_vec(), read_size, position: Rc::default() }
    }
}

impl Transport for Peer {
    fn tcp(&self) -> Option<&tokio::net::TcpStream> {
        None
    }

    fn has_hung_up(&self) -> bool {
        self.position.get() == self.bytes.len()
    }
}

impl AsyncRead for Peer {
    fn poll_read(self: Pin<&mut Self>, _: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let rest = &self.bytes[self.position.get()..];
        let length = rest.len().min(self.read_size).min(buf.remaining());
        buf.put_slice(&rest[..length]);
        self.position.update(|position| position + length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Peer {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(buf.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Polls `future` until it is ready, so nothing has to wake it.
pub(super) fn run<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    (0..POLLS_MAX).find_map(|_| future.as_mut().now_or_never()).expect("the connection ends with its input")
}

/// A complete body.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Content {
    pub data: Vec<u8>,
    pub trailers: HeaderMap,
}

impl Content {
    pub async fn read(mut body: Incoming) -> hyper::Result<Self> {
        let mut content = Self::default();
        while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
            content.push(frame?);
        }
        Ok(content)
    }

    pub fn push(&mut self, frame: Frame<bytes::Bytes>) {
        match frame.into_data() {
            Ok(data) => self.data.extend_from_slice(&data),
            Err(frame) => self.trailers = frame.into_trailers().expect("a frame holds data or trailers"),
        }
    }
}
