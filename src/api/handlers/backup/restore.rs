//! Listing snapshots, and restoring volumes, cluster images and the cluster's state from them.

use crate::backend::SwarmState;
use crate::executors::{backups, images, unfenced};
use crate::handlers::services::decide_and_submit;
use crate::json::{merge_target_access, parse_moment_ns, rfc3339_ms, write_snapshot};
use crate::peer::volumes::{catalog, catalog_of_manifests, history, snapshots};
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, ok};
use api_types::backups::StackSnapshot;
use api_types::volumes::StartedRestore;
use api_types::warnings::Warnings;
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse as _;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use swarm_core::backup::choice::{Choice, Wanted};
use swarm_core::backup::log::replay;
use swarm_core::backup::manifest::Manifest;
use swarm_core::backup::restore::plan::{self, dump_remedy};
use swarm_core::backup::restore::{self, advance};
use swarm_core::backup::snapshot::{STATE_FILE, Snapshot};
use swarm_core::backup::writer::{self, Ambiguous, Whose};
use swarm_core::backup::{Location, find_target, recovery, subjects};
use swarm_core::control::backup::start_restore;
use swarm_core::image::replication::Replication;
use swarm_core::model::{BackupTarget, PlatformImage, RestoreSource, TargetAccess};
use swarm_core::store::View;
use swarm_core::trash::Entry;
use swarm_core::volume_move::plan::kept_name;
use swarm_core::warning::WarningCode;
use swarm_core::{NodeId, WallTime, copies, image, spec};

fn conflict(message: String) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, message)
}

pub(super) fn moment(call: &Call) -> Result<Option<WallTime>, ApiError> {
    Ok(parse_moment_ns("at", call.query.text("at"), call.ports.cluster.now())?.map(|ns| WallTime(ns / 1_000_000)))
}

/// The target that the request names, else the one that the volume is backed up to, else the only one.
pub(super) fn target_of<'a>(call: &Call, view: &'a View, volume: &str) -> Result<&'a BackupTarget, ApiError> {
    spec::volume_name(volume)?;
    let own: Vec<_> = subjects(view).into_values().filter(|it| it.volume == volume).map(|it| it.target).collect();
    let all: Vec<_> = view.backup_targets().map(|target| &**target).collect();
    match (call.query.text("target"), &own[..], &all[..]) {
        ("", [only], _) | ("", [], [only]) => Ok(only),
        ("", _, []) => Err(ApiError::not_found("the cluster has no backup target; see \"swarm backup target create\"")),
        ("", ..) => Err(ApiError::bad("the cluster has several backup targets; choose one with --target")),
        (name, ..) => Ok(find_target(view, name)?),
    }
}

pub(super) fn location(target: &BackupTarget, volume: &str) -> Location {
    Location::of_volume(&target.access, volume)
}

/// `GET /cluster-volumes/{name}/snapshots`, oldest first.
pub async fn list_of_volume(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let found = history(&call.ports, location(target_of(&call, &view, name)?, name)).await?;
    if found.is_empty() && subjects(&view).values().all(|subject| subject.volume != name) {
        return Err(ApiError::not_found(format!("volume {name} has no snapshots and no x-backup")));
    }
    ok(json!(found.iter().map(write_snapshot).collect::<Vec<_>>()))
}

/// `GET /backup-targets/{name}/snapshots`: those of the cluster's state.
pub async fn list_of_cluster(call: Call, name: &str) -> Outcome {
    let found = snapshots(&call.ports, location(find_target(&call.view().await?, name)?, "")).await?;
    ok(json!(found.iter().filter(|one| one.is_data()).map(write_snapshot).collect::<Vec<_>>()))
}

