//! A client's socket, with or without TLS. hyper reads and writes it while the connection's timer inspects it.

use std::cell::{RefCell, RefMut};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::framing::{Scanner, Violation};
use super::transport::Transport;
use crate::target::Originals;

/// Replaces the rest of a request head with a violation. No HTTP/1 parser accepts it, wherever in a head it starts,
/// so hyper answers the requests before it, then sends 400 and closes the connection.
const POISON: &[u8] = b"\0\r\n\r\n";

#[derive(Clone)]
pub(crate) struct Socket(Rc<RefCell<Inner>>);

struct Inner {
    transport: Box<dyn Transport>,
    /// Present while the connection speaks HTTP/1.
    scanner: Option<Scanner>,
    /// With the bytes from there on, which hyper does not get.
    violation: Option<(Violation, Vec<u8>)>,
    blocked: bool,
    /// Output of our own, which precedes whatever is written next.
    interim: Vec<u8>,
}

impl Socket {
    pub fn new(transport: Box<dyn Transport>, http1: bool) -> Self {
        let scanner = http1.then(Scanner::default);
        Self(Rc::new(RefCell::new(Inner { transport, scanner, violation: None, blocked: false, interim: Vec::new() })))
    }

    fn inner(&self) -> RefMut<'_, Inner> {
        self.0.borrow_mut()
    }

    pub fn is_in_head(&self) -> bool {
        self.inner().scanner.as_ref().is_some_and(Scanner::is_in_head)
    }

    /// Whether output is waiting for the client to read.
    pub fn is_blocked(&self) -> bool {
        self.inner().blocked
    }

    /// Whether the client has closed its sending side.
    pub fn has_hung_up(&self) -> bool {
        self.inner().transport.has_hung_up()
    }

    /// Of the next request's target.
    pub fn take_originals(&self) -> Originals {
        self.inner().scanner.as_mut().map(|scanner| scanner.targets.take()).unwrap_or_default()
    }

    /// Sends 1xx responses, unless hyper is in the middle of an earlier response.
    pub fn send_interim(&self, cx: &mut Context<'_>, responses: Vec<u8>) {
        if !self.is_blocked() {
            self.inner().interim = responses;
            // hyper's next write or flush goes on with it, and gets the error.
            let _ = Pin::new(&mut self.clone()).poll_flush(cx);
        }
    }

    pub fn set_send_timeout(&self, timeout: Duration) {
        // On failure the default stays.
        let _ = self.inner().transport.tcp().map(|tcp| SockRef::from(tcp).set_tcp_user_timeout(Some(timeout)));
    }

    pub fn violation(&self) -> Option<&'static str> {
        self.inner().violation.as_ref().map(|(violation, _)| violation.reason)
    }

    /// Ends HTTP/1 on this socket and returns the input that was withheld.
    pub fn stop_scanning(&self) -> Vec<u8> {
        let mut inner = self.inner();
        inner.scanner = None;
        inner.violation.take().map(|(_, withheld)| withheld).unwrap_or_default()
    }

    fn output<T>(
        &self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut dyn Transport>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let inner = &mut *self.inner();
        inner.blocked = true;
        while !inner.interim.is_empty() {
            let written = ready!(Pin::new(&mut *inner.transport).poll_write(cx, &inner.interim))?;
            inner.interim.drain(..written);
        }
        let result = write(Pin::new(&mut *inner.transport), cx);
        inner.blocked = result.is_pending();
        result
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let inner = &mut *self.inner();
        let violation = if let Some((violation, _)) = inner.violation {
            violation
        } else {
            let start = buf.filled().len();
            ready!(inner.transport.poll_input(cx, buf))?;
            let input = &mut buf.filled_mut()[start..];
            let Some(Err(violation)) = inner.scanner.as_mut().map(|scanner| scanner.scan(input)) else {
                return Poll::Ready(Ok(()));
            };
            inner.violation = Some((violation, input[violation.at..].to_vec()));
            buf.set_filled(start + violation.at);
            if violation.at > 0 {
                return Poll::Ready(Ok(()));
            }
            violation
        };
        if violation.in_body {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, violation.reason)));
        }
        buf.put_slice(&POISON[..POISON.len().min(buf.remaining())]);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.output(cx, |transport, cx| transport.poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.output(cx, |transport, cx| transport.poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.output(cx, |transport, cx| transport.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.output(cx, |transport, cx| transport.poll_shutdown(cx))
    }
}
