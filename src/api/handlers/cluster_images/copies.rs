//! Copies a cluster image from node to node, through this manager, and records its holders.

use super::peer::images_of;
use crate::Ports;
use crate::backend::{Failure, ImageIntake, SubmitError};
use crate::handlers::services::WRITE_TRIES;
use std::time::Duration;
use swarm_core::image::copies::{self, COPIES};
use swarm_core::model::PlatformImage;
use swarm_core::store::Conflict;
use swarm_core::{ImageNameId, NodeId, image};
use tokio::time::timeout;

/// For a request that moves no content.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const COPY_TIMEOUT: Duration = Duration::from_secs(3600);
/// Nodes that one attempt tries as new holders.
const TARGETS_MAX: usize = 16;

pub(super) async fn within<T>(limit: Duration, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let late = |_| Failure::Unavailable(format!("no response within {} s", limit.as_secs()));
    timeout(limit, work).await.map_err(late)?
}

async fn hold(ports: &Ports, node: NodeId, id: &str) -> Result<(), Failure> {
    within(REQUEST_TIMEOUT, images_of(ports, node)?.hold(id, None)).await.map(drop)
}

/// Sends `target` the layers that it lacks, from the first of `sources` that succeeds. The target checks every digest.
pub(super) async fn copy(
    ports: &Ports,
    name: &str,
    image: &PlatformImage,
    sources: &[NodeId],
    target: NodeId,
) -> Result<(), Failure> {
    let mut result = Err(Failure::Unavailable("no ready node has a copy".to_owned()));
    let target = images_of(ports, target)?;
    for source in sources {
        let transfer = async {
            let there = within(REQUEST_TIMEOUT, target.reusable(image.layers.clone())).await?;
            let archive = images_of(ports, *source)?.export(&image.id, there).await?;
            let intake = ImageIntake { name: name.to_owned(), id: Some(image.id.clone()), reusable: None };
            target.receive(intake, archive).await.map(drop)
        };
        result = within(COPY_TIMEOUT, transfer).await;
        if result.is_ok() {
            break;
        }
    }
    result
}

async fn record(ports: &Ports, name: &str, id: &str, node: NodeId) -> Result<(), Failure> {
    let add = |holders: &mut Vec<NodeId>| {
        if !holders.contains(&node) {
            holders.push(node);
        }
    };
    for _ in 0..WRITE_TRIES {
        let view = ports.cluster.read().await.map_err(|error| Failure::Unavailable(error.0))?;
        let txn = image::set_holders(&view, name, id, &add, ports.cluster.now());
        if txn.changes.is_empty() {
            return Ok(());
        }
        match ports.cluster.submit(txn).await {
            Err(SubmitError::Conflict(Conflict::OutOfSequence { .. })) => {}
            result => return result.map_err(|error| Failure::Unavailable(error.to_string())),
        }
    }
    Err(Failure::Unavailable(format!("cluster image {name} is being changed by others")))
}

/// Makes copies of the image `id` until [`COPIES`] ready nodes have confirmed one, and returns how many have. Fewer are
/// no error if there is no other node to try.
pub(super) async fn ensure(ports: &Ports, name: &str, id: &str) -> Result<usize, Failure> {
    let view = ports.cluster.read().await.map_err(|error| Failure::Unavailable(error.0))?;
    let removed = || Failure::Conflict(format!("cluster image {name} was removed meanwhile"));
    let stored = view.image(ImageNameId::of(name)).ok_or_else(removed)?;
    let image = stored.contents().find(|image| image.id == id).ok_or_else(removed)?;
    let (mut confirmed, mut targets) = (Vec::new(), Vec::new());
    for holder in image.holders.iter().filter(|holder| copies::is_ready(&view, **holder)) {
        match hold(ports, *holder, id).await {
            Ok(()) => confirmed.push(*holder),
            Err(_) => targets.push(*holder),
        }
    }
    // Another version may have the same image, and not yet its holders.
    for holder in &confirmed {
        record(ports, name, id, *holder).await?;
    }
    targets.extend(copies::candidates(&view, stored, image));
    let mut failure = None;
    for target in targets.into_iter().take(TARGETS_MAX) {
        if confirmed.len() >= COPIES {
            break;
        }
        let result = match hold(ports, target, id).await {
            Err(Failure::NotFound(_)) => copy(ports, name, image, &confirmed, target).await,
            result => result,
        };
        match result {
            Ok(()) => {
                record(ports, name, id, target).await?;
                tracing::info!(image = name, id, node = view.node_name(target), "added a copy of a cluster image");
                confirmed.push(target);
            }
            Err(error) => failure = Some(format!("cannot copy {name} to node {}: {error}", view.node_name(target))),
        }
    }
    match failure.filter(|_| confirmed.len() < COPIES) {
        Some(message) => Err(Failure::Unavailable(message)),
        None => Ok(confirmed.len()),
    }
}
