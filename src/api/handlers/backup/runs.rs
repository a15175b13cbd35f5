//! `/restores`: planning, starting, following and cancelling the restore of stacks. The leader carries it out.

use super::checkpoints;
use super::targets::progress;
use crate::backend::{Failure, SubmitError};
use crate::handlers::services::submit_or_dry_run;
use crate::json::{parse_moment_ns, rfc3339_ms};
use crate::peer::volumes::{catalog, volumes_of};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use api_types::backups::{Restore, RestoreRequest, RestoreState, RestoredImage, RestoredStack, RestoredVolume};
use api_types::warnings::Warnings;
use axum::http::StatusCode;
use serde_json::json;
use swarm_core::backup::checkpoint;
use swarm_core::backup::choice::Catalog;
use swarm_core::backup::restore::{self, advance, copy, members, plan, rename};
use swarm_core::model::{Outbound, RestoreOrder, RestoreRun, RestoreScope, RestoreStep, StackRestore, VolumeRestore};
use swarm_core::store::{Conflict, Txn, View};
use swarm_core::warning::WarningCode;
use swarm_core::{WallTime, copies};

/// Other writers of the cluster's record may get in between.
const WRITE_ATTEMPTS: usize = 8;

async fn read_order(call: &mut Call, is_plan: bool) -> Result<(RestoreOrder, Outbound), ApiError> {
    let request = serde_json::from_value(call.value().await?).map_err(|error| ApiError::bad(error.to_string()))?;
    let RestoreRequest {
        scope,
        stack,
        copy,
        rename,
        allow_outbound,
        target,
        at,
        from_cluster: from,
        mut checkpoint,
        last_checkpoint,
    } = request;
    match scope {
        RestoreScope::Volumes => return Err(ApiError::bad("Scope: must be stack, lost or cluster")),
        RestoreScope::Stack if stack.is_empty() => return Err(ApiError::bad("Stack: is required for the scope stack")),
        _ if scope.is_recovery() && !(stack.is_empty() && copy.is_empty()) => {
            return Err(ApiError::bad("Stack and As: are only for the scope stack"));
        }
        _ if allow_outbound && copy.is_empty() => {
            return Err(ApiError::bad("AllowOutbound: is only for a copy; set As"));
        }
        _ => {}
    }
    let has_source =
        checkpoint.is_some() || last_checkpoint || !(target.is_empty() && at.is_empty() && from.is_empty());
    if rename && (copy.is_empty() || has_source || allow_outbound) {
        return Err(ApiError::bad("Rename: needs Stack and As, and takes no other field"));
    }
    if checkpoint.is_some() || last_checkpoint {
        if scope != RestoreScope::Stack || !(target.is_empty() && at.is_empty() && from.is_empty()) {
            return Err(ApiError::bad("Checkpoint: is only for the scope stack, without Target, At and FromCluster"));
        }
        if last_checkpoint && (!is_plan || checkpoint.is_some()) {
            return Err(ApiError::bad("LastCheckpoint: is only for a plan, without Checkpoint"));
        }
        if last_checkpoint {
            checkpoint = Some(checkpoint::last(&call.view().await?, &stack)?);
        }
    }
    if from.len() > 64 || !from.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'@') {
        return Err(ApiError::bad("FromCluster: must be a cluster's ID, as \"swarm stack snapshots\" shows it"));
    }
    let at = parse_moment_ns("At", &at, call.ports.cluster.now())?.map(|ns| WallTime(ns / 1_000_000));
    Ok((
        RestoreOrder { scope, stack, copy, target, at, from, checkpoint, is_rename: rename, ..RestoreOrder::default() },
        Outbound::allowed_if(allow_outbound),
    ))
}

async fn list_repositories(call: &Call, order: &RestoreOrder) -> Result<Catalog, ApiError> {
    let is_for_all_stacks = order.stack.is_empty();
    super::log::archive_up_to(call, order.at, |subject| is_for_all_stacks || subject.unit() == Some(&order.stack))
        .await?;
    let view = call.view().await?;
    Ok(catalog(&call.ports, |listed| plan::repositories(&view, order, listed)).await)
}

