//! Start and steer maintenance runs. The leader carries them out: see `core::maintenance`.

use super::Refusal;
use crate::maintenance::{self, Edit, Forecast, LABEL_COMMAND};
use crate::model::*;
use crate::scheduler::NodeTable;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use crate::warning::{Warning, WarningCode};
use crate::{NodeId, ServiceId, WallTime};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT_MIN: Duration = Duration::from_secs(1);
const HOLDER_BYTES_MAX: usize = 200;
/// Nodes named in one error at most.
const NAMED_MAX: usize = 10;

/// Starts a run over `nodes`, with a random `id`. Also returns warnings, which the caller must show to the user: the
/// run interrupts only the services that they name.
pub fn start(
    view: &View,
    id: u64,
    spec: MaintenanceSpec,
    nodes: &[NodeId],
    now: WallTime,
) -> Result<(Txn, Vec<Warning>), Refusal> {
    validate(&spec)?;
    if let Some(run) = maintenance::active(view) {
        return Err(Refusal::Exists(format!(
            "the maintenance lock is held by {}; see \"swarm node maintain --status\"",
            maintenance::holder(view, run)
        )));
    }
    let find =
        |id: NodeId| view.node(id).map(|node| &**node).ok_or_else(|| Refusal::NotFound(format!("node {id} not found")));
    let mut nodes =
        nodes.iter().copied().collect::<BTreeSet<_>>().into_iter().map(find).collect::<Result<Vec<_>, _>>()?;
    nodes.sort_by_cached_key(|node| (node.raft.is_some(), node.display_name()));
    check_nodes(&spec, &nodes)?;
    let forecasts = forecasts(view, &spec, &nodes);
    for (node, forecast) in nodes.iter().zip(&forecasts).filter(|_| !spec.force) {
        // The run waits for a job or a move to end.
        if let Some(obstacle) = forecast.obstacles.iter().find(|obstacle| obstacle.is_lasting()) {
            let name = node.display_name();
            return Err(Refusal::NotNow(format!("cannot drain {name}: {obstacle}; use --force to drain it anyway")));
        }
    }
    let mut announced = Vec::new();
    let warnings = [announce(forecasts, &mut announced), node_warnings(view, &spec, &nodes)].concat();
    let run = MaintenanceRun {
        id,
        spec,
        state: MaintenanceState::Running,
        reason: String::new(),
        cancelling: false,
        started: now,
        ended: None,
        announced,
        pending: nodes.iter().map(|node| node.id).collect(),
        step: None,
        finished: Vec::new(),
        attempts: 0,
    };
    let old = view.maintenance();
    let new = Maintenance { meta: Meta::default(), run, previous: old.map(|old| old.run.clone()) };
    let new = Object::Maintenance(Arc::new(new));
    let (precondition, change) = match old {
        Some(old) => (Precondition::Version(ObjectRef::Maintenance, old.meta.version), Change::Replace(new)),
        None => (Precondition::Absent(ObjectRef::Maintenance), Change::Create(new)),
    };
    Ok((super::txn(now, vec![precondition], vec![change]), warnings))
}

