//! Sends nodes what they hold, gathers their reports, and has them remove images.

use crate::Ports;
use crate::backend::{Collected, Failure};
use crate::executors::images;
use crate::peer::fan_out;
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::NodeId;
use swarm_core::image::protocol::{Garbage, ImageReport};
use swarm_core::image::survey::holdings;
use swarm_core::store::View;

pub(super) use swarm_core::image::survey::inventories;

/// The full reports of the ready nodes that respond. `released` are image IDs that `view` no longer has.
pub(super) async fn survey(ports: &Ports, view: &View, released: &BTreeSet<String>) -> BTreeMap<NodeId, ImageReport> {
    let reports = fan_out::each(holdings(view, released, true), |(node, holdings)| async move {
        let report = images::sync(ports, node, holdings).await;
        Some((node, report.inspect_err(|error| tracing::debug!(%node, %error, "no image report")).ok()?))
    });
    reports.await.into_iter().flatten().collect()
}

/// Has each node remove its garbage.
pub(super) async fn collect(
    ports: &Ports,
    mut garbage: Vec<(NodeId, Garbage)>,
) -> Vec<(NodeId, Result<Collected, Failure>)> {
    garbage.retain(|(_, garbage)| !garbage.images.is_empty());
    fan_out::each(garbage, |(node, garbage)| async move { (node, images::collect(ports, node, garbage).await) }).await
}
