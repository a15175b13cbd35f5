//! The executors of the controllers that send requests to nodes' APIs. Each performs one request and decides nothing.

pub mod backups;
pub mod images;
pub mod monitor;
pub mod standbys;
pub(crate) mod unfenced;
pub mod volumes;

use crate::Ports;
use crate::backend::Failure;
use crate::peer::binaries::binaries_of;
use crate::peer::fan_out::within;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::controller::{CallError, CallErrorKind};
use swarm_core::maintenance::cleanup::Discard;

/// For a request that moves no content.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// The executor of [`UpgradeCleanup`](swarm_core::maintenance::cleanup::UpgradeCleanup).
pub async fn discard_binary(ports: Ports, Discard { node, sha256 }: Discard) -> Result<(), CallError> {
    on(node, within(REQUEST_TIMEOUT, async { binaries_of(&ports, node)?.discard(&sha256).await })).await
}

/// Attributes a request's failure to `node`.
async fn on<T>(node: NodeId, request: impl Future<Output = Result<T, Failure>>) -> Result<T, CallError> {
    request.await.map_err(|failure| {
        let kind = match failure {
            Failure::Unavailable(_) => CallErrorKind::Unavailable,
            Failure::Coded(code, _) if code.status() == axum::http::StatusCode::SERVICE_UNAVAILABLE => {
                CallErrorKind::Unavailable
            }
            Failure::NotFound(_) => CallErrorKind::NotFound,
            Failure::Conflict(_) => CallErrorKind::Conflict,
            _ => CallErrorKind::Failed,
        };
        CallError { node, kind, message: failure.to_string() }
    })
}
