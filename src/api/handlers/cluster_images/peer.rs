//! `/image-data`: the [`ImageData`] port between a manager and another node, both client and server.
//!
//! It is served only on connections that managers open to a node, never to API clients.

use crate::Ports;
use crate::backend::{
    Answer, Archive, Collected, Failure, Garbage, Holdings, ImageData, ImageIntake, ImageReport, Upload,
};
use crate::handlers::images::upload;
use crate::handlers::volumes::peer::{Peer, download, escape, from_json, to_json};
use crate::proxy::Elsewhere;
use crate::server::drain::hear_out;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use axum::body::Body;
use axum::http::Method;
use axum::response::IntoResponse as _;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use swarm_core::NodeId;
use swarm_core::model::PlatformImage;
use tokio_util::sync::CancellationToken;

/// The images of any node. Other nodes can be reached from a manager only.
pub fn images_of(ports: &Ports, node: NodeId) -> Result<Arc<dyn ImageData>, Failure> {
    if ports.cluster.status().node == Some(node) {
        return ports.local.image_data();
    }
    let name = ports.cluster.known().unwrap_or_default().node_name(node);
    Ok(Arc::new(Peer { cluster: Arc::clone(&ports.cluster), there: Elsewhere::image_data(node, name) }))
}

/// `POST /image-data/{operation}`.
pub async fn serve(mut call: Call, operation: &str) -> Outcome {
    let local = call.ports.local.image_data()?;
    let id = call.query.text("id").to_owned();
    ok(match operation {
        "sync" => to_json(&local.sync(from_json(call.value().await?)?).await?)?,
        "hold" => to_json(&local.hold(&id, call.value().await?.as_str()).await?)?,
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

impl Peer {
    async fn call<T: DeserializeOwned>(&self, path: String, body: Value) -> Result<T, Failure> {
        self.json(self.request(Method::POST, path, body.to_string().into()).await?).await
    }
}

impl ImageData for Peer {
    fn sync(&self, holdings: Holdings) -> Answer<'_, ImageReport> {
        Box::pin(self.call("/sync".to_owned(), json!(holdings)))
    }

    fn hold<'a>(&'a self, id: &'a str, only_as: Option<&'a str>) -> Answer<'a, PlatformImage> {
        Box::pin(self.call(format!("/hold?id={}", escape(id)), json!(only_as)))
    }

    fn reusable(&self, layers: Vec<String>) -> Answer<'_, Vec<String>> {
        Box::pin(self.call("/reusable".to_owned(), json!(layers)))
    }

    fn export<'a>(&'a self, id: &'a str, except: Vec<String>) -> Answer<'a, Archive> {
        let (path, body) = (format!("/export?id={}", escape(id)), json!(except).to_string());
        Box::pin(async move { self.request(Method::POST, path, body.into()).await.map(download) })
    }

    fn receive(&self, intake: ImageIntake, archive: Upload) -> Answer<'_, Vec<PlatformImage>> {
        let path = format!("/receive?intake={}", escape(&json!(intake).to_string()));
        Box::pin(async move { self.json(self.request(Method::POST, path, Body::from_stream(archive)).await?).await })
    }

    fn collect(&self, garbage: Garbage) -> Answer<'_, Collected> {
        Box::pin(self.call("/collect".to_owned(), json!(garbage)))
    }
}
