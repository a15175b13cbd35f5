//! Lets a task that is out of load balancing finish its requests: those of any client, as far as its sockets show them,
//! and then those from the HTTP proxies of all nodes.
//!
//! A proxy closes its idle connections to a task that is no longer a backend, and each busy one after its request. So the
//! task's own node can tell from conntrack when all of them are done, or have reported that only streams remain.

use super::{Net, blocking, container_id, line};
use runtime::Containers;
use runtime::spec::Network;
use std::time::Duration;
use swarm_core::TaskId;
use swarm_core::connections::DRAIN;
use tokio::time::{Instant, sleep, sleep_until, timeout};

const _: () = assert!(overlay::DRAINED_PORT == proxy::protocol::DRAINED_PORT);

const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// A large conntrack or socket table is listed for at most a tenth of the time.
const POLL_PAUSE_FACTOR: u32 = 10;
/// A longer wait for requests shortens the grace period, since the leader allows a stop only a minute more than that.
const FREE_WAIT: Duration = Duration::from_secs(45);

/// Waits for as long as [`swarm_core::connections`] says. That does not count against the grace period.
pub(super) async fn connections(containers: &Containers, task: TaskId) {
    // A sidecar may be what serves the connections of its pod.
    let Ok(Network::Path(netns)) = containers.spec(&container_id(task)).map(|spec| spec.network) else { return };
    let began = Instant::now();
    loop {
        let (polled, netns) = (Instant::now(), netns.clone());
        match blocking(move || overlay::sockets(&netns).map_err(|error| line(&error))).await {
            Ok(sockets) if !sockets.delay_stop(polled - began) => return,
            Ok(_) => sleep(POLL_INTERVAL.max(polled.elapsed() * POLL_PAUSE_FACTOR).min(DRAIN / 4)).await,
            Err(error) => {
                tracing::warn!(%task, %error, "cannot list the task's connections; waiting a fixed time for them");
                return sleep_until(began + DRAIN).await;
            }
        }
    }
}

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
        tracing::info!(%task, "the task still has open requests after waiting for its stop grace period");
    }
    grace.saturating_sub(began.elapsed().saturating_sub(FREE_WAIT))
}
