//! `/cluster-volumes`, beyond the Engine API: which node holds each named volume, and moving, adopting and releasing them.

use crate::backend::Failure;
use crate::handlers::dry_run;
use crate::handlers::services::decide_and_submit;
use crate::peer::fan_out;
use crate::peer::volumes::volumes_of;
use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, empty, no_content, ok};
use api_types::dry_run::Report;
use api_types::summary::Section;
use api_types::volumes::{ClusterVolume, ClusterVolumes, Move, NodeCopy, Phase};
use api_types::warnings::Warnings;
use axum::http::StatusCode;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_core::backup::{coverage, restore};
use swarm_core::control::volume as control;
use swarm_core::copies::listed_state;
use swarm_core::model::{CopyContent, CopyStamp, CopyState, HeldCopy, MovePhase, NodeState, Volume};
use swarm_core::store::View;
use swarm_core::volume_move::Inventory;
use swarm_core::warning::{Warning, WarningCode};
use swarm_core::{NodeId, VolumeId, feature, standby, volume};

/// For an inventory with sizes, for which the node walks its volumes.
const SIZES_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);
/// Nodes that are asked for room when the request names none.
pub(super) const CANDIDATES_MAX: usize = 8;

pub(in crate::handlers) async fn inventory(
    call: &Call,
    node: NodeId,
    only: Option<&str>,
    sizes: bool,
) -> Result<Inventory, Failure> {
    let limit = if sizes { SIZES_TIMEOUT } else { PROGRESS_TIMEOUT };
    fan_out::within(limit, volumes_of(&call.ports, node)?.inventory(only, sizes)).await
}

pub fn write(view: &View, volume: &Volume) -> ClusterVolume {
    let moving = volume.moving.as_ref().map(|moving| Move {
        node_id: moving.to.to_string(),
        node: view.node_name(moving.to),
        phase: match moving.phase {
            MovePhase::Copy => Phase::Copy,
            MovePhase::Cutover => Phase::Cutover,
        },
        snapshot: moving.restore.as_ref().map(|it| it.snapshot.clone()),
        is_promotion: volume.promotion().is_some(),
        is_switch_over: moving.is_switch_over,
        ..Move::default()
    });
    let binds = !swarm_core::plan::is_about_to_be_released(view, volume.id);
    let users = volume::users(view, &volume.name).filter(|task| binds && task.is_wanted());
    let bound = users.filter(|task| volume::claims(view, task).iter().any(|claim| claim.id == volume.id));
    ClusterVolume {
        name: volume.name.clone(),
        node_id: volume.node.to_string(),
        node: view.node_name(volume.node),
        tasks: bound.map(|task| task.id.to_string()).collect::<Vec<_>>(),
        moving,
        error: volume.error.clone(),
        standby_node: volume.standby_copy().and_then(|copy| view.node(copy.node)).map(|node| node.display_name()),
        awaits_switch_over: false,
        removed: swarm_core::copies::is_removed(view, volume),
        generation: volume.current.as_ref().map(|current| current.generation),
        copies: Vec::new(),
    }
}

/// The recorded volumes. With `copies=1` every node is asked, and volumes without a record are listed too.
pub async fn list(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &["name"])?;
    let view = call.view().await?;
    let listed = view.volumes().filter(|volume| swarm_core::copies::is_listed(&view, volume));
    let mut volumes: BTreeMap<String, ClusterVolume> =
        listed.map(|volume| (volume.name.clone(), write(&view, volume))).collect();
    let mut warnings = Vec::new();
    let inventories = match call.query.flag("copies") {
        true => Some(inventories(&call, &view, &mut warnings).await),
        false => None,
    };
    for name in inventories.iter().flatten().flat_map(|(_, inventory)| inventory.copies.keys()) {
        let unrecorded = || ClusterVolume { name: name.clone(), ..ClusterVolume::default() };
        let written = || view.volume_by_name(name).map_or_else(unrecorded, |volume| write(&view, volume));
        volumes.entry(name.clone()).or_insert_with(written);
    }
    let now = call.ports.cluster.now();
    let leaving =
        standby::groups(&view).into_iter().filter(|group| standby::switch_over::is_awaited(&view, group, now));
    for name in leaving.flat_map(|group| group.unit.names) {
        volumes.entry(name).and_modify(|volume| volume.awaits_switch_over = true);
    }
    volumes.retain(|name, _| filters.any("name", |part| name.contains(part)));
    if let Some(inventories) = &inventories {
        for (name, volume) in &mut volumes {
            volume.copies = copies(&view, name, inventories, &mut warnings);
        }
    }
    let bound = view.tasks().filter(|task| task.is_wanted() && !task.status.state.is_terminal());
    let bound: BTreeMap<_, _> =
        bound.filter_map(|task| Some((task.id.to_string(), volume::host_anchor(&view, task)?.to_string()))).collect();
    ok(json!(ClusterVolumes {
        volumes: volumes.into_values().collect(),
        host_directory_tasks: bound,
        free_bytes: inventories.iter().flatten().map(|(node, found)| (node.to_string(), found.free_bytes)).collect(),
        warnings: Warnings(warnings),
    }))
}

