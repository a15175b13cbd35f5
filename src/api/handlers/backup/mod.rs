//! `/swarm/backup` and `/swarm/restore`, beyond the Engine API. Both carry the plaintext of a backup, which the client
//! encrypts. Neither is in the access table, so both need full access.

pub mod checkpoints;
pub mod files;
mod log;
pub mod passphrase;
pub mod restore;
pub mod runs;
pub mod targets;

use crate::backend::{RestoreRequest, SwarmState};
use crate::handlers::services::decide_and_submit;
use crate::json::parse_availability;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty, ok};
use crate::server::role::require_manager;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::IntoResponse as _;
use serde_json::json;
use swarm_core::model::{Availability, Outbound};

/// The limit of a backup file.
const BODY_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// A `POST` although it changes nothing: proxies that make the API read-only let every `GET` through.
pub async fn create(call: Call) -> Outcome {
    require_manager(&call.ports.cluster.status())?;
    let state = call.ports.cluster.backup().await?;
    let headers = [(CONTENT_TYPE, "application/octet-stream"), (CACHE_CONTROL, "no-store")];
    Ok((headers, state.into_inner()).into_response())
}

pub async fn restore(mut call: Call) -> Outcome {
    if call.ports.cluster.status().state != SwarmState::Inactive {
        return Err(ApiError::unavailable(
            "This node is already part of a swarm. Restore on a host that is not in a swarm.",
        ));
    }
    let availability = match call.query.text("availability") {
        "" => Availability::Active,
        text => parse_availability("availability", text)?,
    };
    let outbound = Outbound::allowed_if(call.query.strict_flag("allowOutbound")?);
    let discard_newer = call.query.strict_flag("discardNewer")?;
    let state = crate::server::body::collect(call.take_body(), BODY_BYTES_MAX).await?;
    let request = RestoreRequest {
        listen_addr: call.query.text("listenAddr").to_owned(),
        advertise_addr: call.query.text("advertiseAddr").to_owned(),
        data_path_addr: call.query.text("dataPathAddr").to_owned(),
        availability,
        discard_newer,
        drill: call.query.strict_flag("drill")?.then_some(outbound),
        state: swarm_core::Sensitive::new(state),
    };
    let report = call.ports.cluster.restore(request).await?;
    ok(json!(api_types::backups::RestoredCluster {
        node_id: report.node.to_string(),
        survivors: report.survivors,
        unreachable: report.unreachable,
        unknown: report.unknown,
        adopted_tasks: report.adopted,
        discarded_tasks: report.discarded,
    }))
}

/// `DELETE /swarm/drill`.
pub async fn end_drill(call: Call) -> Outcome {
    decide_and_submit(&call, |view, now| Ok(swarm_core::control::backup::set_drill(view, None, now)?)).await?;
    empty(axum::http::StatusCode::NO_CONTENT)
}
