//! `/binary`: the [`Binaries`] port between a manager and another node, both client and server.
//!
//! It is served only on connections that managers open to a node, never to API clients.

use crate::Ports;
use crate::backend::{Answer, Archive, Binaries, BinaryOffer, BinaryVerdict, Failure, SelfCheck, Upload};
use crate::handlers::images::upload;
use crate::handlers::volumes::peer::{Peer, download, escape, to_json};
use crate::proxy::Elsewhere;
use crate::server::drain::hear_out;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, Query, empty, ok};
use axum::body::Body;
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse as _;
use std::sync::Arc;
use swarm_core::NodeId;
use tokio_util::sync::CancellationToken;

/// The binaries of any node. Other nodes can be reached from a manager only.
pub fn binaries_of(ports: &Ports, node: NodeId) -> Result<Arc<dyn Binaries>, Failure> {
    if ports.cluster.status().node == Some(node) {
        return ports.cluster.binaries();
    }
    let name = ports.cluster.known().unwrap_or_default().node_name(node);
    Ok(Arc::new(Peer { cluster: Arc::clone(&ports.cluster), there: Elsewhere::binary(node, name) }))
}

/// The parameter `sha256`, which becomes part of a file name.
fn read_checksum(query: &Query) -> Result<String, ApiError> {
    let text = query.text("sha256");
    match text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        true => Ok(text.to_ascii_lowercase()),
        false => Err(ApiError::bad("sha256: must be 64 hexadecimal digits")),
    }
}

pub fn read_offer(query: &Query) -> Result<BinaryOffer, ApiError> {
    use crate::backend::BINARY_BYTES_MAX;
    let size = query.text("size").parse().ok().filter(|size| (1..=BINARY_BYTES_MAX).contains(size));
    let size = size.ok_or_else(|| ApiError::bad(format!("size: must be from 1 to {BINARY_BYTES_MAX} bytes")))?;
    let architecture = match query.text("architecture") {
        "" => return Err(ApiError::bad("architecture: must be given, such as x86_64 or aarch64")),
        name => name.to_owned(),
    };
    Ok(BinaryOffer { sha256: read_checksum(query)?, size, architecture })
}

fn write_offer(offer: &BinaryOffer) -> String {
    format!("sha256={}&size={}&architecture={}", offer.sha256, offer.size, escape(&offer.architecture))
}

/// `POST /binary/{operation}`.
pub async fn serve(mut call: Call, operation: &str) -> Outcome {
    let local = call.ports.cluster.binaries()?;
    match operation {
        "consider" => ok(to_json(&local.consider(&read_offer(&call.query)?).await?)?),
        "stage" => {
            // A rejected upload is read on, so that the manager gets the reason and not a broken pipe.
            call.body = hear_out(call.take_body(), CancellationToken::new()).into();
            ok(to_json(&local.stage(&read_offer(&call.query)?, upload(&mut call)).await?)?)
        }
        "export" => Ok(Body::from_stream(local.export(&read_checksum(&call.query)?).await?).into_response()),
        "discard" => {
            local.discard(&read_checksum(&call.query)?).await?;
            empty(StatusCode::NO_CONTENT)
        }
        _ => Err(ApiError::page_not_found()),
    }
}

impl Binaries for Peer {
    fn consider<'a>(&'a self, offer: &'a BinaryOffer) -> Answer<'a, BinaryVerdict> {
        let path = format!("/consider?{}", write_offer(offer));
        Box::pin(async move { self.json(self.request(Method::POST, path, Body::empty()).await?).await })
    }

    fn stage<'a>(&'a self, offer: &'a BinaryOffer, content: Upload) -> Answer<'a, SelfCheck> {
        let path = format!("/stage?{}", write_offer(offer));
        Box::pin(async move { self.json(self.request(Method::POST, path, Body::from_stream(content)).await?).await })
    }

    fn export<'a>(&'a self, sha256: &'a str) -> Answer<'a, Archive> {
        let path = format!("/export?sha256={sha256}");
        Box::pin(async move { self.request(Method::POST, path, Body::empty()).await.map(download) })
    }

    fn discard<'a>(&'a self, sha256: &'a str) -> Answer<'a, ()> {
        let path = format!("/discard?sha256={sha256}");
        Box::pin(async move { self.request(Method::POST, path, Body::empty()).await.map(drop) })
    }
}
