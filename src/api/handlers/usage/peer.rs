//! `/node-usage`: how a manager gets a node's report and series. Not for clients.

use super::Monitor;
use super::history::{Series, Subject};
use super::monitor::Fetched;
use crate::peer::Elsewhere;
use crate::peer::fan_out::{self, DEADLINE, absence};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use axum::http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::json;
use std::sync::Arc;
use swarm_core::NodeId;
use swarm_core::store::View;

pub async fn serve(call: Call, monitor: &Monitor, name: &str) -> Outcome {
    let key = || call.query.text("key").parse().map_err(|_| ApiError::bad("key is missing or malformed"));
    let subject = match name {
        "current" => return ok(json!(monitor.current().await?)),
        "node" => Subject::Node,
        "service" => Subject::Service(key()?),
        "routes" => Subject::Routes(key()?),
        "container" => Subject::Container(key()?),
        _ => return Err(ApiError::page_not_found()),
    };
    ok(json!(monitor.series(subject).await))
}

/// The current usage of `node`, which may be this one. `nodes` is how many the caller is asking.
pub async fn report(call: &Call, monitor: &Monitor, view: &View, node: NodeId, nodes: usize) -> Fetched {
    if call.ports.cluster.status().node == Some(node) {
        let report = tokio::time::timeout(DEADLINE, monitor.current()).await.map_err(|_| "did not respond")?;
        return report.map_err(|error| format!("failed: {error}"));
    }
    check_present(view, node)?;
    monitor.cached(node, nodes, Box::pin(async { request(call, view, node, "current").await.map(Arc::new) })).await
}

/// A series of `node`, which may be this one, and the size of its history.
pub async fn series(
    call: &Call,
    monitor: &Monitor,
    view: &View,
    node: NodeId,
    subject: Subject,
) -> Result<(Series, usize), String> {
    if call.ports.cluster.status().node == Some(node) {
        return Ok(monitor.series(subject).await);
    }
    check_present(view, node)?;
    let path = match subject {
        Subject::Node => "node".to_owned(),
        Subject::Service(key) => format!("service?key={key}"),
        Subject::Routes(key) => format!("routes?key={key}"),
        Subject::Container(key) => format!("container?key={key}"),
    };
    request(call, view, node, &path).await
}

fn check_present(view: &View, node: NodeId) -> Result<(), &'static str> {
    view.node(node).map_or(Some("has been removed"), |node| absence(node.status.state)).map_or(Ok(()), Err)
}

async fn request<T: DeserializeOwned>(call: &Call, view: &View, node: NodeId, path: &str) -> Result<T, String> {
    let there = Elsewhere::usage(node, view.node_name(node));
    let path = format!("{}/{path}", there.path());
    match tokio::time::timeout(DEADLINE, fan_out::read(call, &there, &path)).await {
        Ok(Ok(value)) => serde_json::from_value(value).map_err(|error| format!("sent an invalid response: {error}")),
        Ok(Err(error)) if matches!(error.status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) => {
            Err("runs a version that does not report usage; upgrade it".to_owned())
        }
        Ok(Err(error)) => Err(format!("did not respond: {}", error.message)),
        Err(_) => Err("did not respond".to_owned()),
    }
}
