//! `/backup-targets` and `/backups`, beyond the Engine API: where scheduled backups go, how they are doing, and running
//! one now.

use crate::handlers::services::decide_and_submit;
use crate::json::{merge_backup_target, write_backup, write_backup_target};
use crate::peer::fan_out::within;
use crate::peer::volumes::{run_backup, snapshots};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, empty, ok};
use api_types::backups::{Requested, Transfer};
use api_types::backups::{StackBackup, Unprotected};
use axum::http::StatusCode;
use serde_json::json;
use std::time::Duration;
use swarm_core::NodeId;
use swarm_core::backup::{Location, Operation, Reply, Subject, coverage, default_target, find_target, subjects};
use swarm_core::control::backup as control;
use swarm_core::model::{BackupTarget, Duty, TargetAccess};
use swarm_core::store::View;

const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);

pub async fn list(call: Call) -> Outcome {
    let mut targets: Vec<_> = call.view().await?.backup_targets().cloned().collect();
    targets.sort_by(|one, other| one.name.cmp(&other.name));
    ok(targets.iter().map(|target| write_backup_target(target)).collect::<Vec<_>>())
}

/// The target is tried from this manager before it is stored.
pub async fn create(mut call: Call, name: &str) -> Outcome {
    let target = merge_backup_target(call.object().await?, BackupTarget::new(name, TargetAccess::default()))?;
    control::create_target(&call.view().await?, target.clone(), call.ports.cluster.now())?;
    run_backup(&call.ports, None, Operation::Connect(target.access.clone())).await?;
    decide_and_submit(&call, |view, now| Ok(control::create_target(view, target.clone(), now)?)).await?;
    empty(StatusCode::CREATED)
}

