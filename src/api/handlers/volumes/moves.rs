//! Starts and cancels the moves of volumes and stacks. Whatever is already known to make a move fail rejects the request.

use super::cluster::{CANDIDATES_MAX, inventory};
use crate::handlers::dry_run;
use crate::handlers::services::{decide_and_submit, submit_or_dry_run};
use crate::server::error::ApiError;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, ok};
use api_types::volumes::{MovedVolume, StartedMove};
use axum::http::StatusCode;
use serde_json::json;
use std::collections::BTreeSet;
use swarm_core::NodeId;
use swarm_core::backup::restore;
use swarm_core::control::{Refusal, volume as control};
use swarm_core::model::{CopyContent, Volume};
use swarm_core::standby::switch_over;
use swarm_core::store::{Txn, View};
use swarm_core::unit::Unit;
use swarm_core::volume_move::{VolumeCopy, plan};

/// Moves the volume and those that are tied to it to `node`, or to a suitable node. With `drain=1`, its project's other
/// volumes on its node go too.
pub async fn move_volume(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let record = control::find(&view, name)?;
    let unit = if call.query.flag("drain") { plan::for_drain(&view, record) } else { Unit::tied_to(&view, record) };
    let candidates = match call.query.text("node") {
        "" => plan::destinations(&view, &unit),
        node => vec![lookup::node(&view, node)?.id],
    };
    start(&call, &view, &format!("volume {name}"), &[unit], candidates).await
}

/// Moves the stack's volumes to `node`. Without one they go to their standby's node, or to another suitable one.
pub async fn move_stack(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    if !restore::members(&view).contains_key(name) {
        return Err(restore::no_such_stack(&view, name, "see \"swarm stack ls\"").into());
    }
    let mut units = plan::of_stack(&view, name);
    let rejected = |why: &str| ApiError::new(StatusCode::CONFLICT, format!("cannot move stack {name}: {why}"));
    let candidates = match (call.query.text("node"), &units[..]) {
        (_, []) => {
            return Err(rejected("no volume binds it to a node; to place its tasks, use constraints or drain a node"));
        }
        ("", [only]) => plan::destinations(&view, only),
        ("", _) => return Err(rejected("its volumes are on several nodes; name the node that is to have them all")),
        (node, _) => vec![lookup::node(&view, node)?.id],
    };
    units.retain(|unit| !candidates.contains(&unit.node));
    start(&call, &view, &format!("stack {name}"), &units, candidates).await
}

/// Starts one move for each unit, to the first of the `candidates` that can take them all.
async fn start(call: &Call, view: &View, what: &str, units: &[Unit], candidates: Vec<NodeId>) -> Outcome {
    let rejected = |why: String| ApiError::new(StatusCode::CONFLICT, format!("cannot move {what}: {why}"));
    let names: Vec<String> = units.iter().flat_map(|unit| unit.names.clone()).collect();
    let begin = |view: &View, to, now| {
        units.iter().try_fold(Txn { wall: now, ..Txn::default() }, |mut all, unit| {
            all.append(control::start_moves(view, &unit.names, to, now)?);
            Ok::<Txn, Refusal>(all)
        })
    };
    let mut sizes = None;
    let mut first_error = None;
    for to in candidates.into_iter().take(CANDIDATES_MAX) {
        let checked = async {
            begin(view, to, call.ports.cluster.now())?;
            plan::check_target(view, &names, to).map_err(rejected)?;
            let sizes = match &mut sizes {
                Some(sizes) => sizes,
                unknown => unknown.insert(source_sizes(call, view, units).await.map_err(rejected)?),
            };
            check_room(call, view, to, sizes, &switch_over::volumes(view, &names, to)).await.map_err(rejected)
        };
        if let Err(error) = checked.await {
            first_error.get_or_insert(error);
            continue;
        }
        if !units.is_empty() && !dry_run::is_wanted(call) {
            decide_and_submit(call, |view, now| Ok(begin(view, to, now)?)).await?;
        }
        let volumes = sizes.into_iter().flatten().map(|(name, size)| MovedVolume { name, size }).collect();
        let tasks = units.iter().flat_map(|unit| unit.tasks(view)).filter(|task| task.is_wanted());
        let restarts = Vec::from_iter(tasks.map(|task| task.service_name.clone()).collect::<BTreeSet<_>>());
        return ok(json!(StartedMove { node_id: to.to_string(), node: view.node_name(to), volumes, restarts }));
    }
    Err(first_error.unwrap_or_else(|| rejected("no other node can run its tasks".to_owned())))
}

async fn source_sizes(call: &Call, view: &View, units: &[Unit]) -> Result<Vec<(String, u64)>, String> {
    let mut sizes = Vec::new();
    for unit in units {
        let node = view.node_name(unit.node);
        for name in &unit.names {
            let found = inventory(call, unit.node, Some(name), true).await.map_err(|why| format!("{node}: {why}"))?;
            sizes.push((name.clone(), plan::check_source(name, &node, &found)?.size_bytes));
        }
    }
    Ok(sizes)
}

/// Fails if the target has an unrelated volume of the same name, or too little space. Neither matters to the `switched`
/// volumes.
async fn check_room(
    call: &Call,
    view: &View,
    to: NodeId,
    sizes: &[(String, u64)],
    switched: &[String],
) -> Result<(), String> {
    let node = view.node_name(to);
    let copied = || sizes.iter().filter(|(name, _)| !switched.contains(name));
    let needed: u64 = copied().map(|(_, size)| size).sum();
    for (name, _) in copied() {
        let found = inventory(call, to, Some(name), false).await.map_err(|why| format!("{node}: {why}"))?;
        let is_stale = view.volume_by_name(name).is_some_and(|volume| volume.stale.contains(&to));
        let has_data = |copy: &VolumeCopy| copy.held.as_ref().is_none_or(|held| held.content == CopyContent::Data);
        if found.copies.get(name).is_some_and(has_data) && !is_stale {
            return Err(format!(
                "{node} has a separate volume named {name}; export it if it is needed, then run \
                 \"swarm volume rm --node {node} {name}\", which deletes its data"
            ));
        }
        if found.free_bytes < needed {
            let (needed, free) = (needed.div_ceil(1_000_000), found.free_bytes / 1_000_000);
            return Err(format!("it needs {needed} MB, and {node} has {free} MB free"));
        }
    }
    Ok(())
}

/// Cancels the move of the volume and of those that move with it.
pub async fn cancel_move(call: Call, name: &str) -> Outcome {
    submit_or_dry_run(&call, StatusCode::NO_CONTENT, |view, now| {
        let is_in_place = |it: &Volume| it.cutover().is_some_and(|to| to.to == it.node && !view.is_node_lost(it.node));
        if is_in_place(control::find(view, name)?) {
            let message =
                format!("the restored copy of {name} is being put in place; the copy that it replaces is kept");
            return Err(ApiError::new(StatusCode::CONFLICT, message));
        }
        let together = plan::moves(view).into_iter().find(|plan| plan.names.iter().any(|other| other == name));
        let names = together.map_or_else(|| vec![name.to_owned()], |plan| plan.names);
        Ok(plan::for_each(&names, |name| control::cancel_move(view, name, "cancelled by a user", now))?)
    })
    .await
}
