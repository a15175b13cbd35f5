//! Tells Raft when the daemon's runtime is stuck.
//!
//! Raft has its own threads. Without this, a manager that can no longer serve nodes or the API would stay the leader.

use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// As long as a session's idle timeout: after that, the nodes have to reconnect anyway. Tests need longer, to commit
/// an entry during a stall even on a slow disk.
const STALL_MAX: Duration = Duration::from_secs(if cfg!(test) { 15 } else { 3 });

pub(super) struct Watchdog {
    runtime: Handle,
    probe: JoinHandle<()>,
    sent: Instant,
}

impl Watchdog {
    pub fn new(runtime: Handle) -> Self {
        Self { probe: runtime.spawn(async {}), sent: Instant::now(), runtime }
    }

    /// Whether the runtime has failed to run the last probe in time. Sends the next one when it is due.
    pub fn is_stuck(&mut self) -> bool {
        if self.probe.is_finished() && self.sent.elapsed() >= PROBE_INTERVAL {
            *self = Self::new(self.runtime.clone());
        }
        !self.probe.is_finished() && self.sent.elapsed() >= STALL_MAX
    }

    /// After [`Self::is_stuck`], waits until the runtime responds or shuts down.
    pub async fn recovered(&mut self) {
        let _ = (&mut self.probe).await;
    }
}
