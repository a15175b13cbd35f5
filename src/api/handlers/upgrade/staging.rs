//! Copies a binary to the nodes of an upgrade, and removes the copies that no run is going to install.

use crate::Ports;
use crate::backend::{BinaryOffer, SelfCheck, Upload};
use crate::executors::discard_binary;
use crate::peer::binaries::binaries_of;
use crate::peer::fan_out;
use crate::server::error::ApiError;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use swarm_core::NodeId;
use swarm_core::maintenance::cleanup::{Discard, run_for};
use swarm_core::store::View;

const COPIES_AT_ONCE: usize = 4;

/// A binary on its way to some nodes. When this is dropped, as when the client goes away, they discard it.
pub struct Staging<'a> {
    ports: Ports,
    view: &'a View,
    offer: &'a BinaryOffer,
    /// The first receives the upload.
    nodes: &'a [NodeId],
}

impl<'a> Staging<'a> {
    /// `nodes` is not empty.
    pub fn new(ports: &Ports, view: &'a View, offer: &'a BinaryOffer, nodes: &'a [NodeId]) -> Self {
        Self { ports: ports.clone(), view, offer, nodes }
    }

    pub async fn upload(&self, content: Upload) -> Result<SelfCheck, ApiError> {
        self.stage(self.nodes[0], content).await
    }

    /// Copies it from the first node to the others.
    pub async fn distribute(&self) -> Result<(), ApiError> {
        let source = &binaries_of(&self.ports, self.nodes[0])?;
        let copy = |node| async move { self.stage(node, source.export(&self.offer.sha256).await?).await.map(drop) };
        stream::iter(self.nodes[1..].to_vec()).map(copy).buffer_unordered(COPIES_AT_ONCE).try_collect().await
    }

    /// A run has taken the copies over.
    pub fn keep(mut self) {
        self.nodes = &[];
    }

    async fn stage(&self, node: NodeId, content: Upload) -> Result<SelfCheck, ApiError> {
        binaries_of(&self.ports, node)?.stage(self.offer, content).await.map_err(|failure| {
            let error = ApiError::from(failure);
            let message = format!("node {}: {}; no node was changed", self.view.node_name(node), error.message);
            ApiError::new(error.status, message)
        })
    }
}

impl Drop for Staging<'_> {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.nodes.is_empty(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(discard(self.ports.clone(), self.offer.sha256.clone(), self.nodes.to_vec()));
        }
    }
}

/// Does nothing if a run needs the binary, or may. A node that is not reached removes its copy after a day.
async fn discard(ports: Ports, sha256: String, nodes: Vec<NodeId>) {
    if !ports.cluster.read().await.is_ok_and(|view| run_for(&view, &sha256).is_none()) {
        return;
    }
    let results = fan_out::each(nodes, |node| discard_binary(ports.clone(), Discard { node, sha256: sha256.clone() }));
    for error in results.await.into_iter().filter_map(Result::err) {
        tracing::debug!(node = %error.node, %error, "failed to discard a staged binary");
    }
}
