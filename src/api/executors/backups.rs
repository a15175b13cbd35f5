//! The executor of scheduled backups.

use super::on;
use crate::Ports;
use crate::backend::{Failure, FileContent, ImageIntake};
use crate::peer::fan_out::within;
use crate::peer::images::images_of;
use crate::peer::volumes::{copy_volumes, history, run_backup, snapshots};
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::backup::manifest::Draft;
use swarm_core::backup::plan::Request;
use swarm_core::backup::restore::restorer;
use swarm_core::backup::snapshot::{IMAGE_FILE, SCHEDULED, image_tags, state_tags};
use swarm_core::backup::{Location, Operation, Reply, Saved};
use swarm_core::controller::CallError;
use swarm_core::image::{copies::is_ready, kept};
use swarm_core::model::PlatformImage;
use swarm_core::trash::Reason;

/// A round has at most 4 GB to upload.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(3600);

/// The executor of [`Runner`](swarm_core::backup::runner::Runner).
pub async fn run(ports: Ports, request: Request) -> Result<Saved, CallError> {
    let own = ports.cluster.status().node.unwrap_or(NodeId(0));
    match request {
        Request::Run(node, operation) => match on(node.unwrap_or(own), run_backup(&ports, node, operation)).await? {
            Reply::Saved(saved) => Ok(saved),
            _ => Ok(Saved::default()),
        },
        Request::SaveCluster { target, access, cluster, images, is_scheduled, mut tags, owner } => {
            tags.extend(state_tags(cluster, &target, images.iter().map(|(_, image)| image.id.as_str())));
            tags.extend(is_scheduled.then(|| SCHEDULED.to_owned()));
            let location = Location { owner: Some(owner), ..Location::of_volume(&access, "") };
            on(own, save_cluster(&ports, location, tags, &images)).await
        }
        Request::SaveManifest(location, draft) => on(own, save_manifest(&ports, location, draft)).await,
        Request::Expire { manifests, expiry, node, mut forget } => {
            let listed = on(own, snapshots(&ports, manifests.clone())).await?;
            if let Operation::Forget { location, named, .. } = &mut forget {
                let expired;
                (expired, *named) = expiry.apply(&listed, &location.volume, ports.cluster.now());
                on(own, run_backup(&ports, None, Operation::Remove(manifests, expired))).await?;
            }
            on(node.unwrap_or(own), run_backup(&ports, node, forget)).await.map(|_| Saved::default())
        }
    }
}

/// The executor of [`Archiver`](swarm_core::backup::log::archiver::Archiver) and of
/// [`Streamer`](swarm_core::standby::stream::Streamer).
pub async fn tend_log(ports: Ports, (node, mut operation): (NodeId, Operation)) -> Result<Reply, CallError> {
    if let Operation::Receive(receive) = &mut operation {
        receive.addresses = ports.cluster.addresses_of(receive.from);
    }
    let limit = if matches!(operation, Operation::Archive(_)) { ARCHIVE_TIMEOUT } else { super::REQUEST_TIMEOUT };
    on(node, within(limit, run_backup(&ports, Some(node), operation))).await
}

/// The executor of [`Restorer`](restorer::Restorer).
pub async fn restore(ports: Ports, request: restorer::Request) -> Result<restorer::Response, CallError> {
    let own = ports.cluster.status().node.unwrap_or(NodeId(0));
    match request {
        restorer::Request::List(location) => on(own, history(&ports, location)).await.map(restorer::Response::Listed),
        restorer::Request::Copy(node, capture) => {
            on(node, copy_volumes(&ports, node, capture, Reason::Fill, Vec::new()))
                .await
                .map(restorer::Response::Copied)
        }
        restorer::Request::LoadImage(location, image) => {
            on(own, load_image(&ports, location, &image.snapshot, &image.name, &image.id)).await?;
            Ok(restorer::Response::Loaded(own))
        }
    }
}

/// Loads the cluster image `name` with this ID on this node.
pub(crate) async fn load_image(
    ports: &Ports,
    location: Location,
    snapshot: &str,
    name: &str,
    id: &str,
) -> Result<(), Failure> {
    let archive = ports.local.backups()?.read_file(location, snapshot.to_owned(), IMAGE_FILE).await?;
    let intake = ImageIntake { name: name.to_owned(), id: Some(id.to_owned()), reusable: None };
    ports.local.image_data()?.receive(intake, archive).await.map(drop)
}

async fn save_manifest(ports: &Ports, location: Location, draft: Draft) -> Result<Saved, Failure> {
    let manifest = draft.complete(&snapshots(ports, location.clone()).await?);
    let manifest = manifest.ok_or_else(|| Failure::Internal("it would name no newer snapshots".to_owned()))?;
    let json = serde_json::to_vec_pretty(&manifest).map_err(|error| Failure::Internal(error.to_string()))?;
    ports
        .local
        .backups()?
        .save_file(location, FileContent::Manifest(json), manifest.tags())
        .await
        .map(|_| Saved::default())
}

/// The state is saved even if an image could not be, and the backup then counts as failed.
async fn save_cluster(
    ports: &Ports,
    location: Location,
    tags: Vec<String>,
    images: &[(String, PlatformImage)],
) -> Result<Saved, Failure> {
    // First, so that it is not much newer than the list of its images.
    let state = FileContent::State(ports.cluster.backup().await?);
    let (stored, mut failure) = (snapshots(ports, location.clone()).await?, None);
    let view = ports.cluster.known().unwrap_or_default();
    for (name, image) in images.iter().filter(|(name, image)| stored.iter().all(|one| !one.has_image(name, &image.id)))
    {
        // Nobody can upload a lost copy of a private image. If a service needs it, that is a problem of its own.
        if kept::find(&view, name).is_some() && !image.holders.iter().any(|node| is_ready(&view, *node)) {
            continue;
        }
        if let Err(error) = save_image(ports, &location, name, image).await {
            failure.get_or_insert(Failure::Internal(format!("cluster image {name} was not saved: {error}")));
        }
    }
    let snapshot = ports.local.backups()?.save_file(location, state, tags).await?;
    failure.map_or(Ok(Saved { snapshots: vec![snapshot], ..Saved::default() }), Err)
}

async fn save_image(ports: &Ports, location: &Location, name: &str, image: &PlatformImage) -> Result<(), Failure> {
    let mut failure = Failure::NotFound("no node has a copy".to_owned());
    for holder in &image.holders {
        match async { images_of(ports, *holder)?.export(&image.id, Vec::new()).await }.await {
            Ok(archive) => {
                let (content, tags) = (FileContent::Image(archive), image_tags(name, &image.id));
                return ports.local.backups()?.save_file(location.clone(), content, tags).await.map(drop);
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}
