//! Copies a binary to the nodes of an upgrade, and removes the copies that no run is going to install.

use super::peer::binaries_of;
use super::{run_for, target_of};
use crate::Ports;
use crate::backend::{BinaryOffer, Failure, SelfCheck, Upload};
use crate::server::error::ApiError;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use std::time::Duration;
use swarm_core::store::View;
use swarm_core::{NodeId, maintenance};

const COPIES_AT_ONCE: usize = 4;
const DISCARDS_AT_ONCE: usize = 32;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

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
    let (ports, sha256) = (&ports, &sha256);
    let on = |node| async move {
        let request = async { binaries_of(ports, node)?.discard(sha256).await };
        let late = |_| Err(Failure::Unavailable("timed out".to_owned()));
        if let Err(error) = tokio::time::timeout(DISCARD_TIMEOUT, request).await.unwrap_or_else(late) {
            tracing::debug!(%node, %error, "failed to discard a staged binary");
        }
    };
    stream::iter(nodes).for_each_concurrent(DISCARDS_AT_ONCE, on).await;
}

/// Runs on every node until it is dropped. When an upgrade has ended, the leader has its binary discarded.
pub async fn sweep(ports: Ports) {
    let mut swept = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let Some(view) = ports.cluster.known().filter(|view| maintenance::active(view).is_none()) else { continue };
        let Some(run) = view.maintenance().map(|stored| &stored.run) else { continue };
        // Followers note it too: as a later leader they would discard a new upload of the same binary.
        let (Some(target), true) = (target_of(run), swept.replace(run.id) != Some(run.id)) else { continue };
        let status = ports.cluster.status();
        if status.leader == status.node {
            discard(ports.clone(), target.sha256.clone(), view.nodes().map(|node| node.id).collect()).await;
        }
    }
}
