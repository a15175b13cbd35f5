//! Lets a stopping task finish the requests that it has from the HTTP proxies of all nodes.
//!
//! A proxy closes its idle connections to a task that is no longer a backend, and each busy one after its request. So the
//! task's own node can tell from conntrack when all of them are done.

use super::Net;
use super::hooks::STOP_AFTER_HOOKS_MIN;
use std::time::Duration;
use swarm_core::TaskId;
use tokio::time::{Instant, sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A large conntrack table is listed for at most a tenth of the time.
const POLL_PAUSE_FACTOR: u32 = 10;

/// Waits at most `grace`, and returns the time that the task then has to stop.
pub(super) async fn requests(net: &Net, task: TaskId, grace: Duration) -> Duration {
    let Some(fabric) = net.fabric().ok().filter(|_| net.proxy().has_had_routes()) else { return grace };
    let began = Instant::now();
    let drained = async {
        loop {
            let polled = Instant::now();
            match fabric.proxy_clients(task.to_string()).await {
                Ok(nodes) if nodes.iter().all(|node| net.proxy().is_lost(*node)) => return,
                Ok(_) => sleep(POLL_INTERVAL.max(polled.elapsed() * POLL_PAUSE_FACTOR)).await,
                Err(error) => {
                    tracing::warn!(%task, error = %overlay::chain(&error), "cannot list the task's connections");
                    return;
                }
            }
        }
    };
    if timeout(grace, drained).await.is_err() && !grace.is_zero() {
        tracing::info!(%task, "the task still has open requests at the end of its stop grace period");
    }
    grace.saturating_sub(began.elapsed()).max(STOP_AFTER_HOOKS_MIN.min(grace))
}