async fn inventories(call: &Call, view: &View, warnings: &mut Vec<Warning>) -> BTreeMap<NodeId, Inventory> {
    let nodes: Vec<_> = view.nodes().map(|node| (node.id, node.status.state)).collect();
    let requests = fan_out::each(nodes, |(node, state)| async move {
        match state {
            NodeState::Down => (node, Err(Failure::Unavailable("it is down".to_owned()))),
            NodeState::Ready | NodeState::Unknown | NodeState::Disconnected => {
                (node, inventory(call, node, None, !call.query.flag("brief")).await)
            }
        }
    });
    let mut found = BTreeMap::new();
    for (node, response) in requests.await {
        match response {
            Ok(inventory) => drop(found.insert(node, inventory)),
            Err(why) => warnings.push(
                WarningCode::Incomplete
                    .with(format!("the volumes of node {} are not listed: {why}", view.node_name(node))),
            ),
        }
    }
    found
}

/// The copies of one volume, the current one first.
fn copies(
    view: &View,
    name: &str,
    inventories: &BTreeMap<NodeId, Inventory>,
    warnings: &mut Vec<Warning>,
) -> Vec<NodeCopy> {
    let record = view.volume_by_name(name);
    let holder = record.map(|volume| volume.node);
    let others = inventories.iter().filter(|(node, found)| Some(**node) != holder && found.copies.contains_key(name));
    let others: Vec<NodeId> = others.map(|(node, _)| *node).collect();
    let state = |node: NodeId| match (record, inventories.get(&node).map(|inventory| inventory.copies.get(name))) {
        (_, None) => CopyState::Unreachable,
        (_, Some(None)) => CopyState::Missing,
        (None, Some(Some(_))) => CopyState::NotPlaced,
        (Some(volume), Some(Some(copy))) => listed_state(view, volume, node, copy.held.as_ref()),
    };
    let write = |node: NodeId| {
        let copy = inventories.get(&node).map(|inventory| inventory.copies.get(name));
        let stamp = copy.flatten().and_then(|copy| Some(&copy.held.as_ref()?.stamp));
        let running = view.tasks_of_volume(VolumeId::of(name)).filter(|t| t.node == Some(node) && volume::is_live(t));
        let waiting = volume::users(view, name).filter(|_| holder == Some(node));
        let services = running.chain(waiting).map(|task| &task.service_name);
        let users: BTreeSet<_> = services.chain(copy.flatten().into_iter().flat_map(|c| &c.standalone_users)).collect();
        NodeCopy {
            node_id: node.to_string(),
            node: view.node_name(node),
            state: state(node),
            generation: stamp.map(|stamp| stamp.generation),
            size: copy.flatten().filter(|copy| copy.plain).map_or(-1, |copy| copy.size_bytes.cast_signed()),
            users: users.into_iter().cloned().collect(),
            unused_import: copy.flatten().and_then(|copy| copy.unused_import.clone()),
        }
    };
    if let Some(volume) = record {
        warnings.extend(
            swarm_core::copies::problem(view, volume)
                .filter(|_| volume.moving.is_none())
                .map(|problem| WarningCode::Interruption.with(problem)),
        );
        let is_separate = |node: &&NodeId| matches!(state(**node), CopyState::Separate | CopyState::GivenUp);
        let separate = others.iter().filter(is_separate).map(|node| view.node_name(*node));
        let (separate, holder) = (separate.collect::<Vec<_>>().join(", "), view.node_name(volume.node));
        if !separate.is_empty() {
            warnings.push(
                WarningCode::DataApart
                    .with(format!("volume {name} is held by {holder}, and separate copies exist on {separate}")),
            );
        }
    }
    holder.into_iter().chain(others).map(write).collect()
}

/// One recorded volume. During a move, `Move.CopiedBytes` is what the target has received, or -1 if it is unreachable.
pub async fn inspect(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let volume = control::find(&view, name)?;
    let mut written = write(&view, volume);
    if let Some((moving, shown)) = volume.moving.as_ref().zip(written.moving.as_mut()) {
        let copied = if moving.restore.is_some() {
            shown.progress = crate::handlers::backup::targets::progress(&call, Some(moving.to), name).await;
            Some(shown.progress.as_ref().map_or(0, |progress| progress.done_bytes))
        } else {
            let found = inventory(&call, moving.to, Some(name), false).await.ok();
            found.map(|found| found.staged.get(name).copied().unwrap_or(0))
        };
        shown.copied_bytes = Some(copied.map_or(-1, u64::cast_signed));
    }
    ok(json!(written))
}

