//! The client of `/volume-data`.

use super::Elsewhere;
use super::client::{Peer, download, escape, to_json};
use crate::Ports;
use crate::backend::{Answer, Archive, Failure, Standbys, Upload, VolumeData};
use axum::body::Body;
use axum::http::{Method, StatusCode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_core::backup::checkpoint::Capture;
use swarm_core::backup::choice::Catalog;
use swarm_core::backup::manifest::Manifest;
use swarm_core::backup::snapshot::Snapshot;
use swarm_core::backup::{Location, Operation, Reply, former};
use swarm_core::model::TargetAccess;
use swarm_core::store::View;
use swarm_core::trash::{Disposal, Entry};
use swarm_core::volume_move::{Arrival, Expected, Inventory, NeededImage, Pass, Seal};
use swarm_core::{NodeId, standby, trash};

/// At a time. Each runs restic.
const LISTINGS_MAX: usize = 4;

/// The volumes of any node. Other nodes can be reached from a manager only.
pub fn volumes_of(ports: &Ports, node: NodeId) -> Result<Arc<dyn VolumeData>, Failure> {
    if ports.cluster.status().node == Some(node) {
        return ports.local.volume_data();
    }
    Ok(Arc::new(Peer::new(ports, node, Elsewhere::volume_data)))
}

/// As [`volumes_of`], for standbys.
pub fn standbys_of(ports: &Ports, node: NodeId) -> Result<Arc<dyn Standbys>, Failure> {
    if ports.cluster.status().node == Some(node) {
        return ports.local.standbys();
    }
    Ok(Arc::new(Peer::new(ports, node, Elsewhere::volume_data)))
}

/// Has a node work on its trash.
pub async fn on_trash(ports: &Ports, node: NodeId, operation: trash::Operation) -> Result<trash::Reply, Failure> {
    if ports.cluster.status().node == Some(node) {
        return ports.local.trash()?.operate(operation).await;
    }
    let peer = Peer::new(ports, node, Elsewhere::volume_data);
    peer.json(peer.request(Method::POST, "/trash".to_owned(), to_json(&operation)?.to_string().into()).await?).await
}

/// Has a node copy volumes into its trash. The entries with the IDs `spared` do not give way to them.
pub async fn copy_volumes(
    ports: &Ports,
    node: NodeId,
    capture: Capture,
    reason: trash::Reason,
    spared: Vec<String>,
) -> Result<trash::Captured, Failure> {
    let Capture { volumes, max_freeze } = capture;
    match on_trash(ports, node, trash::Operation::Capture { volumes, max_freeze, reason, spared }).await? {
        trash::Reply::Captured(captured) => Ok(captured),
        other => Err(Failure::Internal(format!("unexpected reply to a checkpoint: {other:?}"))),
    }
}

/// A file of an entry in a node's trash, or a directory as a tar archive.
pub async fn read_trashed(ports: &Ports, node: NodeId, id: &str, path: &str) -> Result<Archive, Failure> {
    if ports.cluster.status().node == Some(node) {
        return ports.local.trash()?.read(id.to_owned(), path.to_owned()).await;
    }
    let route = format!("/trash?id={}&path={}", escape(id), escape(path));
    Peer::new(ports, node, Elsewhere::volume_data).request(Method::GET, route, Body::empty()).await.map(download)
}

/// Has a node run restic; this one if `node` is `None`.
pub async fn run_backup(ports: &Ports, node: Option<NodeId>, operation: Operation) -> Result<Reply, Failure> {
    let Some(node) = node.filter(|node| ports.cluster.status().node != Some(*node)) else {
        return ports.local.backups()?.run(operation).await;
    };
    let peer = Peer::new(ports, node, Elsewhere::volume_data);
    peer.json(peer.request(Method::POST, "/backup".to_owned(), to_json(&operation)?.to_string().into()).await?).await
}

/// The snapshots of a repository, as this node reads them.
pub async fn snapshots(ports: &Ports, location: Location) -> Result<Vec<Snapshot>, Failure> {
    match run_backup(ports, None, Operation::List(location)).await? {
        Reply::Snapshots(snapshots) => Ok(snapshots),
        other => Err(Failure::Internal(format!("unexpected reply to a listing: {other:?}"))),
    }
}

/// As [`snapshots`], with those from before a rename of the stack.
pub async fn history(ports: &Ports, location: Location) -> Result<Vec<Snapshot>, Failure> {
    let view = ports.cluster.read().await.map_err(|error| Failure::Unavailable(error.to_string()))?;
    let mut all = Vec::new();
    for era in former::eras(&view, &location) {
        all.extend(era.select(snapshots(ports, era.location.clone()).await?));
    }
    Ok(all)
}

/// Lists the repositories that `needed` names, until it names no new one.
pub async fn catalog(ports: &Ports, needed: impl Fn(&Catalog) -> Vec<Location>) -> Catalog {
    complete(ports, Catalog::default(), needed).await
}

/// Those snapshots of the manifests that still exist, and the logs that continue them. A manifest describes its snapshots,
/// so a volume's repository is opened only if the names of its files cannot be listed.
pub async fn catalog_of_manifests(
    ports: &Ports,
    view: &View,
    access: &TargetAccess,
    manifests: &[Manifest],
) -> Catalog {
    let mut named: BTreeMap<&str, Vec<Snapshot>> = BTreeMap::new();
    for (volume, snapshot) in manifests.iter().flat_map(|manifest| &manifest.volumes) {
        named.entry(volume).or_default().push(snapshot.clone());
    }
    let volumes = Vec::from_iter(named.keys().map(|volume| Location::of_volume(access, volume)));
    let listed = super::fan_out::each(volumes.iter().collect(), |volume| snapshot_ids(ports, view, volume)).await;
    let mut catalog = Catalog::default();
    for ((volume, ids), mut snapshots) in volumes.iter().zip(listed).zip(named.into_values()) {
        if let Some(ids) = ids {
            snapshots.retain(|snapshot| ids.contains(&snapshot.id));
            catalog.insert(volume, Ok(snapshots));
        }
    }
    complete(ports, catalog, |listed| [volumes.clone(), listed.logs_of(&volumes)].concat()).await
}

/// Under the volume's present and former names.
async fn snapshot_ids(ports: &Ports, view: &View, volume: &Location) -> Option<BTreeSet<String>> {
    let backups = ports.local.backups().ok()?;
    let mut ids = BTreeSet::new();
    for era in former::eras(view, volume) {
        ids.extend(backups.snapshot_ids(&era.location).await.ok()??);
    }
    Some(ids)
}

async fn complete(ports: &Ports, mut catalog: Catalog, needed: impl Fn(&Catalog) -> Vec<Location>) -> Catalog {
    loop {
        let missing: Vec<Location> =
            needed(&catalog).into_iter().filter(|it| !catalog.has(it)).take(LISTINGS_MAX).collect();
        if missing.is_empty() {
            return catalog;
        }
        let listed = futures_util::future::join_all(missing.iter().map(|it| history(ports, it.clone()))).await;
        for (location, listed) in missing.iter().zip(listed) {
            catalog.insert(location, listed.map_err(|error| error.to_string()));
        }
    }
}

fn query(arrival: &Arrival) -> String {
    let stamp = arrival.stamp.as_ref().and_then(|stamp| to_json(stamp).ok());
    let stamp = stamp.map(|stamp| format!("&stamp={}", escape(&stamp.to_string()))).unwrap_or_default();
    let keep = arrival.keep_as.as_ref().map(|name| format!("&keepAs={}", escape(name))).unwrap_or_default();
    format!("move={}&replace={}{stamp}{keep}", escape(&arrival.move_id), arrival.replace)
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

    fn import<'a>(&'a self, name: &'a str, archive: Upload, import_id: Option<&'a str>) -> Answer<'a, ()> {
        let path = format!("/{}/archive?import={}", escape(name), escape(import_id.unwrap_or_default()));
        Box::pin(async move { self.request(Method::PUT, path, Body::from_stream(archive)).await.map(drop) })
    }

    fn remove_import<'a>(&'a self, name: &'a str, import_id: &'a str) -> Answer<'a, ()> {
        let path = format!("/{}?import={}", escape(name), escape(import_id));
        Box::pin(async move { self.request(Method::DELETE, path, Body::empty()).await.map(drop) })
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

    fn remove<'a>(&'a self, name: &'a str, disposal: Disposal) -> Answer<'a, Option<Entry>> {
        let is_deleted = disposal == Disposal::Delete;
        let is_other_copy = disposal == Disposal::TrashOtherCopy;
        let path = format!("/{}?now={is_deleted}&otherCopy={is_other_copy}", escape(name));
        Box::pin(async move {
            let response = self.request(Method::DELETE, path, Body::empty()).await?;
            if response.status() == StatusCode::NO_CONTENT { Ok(None) } else { self.json(response).await.map(Some) }
        })
    }

    fn seal<'a>(&'a self, name: &'a str, seal: Seal) -> Answer<'a, ()> {
        let path = format!("/{}/seal", escape(name));
        Box::pin(async move { self.request(Method::POST, path, to_json(&seal)?.to_string().into()).await.map(drop) })
    }

    fn install<'a>(&'a self, name: &'a str, arrival: &'a Arrival, ticket: &'a str) -> Answer<'a, ()> {
        let path = format!("/{}/install?{}&ticket={}", escape(name), query(arrival), escape(ticket));
        Box::pin(async move { self.request(Method::POST, path, Body::empty()).await.map(drop) })
    }
}

impl Standbys for Peer {
    fn operate(&self, operation: standby::Operation) -> Answer<'_, standby::Reply> {
        Box::pin(async move {
            let body = to_json(&operation)?.to_string().into();
            self.json(self.request(Method::POST, "/standby".to_owned(), body).await?).await
        })
    }

    fn index(&self, transfer: standby::Transfer) -> Answer<'_, Archive> {
        Box::pin(async move {
            let body = to_json(&transfer)?.to_string().into();
            self.request(Method::POST, "/standby-index".to_owned(), body).await.map(download)
        })
    }

    fn changes(&self, name: String, round: u64, index: Upload) -> Answer<'_, Archive> {
        let path = format!("/{}/changes?round={round}", escape(&name));
        Box::pin(async move { self.request(Method::POST, path, Body::from_stream(index)).await.map(download) })
    }

    fn apply(&self, name: String, round: u64, changes: Upload) -> Answer<'_, ()> {
        let path = format!("/{}/apply?round={round}", escape(&name));
        Box::pin(async move { self.request(Method::POST, path, Body::from_stream(changes)).await.map(drop) })
    }
}
