//! Prometheus metrics, read at scrape time. None of these routes needs a quorum.
//!
//! The cluster's series must be counted once. A scraper that asks every node for `/metrics` gets them from the leader.
//! One that uses the target list gets them from a target of their own, which any manager serves.

mod cluster;
mod containers;
mod host;
pub mod listener;
mod node;
mod series;

use crate::Ports;
use crate::json::Fields;
use crate::peer::{self, Elsewhere, fan_out};
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, ok};
use crate::server::role::{recent_view, require_manager};
use axum::body::{Body, to_bytes};
use axum::http::header::{ACCEPT, CONTENT_TYPE, HOST};
use axum::http::uri::Authority;
use axum::http::{Request, StatusCode};
use axum::response::IntoResponse as _;
use bytes::Bytes;
use node::Visible;
use serde_json::{Value, json};
use series::{Format, Series};
use std::time::Duration;
use swarm_core::access::Scope;
use swarm_core::model::stack_of;
use swarm_core::store::View;
use tokio::sync::Semaphore;

/// Scrapes that read and encode at the same time. Others wait.
static SCRAPES: Semaphore = Semaphore::const_new(2);
/// For another node's response. Prometheus gives up after 10 s, and would not show the reason.
const NODE_TIMEOUT: Duration = Duration::from_secs(8);
/// Of another node's response: a container has about 25 kB.
const NODE_BYTES_MAX: usize = 64 << 20;

/// `GET /metrics`.
pub async fn own(call: Call) -> Outcome {
    let node = (call.unscoped.clone(), visible(&call));
    with_cluster_if_leader(node, &call.ports, &call.scope, Format::accepted(&call.headers)).await
}

/// `ports` are narrowed to `scope`.
async fn with_cluster_if_leader(node: (Ports, Visible), ports: &Ports, scope: &Scope, format: Format) -> Outcome {
    let status = ports.cluster.status();
    let is_leader = status.manager && status.leader == status.node;
    let cluster = if is_leader { read_cluster(ports, scope).await.ok() } else { None };
    // A leader that no quorum confirms may already have a successor.
    scrape(Some(node), cluster.filter(|cluster| cluster.is_confirmed), format).await
}

/// `GET /metrics/cluster`.
pub async fn of_cluster(call: Call) -> Outcome {
    scrape(None, Some(read_cluster(&call.ports, &call.scope).await?), Format::accepted(&call.headers)).await
}

/// `GET /nodes/{id}/metrics`.
pub async fn of_node(call: Call, name: &str) -> Outcome {
    let (format, visible) = (Format::accepted(&call.headers), visible(&call));
    let view = replica(&call)?;
    let node = lookup::node(&view, name)?;
    if call.ports.cluster.status().node == Some(node.id) {
        return scrape(Some((call.unscoped, visible)), None, format).await;
    }
    let there = Elsewhere::metrics(node.id, node.display_name());
    let text = tokio::time::timeout(NODE_TIMEOUT, fetch(&call, &there, visible, format)).await.map_err(|_| {
        ApiError::unavailable(format!("node {} sent no metrics within {} s", there.name, NODE_TIMEOUT.as_secs()))
    })??;
    Ok(([(CONTENT_TYPE, format.content_type())], text).into_response())
}

/// `GET /metrics/node`, from a manager. The body is null, or the IDs of the services that the manager's client may see.
pub async fn for_manager(mut call: Call) -> Outcome {
    let body = call.value().await?;
    let ids = body.as_array().into_iter().flatten().filter_map(|id| id.as_str()?.parse().ok());
    let visible = (!body.is_null()).then(|| ids.collect());
    scrape(Some((call.ports, visible)), None, Format::accepted(&call.headers)).await
}

