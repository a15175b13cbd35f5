//! The leader's decision: the next transition of the active run.

use super::forecast::Obstacle;
use super::{Edit, Report, forecast, replicas, serving};
use crate::consensus::MemberStatus;
use crate::model::*;
use crate::scheduler::NodeTable;
use crate::store::{Txn, View};
use crate::{NodeId, WallTime, readiness, standby, volume};
use std::time::Duration;

/// Time between decisions while a run waits.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Shortest verification: a node that has just reconnected may not have reported its tasks yet.
const SETTLE: Duration = Duration::from_secs(2);

/// A member of the Raft group, as the leader sees it now. The store learns of a failure seconds later.
#[derive(Clone, Copy, Debug)]
pub struct Manager {
    pub node: NodeId,
    pub voter: bool,
    /// It responds, and its log is complete or advancing.
    pub replicating: bool,
}

impl From<&MemberStatus> for Manager {
    /// It must have responded to this leader: a new one has heard its dead predecessor moments ago.
    fn from(member: &MemberStatus) -> Self {
        let has_responded = member.match_index.is_some_and(|index| index > 0);
        Self { node: member.node, voter: member.voter, replicating: member.replicating && has_responded }
    }
}

/// What the leader knows besides the store.
#[derive(Clone, Copy, Debug)]
pub struct Observed<'a> {
    pub leader: NodeId,
    pub managers: &'a [Manager],
    /// The newest report of the node that has an instruction.
    pub report: Option<&'a Report>,
}

/// What the leader does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Decide again after [`POLL_INTERVAL`].
    Wait,
    /// Propose this under the leader's term. If it fails, it is decided again.
    Write(Txn),
    /// It is this node's turn: transfer leadership. The next leader continues.
    TransferLeadership,
}

/// Why a phase cannot end yet.
enum Blocked {
    By(String),
    Leading,
    Settling,
}

impl From<String> for Blocked {
    fn from(reason: String) -> Self {
        Self::By(reason)
    }
}

/// Decides one transition. `now` is the leaders' time.
pub fn decide(view: &View, observed: Observed<'_>, now: WallTime) -> Decision {
    let Some(mut edit) = Edit::new(view, now) else { return Decision::Wait };
    let mut idle = Decision::Wait;
    match edit.run.step.clone() {
        None => next_node(view, observed, &mut edit),
        Some(step) => match view.node(step.node) {
            None => removed(&mut edit),
            Some(node) => match advance(view, observed, now, node, &step, &mut edit) {
                Ok(()) => {}
                Err(Blocked::Settling) => wait(now, node, String::new(), &mut edit),
                Err(Blocked::By(reason)) => wait(now, node, reason, &mut edit),
                Err(Blocked::Leading) => {
                    idle = Decision::TransferLeadership;
                    wait(now, node, "leadership is being transferred".to_owned(), &mut edit);
                }
            },
        },
    }
    if edit.is_changed() { Decision::Write(edit.into_txn()) } else { idle }
}

/// Workers go first, then managers, then the leader. Nodes that are not ready are left until nothing else is.
fn next_node(view: &View, observed: Observed<'_>, edit: &mut Edit<'_>) {
    let order = |node: &&std::sync::Arc<Node>| {
        (is_present(observed, node).is_err(), node.id == observed.leader, node.raft.is_some(), node.display_name())
    };
    match edit.run.pending.iter().filter_map(|id| view.node(*id)).min_by_key(order) {
        None => {
            edit.run.pending.clear();
            edit.end(MaintenanceState::Completed, "");
        }
        Some(_) if edit.run.cancelling => edit.end(MaintenanceState::Cancelled, "cancelled by an operator"),
        Some(_) if edit.run.state == MaintenanceState::Paused => {}
        Some(node) => edit.begin_step(node.id),
    }
}

/// The step ends. If the action had begun, it may be what broke the node, so an operator decides about the others.
fn removed(edit: &mut Edit<'_>) {
    if edit.run.step.as_ref().is_some_and(|step| step.phase >= StepPhase::Running) {
        edit.pause("a node was removed from the cluster during its turn".to_owned());
    }
    edit.end_step("removed from the cluster");
}

/// Notes what the phase waits for, and pauses the run once the phase has timed out.
fn wait(now: WallTime, node: &Node, reason: String, edit: &mut Edit<'_>) {
    let (timeout, is_running) = (edit.run.spec.timeout, edit.run.state == MaintenanceState::Running);
    let Some(step) = &mut edit.run.step else { return };
    // The time may have come from a leader whose clock was ahead.
    let is_overdue = now.since(*step.since.insert(step.since.map_or(now, |since| since.min(now)))) >= timeout;
    if is_running && is_overdue && !reason.is_empty() {
        let (name, seconds) = (node.display_name(), timeout.as_secs());
        let problem = match step.phase >= StepPhase::Running && node.status.state != NodeState::Ready {
            true => format!("{name} did not return within {seconds} s"),
            false => format!("{name} timed out after {seconds} s: {reason}"),
        };
        step.waiting = reason;
        return edit.pause(problem);
    }
    step.waiting = reason;
}