fn validate(spec: &MaintenanceSpec) -> Result<(), Refusal> {
    if spec.timeout < TIMEOUT_MIN {
        return Err(Refusal::Invalid("the timeout must be at least 1 s".to_owned()));
    }
    let is_invalid = |name: &str| name.is_empty() || name.len() > HOLDER_BYTES_MAX || name.contains(char::is_control);
    if matches!(&spec.action, MaintenanceAction::Lock(holder) if is_invalid(&holder.name)) {
        return Err(Refusal::Invalid(format!(
            "the lock holder's name must be one line of 1 to {HOLDER_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

fn check_nodes(spec: &MaintenanceSpec, nodes: &[&Node]) -> Result<(), Refusal> {
    if nodes.is_empty() {
        return Err(Refusal::Invalid("no node was named".to_owned()));
    }
    if matches!(spec.action, MaintenanceAction::Lock(_)) && nodes.len() > 1 {
        return Err(Refusal::Invalid("the lock is taken for one node at a time".to_owned()));
    }
    let has_command =
        |node: &Node| node.description.as_ref().is_some_and(|d| d.engine_labels.contains_key(LABEL_COMMAND));
    let lacking: Vec<String> = nodes.iter().filter(|node| !has_command(node)).map(|node| node.display_name()).collect();
    if spec.action != MaintenanceAction::Command || lacking.is_empty() {
        return Ok(());
    }
    let more =
        if lacking.len() > NAMED_MAX { format!(" and {} more", lacking.len() - NAMED_MAX) } else { String::new() };
    Err(Refusal::NotNow(format!(
        "no maintenance command is configured on {}{more}: set \"maintenance-command\" in /etc/swarm/daemon.json there \
         and restart the daemon",
        lacking[..lacking.len().min(NAMED_MAX)].join(", ")
    )))
}

fn forecasts(view: &View, spec: &MaintenanceSpec, nodes: &[&Node]) -> Vec<Forecast> {
    let table = NodeTable::of(view);
    nodes.iter().filter(|_| spec.drain).map(|node| maintenance::forecast(view, &table, node, true)).collect()
}

/// Adds the services that will be interrupted to `announced`, and returns a warning for each that is new.
fn announce(forecasts: Vec<Forecast>, announced: &mut Vec<ServiceId>) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (service, warning) in forecasts.into_iter().flat_map(|forecast| forecast.outages) {
        if !announced.contains(&service) {
            announced.push(service);
            warnings.push(WarningCode::Interruption.with(warning));
        }
    }
    warnings
}

fn node_warnings(view: &View, spec: &MaintenanceSpec, nodes: &[&Node]) -> Vec<Warning> {
    let absent = nodes.iter().filter(|node| node.status.state != NodeState::Ready);
    let mut warnings: Vec<Warning> = absent
        .map(|node| {
            WarningCode::Interruption
                .with(format!("{} is not ready, and the run will wait for it", node.display_name()))
        })
        .collect();
    let is_voter = |node: &Node| node.raft.is_some_and(|raft| raft.voter);
    if matches!(spec.action, MaintenanceAction::Lock(_)) || !nodes.iter().any(|node| is_voter(node)) {
        return warnings;
    }
    if view.nodes().filter(|node| is_voter(node)).count() < 3 {
        warnings.push(
            WarningCode::Interruption
                .with("with fewer than 3 managers, the cluster cannot be changed while one of them restarts"),
        );
    }
    // An upgrade passes the unlock key on to the next process.
    if spec.action == MaintenanceAction::Command && view.cluster().is_some_and(|cluster| cluster.spec.autolock) {
        warnings.push(
            WarningCode::Interruption.with("autolock is on: the run waits until you unlock each manager that restarts"),
        );
    }
    warnings
}

fn edit(view: &View, now: WallTime) -> Result<Edit<'_>, Refusal> {
    Edit::new(view, now).ok_or_else(|| Refusal::NotFound("no maintenance run is in progress".to_owned()))
}

/// The action may be under way, and the run has not given up on it.
fn is_busy(run: &MaintenanceRun) -> bool {
    let is_acting = run.step.as_ref().is_some_and(|step| step.phase == StepPhase::Running);
    is_acting && run.state == MaintenanceState::Running
}

/// Continues the run with a fresh timeout, repeats an action that failed, and accepts the interruptions that the
/// returned warnings name.
pub fn resume(view: &View, force: bool, now: WallTime) -> Result<(Txn, Vec<Warning>), Refusal> {
    let mut edit = edit(view, now)?;
    let has_failed = |result: &StepResult| result.outcome == StepOutcome::Failed;
    if let Some(failed) = edit.run.step.take_if(|step| step.result.as_ref().is_some_and(has_failed)) {
        let phase = if edit.run.spec.drain { StepPhase::Stopping } else { StepPhase::Checking };
        edit.run.step = Some(MaintenanceStep { id: edit.next_id(), phase, result: None, ..failed });
    }
    let run = &mut edit.run;
    (run.state, run.reason, run.spec.force) = (MaintenanceState::Running, String::new(), run.spec.force || force);
    if let Some(step) = &mut run.step {
        step.since = None;
    }
    let unchecked = run.step.iter().filter(|step| step.phase == StepPhase::Checking).map(|step| step.node);
    let nodes = unchecked.chain(run.pending.iter().copied()).filter_map(|id| Some(&**view.node(id)?));
    let warnings = announce(forecasts(view, &run.spec, &nodes.collect::<Vec<_>>()), &mut run.announced);
    Ok((edit.into_txn(), warnings))
}

/// Gives the current node its earlier availability, and continues with the next one.
pub fn skip(view: &View, force: bool, now: WallTime) -> Result<Txn, Refusal> {
    let mut edit = edit(view, now)?;
    let Some(node) = edit.run.step.as_ref().map(|step| view.node_name(step.node)) else {
        return Err(Refusal::NotNow("the run is between two nodes; use --resume or --cancel".to_owned()));
    };
    if is_busy(&edit.run) && !force {
        return Err(Refusal::NotNow(format!(
            "cannot skip {node}: its maintenance is under way, and two nodes could be down at once; wait, or use --force"
        )));
    }
    edit.end_step("skipped by an operator");
    (edit.run.state, edit.run.reason) = (MaintenanceState::Running, String::new());
    Ok(edit.into_txn())
}

/// Ends the run. Without `force`, a node whose action is under way is finished first.
pub fn cancel(view: &View, force: bool, now: WallTime) -> Result<Txn, Refusal> {
    let mut edit = edit(view, now)?;
    match is_busy(&edit.run) && !force {
        true => edit.run.cancelling = true,
        false => edit.end(MaintenanceState::Cancelled, "cancelled by an operator"),
    }
    Ok(edit.into_txn())
}

/// Releases a client's lock. Its holder gives the run's `id`, and the lock is free once the node is verified. Without
/// an `id` an operator frees it at once.
pub fn release(view: &View, id: Option<u64>, now: WallTime) -> Result<Txn, Refusal> {
    let not_held = || Refusal::NotFound("the maintenance lock is not held".to_owned());
    let mut edit = Edit::new(view, now).ok_or_else(not_held)?;
    if id.is_some_and(|id| id != edit.run.id) {
        return Err(Refusal::NotFound("this client's lock was released by someone else".to_owned()));
    }
    if !matches!(edit.run.spec.action, MaintenanceAction::Lock(_)) {
        let holder = maintenance::holder(view, &edit.run);
        return Err(Refusal::NotNow(format!("the lock is held by {holder}; use \"swarm node maintain --cancel\"")));
    }
    match edit.run.step.as_mut().filter(|step| id.is_some() && step.phase >= StepPhase::Running) {
        Some(step) if step.result.is_some() => {}
        Some(step) => {
            step.result = Some(StepResult::new(StepOutcome::Succeeded, "released"));
            // A holder that outlasted the timeout has paused the run, and is no longer overdue.
            (edit.run.state, edit.run.reason) = (MaintenanceState::Running, String::new());
        }
        None if id.is_some() => edit.end(MaintenanceState::Cancelled, "the client gave up waiting"),
        None => edit.end(MaintenanceState::Cancelled, "released by an operator"),
    }
    Ok(edit.into_txn())
}

/// Cancels the active run of a store that may be outdated: nodes may have done steps that it does not know of.
pub fn abandon(view: &View, reason: &str, now: WallTime) -> Option<Txn> {
    let mut edit = Edit::new(view, now)?;
    edit.end(MaintenanceState::Cancelled, reason);
    Some(edit.into_txn())
}

/// Pauses the active run. The transaction is empty if none is running.
pub(super) fn pause(view: &View, reason: &str, now: WallTime) -> Txn {
    let Some(mut edit) = Edit::new(view, now).filter(|edit| edit.run.state == MaintenanceState::Running) else {
        return Txn { wall: now, ..Txn::default() };
    };
    edit.pause(reason.to_owned());
    edit.into_txn()
}