/// `GET /stacks/{name}/snapshots`: its complete backups on all targets, oldest first. With `checkpoints=1`, also those.
pub async fn list_of_stack(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let cluster = view.cluster().ok_or_else(|| ApiError::unavailable("the cluster is being created"))?;
    let (own, subjects, mut all) = (Whose::of(cluster, ""), subjects(&view), Vec::new());
    let of_stack = || subjects.values().filter(|it| it.unit() == Some(name));
    // A stack that was removed may have its backups on any target.
    let is_used = |id| of_stack().next().is_none() || of_stack().any(|it| it.target.id == id);
    // Checkpoints are needed most when a target does not respond.
    if call.query.text("checkpoints") == "only" {
        return ok(json!(super::checkpoints::list(&call, &view, name).await));
    }
    for target in view.backup_targets().filter(|target| is_used(target.id)).cloned().collect::<Vec<_>>() {
        let manifests = Manifest::all(&history(&call.ports, Location::of_manifests(&target.access, name)).await?);
        let listed = catalog_of_manifests(&call.ports, &view, &target.access, &manifests).await;
        let failed = |error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error);
        for manifest in &manifests {
            let (header, missing) = (&manifest.header, listed.missing(&target.access, manifest));
            let oldest = manifest.volumes.values().min_by_key(|one| one.order()).unwrap_or(header);
            all.push(StackSnapshot {
                id: header.id.clone(),
                time: rfc3339_ms(header.time),
                oldest_time: rfc3339_ms(oldest.time),
                oldest_revision: oldest.revision().unwrap_or(0),
                size: header.size_bytes,
                revision: header.revision().unwrap_or(0),
                target: target.name.clone(),
                cluster: header.writer().map(|writer| writer.to_string()).unwrap_or_default(),
                is_own: own.admits(header),
                volumes: manifest.volumes.keys().cloned().collect(),
                missing: missing.map_err(failed)?,
                log_until: replay::reach(&view, &target, manifest, &listed).map_err(failed)?.map(rfc3339_ms),
                ..StackSnapshot::default()
            });
        }
    }
    if call.query.flag("checkpoints") {
        all.extend(super::checkpoints::list(&call, &view, name).await);
    }
    if all.is_empty() && of_stack().next().is_none() {
        return Err(ApiError::not_found(format!("stack {name} has no backups and no x-backup")));
    }
    all.sort_by(|one, other| one.time.cmp(&other.time));
    ok(json!(all))
}

/// The snapshot whose ID starts with `id`, whichever cluster wrote it.
pub(super) async fn by_id(call: &Call, target: &BackupTarget, volume: &str, id: &str) -> Result<Choice, ApiError> {
    let mut found = history(&call.ports, location(target, volume)).await?;
    found.retain(|snapshot| snapshot.id.starts_with(id));
    match &found[..] {
        [only] => Ok(Choice { snapshots: [(volume.to_owned(), only.clone())].into(), ..Choice::default() }),
        _ => Err(ApiError::not_found(format!(
            "{} snapshots of volume {volume} have an ID that starts with {id}",
            found.len()
        ))),
    }
}

/// Snapshots of all the volumes, from the last complete backup up to the request's `at`.
async fn choose(call: &Call, view: &View, target: &BackupTarget, names: &[String]) -> Result<Choice, ApiError> {
    let cluster = view.cluster().ok_or_else(|| ApiError::unavailable("the cluster is being created"))?;
    let (whose, frozen) =
        (Whose::of(cluster, call.query.text("fromCluster")), recovery::frozen_together(view, target.id));
    let wanted = Wanted {
        access: &target.access,
        volumes: names.iter().cloned().collect(),
        frozen,
        whose: &whose,
        at: moment(call)?,
    };
    super::log::archive_up_to(call, wanted.at, |subject| names.contains(&subject.volume)).await?;
    let listed = catalog(&call.ports, |listed| wanted.repositories(listed)).await;
    let failed = |error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error);
    let mut choice = wanted.choose(&listed).map_err(failed)?;
    replay::extend(view, &wanted, &listed, &mut choice).map_err(failed)?;
    choice.missing.pop_first().map_or(Ok(choice), |(_, why)| Err(ApiError::not_found(why)))
}

fn no_snapshot(address: &str, what: &str, found: &[Snapshot], hint: Option<String>) -> ApiError {
    let oldest = found.iter().find(|one| one.is_data()).map(|one| rfc3339_ms(one.time));
    let detail = oldest.map(|time| format!(" up to that time; the oldest is of {time}"));
    let detail = detail.or(hint.map(|hint| format!(" from this cluster; {hint}"))).unwrap_or_default();
    ApiError::not_found(format!("{address} has no snapshot of {what}{detail}"))
}

