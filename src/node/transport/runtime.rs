//! quinn's Tokio runtime, whose driver tasks run on reserved threads.
//!
//! quinn spawns a driver for each endpoint and connection. It starts in the network pool, and may move to Raft's thread
//! later: when the node becomes a manager, or when the handshake has named the protocol and authenticated the peer.

use crate::reserved::{NETWORK, Thread};
use futures_util::task::AtomicWaker;
use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Instant;
use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;
use tokio::time::{Sleep, sleep_until};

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

/// A timer that follows its driver. On the old runtime it would fire late, and panic once that has shut down.
#[derive(Debug)]
struct Timer {
    sleep: Pin<Box<Sleep>>,
    runtime: runtime::Id,
}

impl Timer {
    fn new(at: Instant) -> Self {
        Self { sleep: Box::pin(sleep_until(at.into())), runtime: Handle::current().id() }
    }

    fn on_current_runtime(&mut self) -> Pin<&mut Sleep> {
        if self.runtime != Handle::current().id() {
            *self = Self::new(self.sleep.deadline().into_std());
        }
        self.sleep.as_mut()
    }
}

impl AsyncTimer for Timer {
    fn reset(mut self: Pin<&mut Self>, at: Instant) {
        self.on_current_runtime().reset(at.into());
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        Future::poll(self.on_current_runtime(), cx)
    }
}

/// Where an endpoint's tasks run.
#[derive(Clone, Debug)]
pub(super) struct Runtimes {
    pub network: Thread,
    /// Runs the handlers that may block. All of the endpoint's tasks end with it.
    pub daemon: Handle,
}

impl Runtimes {
    /// Must be called on the daemon's runtime.
    pub fn new() -> std::io::Result<Self> {
        Ok(Self { network: NETWORK.thread()?, daemon: Handle::current() })
    }

    /// Runs `task` on `thread`, also while the daemon's runtime is blocked, until that shuts down.
    pub fn spawn_on(&self, thread: &Thread, task: impl Future<Output = ()> + Send + 'static) {
        self.daemon.spawn(thread.spawn(task));
    }

    pub fn spawn_on_network(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_on(&self.network, task);
    }
}

impl Runtime for Runtimes {
    fn spawn(&self, mut driver: Pin<Box<dyn Future<Output = ()> + Send>>) {
        // A connection that a reserved thread dials, as Raft's does, stays on that thread.
        let Ok(Some(destination)) = DESTINATION.try_with(Cell::take) else {
            return self.spawn_on(&Thread::current().unwrap_or_else(|| self.network.clone()), driver);
        };
        let relay = Arc::new(Relay(AtomicWaker::new()));
        let waker = Waker::from(Arc::clone(&relay));
        let mut driver = std::future::poll_fn(move |cx| {
            relay.0.register(cx.waker());
            driver.as_mut().poll(&mut Context::from_waker(&waker))
        });
        self.spawn_on_network(async move {
            tokio::select! {
                biased;
                Ok(thread) = destination => drop(thread.spawn(driver).await),
                () = &mut driver => {}
            }
        });
    }

    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        Box::pin(Timer::new(at))
    }

    fn wrap_udp_socket(&self, socket: std::net::UdpSocket) -> std::io::Result<Arc<dyn AsyncUdpSocket>> {
        self.network.register(|| TokioRuntime.wrap_udp_socket(socket))
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_timer_outlives_the_runtime_that_created_it() {
        let runtime = || runtime::Builder::new_current_thread().enable_time().build().unwrap();
        let at = Instant::now() + Duration::from_millis(20);
        let mut timer = runtime().block_on(async { Runtimes::new().unwrap().new_timer(at) });
        runtime().block_on(std::future::poll_fn(|cx| timer.as_mut().poll(cx)));
        assert!(Instant::now() >= at);
    }
}
