//! The client of `/image-data`.

use super::Elsewhere;
use super::client::{Peer, download, escape};
use crate::Ports;
use crate::backend::{Answer, Archive, Collected, Failure, ImageData, ImageIntake, Upload};
use axum::body::Body;
use axum::http::Method;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use swarm_core::NodeId;
use swarm_core::image::protocol::{Garbage, Holdings, ImageReport};
use swarm_core::model::PlatformImage;
use swarm_core::volume_move::NeededImage;

/// The images of any node. Other nodes can be reached from a manager only.
pub fn images_of(ports: &Ports, node: NodeId) -> Result<Arc<dyn ImageData>, Failure> {
    if ports.cluster.status().node == Some(node) {
        return ports.local.image_data();
    }
    Ok(Arc::new(Peer::new(ports, node, Elsewhere::image_data)))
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

    fn keep(&self, image: NeededImage) -> Answer<'_, PlatformImage> {
        Box::pin(self.call("/keep".to_owned(), json!(image)))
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