/// `POST /cluster-volumes/restore`: starts to restore the volumes `name`, or one of them under the name `as`.
pub async fn volumes(call: Call) -> Outcome {
    let (view, mut names, renamed) = (call.view().await?, call.query.all("name"), call.query.text("as"));
    names.sort();
    names.dedup();
    if names.is_empty() || names.len() > 1 && !(renamed.is_empty() && call.query.text("snapshot").is_empty()) {
        return Err(ApiError::bad("name one volume, or several without --as and --snapshot"));
    }
    let mut by_target: BTreeMap<&str, (&BackupTarget, Vec<String>)> = BTreeMap::new();
    for volume in &names {
        let (target, name) = (target_of(&call, &view, volume)?, if renamed.is_empty() { volume } else { renamed });
        spec::volume_name(name)?;
        if name != volume {
            check_unused_name(&view, name)?;
        }
        by_target.entry(&target.name).or_insert((target, Vec::new())).1.push(volume.clone());
    }
    let (mut chosen, mut warnings) = (Vec::new(), Vec::new());
    for (target, volumes) in by_target.into_values() {
        let choice = match call.query.text("snapshot") {
            "" => choose(&call, &view, target, &volumes).await?,
            id => by_id(&call, target, &names[0], id).await?,
        };
        warnings.extend(choice.warnings);
        for (volume, snapshot) in choice.snapshots {
            let name = if renamed.is_empty() { &volume } else { renamed };
            if snapshot.is_dump() && name == volume {
                return Err(conflict(dump_remedy(&volume)));
            }
            chosen.push(Chosen::new(name, target, &volume, snapshot));
        }
        for set in recovery::frozen_together(&view, target.id).iter().filter(|_| renamed.is_empty()) {
            let (named, left): (Vec<_>, Vec<_>) = set.iter().partition(|name| volumes.contains(name));
            warnings.extend(named.first().zip(left.first()).map(|(named, left)| {
                format!("volume {named} is backed up together with {left}, which is not restored and may not fit it")
            }));
        }
    }
    let node = Some(call.query.text("node")).filter(|node| !node.is_empty());
    let node = node.map(|node| lookup::node(&view, node).map(|node| node.id)).transpose()?;
    respond(&call, &chosen, node, warnings).await
}

/// For the name that a volume is restored under.
pub fn check_unused_name(view: &View, name: &str) -> Result<(), ApiError> {
    let is_recorded = view.volume_by_name(name).is_some_and(|record| !copies::is_removed(view, record));
    if is_recorded || copies::with_data(view, name).next().is_some() {
        return Err(conflict(format!("volume {name} exists already; choose another name for --as")));
    }
    Ok(())
}

/// Starts the restore, and responds with what it restores.
pub async fn respond(call: &Call, chosen: &[Chosen], node: Option<NodeId>, mut warnings: Vec<String>) -> Outcome {
    let mut started = start(call, chosen, node, &mut warnings).await?;
    if let Some(first) = started.first_mut().filter(|_| !warnings.is_empty()) {
        first.warnings = Warnings::all(WarningCode::Restore, warnings);
    }
    ok(json!(started))
}

/// The data for the volume `name`.
pub struct Chosen {
    name: String,
    /// It is the volume's own earlier data.
    is_in_place: bool,
    source: RestoreSource,
    snapshot: Snapshot,
}

impl Chosen {
    fn new(name: &str, target: &BackupTarget, volume: &str, snapshot: Snapshot) -> Self {
        let source = RestoreSource {
            target: target.name.clone(),
            volume: snapshot.repository(volume).to_owned(),
            snapshot: snapshot.id.clone(),
            replay_until: snapshot.replay_until(),
            ..RestoreSource::default()
        };
        Self { name: name.to_owned(), is_in_place: name == volume, source, snapshot }
    }

    pub fn of_trash(name: &str, entry: &Entry) -> Self {
        let source = RestoreSource {
            volume: entry.volume.clone(),
            snapshot: entry.id.clone(),
            is_in_trash: true,
            ..RestoreSource::default()
        };
        let size_bytes = entry.size_bytes.unwrap_or(0);
        let snapshot = Snapshot { id: entry.id.clone(), time: entry.time, size_bytes, tags: Vec::new() };
        Self { name: name.to_owned(), is_in_place: name == entry.volume, source, snapshot }
    }
}

