//! `/nodes`.

use crate::backend::SwarmStatus;
use crate::handlers::dry_run;
use crate::json::{merge_node_spec, role_name, write_node};
use crate::server::compat::Answer;
use crate::server::filters::Filters;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, empty, ok};
use axum::http::StatusCode;
use futures_util::StreamExt;
use std::time::Duration;
use swarm_core::Sensitive;
use swarm_core::control;
use swarm_core::model::NodeRole;
use swarm_core::store::View;
use tokio::time::timeout;

const FILTERS: [&str; 6] = ["id", "label", "name", "membership", "role", "node.label"];
/// How long a removal waits for the demotion before it: that takes a quarter of a second, and an election if the node leads.
const DEMOTION: Duration = Duration::from_secs(5);

/// The node's status, in which a manager is reachable only if its Raft log keeps up. Gossip also sees a manager whose
/// database has failed.
async fn raft_status(call: &Call) -> SwarmStatus {
    let replicating = call.ports.cluster.replicating().await;
    let mut status = call.ports.cluster.status();
    for manager in &mut status.managers {
        manager.reachable = replicating.contains(&manager.node);
    }
    status
}

pub async fn list(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &FILTERS)?;
    filters.words("role", &["worker", "manager"])?;
    filters.words("membership", &["accepted", "pending"])?;
    let view = call.view().await?;
    let status = raft_status(&call).await;
    let nodes = view.nodes().filter(|node| {
        let engine_labels = node.description.as_ref().map(|d| d.engine_labels.clone()).unwrap_or_default();
        filters.any("id", |id| node.id.to_string().starts_with(id))
            && filters.any("name", |name| node.display_name().starts_with(name))
            && filters.any("role", |role| role_name(node.spec.role) == role)
            // Whoever is in the store was accepted.
            && filters.any("membership", |membership| membership == "accepted")
            && filters.labels("label", &engine_labels)
            && filters.labels("node.label", &node.spec.labels)
    });
    ok(nodes.map(|node| call.write(Answer::Node, write_node(node, &view, &status))).collect::<Vec<_>>())
}

pub async fn inspect(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let status = raft_status(&call).await;
    let node = find(&call, &view, name)?;
    ok(call.write(Answer::Node, write_node(&node, &view, &status)))
}

/// As `lookup::node`, and `self` is this node.
fn find(call: &Call, view: &View, name: &str) -> Result<std::sync::Arc<swarm_core::model::Node>, crate::ApiError> {
    let own = call.ports.cluster.status().node.filter(|_| name == "self").and_then(|id| view.node(id));
    match own {
        Some(node) => Ok(node.clone()),
        None => lookup::node(view, name).cloned(),
    }
}

pub async fn update(mut call: Call, name: &str) -> Outcome {
    let version = call.query.version()?;
    let body = call.object().await?;
    let view = call.view().await?;
    let node = find(&call, &view, name)?;
    let spec = merge_node_spec(body, &node.spec)?;
    if node.spec.role == NodeRole::Manager && spec.role == NodeRole::Worker {
        let answering = call.ports.cluster.answering().await;
        control::check_demotion(&view, &node, |other| answering.contains(&other))?;
    }
    let txn = control::update_node(&view, node.id, version, spec, call.ports.cluster.now())?;
    if dry_run::is_wanted(&call) {
        return dry_run::answer(&call, &view, &txn).await;
    }
    call.submit(txn).await?;
    empty(StatusCode::OK)
}

fn random_key(call: &Call) -> Sensitive<[u8; 32]> {
    let half = || call.ports.cluster.random().to_be_bytes();
    let mut key = [0; 32];
    key[..16].copy_from_slice(&half());
    key[16..].copy_from_slice(&half());
    Sensitive::new(key)
}

/// Returns when the node is no demoted manager that the group still has.
async fn demotion_done(call: &Call, name: &str) -> Result<(), crate::ApiError> {
    // Before the first look, so that no change falls between the two.
    let mut news = call.ports.cluster.watch();
    while find(call, &call.view().await?, name)?.is_being_demoted() && news.next().await.is_some() {}
    Ok(())
}

pub async fn remove(call: Call, name: &str) -> Outcome {
    let force = call.query.flag("force");
    // One that takes longer is refused below, with the reason.
    timeout(DEMOTION, demotion_done(&call, name)).await.unwrap_or(Ok(()))?;
    crate::handlers::services::decide_and_submit(&call, |view, now| {
        let node = find(&call, view, name)?;
        Ok(control::remove_node(view, node.id, force, random_key(&call), now)?)
    })
    .await?;
    empty(StatusCode::OK)
}
