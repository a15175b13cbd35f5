//! The socket of an HTTP/1 connection to a backend. It records what hyper does not report, and writes what hyper cannot.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Stream;
use crate::target::Originals;

/// Since the start of the current request.
#[derive(Clone, Copy, Default)]
pub(super) struct Activity {
    pub has_received: bool,
    /// The last write was blocked, or has failed.
    pub has_unsent: bool,
    /// How many bytes of [`LENGTH_FIELD`] were received last, or all of them once it has occurred.
    pub length_matched: usize,
    /// The response's head has been parsed.
    pub has_head: bool,
}

const LENGTH_FIELD: &[u8] = b"\ncontent-length";

impl Activity {
    /// Whether the response may have a `Content-Length`. hyper hides one that comes with a `Transfer-Encoding`. A match in
    /// the start of the body counts too, which only costs the connection's reuse.
    pub fn may_have_length(self) -> bool {
        self.length_matched == LENGTH_FIELD.len()
    }

    fn after_receiving(mut self, bytes: &[u8]) -> Self {
        self.has_received = true;
        for byte in bytes {
            if self.has_head || self.may_have_length() {
                break;
            }
            let is_next = byte.eq_ignore_ascii_case(&LENGTH_FIELD[self.length_matched]);
            self.length_matched = if is_next { self.length_matched + 1 } else { usize::from(*byte == b'\n') };
        }
        self
    }
}

/// Changes to the next request's head that keep its length.
pub(super) struct Patch {
    pub originals: Originals,
    /// Some servers take only the RFC's spelling of the `Sec-WebSocket-` fields.
    pub upgrades: bool,
}

impl Patch {
    fn apply(&self, head: &[u8]) -> Vec<u8> {
        const FIELD: &[u8] = b"\nSec-WebSocket-";
        let mut head = head.to_vec();
        let target = head.iter().position(|byte| *byte == b' ').unwrap_or(0);
        self.originals.restore(&mut head[target..]);
        for at in (0..head.len().saturating_sub(FIELD.len())).filter(|_| self.upgrades) {
            if head[at..at + FIELD.len()].eq_ignore_ascii_case(FIELD) {
                head[at..at + FIELD.len()].copy_from_slice(FIELD);
            }
        }
        head
    }
}

/// What the connection shares with its socket, which hyper owns.
#[derive(Default)]
pub(super) struct Shared {
    pub activity: Cell<Activity>,
    pub patch: Cell<Option<Box<Patch>>>,
}

pub(super) struct Socket {
    pub stream: Stream,
    pub shared: Rc<Shared>,
    /// What is written in place of as many of hyper's next bytes.
    pub patched: Vec<u8>,
}

impl AsyncRead for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = Pin::new(&mut self.stream).poll_read(cx, buffer);
        if buffer.filled().len() > before {
            self.shared.activity.update(|activity| activity.after_receiving(&buffer.filled()[before..]));
        }
        result
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    /// A write that fails stays pending, because the backend may have responded before it closed the connection. The
    /// reading side then gets that response, or the end of input.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { stream, shared, patched } = &mut *self;
        // hyper has the whole head in its first slice.
        if let Some((patch, head)) = shared.patch.take().zip(slices.first()) {
            *patched = patch.apply(head);
        }
        let result = match patched.is_empty() {
            true => Pin::new(stream).poll_write_vectored(cx, slices),
            false => Pin::new(stream).poll_write(cx, patched).map_ok(|written| patched.drain(..written).len()),
        };
        let has_unsent = !matches!(result, Poll::Ready(Ok(_)));
        self.shared.activity.update(|activity| Activity { has_unsent, ..activity });
        if has_unsent { Poll::Pending } else { result }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