/// `GET /metrics/targets`, in the format of Prometheus's HTTP service discovery. Every target has the address at which the
/// client has reached this manager.
pub async fn targets(call: Call) -> Outcome {
    let view = replica(&call)?;
    let address = call.headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let address = address.ok_or_else(|| ApiError::bad("the Host header must be the address of this manager"))?;
    let group = |path: String, labels: Fields| {
        let labels = labels.set("__scheme__", "https").set("__metrics_path__", path);
        Fields::new().set("targets", vec![address.to_string()]).set("labels", labels)
    };
    let nodes = view.nodes().map(|node| {
        let labels = Fields::new()
            .set("instance", node.display_name())
            .set("node", node.display_name())
            .set("node_id", node.id.to_string())
            .set("__meta_swarm_node_role", cluster::role(node));
        group(format!("/nodes/{}/metrics", node.id), labels)
    });
    let cluster = group("/metrics/cluster".to_owned(), Fields::new().set("instance", "cluster"));
    ok(nodes.chain([cluster]).collect::<Vec<_>>())
}

/// This manager's replica, for its nodes. Every scope sees those, and narrowing a view takes time.
fn replica(call: &Call) -> Result<View, ApiError> {
    require_manager(&call.ports.cluster.status())?;
    call.unscoped.cluster.known().ok_or_else(|| ApiError::unavailable("this node is no longer a manager"))
}

/// By the services' labels, and not by those of containers, which any stack may set.
fn visible(call: &Call) -> Visible {
    call.scope.stacks()?;
    let view = call.unscoped.cluster.known().unwrap_or_default();
    let services = view.services().filter(|service| call.scope.has(stack_of(&service.spec.labels)));
    Some(services.map(|service| service.id).collect())
}

async fn read_cluster(ports: &Ports, scope: &Scope) -> Result<cluster::Reading, ApiError> {
    let (view, is_confirmed) = recent_view(&*ports.cluster).await?;
    let ca = ports.cluster.member_counters().await.and_then(|member| member.ca);
    Ok(cluster::Reading { view, is_confirmed, is_scoped: scope.stacks().is_some(), ca, now: ports.cluster.now() })
}

async fn scrape(node: Option<(Ports, Visible)>, cluster: Option<cluster::Reading>, format: Format) -> Outcome {
    fn failed(error: impl std::fmt::Display) -> ApiError {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot encode the metrics: {error}"))
    }
    let permit = SCRAPES.acquire().await;
    // A task of its own holds the permit until the work is done, also if the client disconnects.
    let text = tokio::spawn(async move {
        let _permit = permit;
        let node = match node {
            Some((ports, visible)) => Some((node::Reading::take(&ports).await?, visible)),
            None => None,
        };
        let encoded = tokio::task::spawn_blocking(move || {
            let mut series = Series::default();
            node.into_iter().for_each(|(node, visible)| node.add_to(&mut series, &visible));
            cluster.iter().for_each(|cluster| cluster.add_to(&mut series));
            series.encode(format)
        });
        encoded.await.map_err(failed)?.map_err(failed)
    });
    Ok(([(CONTENT_TYPE, format.content_type())], text.await.map_err(failed)??).into_response())
}

async fn fetch(call: &Call, there: &Elsewhere, visible: Visible, format: Format) -> Result<Bytes, ApiError> {
    let ids = visible.map(|ids| ids.iter().map(ToString::to_string).collect::<Vec<_>>());
    let response = peer::send(&*call.ports.cluster, there, fan_out::DEADLINE, |version| {
        let request = Request::get(format!("/v{version}{}", there.path())).header(HOST, "node");
        request.header(ACCEPT, format.content_type()).body(Body::from(json!(ids).to_string()))
    });
    let (parts, body) = response.await?.into_parts();
    let name = &there.name;
    let failed = |why: &str| ApiError::unavailable(format!("cannot read the metrics of node {name}: {why}"));
    let bytes = to_bytes(Body::new(body), NODE_BYTES_MAX).await.map_err(|error| failed(&error.to_string()))?;
    match parts.status {
        StatusCode::OK => Ok(bytes),
        StatusCode::FORBIDDEN | StatusCode::NOT_FOUND => {
            let message = format!("node {name} runs a version of swarm that has no metrics: upgrade it");
            Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, message))
        }
        status => {
            let error: Value = serde_json::from_slice(&bytes).unwrap_or_default();
            Err(failed(error["message"].as_str().unwrap_or(status.as_str())))
        }
    }
}
