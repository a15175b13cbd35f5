//! `DELETE /cluster-images/{name}` and `POST /cluster-images/prune`.

use super::survey;
use crate::Ports;
use crate::backend::{Collected, Failure};
use crate::handlers::services::decide_and_submit;
use crate::server::request::{Call, Outcome, ok};
use api_types::warnings::Warnings;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_core::image::Stored;
use swarm_core::image::collect::Collector;
use swarm_core::image::protocol::Garbage;
use swarm_core::store::{Store, View};
use swarm_core::warning::WarningCode;
use swarm_core::{NodeId, image};

fn ids(view: &View) -> BTreeSet<String> {
    view.images().flat_map(|record| record.contents()).map(|image| image.id.clone()).collect()
}

fn references(view: &View) -> BTreeSet<String> {
    view.images().flat_map(|record| record.versions.iter().map(|version| record.reference(version))).collect()
}

/// What each node may remove of the images that are `wanted` gone, however recently they were used.
fn garbage(
    view: &View,
    inventories: &BTreeMap<NodeId, Vec<Stored>>,
    wanted: &dyn Fn(&Stored) -> bool,
) -> Vec<(NodeId, Garbage)> {
    let collector = Collector::new(view, inventories);
    let of_node = |node: &NodeId| {
        let images = collector.removable(*node, Duration::ZERO).into_iter().filter(|image| wanted(image));
        (*node, Garbage { images: images.cloned().collect(), for_space: false })
    };
    inventories.keys().map(of_node).collect()
}

/// Deletes the copies of those of the images that the store no longer has. What fails is left to garbage collection.
pub(super) async fn delete_copies(ports: &Ports, images: BTreeSet<String>) {
    let Ok(view) = ports.cluster.read().await else { return };
    let released = &images - &ids(&view);
    if released.is_empty() {
        return;
    }
    let inventories = survey::inventories(&mut survey::survey(ports, &view, &released).await);
    let Ok(view) = ports.cluster.read().await else { return };
    // A copy with a tag is also an image of its node.
    let is_leftover =
        |image: &Stored| released.contains(&image.id) && image.names.iter().all(|name| name.contains('@'));
    let garbage = garbage(&view, &inventories, &is_leftover);
    survey::collect(ports, garbage).await;
}

pub async fn remove(call: Call, name: &str) -> Outcome {
    let (before, force) = (call.view().await?, call.query.flag("force"));
    decide_and_submit(&call, |view, now| Ok(image::remove(view, name, force, now)?)).await?;
    let after = call.view().await?;
    delete_copies(&call.unscoped, ids(&before)).await;
    let has_name = |view: &View| -> BTreeSet<String> {
        view.images().filter(|record| !record.current.is_empty()).map(|record| record.name.clone()).collect()
    };
    let untagged = (&has_name(&before) - &has_name(&after)).into_iter().map(|name| json!({ "Untagged": name }));
    let deleted = (&references(&before) - &references(&after)).into_iter().map(|name| json!({ "Deleted": name }));
    ok(untagged.chain(deleted).collect::<Vec<_>>())
}

/// Drops the unused earlier versions of cluster images, then collects garbage on all nodes, whatever their disks.
pub async fn prune(call: Call) -> Outcome {
    let (before, dry_run) = (call.view().await?, call.query.strict_flag("dryRun")?);
    let (mut trial, mut warnings) = (Store::from_view(before.clone()), Vec::new());
    for txn in image::drop_unused(&before, true, call.ports.cluster.now()) {
        let written = if dry_run { Ok(()) } else { call.try_submit(txn.clone()).await };
        match written {
            Ok(()) => drop(trial.apply(trial.view().index() + 1, 0, &txn)),
            Err(error) => warnings.push(error.to_string()),
        }
    }
    let (versions, released) = (&references(&before) - &references(&trial.view()), &ids(&before) - &ids(&trial.view()));
    let (view, mut reports) = match dry_run {
        true => (trial.view(), survey::survey(&call.ports, &before, &BTreeSet::new()).await),
        false => {
            let reports = survey::survey(&call.ports, &call.view().await?, &released).await;
            (call.view().await?, reports)
        }
    };
    let silent = view.nodes().filter(|node| !reports.contains_key(&node.id));
    warnings.extend(silent.map(|node| format!("node {} did not respond and was not pruned", node.display_name())));
    let mut inventories = survey::inventories(&mut reports);
    for image in inventories.values_mut().flatten().filter(|image| dry_run && released.contains(&image.id)) {
        image.held = false;
    }
    let garbage = garbage(&view, &inventories, &|_| true);
    let assume = |(node, Garbage { images, .. })| -> (NodeId, Result<Collected, Failure>) {
        (node, Ok(Collected { bytes: images.iter().map(|image| image.size).sum(), images }))
    };
    let results =
        if dry_run { garbage.into_iter().map(assume).collect() } else { survey::collect(&call.ports, garbage).await };
    let (mut images, mut bytes) = (Vec::new(), 0);
    for (node, result) in results {
        let node = view.node_name(node);
        match result {
            Ok(collected) => {
                bytes += collected.bytes;
                let write =
                    |image: Stored| json!({ "Node": node, "ID": image.id, "Names": image.names, "Size": image.size });
                images.extend(collected.images.into_iter().map(write));
            }
            Err(error) => warnings.push(format!("node {node}: {error}")),
        }
    }
    let response = json!({ "Versions": versions, "Images": images, "SpaceReclaimed": bytes });
    ok(Warnings::all(WarningCode::Incomplete, warnings).put_into(response))
}
