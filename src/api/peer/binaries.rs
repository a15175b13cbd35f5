//! The client of `/binary`.

use super::Elsewhere;
use super::client::{Peer, download, escape};
use crate::Ports;
use crate::backend::{Answer, Archive, Binaries, BinaryOffer, BinaryVerdict, Failure, SelfCheck, Upload};
use axum::body::Body;
use axum::http::Method;
use std::sync::Arc;
use swarm_core::NodeId;

/// The binaries of any node. Other nodes can be reached from a manager only.
pub fn binaries_of(ports: &Ports, node: NodeId) -> Result<Arc<dyn Binaries>, Failure> {
    if ports.cluster.status().node == Some(node) {
        return ports.cluster.binaries();
    }
    Ok(Arc::new(Peer::new(ports, node, Elsewhere::binary)))
}

fn write_offer(offer: &BinaryOffer) -> String {
    format!("sha256={}&size={}&architecture={}", offer.sha256, offer.size, escape(&offer.architecture))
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
