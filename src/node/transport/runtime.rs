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
        Box::pin(Timer::new(at))
    }

    fn wrap_udp_socket(&self, socket: std::net::UdpSocket) -> std::io::Result<Arc<dyn AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(socket)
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
        let mut timer = runtime().block_on(async { MovableDrivers.new_timer(at) });
        runtime().block_on(std::future::poll_fn(|cx| timer.as_mut().poll(cx)));
        assert!(Instant::now() >= at);
    }
}