/// Changes the fields that the body has.
pub async fn update(mut call: Call, name: &str) -> Outcome {
    let (body, view) = (call.object().await?, call.view().await?);
    let old = find_target(&view, name)?;
    let target = merge_backup_target(body, (**old).clone())?;
    control::update_target(&view, target.clone(), call.ports.cluster.now())?;
    if target.access.address != old.access.address {
        run_backup(&call.ports, None, Operation::Connect(target.access.clone())).await?;
    } else if target.access != old.access {
        // An earlier passphrase must not vouch for a wrong one.
        let alone = TargetAccess { earlier_passphrases: Vec::new(), ..target.access.clone() };
        snapshots(&call.ports, Location::of_volume(&alone, "")).await?;
    }
    decide_and_submit(&call, |view, now| Ok(control::update_target(view, target.clone(), now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn remove(call: Call, name: &str) -> Outcome {
    decide_and_submit(&call, |view, now| Ok(control::remove_target(view, name, now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}

/// `GET /backups`. With `progress=1`, nodes are asked how far the requested backups and verifications are.
pub async fn status(call: Call) -> Outcome {
    let (view, now) = (call.view().await?, call.ports.cluster.now());
    let mut listed = Vec::new();
    for subject in sorted(&view) {
        let mut written = write_backup(&view, &subject, now);
        let record = subject.record(&view).filter(|_| call.query.flag("progress"));
        if record.is_some_and(|it| [&it.backup, &it.verification].iter().any(|it| it.requested > it.served)) {
            let node =
                view.volume_by_name(&subject.volume).map(|record| record.node).or(call.ports.cluster.status().leader);
            written.progress = progress(&call, node, &subject.volume).await;
        }
        listed.push(written);
    }
    ok(json!(listed))
}

/// `GET /backups/missing`.
pub async fn missing(call: Call) -> Outcome {
    let found = coverage::unprotected(&call.view().await?, |_| true);
    let shown = found.into_iter().map(|data| Unprotected {
        stack: data.stack,
        service: data.service,
        name: data.name,
        is_host_directory: data.is_host_directory,
    });
    ok(json!(shown.collect::<Vec<_>>()))
}

/// The cluster's come first.
pub(crate) fn sorted(view: &View) -> Vec<Subject<'_>> {
    let mut all: Vec<Subject<'_>> = subjects(view).into_values().collect();
    all.sort_by(|one, other| (&one.volume, &one.target.name).cmp(&(&other.volume, &other.target.name)));
    all
}

/// `None` if the node does not respond, or is not at work on the volume.
pub(crate) async fn progress(call: &Call, node: Option<NodeId>, volume: &str) -> Option<Transfer> {
    match within(PROGRESS_TIMEOUT, run_backup(&call.ports, node, Operation::Progress(volume.to_owned()))).await {
        Ok(Reply::Progress(Some(it))) => {
            Some(Transfer { phase: it.phase.to_string(), done_bytes: it.done_bytes, total_bytes: it.total_bytes })
        }
        _ => None,
    }
}

/// `POST /backup-targets/{name}/run`: backs up the cluster and every volume that goes to the target.
pub async fn run_all(call: Call, name: &str) -> Outcome {
    find_target(&call.view().await?, name)?;
    request(&call, Duty::Backup, |view| Ok(sorted(view).into_iter().filter(|it| it.target.name == name).collect()))
        .await
}

/// `POST /cluster-volumes/{name}/backup` and `/verify`.
pub async fn run_volume(call: Call, name: &str, duty: Duty) -> Outcome {
    let key = if duty == Duty::Backup { "x-backup" } else { "x-backup and either a known database or verify" };
    let none = format!("no service has used a volume {name} with {key}; see \"swarm backup ls\"");
    request(&call, duty, |view| select(view, duty, |it| it.volume == name).ok_or_else(|| ApiError::not_found(&none)))
        .await
}

/// `GET /stacks/{name}/backup`. The stack need not exist, and its token cannot list the targets.
pub async fn of_stack(call: Call, name: &str) -> Outcome {
    if !call.scope.has(Some(name)) {
        return Err(call.scope.outside(&format!("stack {name}")).into());
    }
    let view = call.unscoped.cluster.read().await?;
    let data_from = swarm_core::control::data_origin(&view, name).map(|origin| origin.stack);
    ok(json!(StackBackup { has_default_target: default_target(&view).is_some(), data_from }))
}

/// `POST /stacks/{name}/backup`.
pub async fn run_stack(call: Call, name: &str) -> Outcome {
    let is_own = |it: &Subject<'_>| it.unit() == Some(name);
    let none = format!("no service of a stack {name} has used a volume with x-backup; see \"swarm backup ls\"");
    if crate::handlers::dry_run::is_wanted(&call) {
        let view = call.view().await?;
        let chosen = select(&view, Duty::Backup, is_own).ok_or_else(|| ApiError::not_found(&none))?;
        control::request(&view, &chosen, Duty::Backup, call.ports.cluster.now())?;
        return ok(json!(chosen.iter().map(|subject| requested(&view, subject, Duty::Backup)).collect::<Vec<_>>()));
    }
    request(&call, Duty::Backup, |view| select(view, Duty::Backup, is_own).ok_or_else(|| ApiError::not_found(&none)))
        .await
}

/// `None` if no subject is meant. A backup includes the cluster's if that is out of date, since a restore of everything
/// needs both.
fn select(view: &View, duty: Duty, is_meant: impl Fn(&Subject<'_>) -> bool) -> Option<Vec<Subject<'_>>> {
    let (mut own, others): (Vec<_>, Vec<_>) = sorted(view).into_iter().partition(is_meant);
    own.retain(|subject| subject.calendar(duty).is_some());
    let targets: Vec<_> = own.iter().filter(|_| duty == Duty::Backup).map(|it| it.target.id).collect();
    let is_behind = |it: &Subject<'_>| it.owner.is_none() && (it.record(view).is_none() || it.is_outdated(view));
    own.extend(others.into_iter().filter(|it| targets.contains(&it.target.id) && is_behind(it)));
    Some(own).filter(|own| !own.is_empty())
}

fn requested(view: &View, subject: &Subject<'_>, duty: Duty) -> Requested {
    let request = subject.record(view).map_or(0, |record| record.attempts(duty).requested) + 1;
    Requested { target: subject.target.name.clone(), volume: subject.volume.clone(), request }
}

/// Responds with the repositories, each with the number that its `Served` reaches when the attempt has ended.
async fn request(call: &Call, duty: Duty, choose: impl Fn(&View) -> Result<Vec<Subject<'_>>, ApiError>) -> Outcome {
    let response = std::sync::Mutex::new(Vec::new());
    decide_and_submit(call, |view, now| {
        let chosen = choose(view)?;
        let write = |subject| json!(requested(view, subject, duty));
        *response.lock().unwrap_or_else(std::sync::PoisonError::into_inner) = chosen.iter().map(write).collect();
        Ok(control::request(view, &chosen, duty, now)?)
    })
    .await?;
    ok(response.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner))
}
