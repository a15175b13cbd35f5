//! `/volume-data`: the [`VolumeData`] port between a manager and another node, on the node's side.
//!
//! It is served only on connections that managers open to a node, never to API clients.

use super::archive::import_id;
use crate::backend::{Archive, Failure, VolumeData};
use crate::handlers::images::upload;
use crate::peer::client::{from_json, to_json};
use crate::server::drain::hear_out;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty, ok};
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use std::sync::Arc;
use swarm_core::volume_move::Arrival;
use tokio_util::sync::CancellationToken;

/// The first step of every handler below.
fn accept(call: &mut Call) -> Result<Arc<dyn VolumeData>, Failure> {
    let local = call.ports.local.volume_data()?;
    // A rejected upload is read on, so that the manager gets the reason and not a broken pipe.
    call.body = hear_out(call.take_body(), CancellationToken::new()).into();
    Ok(local)
}

fn arrival(call: &Call) -> Result<Arrival, ApiError> {
    let stamp = Some(call.query.text("stamp")).filter(|stamp| !stamp.is_empty()).map(serde_json::from_str);
    let stamp = stamp.transpose().map_err(|error| ApiError::bad(format!("invalid stamp: {error}")))?;
    let keep_as = Some(call.query.text("keepAs").to_owned()).filter(|name| !name.is_empty());
    Ok(Arrival { move_id: call.query.text("move").to_owned(), replace: call.query.flag("replace"), stamp, keep_as })
}

fn stream(archive: Archive) -> Outcome {
    Ok(Body::from_stream(archive).into_response())
}

pub async fn inventory(mut call: Call) -> Outcome {
    let local = accept(&mut call)?;
    let only = Some(call.query.text("name")).filter(|name| !name.is_empty());
    ok(to_json(&local.inventory(only, call.query.flag("sizes")).await?)?)
}

pub async fn expect(mut call: Call) -> Outcome {
    let local = accept(&mut call)?;
    local.expect(from_json(call.value().await?)?).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn fetch_image(mut call: Call) -> Outcome {
    let local = accept(&mut call)?;
    local.fetch_image(from_json(call.value().await?)?).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn backup(mut call: Call) -> Outcome {
    let operation = from_json(call.value().await?)?;
    ok(to_json(&call.ports.local.backups()?.run(operation).await?)?)
}

pub async fn export(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    stream(local.export(name).await?)
}

pub async fn import(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    let archive = upload(&mut call);
    local.import(name, archive, import_id(&call)).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn begin_pass(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    match local.begin_pass(name, &arrival(&call)?).await? {
        Some(index) => stream(index),
        None => empty(StatusCode::NO_CONTENT),
    }
}

pub async fn send(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    stream(local.send(name, upload(&mut call), call.query.flag("last")).await?)
}

pub async fn receive(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    ok(to_json(&local.receive(name, upload(&mut call)).await?)?)
}

pub async fn install(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    local.install(name, &arrival(&call)?, call.query.text("ticket")).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn seal(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    local.seal(name, from_json(call.value().await?)?).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn remove(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    let trashed = match import_id(&call) {
        Some(id) => local.remove_import(name, id).await.map(|()| None)?,
        None => local.remove(name, super::disposal(&call, call.query.flag("otherCopy"))).await?,
    };
    trashed.map_or_else(|| empty(StatusCode::NO_CONTENT), |entry| ok(to_json(&entry)?))
}

pub async fn trash(mut call: Call) -> Outcome {
    let operation = from_json(call.value().await?)?;
    ok(to_json(&call.ports.local.trash()?.operate(operation).await?)?)
}

pub async fn read_trashed(call: Call) -> Outcome {
    let (id, path) = (call.query.text("id").to_owned(), call.query.text("path").to_owned());
    stream(call.ports.local.trash()?.read(id, path).await?)
}

pub async fn standby(mut call: Call) -> Outcome {
    let operation = from_json(call.value().await?)?;
    ok(to_json(&call.ports.local.standbys()?.operate(operation).await?)?)
}

pub async fn standby_index(mut call: Call) -> Outcome {
    let transfer = from_json(call.value().await?)?;
    stream(call.ports.local.standbys()?.index(transfer).await?)
}

fn round(call: &Call) -> Result<u64, ApiError> {
    call.query.text("round").parse().map_err(|error| ApiError::bad(format!("invalid round: {error}")))
}

pub async fn changes(mut call: Call, name: &str) -> Outcome {
    accept(&mut call)?;
    stream(call.ports.local.standbys()?.changes(name.to_owned(), round(&call)?, upload(&mut call)).await?)
}

pub async fn apply(mut call: Call, name: &str) -> Outcome {
    accept(&mut call)?;
    call.ports.local.standbys()?.apply(name.to_owned(), round(&call)?, upload(&mut call)).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn not_found(mut call: Call) -> Outcome {
    accept(&mut call)?;
    Err(ApiError::page_not_found())
}
