//! `/binary`: the [`Binaries`](crate::backend::Binaries) port between a manager and another node, on the node's side.
//!
//! It is served only on connections that managers open to a node, never to API clients.

use crate::backend::BinaryOffer;
use crate::handlers::images::upload;
use crate::peer::client::to_json;
use crate::server::drain::hear_out;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, Query, empty, ok};
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use tokio_util::sync::CancellationToken;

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