/// Returns what is being restored.
async fn start(
    call: &Call,
    chosen: &[Chosen],
    node: Option<NodeId>,
    warnings: &mut Vec<String>,
) -> Result<Vec<StartedRestore>, ApiError> {
    let (view, started) = (call.view().await?, call.ports.cluster.now());
    let names: Vec<String> = chosen.iter().map(|one| one.name.clone()).collect();
    let to = node.or_else(|| recovery::destination(&view, &names)).or(call.ports.cluster.status().node);
    let to = to.ok_or_else(|| ApiError::unavailable("this node has left the swarm"))?;
    let volumes: Vec<_> = chosen.iter().map(|one| (one.name.clone(), one.source.clone())).collect();
    let in_place = chosen.iter().filter(|one| one.is_in_place);
    let in_place: plan::Chosen =
        in_place.map(|one| (one.name.clone(), (one.source.target.clone(), one.snapshot.clone()))).collect();
    let is_from_trash = chosen.iter().any(|one| one.source.is_in_trash);
    let has_chosen = is_from_trash || ["at", "snapshot"].iter().any(|key| !call.query.text(key).is_empty());
    warnings.extend(recovery::check_standbys(&view, &in_place, has_chosen)?);
    let outcome = Mutex::new((None, Vec::new()));
    let decide = |view: &View, _| {
        let plan::Reruns { run, warnings } = plan::with_reruns(view, &in_place, to, started)?;
        *outcome.lock().unwrap_or_else(PoisonError::into_inner) = (run.as_ref().map(|run| run.id), warnings);
        let Some(mut run) = run else { return Ok(start_restore(view, &volumes, to, started)?) };
        for volume in run.stacks.iter_mut().flat_map(|stack| &mut stack.volumes) {
            volume.source.is_in_trash = is_from_trash;
        }
        let start = advance::begin(view, &mut run, started)?;
        Ok(restore::store(view, run, start))
    };
    if is_from_trash && crate::handlers::dry_run::is_wanted(call) {
        decide(&view, started)?;
    } else {
        decide_and_submit(call, decide).await?;
    }
    let (run_id, missed) = outcome.into_inner().unwrap_or_else(PoisonError::into_inner);
    warnings.extend(missed);
    let write = |one: &Chosen| {
        let has_copy = view
            .copies(&one.name)
            .any(|(node, copy)| node == to && copy.content != swarm_core::model::CopyContent::Removed);
        let holder = view.volume_by_name(&one.name).map(|record| record.node).filter(|node| *node != to);
        StartedRestore {
            name: one.name.clone(),
            restore: run_id,
            node_id: to.to_string(),
            node: view.node_name(to),
            snapshot: write_snapshot(&one.snapshot),
            is_from_trash,
            is_replayed: one.source.replay_until.is_some(),
            kept_as: has_copy.then(|| kept_name(&one.name, started)),
            kept_on: holder.filter(|node| !view.is_node_lost(*node)).map(|node| view.node_name(node)),
            warnings: Warnings::default(),
        }
    };
    Ok(chosen.iter().map(write).collect())
}

/// `POST /backup-targets/{name}/restore`: brings back the cluster images that no node holds, and starts to restore the
/// volumes that are lost. What cannot be restored is listed, and does not hold up the rest.
pub async fn everything(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let target = find_target(&view, name)?;
    if let Some(node) = copies::awaited(&view) {
        let node = view.node_name(node);
        return Err(ApiError::unavailable(format!("waiting until {node} has reported its volumes or is down")));
    }
    let (mut loaded, mut started, mut errors) = (Vec::new(), Vec::new(), Vec::new());
    let lost = recovery::lost_images(&view);
    let stored = if lost.is_empty() { Vec::new() } else { snapshots(&call.ports, location(target, "")).await? };
    for (name, image) in lost {
        match load_image(&call, target, &stored, &name, &image).await {
            Ok(()) => loaded.push(name),
            Err(error) => errors.push(format!("cluster image {name} was not restored: {}", error.message)),
        }
    }
    let (groups, mut warnings) = (recovery::lost_volumes(&view, target.id), Vec::new());
    for names in &groups {
        let restore = async {
            let (mut chosen, choice) = (Vec::new(), choose(&call, &view, target, names).await?);
            warnings.extend(choice.warnings);
            for (name, snapshot) in choice.snapshots {
                if snapshot.is_dump() {
                    return Err(conflict(dump_remedy(&name)));
                }
                chosen.push(Chosen::new(&name, target, &name, snapshot));
            }
            start(&call, &chosen, None, &mut warnings).await
        };
        match restore.await {
            Ok(volumes) => started.extend(volumes),
            Err(error) => errors.push(error.message),
        }
    }
    let left = view.volumes().filter(|it| copies::is_needed(&view, it) && recovery::is_lost(&view, it));
    let left = left.filter(|record| !copies::is_unwritten(&view, record));
    let left = left.map(|record| &record.name).filter(|name| !groups.iter().any(|group| group.contains(name)));
    let warning = |volume: &String| {
        format!(
            "volume {volume} is lost and is not backed up to {name}; \"swarm volume release {volume}\" starts its tasks without its data"
        )
    };
    warnings.extend(left.map(warning));
    let response = json!({ "Images": loaded, "Volumes": started, "Errors": errors });
    ok(Warnings::all(WarningCode::Restore, warnings).put_into(response))
}