/// The run, and the transactions that start it.
fn decide(
    call: &Call,
    view: &View,
    order: &RestoreOrder,
    listed: &Catalog,
    outbound: Outbound,
) -> Result<(RestoreRun, Vec<Txn>), ApiError> {
    let now = call.ports.cluster.now();
    let mut run = restore::new_run(view, order.clone(), now)?;
    let mut txns = Vec::new();
    if order.is_rename {
        rename::plan(view, &mut run)?;
        // The leader starts its moves once the services have stopped.
        let start = restore::store(view, run.clone(), Txn { wall: now, ..Txn::default() });
        return Ok((run, vec![start]));
    } else if order.scope.is_recovery() {
        // It may have to wait for nodes, so the leader plans it.
        plan::check(view, order)?;
    } else if order.copy.is_empty() {
        plan::plan(view, &mut run, listed)?;
        for undone in run.stacks.iter_mut().filter(|stack| stack.checkpoint.is_some()) {
            undone.caller = call.audit.caller();
        }
    } else {
        txns = copy::plan(view, &mut run, listed, outbound, &mut || call.ports.cluster.random())?;
    }
    let mut last = txns.pop().unwrap_or(Txn { wall: now, ..Txn::default() });
    last.append(advance::begin(view, &mut run, now)?);
    txns.push(restore::store(view, run.clone(), last));
    Ok((run, txns))
}

/// The checks of a planned run that need the nodes.
async fn admit(call: &Call, view: &View, run: &RestoreRun) -> Result<(), ApiError> {
    // The store does not know these containers, and they would go on writing to the old volume.
    for volume in run.stacks.iter().flat_map(|stack| &stack.volumes).filter(|_| run.order.is_rename) {
        let name = &volume.source.volume;
        let inventory = volumes_of(&call.ports, volume.node)?.inventory(Some(name), false).await?;
        if let Some(user) = inventory.copies.get(name).and_then(|copy| copy.standalone_users.first()) {
            let stack = &run.order.stack;
            return Err(Failure::Conflict(format!(
                "cannot rename {stack}: container {user} uses its volume {name}; remove it first"
            ))
            .into());
        }
    }
    checkpoints::admit(call, view, run).await
}

/// `POST /restores/plan`: what a restore would do.
pub async fn preview(mut call: Call) -> Outcome {
    let (order, outbound) = read_order(&mut call, true).await?;
    let (listed, view) = (list_repositories(&call, &order).await?, call.view().await?);
    // The same command then goes on following an undo that it has started before.
    if let Some(run) = restore::under_way(&view, &order).filter(|run| run.order.checkpoint.is_some()) {
        return ok(json!(write(&view, run, call.ports.cluster.now())));
    }
    let (mut run, _) = decide(&call, &view, &order, &listed, outbound)?;
    admit(&call, &view, &run).await?;
    if !run.is_planned {
        if let Some(node) = copies::awaited(&view).map(|node| view.node_name(node)) {
            return Err(ApiError::unavailable(format!("waiting until {node} has reported its volumes or is down")));
        }
        plan::plan(&view, &mut run, &listed)?;
    }
    ok(json!(write(&view, &run, call.ports.cluster.now())))
}

/// `POST /restores`. If the same restore is under way, the response is that one.
pub async fn start(mut call: Call) -> Outcome {
    let (order, outbound) = read_order(&mut call, false).await?;
    let listed = if order.scope.is_recovery() { Catalog::default() } else { list_repositories(&call, &order).await? };
    'attempts: for _ in 0..WRITE_ATTEMPTS {
        let view = call.view().await?;
        let (run, txns) = match restore::under_way(&view, &order) {
            Some(run) => (run.clone(), Vec::new()),
            None => {
                let (run, txns) = decide(&call, &view, &order, &listed, outbound)?;
                admit(&call, &view, &run).await?;
                (run, txns)
            }
        };
        for txn in txns {
            match call.try_submit(txn).await {
                Err(SubmitError::Conflict(Conflict::OutOfSequence { .. })) => continue 'attempts,
                result => result?,
            }
        }
        return ok(json!(write(&call.view().await?, &run, call.ports.cluster.now())));
    }
    Err(ApiError::unavailable("the cluster keeps changing; try again"))
}

/// `GET /restores`, oldest first.
pub async fn list(call: Call) -> Outcome {
    let (view, now) = (call.view().await?, call.ports.cluster.now());
    ok(json!(view.restores().iter().map(|run| write(&view, run, now)).collect::<Vec<_>>()))
}

fn parse_id(id: &str) -> Result<u64, ApiError> {
    id.parse()
        .map_err(|_| ApiError::bad(format!("{id:?} is not the number of a restore; see \"swarm backup restores\"")))
}

