//! Sends nodes what they hold, gathers their reports, and has them remove images.

use super::copies::{REQUEST_TIMEOUT, within};
use super::peer::images_of;
use crate::Ports;
use crate::backend::{Collected, Failure, Garbage, Holdings, ImageReport};
use futures_util::{StreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::image::collect::Stored;
use swarm_core::image::copies;
use swarm_core::store::View;

const CONCURRENT_NODES: usize = 32;
/// For a node to delete its garbage.
const COLLECT_TIMEOUT: Duration = Duration::from_secs(600);

/// The reports of the ready nodes that respond. `released` are image IDs that `view` no longer has.
pub(super) async fn survey(
    ports: &Ports,
    view: &View,
    released: &BTreeSet<String>,
    inventory: bool,
) -> BTreeMap<NodeId, ImageReport> {
    let Some(cluster) = view.cluster() else { return BTreeMap::new() };
    // A restored store lacks the newest uploads. To the nodes it is another cluster, so they keep those as last copies.
    let cluster = format!("{}/{}", cluster.id, view.index() / swarm_core::restore::INDEX_GAP);
    let mut held = copies::held(view);
    let ready: Vec<NodeId> = view.nodes().map(|node| node.id).filter(|node| copies::is_ready(view, *node)).collect();
    let requests = stream::iter(ready).map(|node| {
        let held = held.remove(&node).unwrap_or_default();
        let holdings =
            Holdings { cluster: cluster.clone(), index: view.index(), held, released: released.clone(), inventory };
        async move {
            let report = within(REQUEST_TIMEOUT, async { images_of(ports, node)?.sync(holdings).await }).await;
            report
                .inspect_err(|error| tracing::debug!(%node, %error, "no image report"))
                .ok()
                .map(|report| (node, report))
        }
    });
    requests.buffer_unordered(CONCURRENT_NODES).collect::<Vec<_>>().await.into_iter().flatten().collect()
}

/// Takes the images out of the reports.
pub(super) fn inventories(reports: &mut BTreeMap<NodeId, ImageReport>) -> BTreeMap<NodeId, Vec<Stored>> {
    reports.iter_mut().map(|(node, report)| (*node, std::mem::take(&mut report.images))).collect()
}

/// Has each node remove its garbage.
pub(super) async fn collect(
    ports: &Ports,
    mut garbage: Vec<(NodeId, Garbage)>,
) -> Vec<(NodeId, Result<Collected, Failure>)> {
    garbage.retain(|(_, garbage)| !garbage.images.is_empty());
    let requests = stream::iter(garbage).map(|(node, garbage)| async move {
        (node, within(COLLECT_TIMEOUT, async { images_of(ports, node)?.collect(garbage).await }).await)
    });
    requests.buffered(CONCURRENT_NODES).collect().await
}
