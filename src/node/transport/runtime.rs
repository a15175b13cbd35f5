//! quinn's Tokio runtime, with longer turns for the task that reads the socket.
//!
//! quinn's endpoint driver yields after about one batch of datagrams, and then queues behind every connection that has
//! work. With thousands of connections, packets would wait in the kernel for seconds, while their connections retransmit
//! and time out.

use super::socket::ClosableSocket;
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Instant;

/// Polls in one turn: about 1,000 datagrams, so that a flood still leaves time for other tasks.
const POLLS_MAX: usize = 32;

#[derive(Debug)]
pub(super) struct EagerReceive {
    socket: Arc<ClosableSocket>,
    has_driver: AtomicBool,
}

impl EagerReceive {
    pub fn new(socket: Arc<ClosableSocket>) -> Self {
        Self { socket, has_driver: AtomicBool::new(false) }
    }
}

impl Runtime for EagerReceive {
    fn spawn(&self, mut future: Pin<Box<dyn Future<Output = ()> + Send>>) {
        // An endpoint spawns its driver when it is created, before any connection.
        if self.has_driver.swap(true, Ordering::Relaxed) {
            return TokioRuntime.spawn(future);
        }
        let socket = Arc::clone(&self.socket);
        tokio::spawn(std::future::poll_fn(move |cx| {
            for _ in 0..POLLS_MAX {
                let poll = future.as_mut().poll(cx);
                if poll.is_ready() || !socket.may_have_more() {
                    return poll;
                }
            }
            Poll::Pending
        }));
    }

    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        TokioRuntime.new_timer(at)
    }

    fn wrap_udp_socket(&self, socket: std::net::UdpSocket) -> std::io::Result<Arc<dyn AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(socket)
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}