/// Makes this manager a holder of the image, and copies it on from there.
async fn load_image(
    call: &Call,
    target: &BackupTarget,
    stored: &[Snapshot],
    name: &str,
    image: &PlatformImage,
) -> Result<(), ApiError> {
    let snapshot = stored.iter().find(|one| one.image() == Some(&image.id));
    let snapshot = snapshot.ok_or_else(|| ApiError::not_found("it is not in the backup; upload it again"))?;
    backups::load_image(&call.ports, location(target, ""), &snapshot.id, name, &image.id).await?;
    let own = call.ports.cluster.status().node;
    decide_and_submit(call, |view, now| {
        Ok(own.map(|own| image::add_holder(view, name, &image.id, own, now)).unwrap_or_default())
    })
    .await?;
    // One copy is enough to go on with, and the leader adds what is missing.
    drop(unfenced::run(Replication::new(name, &image.id), &call.unscoped, images::replicate).await);
    Ok(())
}

/// `POST /swarm/backup/fetch`: downloads the cluster's state from the target that the body describes, on a host that is
/// in no cluster. The response is a backup file, encrypted with the target's passphrase.
pub async fn fetch_state(mut call: Call) -> Outcome {
    if call.ports.cluster.status().state != SwarmState::Inactive {
        return Err(ApiError::unavailable(
            "This node is already part of a swarm. Restore on a host that is not in a swarm; to finish a restore, run \
             \"swarm backup restore\".",
        ));
    }
    let mut body = call.object().await?;
    let location = Location::of_volume(&merge_target_access(&mut body, TargetAccess::default())?, "");
    body.finish()?;
    spec::target_access(&location.access)?;
    let (address, name) = (&location.access.address, call.query.text("fromCluster"));
    let (mut all, named) = (snapshots(&call.ports, location.clone()).await?, Whose::Named(name.to_owned()));
    if let Some(place) = Some(call.query.text("earlierPassphrases")).filter(|place| !place.is_empty()) {
        let place = place.parse().map_err(|_| ApiError::bad("earlierPassphrases: must be a number"))?;
        let list = all.iter().rev().filter(|one| one.has_passphrases()).nth(place);
        let list =
            list.ok_or_else(|| ApiError::not_found(format!("{address} has no further list of earlier passphrases")))?;
        let file = call.ports.local.backups()?.read_file(location, list.id.clone(), STATE_FILE).await?;
        return Ok(([(CONTENT_TYPE, "application/octet-stream")], Body::from_stream(file)).into_response());
    }
    let hint = named.hint(&all, None);
    all.retain(|one| named.admits(one) && one.id.starts_with(call.query.text("snapshot")));
    let snapshot = writer::state(&all, name, moment(&call)?).map_err(|Ambiguous(clusters)| {
        let listed = clusters.iter().map(|(name, time)| format!("{name} (last backup {})", rfc3339_ms(*time)));
        let listed = listed.collect::<Vec<_>>().join(", ");
        conflict(format!("{address} has the backups of several clusters; choose one with --from-cluster: {listed}"))
    })?;
    let snapshot = snapshot.ok_or_else(|| no_snapshot(address, "the cluster", &all, hint))?;
    let file = call.ports.local.backups()?.read_file(location, snapshot.id.clone(), STATE_FILE).await?;
    let headers = [
        (CONTENT_TYPE.as_str(), "application/octet-stream"),
        ("swarm-backup-target", snapshot.target().unwrap_or_default()),
    ];
    Ok((headers, Body::from_stream(file)).into_response())
}