/// `GET /restores/{id}`. The nodes are asked how far their downloads are.
pub async fn inspect(call: Call, id: &str) -> Outcome {
    let view = call.view().await?;
    let run = restore::find(&view, parse_id(id)?)?;
    let mut written = write(&view, run, call.ports.cluster.now());
    let stacks = run.stacks.iter().zip(&mut written.stacks).filter(|(it, _)| it.step == RestoreStep::Downloading);
    let volumes = stacks.flat_map(|(stack, written)| stack.volumes.iter().zip(&mut written.volumes));
    let ask = async |volume: &VolumeRestore, written: &mut RestoredVolume| {
        written.downloaded = progress(&call, Some(volume.node), &volume.name).await.map_or(0, |it| it.done_bytes);
    };
    let mut requests = Vec::new();
    for (volume, written) in volumes {
        requests.extend((!volume.is_downloaded).then(|| ask(volume, written)));
    }
    futures_util::future::join_all(requests).await;
    ok(json!(written))
}

/// `DELETE /restores/{id}`.
pub async fn cancel(call: Call, id: &str) -> Outcome {
    let id = parse_id(id)?;
    submit_or_dry_run(&call, StatusCode::NO_CONTENT, |view, now| Ok(advance::cancel(view, id, now)?)).await
}

fn write(view: &View, run: &RestoreRun, now: WallTime) -> Restore {
    let members = members(view);
    let write_stack = |stack: &StackRestore| {
        let services =
            members.get(stack.name.as_str()).into_iter().flatten().filter(|_| stack.step == RestoreStep::Starting);
        let waiting = services
            .filter_map(|it| Some(format!("{}: {}", it.spec.name, advance::readiness(view, stack, it, now)?.1)));
        let held = || stack.held.iter().filter_map(|id| Some(view.service(*id)?.spec.name.clone()));
        let is_stopped = |name: &String| view.service_by_name(name).is_some_and(|service| service.stopped.is_some());
        let mut servers: Vec<String> = held().filter(|name| !stack.reruns.contains(name)).collect();
        servers.sort();
        let (stopped, restarts) = servers.into_iter().partition(is_stopped);
        RestoredStack {
            name: stack.name.clone(),
            step: stack.step,
            volumes: stack.volumes.iter().map(|volume| write_volume(view, volume)).collect(),
            restarts,
            stopped,
            reruns: stack.reruns.clone(),
            waiting: waiting.collect(),
            is_left_stopped: stack.step.has_ended() && stack.is_holding && held().next().is_some(),
            revision: stack.checkpoint.as_ref().map(|checkpoint| checkpoint.revision),
            kept_as: stack.kept.as_ref().map(|kept| kept.number),
        }
    };
    let errors: Vec<String> =
        run.errors.iter().chain(run.stacks.iter().flat_map(|stack| &stack.errors)).cloned().collect();
    let RestoreOrder { scope, stack, copy, target, at, from, checkpoint, is_rename, .. } = run.order.clone();
    Restore {
        id: run.id,
        request: RestoreRequest {
            scope,
            stack,
            copy,
            rename: is_rename,
            target,
            at: at.map(rfc3339_ms).unwrap_or_default(),
            from_cluster: from,
            checkpoint,
            ..RestoreRequest::default()
        },
        state: match run.ended {
            None if run.is_planned => RestoreState::Running,
            None => RestoreState::Planning,
            Some(_) if errors.is_empty() => RestoreState::Succeeded,
            Some(_) => RestoreState::Failed,
        },
        started: rfc3339_ms(run.started),
        images: run.images.iter().map(|it| RestoredImage { name: it.name.clone(), has_ended: it.has_ended }).collect(),
        stacks: run.stacks.iter().map(write_stack).collect(),
        warnings: Warnings::all(WarningCode::Restore, run.warnings.clone()),
        errors,
    }
}

fn write_volume(view: &View, volume: &VolumeRestore) -> RestoredVolume {
    RestoredVolume {
        name: volume.name.clone(),
        node: view.node_name(volume.node),
        snapshot: volume.source.snapshot.clone(),
        time: rfc3339_ms(volume.time),
        size: volume.size_bytes,
        downloaded: if volume.is_downloaded { volume.size_bytes } else { 0 },
        is_installed: restore::is_installed(view, volume),
        is_from_trash: volume.source.is_in_trash,
        is_replayed: volume.source.replay_until.is_some(),
        kept_as: volume.kept_as.clone(),
        kept_on: volume.kept_on.map(|node| view.node_name(node)).unwrap_or_default(),
    }
}
