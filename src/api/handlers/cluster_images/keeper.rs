//! On the leader: keeps two copies of every cluster image, and runs garbage collection on the nodes.
//!
//! Nodes remove nothing by themselves, so nothing is removed without a leader. A deposed leader may still be at work:
//! its writes carry preconditions, and the rules of [`Collector`] hold for any number of collections at once.

use super::{copies::ensure, survey};
use crate::Ports;
use crate::backend::{Garbage, Holdings, ImageReport, SwarmState};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_core::image::collect::Collector;
use swarm_core::image::{self, copies};
use swarm_core::store::View;
use swarm_core::{NodeId, feature};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// How soon a change of leadership or a lost holder is noticed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Between two surveys of the nodes: at least this, and [`SURVEY_TIME_PER_NODE`] for each.
const SURVEY_INTERVAL: Duration = Duration::from_secs(10);
const SURVEY_TIME_PER_NODE: Duration = Duration::from_millis(60);
/// Before a copy that failed is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(15);
/// For this long, the request that uploads an image makes its copies.
const UPLOAD_TIME: Duration = Duration::from_secs(600);

/// Runs until it is dropped, on every node, and acts while this node is the leader.
pub async fn run(ports: Ports) {
    let mut tasks = None;
    let mut was_member = true;
    loop {
        sleep(POLL_INTERVAL).await;
        let status = ports.cluster.status();
        let is_member = status.state != SwarmState::Inactive;
        if std::mem::replace(&mut was_member, is_member)
            && !is_member
            && let Ok(local) = ports.local.image_data()
        {
            // It only fails to measure the disk.
            let _ = local.sync(Holdings::default()).await;
        }
        let leads = status.leader.is_some() && status.leader == status.node;
        if leads && ports.cluster.known().is_some_and(|view| feature::active(&view)) {
            tasks.get_or_insert_with(|| {
                [tokio::spawn(repair(ports.clone())), tokio::spawn(watch_nodes(ports.clone()))]
                    .map(AbortOnDropHandle::new)
            });
        } else {
            tasks = None;
        }
    }
}

/// Replaces lost holders, one image at a time.
async fn repair(ports: Ports) {
    let mut tried: BTreeMap<(String, String), Instant> = BTreeMap::new();
    loop {
        sleep(POLL_INTERVAL).await;
        tried.retain(|_, at| at.elapsed() < RETRY_DELAY);
        let (view, now) = (ports.cluster.known().unwrap_or_default(), ports.cluster.now());
        let mut short = BTreeSet::new();
        for record in view.images() {
            let versions = record.versions.iter().filter(|one| one.published || now.since(one.uploaded) > UPLOAD_TIME);
            for image in versions.flat_map(|version| &version.platforms) {
                let has_target =
                    || view.nodes().any(|node| copies::is_ready(&view, node.id) && !image.holders.contains(&node.id));
                if copies::is_short(&view, image, now) && has_target() {
                    short.insert((record.name.clone(), image.id.clone()));
                }
            }
        }
        short.retain(|key| !tried.contains_key(key));
        for (name, id) in short {
            if let Err(error) = ensure(&ports, &name, &id).await {
                tracing::warn!(image = name, id, %error, "a cluster image has too few copies");
                tried.insert((name, id), Instant::now());
            }
        }
    }
}

async fn watch_nodes(ports: Ports) {
    let none = BTreeSet::new();
    let is_full = |report: &ImageReport| report.policy.starts(report.disk);
    let mut any_full = false;
    loop {
        let nodes = ports.cluster.known().map_or(0, |view| view.counts()[0]);
        sleep(SURVEY_INTERVAL.max(SURVEY_TIME_PER_NODE * u32::try_from(nodes).unwrap_or(0))).await;
        let Ok(view) = ports.cluster.read().await else { continue };
        let mut reports = survey::survey(&ports, &view, &none, any_full).await;
        let was_full = std::mem::replace(&mut any_full, reports.values().any(is_full));
        if any_full && !was_full {
            reports = survey::survey(&ports, &view, &none, true).await;
        }
        update_store(&ports, &view, &reports).await;
        if any_full && let Ok(view) = ports.cluster.read().await {
            let inventories = survey::inventories(&mut reports);
            let collector = Collector::new(&view, &inventories);
            let garbage = reports.iter().filter(|(_, report)| is_full(report)).map(|(node, report)| {
                let images = collector.removable(*node, report.policy.min_age).into_iter().cloned().collect();
                (*node, Garbage { images, for_space: true })
            });
            let garbage = garbage.collect();
            for (node, result) in survey::collect(&ports, garbage).await {
                if let Err(error) = result {
                    tracing::warn!(node = view.node_name(node), %error, "image garbage collection failed");
                }
            }
        }
    }
}

/// Drops the holders that have lost their copy or are not needed, and the versions that have expired. `reports` are for
/// `view`, so a write fails if its record has changed since, and is left to the next survey.
async fn update_store(ports: &Ports, view: &View, reports: &BTreeMap<NodeId, ImageReport>) {
    let now = ports.cluster.now();
    let mut txns = image::drop_unused(view, false, now);
    for record in view.images() {
        txns.extend(record.contents().find_map(|image| {
            let has_it = |node: NodeId| reports.get(&node).map(|report| !report.missing.contains(&image.id));
            let mut dropped = copies::surplus(view, image, &|node| has_it(node) == Some(true));
            dropped.extend(image.holders.iter().filter(|node| has_it(**node) == Some(false)));
            let change = |holders: &mut Vec<NodeId>| holders.retain(|node| !dropped.contains(node));
            (!dropped.is_empty()).then(|| image::set_holders(view, &record.name, &image.id, &change, now))
        }));
    }
    for txn in txns {
        if let Err(error) = ports.cluster.submit(txn).await {
            tracing::debug!(%error, "failed to update a cluster image");
        }
    }
}