/// Ends the step's phase if its condition holds.
fn advance(
    view: &View,
    observed: Observed<'_>,
    now: WallTime,
    node: &Node,
    step: &MaintenanceStep,
    edit: &mut Edit<'_>,
) -> Result<(), Blocked> {
    let is_paused = edit.run.state == MaintenanceState::Paused;
    match step.phase {
        // A paused run disrupts nothing further, but a node that returns late gets its tasks back.
        StepPhase::Checking | StepPhase::Draining | StepPhase::Stopping if is_paused => {}
        // It failed after it was chosen. The nodes that are there need not wait for it.
        StepPhase::Checking if is_present(observed, node).is_err() && has_other(view, observed, &edit.run) => {
            edit.run.step = None;
            edit.run.pending.push(node.id);
        }
        StepPhase::Checking => {
            may_leave(view, observed, node)?;
            if edit.run.spec.drain {
                all_follow(view)?;
            }
            let services = check_services(view, &edit.run, node)?;
            is_follower(observed, node)?;
            edit.run.step = Some(MaintenanceStep { services, ..step.clone() });
            edit.enter(if edit.run.spec.drain { StepPhase::Draining } else { StepPhase::Running });
        }
        StepPhase::Draining => {
            may_leave(view, observed, node)?;
            has_switched(view, node, now)?;
            has_moved(view, step)?;
            edit.enter(StepPhase::Stopping);
        }
        StepPhase::Stopping => {
            may_leave(view, observed, node)?;
            // Replicas elsewhere are not checked again: their health may depend on a database that is stopping.
            is_empty(view, node)?;
            if readiness::leaving(view).is_some() && step.since.is_none_or(|since| now.since(since) < readiness::NOTICE)
            {
                return Err(Blocked::Settling);
            }
            is_follower(observed, node)?;
            edit.enter(StepPhase::Running);
        }
        StepPhase::Running => {
            let reported = observed.report.filter(|report| report.step == step.id).map(|report| &report.result);
            match step.result.as_ref().or(reported) {
                Some(result) => conclude(node, StepResult::new(result.outcome, &*result.message), edit),
                None => return Err(in_progress(&edit.run, node).into()),
            }
        }
        StepPhase::Verifying => {
            is_present(observed, node)?;
            has_recovered(view, step)?;
            if step.since.is_none_or(|since| now.since(since) < SETTLE) {
                return Err(Blocked::Settling);
            }
            edit.end_step("");
            if is_paused {
                edit.pause(format!("{} (it has finished since)", edit.run.reason));
            }
        }
    }
    Ok(())
}

fn has_other(view: &View, observed: Observed<'_>, run: &MaintenanceRun) -> bool {
    run.pending.iter().filter_map(|id| view.node(*id)).any(|node| is_present(observed, node).is_ok())
}

fn conclude(node: &Node, result: StepResult, edit: &mut Edit<'_>) {
    let (outcome, problem) = (result.outcome, format!("{}: {}", node.display_name(), result.message));
    if let Some(step) = &mut edit.run.step {
        (step.result, step.waiting) = (Some(result), String::new());
    }
    match outcome {
        StepOutcome::Succeeded | StepOutcome::Declined | StepOutcome::Skipped => edit.enter(StepPhase::Verifying),
        StepOutcome::Failed => edit.pause(problem),
        StepOutcome::RolledBack => edit.end(MaintenanceState::Failed, &problem),
    }
}

fn in_progress(run: &MaintenanceRun, node: &Node) -> String {
    match (&run.spec.action, is_ready(node)) {
        (MaintenanceAction::Lock(holder), _) => format!("the lock is held by {}", holder.name),
        (_, Err(absent)) => absent,
        (MaintenanceAction::Command, Ok(())) => "the command is running".to_owned(),
        (MaintenanceAction::Upgrade(_), Ok(())) => "the binary is being installed".to_owned(),
    }
}

fn is_ready(node: &Node) -> Result<(), String> {
    match node.status.state {
        NodeState::Ready => Ok(()),
        NodeState::Down => Err("the node is down".to_owned()),
        NodeState::Disconnected | NodeState::Unknown => Err("the node is not connected".to_owned()),
    }
}

fn other_voters(observed: Observed<'_>, node: NodeId) -> usize {
    let is_up = |manager: &&Manager| manager.voter && (manager.replicating || manager.node == observed.leader);
    observed.managers.iter().filter(is_up).filter(|manager| manager.node != node).count()
}

