//! On the leader: tells each node which of its volumes must not be pruned and which staged copies are still wanted, and
//! removes from the store the stale copies that no longer exist.

use super::peer::volumes_of;
use crate::Ports;
use crate::backend::{Expected, Failure};
use futures_util::{StreamExt as _, stream};
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::control::volume::forget_stale;
use swarm_core::model::NodeState;
use swarm_core::store::View;
use swarm_core::volume_move::plan;
use tokio::time::{Instant, sleep, timeout};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// An unchanged list is sent again this often, in case the node lost it or a deposed leader replaced it.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(5);
const CONCURRENT_NODES: usize = 32;

/// What was last sent to a node, and when to send it again. Nodes that have no volumes need no refresh.
struct Sent {
    expected: Option<Expected>,
    again: Option<Instant>,
}

/// Runs until it is dropped.
pub async fn run(ports: Ports) {
    let mut sent: BTreeMap<NodeId, Sent> = BTreeMap::new();
    let mut examined = None;
    loop {
        sleep(POLL_INTERVAL).await;
        let Some(view) = ports.cluster.known() else { continue };
        let refresh = sent.values().any(|sent| sent.again.is_some_and(|at| at <= Instant::now()));
        if !refresh && examined == Some(view.index()) {
            continue;
        }
        // A node that returns gets its list anew.
        sent.retain(|node, _| view.node(*node).is_some_and(|node| node.status.state == NodeState::Ready));
        if due(&view, &sent).is_empty() {
            examined = Some(view.index());
            continue;
        }
        // The local view of a new or deposed leader can be behind.
        let Ok(view) = ports.cluster.read().await else { continue };
        let (ports, view, before) = (&ports, &view, &sent);
        let requests = stream::iter(due(view, before)).map(|(node, expected)| async move {
            let result = timeout(REQUEST_TIMEOUT, update(ports, view, node, expected.clone())).await;
            let previous = before.get(&node).and_then(|sent| sent.expected.as_ref());
            let delay = match result {
                // A move that has just ended may begin one more pass before it notices.
                Ok(Ok(())) if previous.is_some_and(|list| !list.incoming.is_empty()) => Some(RETRY_DELAY),
                Ok(Ok(())) => expected.is_some().then_some(REFRESH_INTERVAL),
                Ok(Err(error)) => {
                    tracing::debug!(%node, %error, "failed to send a node its list of volumes");
                    Some(RETRY_DELAY)
                }
                Err(_) => {
                    tracing::debug!(%node, "timed out sending a node its list of volumes");
                    Some(RETRY_DELAY)
                }
            };
            (node, Sent { expected, again: delay.map(|delay| Instant::now() + delay) })
        });
        let results: Vec<_> = requests.buffer_unordered(CONCURRENT_NODES).collect().await;
        sent.extend(results);
    }
}

fn due(view: &View, sent: &BTreeMap<NodeId, Sent>) -> Vec<(NodeId, Option<Expected>)> {
    let (mut expected, now) = (plan::expected(view), Instant::now());
    let ready = view.nodes().filter(|node| node.status.state == NodeState::Ready);
    let lists = ready.map(|node| (node.id, expected.remove(&node.id)));
    let is_due = |(node, list): &(NodeId, Option<Expected>)| {
        sent.get(node).is_none_or(|sent| sent.expected != *list || sent.again.is_some_and(|at| at <= now))
    };
    lists.filter(is_due).collect()
}

async fn update(ports: &Ports, view: &View, node: NodeId, expected: Option<Expected>) -> Result<(), Failure> {
    let volumes = volumes_of(ports, node)?;
    volumes.expect(expected.unwrap_or_default()).await?;
    let stale: Vec<_> =
        view.volumes().filter(|volume| volume.moving.is_none() && volume.stale.contains(&node)).collect();
    if stale.is_empty() {
        return Ok(());
    }
    // `view` is older than the inventory, so the version precondition fails if a move began in between.
    let inventory = volumes.inventory(None, false).await?;
    for volume in stale.into_iter().filter(|volume| !inventory.copies.contains_key(&volume.name)) {
        let txn = forget_stale(view, &volume.name, node, ports.cluster.now());
        let txn = txn.map_err(|refusal| Failure::Conflict(refusal.to_string()))?;
        ports.cluster.submit(txn).await.map_err(|error| Failure::Unavailable(error.to_string()))?;
    }
    Ok(())
}
