//! quinn's Tokio runtime, with driver tasks that can move to a reserved thread.
//!
//! quinn spawns a driver for each endpoint and connection. Where it belongs is known only later: when the node becomes a
//! manager, or when the handshake has named the protocol and authenticated the peer.

use crate::reserved::Thread;
use futures_util::task::AtomicWaker;
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::Instant;
use tokio::sync::oneshot;

tokio::task_local! {
    static DESTINATION: Cell<Option<oneshot::Receiver<Thread>>>;
}

/// A driver task. It stays where it is if this is dropped.
pub(super) struct Driver(oneshot::Sender<Thread>);

impl Driver {
    /// Returns the endpoint or connection that `create` creates, and its driver.
    pub fn of<T>(create: impl FnOnce() -> T) -> (T, Self) {
        let (driver, destination) = oneshot::channel();
        (DESTINATION.sync_scope(Cell::new(Some(destination)), create), Self(driver))
    }

    /// A connection's timer stays on the old runtime, but quinn also checks its deadline on every packet.
    pub fn move_to(self, thread: Thread) {
        // The driver may have ended.
        let _ = self.0.send(thread);
    }
}

/// Wakes the task that has the driver now. An endpoint's driver keeps the first waker that it is given.
struct Relay(AtomicWaker);

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        self.0.wake();
    }
}

#[derive(Debug)]
pub(super) struct MovableDrivers;

impl Runtime for MovableDrivers {
    fn spawn(&self, mut driver: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let Ok(Some(destination)) = DESTINATION.try_with(Cell::take) else { return TokioRuntime.spawn(driver) };
        let relay = Arc::new(Relay(AtomicWaker::new()));
        let waker = Waker::from(Arc::clone(&relay));
        let mut driver = std::future::poll_fn(move |cx| {
            relay.0.register(cx.waker());
            driver.as_mut().poll(&mut Context::from_waker(&waker))
        });
        tokio::spawn(async move {
            tokio::select! {
                biased;
                Ok(thread) = destination => drop(thread.spawn(driver).await),
                () = &mut driver => {}
            }
        });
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
