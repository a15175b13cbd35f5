//! `/swarm/upgrade`: stages a binary on the nodes, then starts the maintenance run that installs it.
//!
//! The binary never enters the store. Every node has its own copy before the run starts, so the run depends neither on
//! the client nor on the manager that received the upload.

pub mod peer;
mod staging;

use crate::Ports;
use crate::backend::{BinaryOffer, BinaryVerdict, Failure};
use crate::handlers::images::upload;
use crate::handlers::services::decide_and_submit;
use crate::peer::binaries::binaries_of;
use crate::peer::fan_out;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use api_types::warnings::Warnings;
use serde_json::{Value, json};
use staging::Staging;
use std::ops::RangeInclusive;
use std::time::Duration;
use swarm_core::maintenance::cleanup::run_for;
use swarm_core::model::{MaintenanceAction, MaintenanceSpec, NodeState, UpgradeTarget};
use swarm_core::store::View;
use swarm_core::{NodeId, control, feature};

/// Below the default restart grace of 60 s, so that a node whose new binary hangs keeps its tasks.
const READY_TIMEOUT_DEFAULT: u64 = 45;
const READY_TIMEOUTS: RangeInclusive<u64> = 5..=3600;
/// What a step may take beyond its trial: self-checks and restarts.
const STEP_ALLOWANCE: Duration = Duration::from_secs(120);
const VERDICT_TIMEOUT: Duration = Duration::from_secs(60);
/// Declining nodes named in one error.
const NAMED_MAX: usize = 10;
const VERSION_BYTES_MAX: usize = 128;

struct Surveyed {
    id: NodeId,
    name: String,
    verdict: BinaryVerdict,
}

async fn verdict(ports: &Ports, view: &View, node: NodeId, offer: &BinaryOffer) -> BinaryVerdict {
    if view.node(node).is_none_or(|node| node.status.state != NodeState::Ready) {
        return BinaryVerdict::Declines("it is not ready: bring it back, or remove it from the cluster".to_owned());
    }
    let ask = async { binaries_of(ports, node)?.consider(offer).await };
    fan_out::within(VERDICT_TIMEOUT, ask).await.unwrap_or_else(|failure| BinaryVerdict::Declines(failure.to_string()))
}

/// Asks the nodes of the parameter `node`, or else all, what they would do. Sorted by name.
async fn survey(call: &Call, view: &View, offer: &BinaryOffer) -> Result<Vec<Surveyed>, ApiError> {
    let named = call.query.all("node");
    let named = named.iter().map(|name| Ok(crate::server::lookup::node(view, name)?.id));
    let named: Vec<NodeId> = named.collect::<Result<_, ApiError>>()?;
    let ids: Vec<NodeId> =
        view.nodes().map(|node| node.id).filter(|id| named.is_empty() || named.contains(id)).collect();
    let ports = &call.ports;
    let ask =
        |id| async move { Surveyed { id, name: view.node_name(id), verdict: verdict(ports, view, id, offer).await } };
    let mut nodes = fan_out::each(ids, ask).await;
    nodes.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
    Ok(nodes)
}

fn write_node(node: &Surveyed) -> Value {
    let (action, reason) = match &node.verdict {
        BinaryVerdict::Accepts => ("upgrade", ""),
        BinaryVerdict::Current => ("none", "it runs this binary already"),
        BinaryVerdict::Declines(reason) => ("decline", reason.as_str()),
    };
    json!({ "ID": node.id.to_string(), "Name": node.name, "Action": action, "Reason": reason })
}

/// `POST /swarm/upgrade/plan`: what each node would do with a binary, or the run that is installing it already.
pub async fn plan(call: Call) -> Outcome {
    let (offer, view) = (peer::read_offer(&call.query)?, call.view().await?);
    if let Some(run) = run_for(&view, &offer.sha256) {
        return ok(json!({ "ID": format!("{:016x}", run.id), "Nodes": [] }));
    }
    ok(json!({ "ID": "", "Nodes": survey(&call, &view, &offer).await?.iter().map(write_node).collect::<Vec<_>>() }))
}

