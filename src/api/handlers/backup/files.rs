//! `GET /cluster-volumes/{name}/files` and `/file`: single files of a volume's checkpoints and backups.

use super::restore::{by_id, location, moment, target_of};
use crate::backend::{Archive, Failure};
use crate::json::rfc3339_ms;
use crate::peer::volumes::{history, on_trash, read_trashed};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use api_types::volumes::{SavedCopy, VolumeFile, VolumeFiles};
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse as _;
use serde_json::json;
use swarm_core::backup::snapshot::Snapshot;
use swarm_core::backup::writer::Whose;
use swarm_core::backup::{Location, checkpoint, subjects};
use swarm_core::model::{Checkpoint, CheckpointVolume, clean_path};
use swarm_core::store::View;
use swarm_core::trash::{Operation, Reply};
use swarm_core::volume_files::{FileInfo, FileKind, Listing};
use swarm_core::{WallTime, spec};

/// A saved copy of a volume.
enum Source<'a> {
    Checkpoint(&'a Checkpoint, &'a CheckpointVolume),
    Backup(Box<Location>, Snapshot),
}

impl<'a> Source<'a> {
    /// The one that the request names, or else the newest of either kind.
    async fn choose(call: &Call, view: &'a View, volume: &str) -> Result<Self, ApiError> {
        spec::volume_name(volume)?;
        let names_backup = ["snapshot", "at", "target"].iter().any(|key| !call.query.text(key).is_empty());
        let mut checkpoints = checkpoint::of_volume(view, volume, call.ports.cluster.now());
        if let Some(number) = Some(call.query.text("checkpoint")).filter(|number| !number.is_empty()) {
            if names_backup {
                return Err(ApiError::bad("checkpoint: cannot be combined with snapshot, at or target"));
            }
            let found = checkpoints.find(|(checkpoint, _)| checkpoint.number.to_string() == number);
            return found.map(|(checkpoint, copy)| Self::Checkpoint(checkpoint, copy)).ok_or_else(|| {
                ApiError::not_found(format!(
                    "volume {volume} is in no checkpoint {number}; \"swarm stack snapshots\" lists them"
                ))
            });
        }
        let newest = checkpoints.max_by_key(|(checkpoint, _)| checkpoint.time).filter(|_| !names_backup);
        let checkpoint = newest.map(|(checkpoint, copy)| Self::Checkpoint(checkpoint, copy));
        // A volume that was removed is no longer backed up, and may still have snapshots.
        let may_have_backups = match checkpoint {
            Some(_) => subjects(view).values().any(|subject| subject.volume == volume),
            None => names_backup || view.backup_targets().next().is_some(),
        };
        let backup = if may_have_backups { Self::of_backup(call, view, volume).await? } else { None };
        checkpoint.into_iter().chain(backup).max_by_key(Self::time).ok_or_else(|| {
            let missing = if names_backup { "no such backup" } else { "no checkpoint and no backup" };
            ApiError::not_found(format!("volume {volume} has {missing}; \"swarm stack snapshots\" lists them"))
        })
    }

    async fn of_backup(call: &Call, view: &View, volume: &str) -> Result<Option<Self>, ApiError> {
        let target = target_of(call, view, volume)?;
        let snapshot = match call.query.text("snapshot") {
            "" => {
                let cluster = view.cluster().ok_or_else(|| ApiError::unavailable("the cluster is being created"))?;
                let own = Whose::of(cluster, "");
                let until = moment(call)?;
                let is_wanted = |one: &Snapshot| own.admits(one) && until.is_none_or(|until| one.time <= until);
                history(&call.ports, location(target, volume)).await?.into_iter().rfind(is_wanted)
            }
            id => by_id(call, target, volume, id).await?.snapshots.remove(volume),
        };
        Ok(snapshot.map(|snapshot| Self::Backup(Box::new(location(target, snapshot.repository(volume))), snapshot)))
    }

    fn time(&self) -> WallTime {
        match self {
            Self::Checkpoint(checkpoint, _) => checkpoint.time,
            Self::Backup(_, snapshot) => snapshot.time,
        }
    }

    fn written(&self) -> SavedCopy {
        match self {
            Self::Checkpoint(checkpoint, _) => SavedCopy::Checkpoint(checkpoint.number),
            Self::Backup(_, snapshot) => SavedCopy::Snapshot(snapshot.id.clone()),
        }
    }

    async fn list(&self, call: &Call, volume: &str, path: &str) -> Result<Listing, ApiError> {
        let listed = async {
            match self {
                Self::Backup(location, snapshot) => {
                    call.ports.local.backups()?.list_files((**location).clone(), &snapshot.id, path).await
                }
                Self::Checkpoint(_, copy) => {
                    let files = Operation::Files { id: copy.copy.clone(), path: path.to_owned() };
                    match on_trash(&call.ports, copy.node, files).await? {
                        Reply::Files(listing) => Ok(listing),
                        other => Err(Failure::Internal(format!("unexpected reply to a listing: {other:?}"))),
                    }
                }
            }
        };
        listed.await.map_err(|failure| {
            let mut error = ApiError::from(failure);
            error.message = format!("{} of volume {volume}: {}", self.written(), error.message);
            error
        })
    }

    async fn read(&self, call: &Call, path: &str, kind: FileKind) -> Result<Archive, Failure> {
        match self {
            Self::Checkpoint(_, copy) => read_trashed(&call.ports, copy.node, &copy.copy, path).await,
            Self::Backup(location, snapshot) => {
                call.ports.local.backups()?.read_path((**location).clone(), &snapshot.id, path, kind).await
            }
        }
    }
}

pub async fn list(call: Call, volume: &str) -> Outcome {
    let view = call.view().await?;
    let source = Source::choose(&call, &view, volume).await?;
    let mut listing = source.list(&call, volume, &clean_path(call.query.text("path"))).await?;
    listing.files.sort_by(|one, other| one.name.cmp(&other.name));
    let write = |file: FileInfo| VolumeFile {
        name: file.name,
        kind: file.kind,
        size: file.size_bytes,
        modified: rfc3339_ms(file.modified),
    };
    ok(json!(VolumeFiles {
        source: source.written(),
        time: rfc3339_ms(source.time()),
        kind: listing.kind,
        files: listing.files.into_iter().map(write).collect(),
        is_truncated: listing.is_truncated,
    }))
}

pub async fn read(call: Call, volume: &str) -> Outcome {
    let view = call.view().await?;
    let source = Source::choose(&call, &view, volume).await?;
    let path = clean_path(call.query.text("path"));
    let kind = source.list(&call, volume, &path).await?.kind;
    let content_type = match kind {
        FileKind::File => "application/octet-stream",
        FileKind::Directory => "application/x-tar",
        FileKind::Symlink | FileKind::Other => {
            return Err(ApiError::bad(format!("{path} is a link or a special file; copy its directory")));
        }
    };
    Ok(([(CONTENT_TYPE, content_type)], Body::from_stream(source.read(&call, &path, kind).await?)).into_response())
}