/// Makes the copy on `node` the current one.
pub async fn adopt(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let node = lookup::node(&view, call.query.text("node"))?.id;
    let stamp = stamp_on(&call, &view, node, name).await?;
    decide_and_submit(&call, |view, now| Ok(control::adopt(view, name, node, &stamp, now)?)).await?;
    empty(StatusCode::NO_CONTENT)
}

/// What the node has now, which its stored report may not show yet.
pub(super) async fn stamp_on(call: &Call, view: &View, node: NodeId, name: &str) -> Result<CopyStamp, ApiError> {
    let mut found = inventory(call, node, Some(name), false).await?;
    let held = found.copies.remove(name).and_then(|copy| copy.held).map(|held| held.stamp);
    held.ok_or_else(|| {
        let node = view.node_name(node);
        ApiError::not_found(format!("{node} has no local volume {name}; see \"swarm volume ls --cluster\""))
    })
}

/// Deletes the copy on `node`, with the containers of ended tasks that used it. With `import=ID`, the node deletes it only
/// if that import filled it and no container has had it since. Otherwise the current copy of a protected volume
/// needs `force=1`.
pub async fn remove_copy(call: Call, name: &str) -> Outcome {
    let view = call.view().await?;
    let node = lookup::node(&view, call.query.text("node"))?;
    let import_id = super::archive::import_id(&call);
    // An earlier release would ignore the condition.
    if import_id.is_some() && feature::supported_by(node) < 5 {
        let message = format!("node {} cannot remove volumes for a manager: upgrade it first", node.display_name());
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    if view.volume_by_name(name).is_some_and(|volume| volume.moving.is_some()) {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            format!("volume {name} is being moved; wait, or cancel the move"),
        ));
    }
    let volumes = volumes_of(&call.ports, node.id)?;
    let is_other_copy = view.volume_by_name(name).is_some_and(|volume| volume.node != node.id);
    if !call.query.flag("force")
        && import_id.is_none()
        && !is_other_copy
        && let Some(copy) = volumes.inventory(Some(name), false).await?.copies.get(name)
    {
        let user = super::needed_by(&view, name).map(|service| format!("service {service}"));
        super::refuse_if_protected(name, user, copy.is_project_data)?;
    }
    if dry_run::is_wanted(&call) {
        let copy = volumes.inventory(Some(name), false).await?.copies.remove(name);
        let copy = copy.ok_or_else(|| ApiError::not_found(format!("{} has no volume {name}", node.display_name())))?;
        let is_trashed =
            import_id.is_none() && !call.query.flag("now") && copy.held.is_some_and(|it| has_task_data(&it));
        let item = [format!("{name} on {}", node.display_name())];
        let section = if is_trashed {
            Section::of("Goes to the trash", item)
        } else {
            Section::of_loss("May be deleted for good", item)
        };
        return ok(json!(Report { summary: Vec::from_iter(section), is_whole: true, ..Report::default() }));
    }
    let trashed = match import_id {
        Some(id) => volumes.remove_import(name, id).await.map(|()| None)?,
        None => volumes.remove(name, super::disposal(&call, is_other_copy)).await?,
    };
    no_content(trashed.as_ref().map(swarm_core::control::trash::notice))
}

/// Such a copy always goes to the trash. Its node decides about any other.
fn has_task_data(copy: &HeldCopy) -> bool {
    copy.content == CopyContent::Data && copy.stamp.generation > 0
}

/// With `node=ID`, only if that node still holds the volume.
pub async fn release(call: Call, name: &str) -> Outcome {
    let before = call.view().await?;
    let decide = |view: &View, now| {
        let (holder, expected) = (control::find(view, name)?.node, call.query.text("node"));
        if !expected.is_empty() && expected != holder.to_string() {
            let message = format!("volume {name} was not released: it is now held by {}", view.node_name(holder));
            return Err(ApiError::new(StatusCode::CONFLICT, message));
        }
        Ok(control::release(view, name, now)?)
    };
    let warnings = restore::lost_migrations(&before, |it| coverage::volumes_of(&before, it).contains_key(name));
    if dry_run::is_wanted(&call) {
        return dry_run::answer_with(&call, &before, &[decide(&before, call.ports.cluster.now())?], warnings).await;
    }
    decide_and_submit(&call, decide).await?;
    no_content(warnings)
}