/// The node is there, and the managers keep their quorum without it. One or two managers cannot; the operator was
/// warned of that, and the other one must be up.
fn may_leave(view: &View, observed: Observed<'_>, node: &Node) -> Result<(), String> {
    is_present(observed, node)?;
    if !observed.managers.iter().any(|manager| manager.node == node.id && manager.voter) {
        // It could get its vote just as it restarts, and the quorum may then depend on it.
        return match node.spec.role {
            NodeRole::Manager => Err("it is becoming a manager and has no vote yet".to_owned()),
            NodeRole::Worker => Ok(()),
        };
    }
    if let Some(demoted) = view.nodes().find(|other| other.is_being_demoted()) {
        return Err(format!("manager {} is being demoted", demoted.display_name()));
    }
    let voters = observed.managers.iter().filter(|manager| manager.voter).count();
    let (others, needed) = (other_voters(observed, node.id), (voters / 2 + 1).min(voters - 1));
    match others >= needed {
        true => Ok(()),
        false => Err(format!("quorum would be lost: {others} of the other managers reachable, {needed} needed")),
    }
}

/// A node whose daemon is restarting still forwards traffic, and would not learn that tasks have moved.
fn all_follow(view: &View) -> Result<(), String> {
    let away = view.nodes().find(|node| node.status.state == NodeState::Disconnected);
    away.map_or(Ok(()), |node| Err(format!("the daemon of {} is restarting", node.display_name())))
}

fn is_follower(observed: Observed<'_>, node: &Node) -> Result<(), Blocked> {
    if node.id == observed.leader && other_voters(observed, node.id) > 0 { Err(Blocked::Leading) } else { Ok(()) }
}

fn check_services(view: &View, run: &MaintenanceRun, node: &Node) -> Result<Vec<ServiceBaseline>, String> {
    let forecast = forecast(view, &NodeTable::of(view), node, run.spec.drain);
    // A forced drain would still wait for the replicas, with the node half drained.
    let stands = |obstacle: &&Obstacle| !run.spec.force || matches!(obstacle, Obstacle::MinAvailable { .. });
    if let Some(obstacle) = forecast.obstacles.iter().find(stands) {
        return Err(obstacle.to_string());
    }
    match forecast.outages.iter().find(|(service, _)| !run.announced.contains(service)) {
        Some((_, outage)) => Err(format!("{outage} (\"swarm node maintain --resume\" accepts that)")),
        None => Ok(forecast.services),
    }
}

/// The replicas that the service can have now: it may have been scaled down, or lost a node, since the baseline.
fn wanted(view: &View, service: &Service, except: Option<NodeId>) -> u64 {
    let takes_it = |node: &Node| {
        Some(node.id) != except
            && volume::obstacle(view, node.id).is_none()
            && crate::constraint::fits(&service.spec.task.placement, node)
    };
    view.wanted_replicas(service).unwrap_or_else(|| view.nodes().filter(|node| takes_it(node)).count() as u64)
}

fn baselines<'a>(
    view: &'a View,
    step: &'a MaintenanceStep,
) -> impl Iterator<Item = (&'a Service, &'a ServiceBaseline)> {
    let all = step.services.iter().filter_map(|baseline| Some((&**view.service(baseline.service)?, baseline)));
    all.filter(|(service, _)| !service.removing)
}

/// The volumes of services without a task leave too, so that a job finds them while the node is away.
fn has_switched(view: &View, node: &Node, now: WallTime) -> Result<(), String> {
    for group in standby::groups(view).iter().filter(|group| group.unit.node == node.id) {
        let is_moving = group.unit.records(view).any(|record| record.moving.is_some());
        if is_moving || standby::switch_over::due(view, group, now).is_some() {
            return Err(format!("{} is being switched over to its standby", group.list()));
        }
    }
    Ok(())
}

fn has_moved(view: &View, step: &MaintenanceStep) -> Result<(), String> {
    baselines(view, step).try_for_each(|(service, baseline)| {
        let staying = if service.spec.mode.is_global() { 0 } else { baseline.total.saturating_sub(baseline.elsewhere) };
        let needed = baseline.elsewhere.min(wanted(view, service, Some(step.node)).saturating_sub(staying));
        let up = replicas(serving(view, service.id).filter(|task| task.node != Some(step.node)));
        if up >= needed {
            Ok(())
        } else {
            Err(format!("service {} has {up}/{needed} replicas on other nodes", service.spec.name))
        }
    })
}

fn is_empty(view: &View, node: &Node) -> Result<(), String> {
    if node.spec.availability != Availability::Drain {
        return Err("the node is no longer drained".to_owned());
    }
    let left = view.tasks_of_node(node.id).filter(|task| volume::is_live(task)).map(|task| &task.service_name).min();
    left.map_or(Ok(()), |service| Err(format!("service {service} is stopping")))
}

fn is_present(observed: Observed<'_>, node: &Node) -> Result<(), String> {
    is_ready(node)?;
    let lags = |manager: &Manager| manager.node == node.id && !manager.replicating && node.id != observed.leader;
    if observed.managers.iter().any(lags) { Err("its Raft log is not advancing".to_owned()) } else { Ok(()) }
}

fn has_recovered(view: &View, step: &MaintenanceStep) -> Result<(), String> {
    baselines(view, step).try_for_each(|(service, baseline)| {
        let (up, needed) = (replicas(serving(view, service.id)), baseline.total.min(wanted(view, service, None)));
        if up >= needed { Ok(()) } else { Err(format!("service {} has {up}/{needed} replicas", service.spec.name)) }
    })
}
