//! `/history-data`: how a manager gets a node's minutes, and exchanges hours with it. Not for clients.

use super::History;
use crate::Ports;
use crate::backend::Failure;
use crate::peer::Elsewhere;
use crate::peer::client::{Peer, from_json, to_json};
use crate::peer::fan_out::within;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty, ok};
use ::history::{Extent, NodeMinute, Wanted};
use axum::body::{Body, Bytes};
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::NodeId;

const TIMEOUT: Duration = Duration::from_secs(20);
const HOUR_BYTES_MAX: usize = 32 << 20;

pub async fn minutes(mut call: Call, history: &Arc<History>) -> Outcome {
    let wanted: Wanted = from_json(call.value().await?)?;
    ok(to_json(&history.with_files(move |files| files.spool.read(&wanted)).await?)?)
}

pub async fn extents(history: &Arc<History>) -> Outcome {
    ok(to_json(&history.with_files(|files| Ok(files.archive.extents())).await?)?)
}

pub async fn hour(history: &Arc<History>, name: &str) -> Outcome {
    let number = number(name)?;
    let file = history.with_files(move |files| files.archive.file(number)).await?;
    Ok(file.ok_or_else(|| ApiError::not_found(format!("this node does not have hour {number}")))?.into_response())
}

pub async fn merge_hour(mut call: Call, history: &Arc<History>, name: &str) -> Outcome {
    let number = number(name)?;
    let file = read_hour(call.take_body()).await?;
    history.with_files(move |files| files.archive.merge(number, &file)).await?;
    empty(StatusCode::NO_CONTENT)
}

fn number(name: &str) -> Result<i64, ApiError> {
    name.parse().map_err(|_| ApiError::bad(format!("{name:?} is not the number of an hour")))
}

async fn read_hour(body: Body) -> Result<Bytes, Failure> {
    let read = axum::body::to_bytes(body, HOUR_BYTES_MAX).await;
    read.map_err(|error| Failure::Invalid(format!("cannot read an hour of the history: {error}")))
}

/// The client of these routes on another node.
pub(super) struct Remote(Peer);

impl Remote {
    pub fn new(ports: &Ports, node: NodeId) -> Self {
        Self(Peer::new(ports, node, Elsewhere::history))
    }

    /// Some of the wanted minutes, and whether there are more.
    pub async fn minutes(&self, wanted: &Wanted) -> Result<(Vec<NodeMinute>, bool), Failure> {
        let body = Body::from(to_json(wanted)?.to_string());
        within(TIMEOUT, async { self.0.json(self.0.request(Method::POST, "/minutes".to_owned(), body).await?).await })
            .await
    }

    pub async fn extents(&self) -> Result<BTreeMap<i64, Extent>, Failure> {
        let request = self.0.request(Method::GET, "/hours".to_owned(), Body::empty());
        within(TIMEOUT, async { self.0.json(request.await?).await }).await
    }

    pub async fn hour(&self, number: i64) -> Result<Bytes, Failure> {
        let request = self.0.request(Method::GET, format!("/hours/{number}"), Body::empty());
        within(TIMEOUT, async { read_hour(request.await?.into_body()).await }).await
    }

    pub async fn send_hour(&self, number: i64, file: Vec<u8>) -> Result<(), Failure> {
        within(TIMEOUT, self.0.request(Method::PUT, format!("/hours/{number}"), Body::from(file))).await.map(drop)
    }
}
