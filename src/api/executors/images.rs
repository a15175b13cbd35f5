//! The executors of image repair and collection. Uploads and prunes send the same requests.

use super::{REQUEST_TIMEOUT, on};
use crate::Ports;
use crate::backend::{Collected, Failure, ImageIntake};
use crate::peer::fan_out::within;
use crate::peer::images::images_of;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::controller::CallError;
use swarm_core::image::outdated::{Lookup, Verdict};
use swarm_core::image::protocol::{Garbage, Holdings, ImageReport};
use swarm_core::image::{fetcher, replication, survey};
use swarm_core::model::PlatformImage;

const COPY_TIMEOUT: Duration = Duration::from_secs(3600);
const COLLECT_TIMEOUT: Duration = Duration::from_secs(600);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(15);

/// The executor of [`Repair`](swarm_core::image::repair::Repair) and [`Replication`](replication::Replication).
pub async fn replicate(ports: Ports, request: replication::Request) -> Result<(), CallError> {
    match request {
        replication::Request::Hold { node, id } => {
            on(node, within(REQUEST_TIMEOUT, async { images_of(&ports, node)?.hold(&id, None).await })).await.map(drop)
        }
        replication::Request::Copy { from, to, name, image } => on(to, copy(&ports, &name, &image, from, to)).await,
    }
}

/// The executor of [`Survey`](survey::Survey).
pub async fn survey(ports: Ports, request: survey::Request) -> Result<Option<ImageReport>, CallError> {
    match request {
        survey::Request::Sync(node, holdings) => on(node, sync(&ports, node, holdings)).await.map(Some),
        survey::Request::Collect(node, garbage) => on(node, collect(&ports, node, garbage)).await.map(|_| None),
    }
}

/// The executor of [`Fetcher`](fetcher::Fetcher).
pub async fn keep(ports: Ports, fetcher::Fetch { node, image }: fetcher::Fetch) -> Result<PlatformImage, CallError> {
    on(node, within(COPY_TIMEOUT, async { images_of(&ports, node)?.keep(image).await })).await
}

/// Asks a tag's registry from this manager.
pub async fn look_up(ports: Ports, lookup: Lookup) -> Verdict {
    let digest = match &lookup.digest {
        Ok(digest) => digest,
        Err(reason) => return Verdict::Unknown((*reason).to_owned()),
    };
    let moved = ports.local.moved_tag(&lookup.tag, digest, &lookup.architectures, lookup.auth.as_ref());
    match tokio::time::timeout(LOOKUP_TIMEOUT, moved).await {
        Ok(Ok(moved)) => moved.map_or(Verdict::Current, Verdict::Outdated),
        Ok(Err(failure)) => Verdict::Unknown(failure.to_string()),
        Err(_) => Verdict::Unknown(format!("the registry did not respond within {} s", LOOKUP_TIMEOUT.as_secs())),
    }
}

/// Sends `to` the layers that it lacks, through this manager. The receiver checks every digest.
pub(crate) async fn copy(
    ports: &Ports,
    name: &str,
    image: &PlatformImage,
    from: NodeId,
    to: NodeId,
) -> Result<(), Failure> {
    let (source, target) = (images_of(ports, from)?, images_of(ports, to)?);
    let present = within(REQUEST_TIMEOUT, target.reusable(image.layers.clone())).await?;
    let intake = ImageIntake { name: name.to_owned(), id: Some(image.id.clone()), reusable: None };
    let transfer = async { target.receive(intake, source.export(&image.id, present).await?).await };
    within(COPY_TIMEOUT, transfer).await.map(drop)
}

pub(crate) async fn sync(ports: &Ports, node: NodeId, holdings: Holdings) -> Result<ImageReport, Failure> {
    within(REQUEST_TIMEOUT, images_of(ports, node)?.sync(holdings)).await
}

pub(crate) async fn collect(ports: &Ports, node: NodeId, garbage: Garbage) -> Result<Collected, Failure> {
    within(COLLECT_TIMEOUT, images_of(ports, node)?.collect(garbage)).await
}
