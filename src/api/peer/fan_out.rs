//! Helpers for requests that a manager sends to several nodes and whose JSON responses it merges.

use crate::backend::Failure;
use crate::peer::{self, Elsewhere};
use crate::server::error::ApiError;
use crate::server::request::Call;
use axum::body::Body;
use axum::http::{Request, StatusCode};
use futures_util::future::join_all;
use serde_json::Value;
use std::time::Duration;
use swarm_core::model::NodeState;
use tokio::sync::Semaphore;

/// For all nodes together: a list is waited for by a person, or asked for again by a dashboard.
pub const DEADLINE: Duration = Duration::from_secs(2);
/// Of one node's answer: some thousands of containers, each of about 2 KiB.
const ANSWER_BYTES_MAX: usize = 8 * 1024 * 1024;

/// Label that tells the node of a task's container (as Docker's), and beside it ours with the node's name.
pub const NODE_ID_LABEL: &str = "com.docker.swarm.node.id";
pub const NODE_NAME_LABEL: &str = "com.docker.swarm.node.name";

/// Requests of one fan-out that are in flight together.
const CONCURRENT_NODES: usize = 64;

/// Sends a request for each item, a bounded number at a time. The results are in the order of the items.
pub async fn each<T, F: Future>(items: Vec<T>, request: impl Fn(T) -> F) -> Vec<F::Output> {
    let (permits, request) = (&Semaphore::new(CONCURRENT_NODES), &request);
    let send = |item: T| async move {
        let _permit = permits.acquire().await;
        request(item).await
    };
    join_all(items.into_iter().map(send)).await
}

/// Fails as unavailable if the request takes longer than `limit`.
pub async fn within<T>(limit: Duration, request: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let late = |_| Failure::Unavailable(format!("no response within {} s", limit.as_secs()));
    tokio::time::timeout(limit, request).await.map_err(late)?
}

/// What a node answers at a path.
pub async fn read(call: &Call, there: &Elsewhere, path: &str) -> Result<Value, ApiError> {
    let response = peer::send(&*call.ports.cluster, there, DEADLINE, |version| {
        let version = version.min(call.version);
        Request::builder().uri(format!("/v{version}{path}")).header("Host", "node").body(Body::empty())
    });
    let (parts, body) = response.await?.into_parts();
    let bytes = axum::body::to_bytes(Body::new(body), ANSWER_BYTES_MAX).await;
    let bytes = bytes.map_err(|error| ApiError::unavailable(format!("cannot read the response: {error}")))?;
    match (parts.status, serde_json::from_slice::<Value>(&bytes)) {
        (StatusCode::OK, Ok(answer)) => Ok(answer),
        (status, Ok(answer)) => Err(ApiError::new(status, answer["message"].as_str().unwrap_or("no error message"))),
        (status, Err(error)) => {
            Err(ApiError::unavailable(format!("response with status {status} is not valid JSON: {error}")))
        }
    }
}

/// Why a node in this state is known not to answer, so that asking it would only cost the timeout.
pub(crate) fn absence(state: NodeState) -> Option<&'static str> {
    match state {
        NodeState::Down => Some("is down"),
        NodeState::Disconnected => Some("is disconnected"),
        NodeState::Unknown | NodeState::Ready => None,
    }
}
