//! `GET /routes/logs`, beyond the Engine API: the newest entries of all nodes' access logs, merged by time.

use crate::backend::{AccessLogQuery, Failure};
use crate::json::{parse_timestamp_ns, rfc3339_ns};
use crate::peer::Elsewhere;
use crate::peer::client::{Peer, from_json, to_json};
use crate::peer::fan_out::{absence, within};
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, ok};
use axum::body::Body;
use axum::http::Method;
use futures_util::{StreamExt as _, stream};
use serde_json::{Value, json};
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::model::NodeState;

const TAIL_DEFAULT: usize = 100;
const TAIL_MAX: usize = 10_000;
const NODES_AT_ONCE: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(10);

/// As the access log writes times, which therefore compare as text.
fn log_time(time_ns: i64) -> String {
    let fraction = time_ns.rem_euclid(1_000_000_000);
    format!("{}.{:03}Z", rfc3339_ns(time_ns - fraction).trim_end_matches('Z'), fraction / 1_000_000)
}

pub async fn list(call: Call) -> Outcome {
    let view = call.view().await?;
    let time =
        |name| Ok::<_, ApiError>(parse_timestamp_ns(name, call.query.text(name))?.map(log_time).unwrap_or_default());
    let tail = match call.query.text("tail") {
        "" => Some(TAIL_DEFAULT),
        text => text.parse().ok().filter(|tail| (1..=TAIL_MAX).contains(tail)),
    };
    let named = call.query.all("service");
    let mut services = named.iter().map(|name| lookup::service(&view, name)).collect::<Result<Vec<_>, _>>()?;
    let is_scoped = call.scope.stacks().is_some();
    if is_scoped && named.is_empty() {
        services.extend(view.services());
    }
    // Before a service was created, its name may have been that of another stack's.
    let first = |created: swarm_core::WallTime| {
        if is_scoped { log_time(created.0.saturating_mul(1_000_000)) } else { String::new() }
    };
    let services = services.iter().map(|service| (service.spec.name.clone(), first(service.meta.created.wall)));
    let query = AccessLogQuery {
        services: (is_scoped || !named.is_empty()).then(|| services.collect()),
        host: call.query.text("host").trim_end_matches('.').to_ascii_lowercase(),
        errors: call.query.strict_flag("errors")?,
        since: time("since")?,
        until: time("until")?,
        tail: tail.ok_or_else(|| ApiError::bad(format!("tail: must be a number from 1 to {TAIL_MAX}")))?,
    };
    let nodes: Vec<(NodeId, NodeState)> = view.nodes().map(|node| (node.id, node.status.state)).collect();
    let (call, query) = (&call, &query);
    let ask = move |(node, state)| async move { (node, within(TIMEOUT, entries_of(call, node, state, query)).await) };
    let mut responses = stream::iter(nodes).map(ask).buffer_unordered(NODES_AT_ONCE);
    let (mut entries, mut missing) = (Vec::new(), Vec::new());
    while let Some((node, response)) = responses.next().await {
        let name = view.node_name(node);
        match response {
            Ok(found) => entries.extend(found.into_iter().rev().filter(Value::is_object).map(|mut entry| {
                entry["node"] = name.as_str().into();
                entry
            })),
            Err(error) => missing.push(json!({ "ID": node, "Name": name, "Reason": error.to_string() })),
        }
        entries.sort_by(|one, other| one["time"].as_str().cmp(&other["time"].as_str()));
        entries.drain(..entries.len().saturating_sub(query.tail));
    }
    ok(json!({ "Entries": entries, "Missing": missing }))
}

async fn entries_of(
    call: &Call,
    node: NodeId,
    state: NodeState,
    query: &AccessLogQuery,
) -> Result<Vec<Value>, Failure> {
    if call.ports.cluster.status().node == Some(node) {
        return call.ports.local.access_log(query.clone()).await;
    }
    if let Some(absence) = absence(state) {
        return Err(Failure::Unavailable(format!("it {absence}")));
    }
    let peer = Peer::new(&call.ports, node, Elsewhere::access_log);
    let response = peer.request(Method::POST, String::new(), Body::from(to_json(query)?.to_string())).await?;
    peer.json(response).await
}

/// `POST /access-log`, for managers.
pub async fn serve(mut call: Call) -> Outcome {
    let query = from_json(call.value().await?)?;
    ok(Value::from(call.ports.local.access_log(query).await?))
}
