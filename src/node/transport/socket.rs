//! A UDP socket for quinn that can be closed while it is still referenced.
//!
//! quinn closes its socket when the last endpoint handle and connection are gone. A connection to an unreachable peer can
//! linger for a long time, and so can a task that holds a handle. The port must be free as soon as the node has left its
//! cluster, or it cannot join another.

use std::io::{self, IoSliceMut};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, PoisonError, RwLock};
use std::task::{Context, Poll, ready};

use nix::sys::socket::{setsockopt, sockopt};
use quinn::udp::{RecvMeta, Transmit};
use quinn::{AsyncUdpSocket, Runtime as _, TokioRuntime, UdpPoller};

use crate::reserved::Thread;

/// Room for a packet from each of 1,000 nodes, which answer a commit or find a new leader at the same moment. The
/// kernel's default holds about a hundred. It is a limit, not an allocation.
const RECEIVE_BUFFER_BYTES: usize = 4 * 1024 * 1024;

/// Without `CAP_NET_ADMIN`, the kernel grants at most `net.core.rmem_max`.
pub(super) fn enlarge_receive_buffer(socket: &std::net::UdpSocket) {
    let forced = setsockopt(socket, sockopt::RcvBufForce, &RECEIVE_BUFFER_BYTES);
    if let Err(error) = forced.or_else(|_| setsockopt(socket, sockopt::RcvBuf, &RECEIVE_BUFFER_BYTES)) {
        tracing::debug!(%error, "cannot enlarge the receive buffer");
    }
}

/// After [`Self::close`] it discards what is sent and receives nothing.
#[derive(Debug)]
pub(super) struct ClosableSocket {
    open: RwLock<Option<Open>>,
}

#[derive(Debug)]
struct Open {
    socket: std::net::UdpSocket,
    /// A duplicate of `socket`, registered with a runtime.
    polled: Arc<dyn AsyncUdpSocket>,
}

impl ClosableSocket {
    /// `thread` waits for its packets.
    pub fn new(socket: std::net::UdpSocket, thread: &Thread) -> io::Result<Arc<Self>> {
        let polled = thread.register(|| TokioRuntime.wrap_udp_socket(socket.try_clone()?))?;
        Ok(Arc::new(Self { open: RwLock::new(Some(Open { socket, polled })) }))
    }

    /// From now on, `thread` waits for packets. The reader must be woken afterwards.
    pub fn move_to(&self, thread: &Thread) -> io::Result<()> {
        if let Some(open) = self.open.write().unwrap_or_else(PoisonError::into_inner).as_mut() {
            open.polled = thread.register(|| TokioRuntime.wrap_udp_socket(open.socket.try_clone()?))?;
        }
        Ok(())
    }

    pub fn close(&self) {
        self.open.write().unwrap_or_else(PoisonError::into_inner).take();
    }

    fn if_open<T>(&self, call: impl FnOnce(&Arc<dyn AsyncUdpSocket>) -> T) -> Option<T> {
        self.open.read().unwrap_or_else(PoisonError::into_inner).as_ref().map(|open| call(&open.polled))
    }
}

impl AsyncUdpSocket for ClosableSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Poller { socket: self, waiting: None })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.if_open(|socket| socket.try_send(transmit)).unwrap_or(Ok(()))
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.if_open(|socket| socket.poll_recv(cx, buffers, meta)).unwrap_or(Poll::Pending)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.if_open(|socket| socket.local_addr()).unwrap_or_else(|| Err(io::ErrorKind::NotConnected.into()))
    }

    fn max_transmit_segments(&self) -> usize {
        self.if_open(|socket| socket.max_transmit_segments()).unwrap_or(1)
    }

    fn max_receive_segments(&self) -> usize {
        self.if_open(|socket| socket.max_receive_segments()).unwrap_or(1)
    }

    fn may_fragment(&self) -> bool {
        self.if_open(|socket| socket.may_fragment()).unwrap_or(true)
    }
}

#[derive(Debug)]
struct Poller {
    socket: Arc<ClosableSocket>,
    /// The real socket's poller keeps that socket open, so it exists only while the send buffer is full.
    waiting: Option<Pin<Box<dyn UdpPoller>>>,
}

impl UdpPoller for Poller {
    fn poll_writable(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.waiting.is_none() {
            self.waiting = self.socket.if_open(|socket| Arc::clone(socket).create_io_poller());
        }
        let Some(waiting) = &mut self.waiting else { return Poll::Ready(Ok(())) };
        let writable = ready!(waiting.as_mut().poll_writable(cx));
        self.waiting = None;
        Poll::Ready(writable)
    }
}