/// The nodes that accept. Unless `partial`, none may decline.
fn accepting(nodes: &[Surveyed], partial: bool) -> Result<Vec<NodeId>, Failure> {
    let declining = nodes.iter().filter_map(|node| match &node.verdict {
        BinaryVerdict::Declines(reason) => Some(format!("node {} declines: {reason}", node.name)),
        BinaryVerdict::Current | BinaryVerdict::Accepts => None,
    });
    let declining: Vec<_> = declining.take(NAMED_MAX).collect();
    let ids: Vec<_> = nodes.iter().filter(|node| node.verdict == BinaryVerdict::Accepts).map(|node| node.id).collect();
    match (declining.is_empty(), ids.is_empty()) {
        (true, true) => Err(Failure::Conflict("every node runs this binary already".to_owned())),
        (false, none) if none || !partial => Err(Failure::Conflict(declining.join("; "))),
        _ => Ok(ids),
    }
}

fn ready_timeout(call: &Call) -> Result<Duration, ApiError> {
    let seconds = match call.query.text("timeout") {
        "" => Some(READY_TIMEOUT_DEFAULT),
        text => text.parse().ok().filter(|seconds| READY_TIMEOUTS.contains(seconds)),
    };
    let (least, most) = READY_TIMEOUTS.into_inner();
    seconds
        .map(Duration::from_secs)
        .ok_or_else(|| ApiError::bad(format!("timeout: must be from {least} to {most} seconds")))
}

fn check_level(view: &View, supported: u32) -> Result<(), Failure> {
    let level = feature::level(view);
    if supported >= level {
        return Ok(());
    }
    Err(Failure::Conflict(format!(
        "the binary supports feature level {supported} and the cluster is at level {level}, which never falls: use a newer \
         binary"
    )))
}

/// The version goes into the store, and the node that reports it may be a worker.
fn check_version(version: &str) -> Result<(), Failure> {
    if version.len() <= VERSION_BYTES_MAX && !version.contains(char::is_control) {
        return Ok(());
    }
    Err(Failure::Invalid(format!("the binary's version must be one line of at most {VERSION_BYTES_MAX} bytes")))
}

/// `POST /swarm/upgrade`, with the binary as the body.
pub async fn start(mut call: Call) -> Outcome {
    let (offer, ready_timeout) = (peer::read_offer(&call.query)?, ready_timeout(&call)?);
    let (view, id) = (call.view().await?, call.ports.cluster.random() as u64);
    let mut nodes = accepting(&survey(&call, &view, &offer).await?, call.query.strict_flag("partial")?)?;
    // The first node gets the upload, and the others copy from it.
    let own = call.ports.cluster.status().node;
    nodes.sort_by_key(|node| Some(*node) != own);
    let decide = |view: &View, version: &str, now| {
        let (sha256, version) = (offer.sha256.clone(), version.to_owned());
        let target = UpgradeTarget { sha256, size: offer.size, version, source: nodes[0], ready_timeout };
        let (action, timeout) = (MaintenanceAction::Upgrade(target), ready_timeout + STEP_ALLOWANCE);
        control::maintenance::start(
            view,
            id,
            MaintenanceSpec { action, drain: false, force: false, timeout },
            &nodes,
            now,
        )
    };
    // Nothing is staged while another run holds the lock.
    let (_, warnings) = decide(&view, "", call.ports.cluster.now())?;
    let staging = Staging::new(&call.ports, &view, &offer, &nodes);
    let binary = staging.upload(upload(&mut call)).await?;
    check_version(&binary.version)?;
    check_level(&view, binary.feature_level)?;
    staging.distribute().await?;
    decide_and_submit(&call, |view, now| {
        check_level(view, binary.feature_level)?;
        Ok(decide(view, &binary.version, now)?.0)
    })
    .await?;
    staging.keep();
    ok(Warnings(warnings).put_into(json!({ "ID": format!("{id:016x}"), "Version": binary.version })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reported_version_is_one_short_line() {
        assert!(check_version("0.2.0-rc.1 (85e9bac)").is_ok());
        assert!(check_version("0.2.0\nforged").is_err());
        assert!(check_version(&"9".repeat(VERSION_BYTES_MAX + 1)).is_err());
    }
}
