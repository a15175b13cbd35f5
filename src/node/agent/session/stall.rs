//! Ends the session while the daemon's runtime is stuck.
//!
//! Heartbeats do not depend on that runtime. Without this, a node that can no longer start or stop tasks would stay ready.

use super::SessionWish;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const PROBE_INTERVAL: Duration = Duration::from_secs(10);
/// The containers run meanwhile, so replacing them is worse than waiting for a slow disk or name server.
const STALL_MAX: Duration = Duration::from_secs(180);

/// Runs until it is dropped, and not on `daemon`.
pub async fn suspend_while_stalled(daemon: Handle, sessions: Arc<watch::Sender<SessionWish>>) {
    loop {
        sleep(PROBE_INTERVAL).await;
        let mut probe = daemon.spawn(async {});
        if timeout(STALL_MAX, &mut probe).await.is_ok() {
            continue;
        }
        tracing::error!(blocked_for = ?STALL_MAX, "the daemon is blocked; ending its session, so that its tasks are replaced");
        sessions.send_modify(|wish| wish.is_stalled = true);
        // An error means that the daemon is exiting.
        let _ = probe.await;
        sessions.send_modify(|wish| wish.is_stalled = false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::Instant;

    #[tokio::test(start_paused = true)]
    async fn the_session_ends_after_a_long_stall_and_returns_with_the_daemon() {
        // It runs no task until a thread drives it.
        let daemon = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let (sessions, mut wish) = watch::channel(SessionWish::default());
        tokio::spawn(suspend_while_stalled(daemon.handle().clone(), Arc::new(sessions)));
        let began = Instant::now();
        wish.wait_for(|wish| wish.is_stalled).await.unwrap();
        assert_eq!(began.elapsed(), PROBE_INTERVAL + STALL_MAX);
        std::thread::spawn(move || daemon.block_on(tokio::task::yield_now()));
        wish.wait_for(|wish| !wish.is_stalled).await.unwrap();
    }
}
