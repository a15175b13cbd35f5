//! The HTTP client with which a manager calls the private routes of another node.

use super::Elsewhere;
use crate::Ports;
use crate::backend::{Archive, Cluster, Failure};
use crate::server::error::ApiError;
use axum::body::Body;
use axum::http::header::HOST;
use axum::http::{Method, Request, StatusCode};
use axum::response::Response;
use futures_util::StreamExt as _;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::NodeId;

const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// A JSON response: an inventory of some 50,000 volumes.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// One private route of one node.
pub struct Peer {
    cluster: Arc<dyn Cluster>,
    there: Elsewhere,
}

impl Peer {
    /// `route` is one of the constructors of [`Elsewhere`].
    pub fn new(ports: &Ports, node: NodeId, route: fn(NodeId, String) -> Elsewhere) -> Self {
        let name = ports.cluster.known().unwrap_or_default().node_name(node);
        Self { cluster: Arc::clone(&ports.cluster), there: route(node, name) }
    }

    pub async fn request(&self, method: Method, path: String, body: Body) -> Result<Response, Failure> {
        let request = |version| {
            let uri = format!("/v{version}{}{path}", self.there.path());
            Request::builder().method(method).uri(uri).header(HOST, "node").body(body)
        };
        let response = super::send(&*self.cluster, &self.there, DIAL_TIMEOUT, request).await;
        let response = response.map_err(|error| Failure::Unavailable(error.message))?.map(Body::new);
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let message = self.json::<Value>(response).await?["message"].as_str().unwrap_or_default().to_owned();
        Err(match status {
            StatusCode::BAD_REQUEST => Failure::Invalid(message),
            StatusCode::NOT_FOUND => Failure::NotFound(message),
            StatusCode::CONFLICT => Failure::Conflict(message),
            StatusCode::SERVICE_UNAVAILABLE => Failure::Unavailable(message),
            // What a node answers to a route that it does not serve to managers.
            StatusCode::FORBIDDEN => Failure::Conflict(format!(
                "node {} cannot transfer volumes or images: upgrade it first",
                self.there.name
            )),
            _ => Failure::Internal(message),
        })
    }

    pub async fn json<T: DeserializeOwned>(&self, response: Response) -> Result<T, Failure> {
        let name = &self.there.name;
        let bytes = axum::body::to_bytes(response.into_body(), RESPONSE_BYTES_MAX).await;
        let bytes = bytes.map_err(|error| Failure::Unavailable(format!("no response from node {name}: {error}")))?;
        serde_json::from_slice(&bytes)
            .map_err(|error| Failure::Internal(format!("invalid response from node {name}: {error}")))
    }
}

pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

pub fn download(response: Response) -> Archive {
    response.into_body().into_data_stream().map(|chunk| chunk.map_err(std::io::Error::other)).boxed()
}

pub fn to_json(value: &impl Serialize) -> Result<Value, Failure> {
    serde_json::to_value(value).map_err(|error| Failure::Internal(error.to_string()))
}

pub fn from_json<T: DeserializeOwned>(value: Value) -> Result<T, ApiError> {
    serde_json::from_value(value).map_err(|error| ApiError::bad(error.to_string()))
}
