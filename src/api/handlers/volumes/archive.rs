//! `/volumes/{name}/archive`: a volume of any node as a tar archive.
//!
//! These routes are not in the access table, so only callers with full access have them.

use crate::handlers::images::upload;
use crate::handlers::services::decide_and_submit;
use crate::peer::volumes::volumes_of;
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, empty};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::IntoResponse as _;
use swarm_core::control::volume::{adopt, register};
use swarm_core::store::{Txn, View};
use swarm_core::{NodeId, feature};

/// Set on an export that a container may have written to meanwhile.
const IN_USE: &str = "swarm-volume-in-use";

/// The node that the request names, or else the one that holds the volume.
fn chosen_node(call: &Call, view: &View, name: &str) -> Result<Option<NodeId>, ApiError> {
    match call.query.text("node") {
        "" => Ok(view.volume_by_name(name).map(|volume| volume.node)),
        node => Ok(Some(lookup::node(view, node)?.id)),
    }
}

/// The ID by which an importer can later delete its own copy, and no other.
pub(super) fn import_id(call: &Call) -> Option<&str> {
    Some(call.query.text("import")).filter(|id| !id.is_empty())
}

/// `GET`.
pub async fn export(call: Call, name: &str) -> Outcome {
    let cluster = &call.ports.cluster;
    let node = match (call.query.text("node").is_empty(), cluster.known()) {
        (true, None) => None,
        // A named node needs no quorum, so data can be rescued from a cluster that has lost it.
        (false, Some(view)) => chosen_node(&call, &view, name)?,
        (true, Some(_)) | (false, None) => chosen_node(&call, &call.view().await?, name)?,
    };
    let volumes = node.map_or_else(|| call.ports.local.volume_data(), |node| volumes_of(&call.ports, node))?;
    let in_use = volumes.inventory(Some(name), false).await?.copies.get(name).is_some_and(|copy| copy.in_use);
    let archive = volumes.export(name).await?;
    let mut response = ([(CONTENT_TYPE, "application/x-tar")], Body::from_stream(archive)).into_response();
    if in_use {
        response.headers_mut().insert(IN_USE, HeaderValue::from_static("true"));
    }
    Ok(response)
}

/// `PUT`. On a manager the volume is then recorded on its node, so that its tasks start there.
pub async fn import(mut call: Call, name: &str) -> Outcome {
    let archive = upload(&mut call);
    let status = call.ports.cluster.status();
    if !status.manager && call.query.text("node").is_empty() {
        call.ports.local.volume_data()?.import(name, archive, None).await?;
        return empty(StatusCode::NO_CONTENT);
    }
    let view = call.view().await?;
    let node = chosen_node(&call, &view, name)?.or(status.node);
    let node = node.ok_or_else(|| ApiError::unavailable("this node has left the swarm"))?;
    check_holder(&view, name, node)?;
    // An earlier release would use the volume and leave the ID in place.
    let id = import_id(&call).filter(|_| feature::level(&view) >= 5);
    volumes_of(&call.ports, node)?.import(name, archive, id).await?;
    // The data is in place, and must not be left unrecorded.
    call.has_committed = true.into();
    let stamp = super::cluster::stamp_on(&call, &view, node, name).await.ok();
    let recorded = decide_and_submit(&call, |view, now| {
        check_holder(view, name, node)?;
        // The import stands in for a recorded copy that was lost.
        let current = view.volume_by_name(name).and_then(|volume| volume.current.as_ref());
        if let Some(stamp) = stamp.as_ref().filter(|stamp| current.is_some_and(|it| it.check(Some(stamp)).is_err())) {
            return Ok(adopt(view, name, node, stamp, now)?);
        }
        if view.volume_by_name(name).is_some() {
            return Ok(Txn::default());
        }
        Ok(register(view, name, node, now)?)
    });
    recorded.await.map_err(|error| {
        let node = view.node_name(node);
        let message = format!("volume {name} was imported on {node}, but not recorded there: {}", error.message);
        ApiError::new(error.status, message)
    })?;
    empty(StatusCode::NO_CONTENT)
}

/// An import anywhere but on the holder would never be used, and one during a move could be lost.
fn check_holder(view: &View, name: &str, node: NodeId) -> Result<(), ApiError> {
    let message = match view.volume_by_name(name) {
        Some(volume) if volume.moving.is_some() => format!("volume {name} is being moved; wait, or cancel the move"),
        Some(volume) if view.node(volume.node).is_none() => format!(
            "volume {name} is held by a node that was removed; scale its services to 0, run \"swarm volume release {name}\" \
             to continue without its data on that node, and import it again"
        ),
        Some(volume) if volume.node != node => format!(
            "volume {name} is held by {}; import it there, or run \"swarm volume release {name}\" first to \
             continue without its data on that node",
            view.node_name(volume.node)
        ),
        Some(_) | None => return Ok(()),
    };
    Err(ApiError::new(StatusCode::CONFLICT, message))
}
