//! Maintenance runs: drain, patch, reboot or upgrade one node at a time.
//!
//! All progress is in the stored [`MaintenanceRun`], so a new leader continues where the last one stopped. The leader
//! calls [`decide`] and sends each node its [`instruction`]; users' requests are in `control::maintenance`.
//!
//! Safety rests on three rules:
//! - Every write requires the version of the run it was decided on, so there is never more than one step.
//! - A step ends by a result or by an operator's decision, never by a timeout. A timeout only pauses the run.
//! - A node records a step's ID before it acts, and never acts twice on one ID.

pub mod cleanup;
pub mod coordinator;
mod decide;
mod edit;
mod forecast;

pub use decide::{Decision, Manager, Observed, POLL_INTERVAL, decide};
pub(crate) use edit::Edit;
pub(crate) use forecast::{Forecast, forecast};
pub use swarm_model::maintenance::*;

use crate::NodeId;
use crate::model::*;
use crate::plan::serving;
use crate::store::View;

/// The engine label of a node whose daemon has a maintenance command.
pub const LABEL_COMMAND: &str = "swarm.maintenance-command";

fn step_on(view: &View, node: NodeId) -> Option<(&MaintenanceRun, &MaintenanceStep)> {
    let run = active(view)?;
    Some((run, run.step.as_ref().filter(|step| step.node == node)?))
}

/// What the node is to do now. It stands until the result is stored.
pub fn instruction(view: &View, node: NodeId) -> Option<Instruction> {
    let (run, step) = step_on(view, node)?;
    let is_due = step.phase == StepPhase::Running && step.result.is_none();
    is_due.then(|| Instruction { step: step.id, action: run.spec.action.clone() })
}

/// Whether the node may be absent on purpose. Once the run is paused, its absence counts like any other.
pub fn is_away(view: &View, node: NodeId) -> bool {
    step_on(view, node)
        .is_some_and(|(run, step)| run.state == MaintenanceState::Running && step.phase > StepPhase::Checking)
}

/// As [`is_away`], once the node's tasks have moved or stopped. A node that is lost before that has failed.
pub fn may_be_rebooting(view: &View, node: NodeId) -> bool {
    is_away(view, node) && step_on(view, node).is_some_and(|(_, step)| step.phase > StepPhase::Draining)
}

/// Whether a run has drained the node and will restore its availability.
pub fn has_drained(view: &View, node: NodeId) -> bool {
    step_on(view, node).is_some_and(|(_, step)| step.restore.is_some())
}

/// Whether the task must stop although it has nowhere to go. Its replacement waits for the node.
pub fn stops(view: &View, task: &Task) -> bool {
    let Some((_, step)) = task.node.and_then(|node| step_on(view, node)) else { return false };
    let is_drained = view.node(step.node).is_some_and(|node| node.spec.availability == Availability::Drain);
    step.restore.is_some() && step.phase >= StepPhase::Stopping && is_drained && crate::volume::is_live(task)
}

/// Whether the task stays on a draining node for now. Global tasks and services that cannot move stay until the
/// others have moved, which may depend on them. If all replicas were on the node, one serves until another is up.
pub fn keeps_serving(view: &View, task: &Task) -> bool {
    let step = task.node.and_then(|node| step_on(view, node)).map(|(_, step)| step);
    let services = step.filter(|step| step.phase == StepPhase::Draining).map_or(&[][..], |step| &step.services);
    let Some(baseline) = services.iter().find(|baseline| baseline.service == task.service) else { return false };
    let is_last = || {
        serving(view, task.service).all(|other| other.node == task.node)
            && serving(view, task.service).map(|other| other.id).max() == Some(task.id)
    };
    task.network_of.is_none() && (task.slot == 0 || baseline.elsewhere == 0 || baseline.total > 1 && is_last())
}

/// The number of slots that the tasks fill: a start-first update has two tasks in one.
fn replicas<'a>(tasks: impl Iterator<Item = &'a Task>) -> u64 {
    let slots = tasks.map(|task| (task.slot, task.node.filter(|_| task.slot == 0)));
    slots.collect::<std::collections::BTreeSet<_>>().len() as u64
}

/// `maintenance`, `upgrade` or `lock`.
pub fn kind(run: &MaintenanceRun) -> &'static str {
    match run.spec.action {
        MaintenanceAction::Command => "maintenance",
        MaintenanceAction::Upgrade(_) => "upgrade",
        MaintenanceAction::Lock(_) => "lock",
    }
}

/// Who holds the lock, as in `the maintenance lock is held by an upgrade run, now on host2`.
pub fn holder(view: &View, run: &MaintenanceRun) -> String {
    let node = run.step.as_ref().map(|step| step.node).or(run.pending.first().copied());
    let node = node.map(|node| view.node_name(node)).unwrap_or_default();
    let run = match &run.spec.action {
        MaintenanceAction::Lock(holder) => return format!("{} for {node}", holder.name),
        _ if run.state == MaintenanceState::Paused => format!("a paused {} run", kind(run)),
        MaintenanceAction::Command => "a maintenance run".to_owned(),
        MaintenanceAction::Upgrade(_) => "an upgrade run".to_owned(),
    };
    format!("{run}, now at {node}")
}

/// What a paused run needs from an operator, for `swarm status`.
pub fn problem(view: &View) -> Option<String> {
    let run = active(view).filter(|run| run.state == MaintenanceState::Paused)?;
    Some(match run.spec.action {
        MaintenanceAction::Lock(_) => {
            format!("{}; if its holder is gone, check the node and run \"swarm node lock --release\"", run.reason)
        }
        MaintenanceAction::Command | MaintenanceAction::Upgrade(_) => {
            format!("paused: {}; run \"swarm node maintain\" with --resume, --skip or --cancel", run.reason)
        }
    })
}
