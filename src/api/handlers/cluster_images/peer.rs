//! `/image-data`: the [`ImageData`](crate::backend::ImageData) port between a manager and another node, on the node's side.
//!
//! It is served only on connections that managers open to a node, never to API clients.

use crate::handlers::images::upload;
use crate::peer::client::{from_json, to_json};
use crate::server::drain::hear_out;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use axum::body::Body;
use axum::response::IntoResponse as _;
use tokio_util::sync::CancellationToken;

/// `POST /image-data/{operation}`.
pub async fn serve(mut call: Call, operation: &str) -> Outcome {
    let local = call.ports.local.image_data()?;
    let id = call.query.text("id").to_owned();
    ok(match operation {
        "sync" => to_json(&local.sync(from_json(call.value().await?)?).await?)?,
        "hold" => to_json(&local.hold(&id, call.value().await?.as_str()).await?)?,
        "keep" => to_json(&local.keep(from_json(call.value().await?)?).await?)?,
        "reusable" => to_json(&local.reusable(from_json(call.value().await?)?).await?)?,
        "collect" => to_json(&local.collect(from_json(call.value().await?)?).await?)?,
        "export" => {
            let archive = local.export(&id, from_json(call.value().await?)?).await?;
            return Ok(Body::from_stream(archive).into_response());
        }
        "receive" => {
            // A rejected upload is read on, so that the manager gets the reason and not a broken pipe.
            call.body = hear_out(call.take_body(), CancellationToken::new()).into();
            let intake = serde_json::from_str(call.query.text("intake"));
            let intake = intake.map_err(|error| ApiError::bad(error.to_string()))?;
            to_json(&local.receive(intake, upload(&mut call)).await?)?
        }
        _ => return Err(ApiError::page_not_found()),
    })
}
