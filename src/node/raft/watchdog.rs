//! Pauses Raft while the daemon's runtime is stuck.
//!
//! Raft has its own threads. Without this, a manager that can no longer serve nodes or the API would stay the leader.

use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// As long as a session's idle timeout: after that, the nodes have to reconnect anyway.
const STALL_MAX: Duration = Duration::from_secs(3);

pub(super) struct Watchdog {
    runtime: Handle,
    probe: JoinHandle<()>,
    sent: Instant,
}

impl Watchdog {
    pub fn new(runtime: Handle) -> Self {
        Self { probe: runtime.spawn(async {}), sent: Instant::now(), runtime }
    }

    /// Returns at once, unless the runtime has not run the last probe in time. It then waits until it does.
    pub async fn check(&mut self) {
        let limit = if self.probe.is_finished() { PROBE_INTERVAL } else { STALL_MAX };
        if self.sent.elapsed() < limit {
            return;
        }
        if !self.probe.is_finished() {
            tracing::warn!("the daemon is not responding; pausing Raft so that another manager can lead");
            // An error means that the runtime is shutting down.
            let _ = (&mut self.probe).await;
        }
        *self = Self::new(self.runtime.clone());
    }
}
