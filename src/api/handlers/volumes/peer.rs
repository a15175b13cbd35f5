//! `/volume-data`: the [`VolumeData`] port between a manager and another node, both client and server.
//!
//! It is served only on connections that managers open to a node, never to API clients.

use crate::Ports;
use crate::backend::{
    Answer, Archive, Arrival, Cluster, Expected, Failure, Inventory, NeededImage, Pass, Upload, VolumeData,
};
use crate::handlers::images::upload;
use crate::proxy::{self, Elsewhere};
use crate::server::drain::hear_out;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty, ok};
use axum::body::Body;
use axum::http::header::HOST;
use axum::http::{Method, Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::NodeId;
use tokio_util::sync::CancellationToken;

const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// A JSON response: an inventory of some 50,000 volumes.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// The volumes of any node. Other nodes can be reached from a manager only.
pub fn volumes_of(ports: &Ports, node: NodeId) -> Result<Arc<dyn VolumeData>, Failure> {
    if ports.cluster.status().node == Some(node) {
        return ports.local.volume_data();
    }
    let name = ports.cluster.known().unwrap_or_default().node_name(node);
    Ok(Arc::new(Peer { cluster: Arc::clone(&ports.cluster), there: Elsewhere::volume_data(node, name) }))
}

/// The first step of every handler below.
fn accept(call: &mut Call) -> Result<Arc<dyn VolumeData>, Failure> {
    let local = call.ports.local.volume_data()?;
    // A rejected upload is read on, so that the manager gets the reason and not a broken pipe.
    call.body = hear_out(call.take_body(), CancellationToken::new()).into();
    Ok(local)
}

fn arrival(call: &Call) -> Arrival {
    Arrival { move_id: call.query.text("move").to_owned(), replace: call.query.flag("replace") }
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

pub async fn export(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    stream(local.export(name).await?)
}

pub async fn import(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    local.import(name, upload(&mut call)).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn begin_pass(mut call: Call, name: &str) -> Outcome {
    let local = accept(&mut call)?;
    match local.begin_pass(name, &arrival(&call)).await? {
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
    local.install(name, &arrival(&call), call.query.text("ticket")).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn not_found(mut call: Call) -> Outcome {
    accept(&mut call)?;
    Err(ApiError::page_not_found())
}

pub fn to_json(value: &impl Serialize) -> Result<Value, Failure> {
    serde_json::to_value(value).map_err(|error| Failure::Internal(error.to_string()))
}

pub fn from_json<T: DeserializeOwned>(value: Value) -> Result<T, ApiError> {
    serde_json::from_value(value).map_err(|error| ApiError::bad(error.to_string()))
}

/// The client side.
pub struct Peer {
    pub cluster: Arc<dyn Cluster>,
    pub there: Elsewhere,
}

impl Peer {
    pub async fn request(&self, method: Method, path: String, body: Body) -> Result<Response, Failure> {
        let request = |version| {
            let uri = format!("/v{version}{}{path}", self.there.path());
            Request::builder().method(method).uri(uri).header(HOST, "node").body(body)
        };
        let response = proxy::send(&*self.cluster, &self.there, DIAL_TIMEOUT, request).await;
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

fn query(arrival: &Arrival) -> String {
    format!("move={}&replace={}", escape(&arrival.move_id), arrival.replace)
}

pub fn download(response: Response) -> Archive {
    response.into_body().into_data_stream().map(|chunk| chunk.map_err(std::io::Error::other)).boxed()
}

impl VolumeData for Peer {
    fn inventory<'a>(&'a self, only: Option<&'a str>, sizes: bool) -> Answer<'a, Inventory> {
        let path = format!("?name={}&sizes={sizes}", escape(only.unwrap_or_default()));
        Box::pin(async move { self.json(self.request(Method::GET, path, Body::empty()).await?).await })
    }

    fn expect(&self, expected: Expected) -> Answer<'_, ()> {
        Box::pin(async move {
            self.request(Method::PUT, String::new(), to_json(&expected)?.to_string().into()).await.map(drop)
        })
    }

    fn fetch_image(&self, image: NeededImage) -> Answer<'_, ()> {
        Box::pin(async move {
            self.request(Method::POST, "/image".to_owned(), to_json(&image)?.to_string().into()).await.map(drop)
        })
    }

    fn export<'a>(&'a self, name: &'a str) -> Answer<'a, Archive> {
        let path = format!("/{}/archive", escape(name));
        Box::pin(async move { self.request(Method::GET, path, Body::empty()).await.map(download) })
    }

    fn import<'a>(&'a self, name: &'a str, archive: Upload) -> Answer<'a, ()> {
        let path = format!("/{}/archive", escape(name));
        Box::pin(async move { self.request(Method::PUT, path, Body::from_stream(archive)).await.map(drop) })
    }

    fn begin_pass<'a>(&'a self, name: &'a str, arrival: &'a Arrival) -> Answer<'a, Option<Archive>> {
        let path = format!("/{}/begin?{}", escape(name), query(arrival));
        Box::pin(async move {
            let response = self.request(Method::POST, path, Body::empty()).await?;
            Ok((response.status() != StatusCode::NO_CONTENT).then(|| download(response)))
        })
    }

    fn send<'a>(&'a self, name: &'a str, index: Upload, last: bool) -> Answer<'a, Archive> {
        let path = format!("/{}/send?last={last}", escape(name));
        Box::pin(async move { self.request(Method::POST, path, Body::from_stream(index)).await.map(download) })
    }

    fn receive<'a>(&'a self, name: &'a str, stream: Upload) -> Answer<'a, Pass> {
        let path = format!("/{}/receive", escape(name));
        Box::pin(async move { self.json(self.request(Method::POST, path, Body::from_stream(stream)).await?).await })
    }

    fn install<'a>(&'a self, name: &'a str, arrival: &'a Arrival, ticket: &'a str) -> Answer<'a, ()> {
        let path = format!("/{}/install?{}&ticket={}", escape(name), query(arrival), escape(ticket));
        Box::pin(async move { self.request(Method::POST, path, Body::empty()).await.map(drop) })
    }
}
