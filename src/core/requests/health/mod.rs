//! The one list of problems, which `swarm status`, the dashboard, metrics and notifications all show.
//!
//! [`find`] derives what is wrong now. The [monitor](crate::monitor) records what has lasted, and adds what only the
//! nodes can observe. [`assess`] merges the two.

mod cluster;
mod data;
mod placement;
pub mod progress;
mod restarts;
mod services;
mod stalls;
pub mod status;
mod waiting;

pub use crate::model::{Problem, ProblemKind as Kind};
pub use cluster::no_quorum;
pub use services::{OOM_SHOWN, problem_of};
pub(crate) use services::{of_service, oom_advice, see_tasks};
pub use waiting::{WAITING_REASONS, waiting_tasks};

use crate::dispatch::conditions::has_dead_ports;
use crate::model::*;
use crate::store::View;
use crate::trust::Validity;
use crate::{NodeId, ServiceId, WallTime};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A certificate that the cluster depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// `None` for the CA.
    pub node: Option<NodeId>,
    pub validity: Validity,
}

/// What a manager measures that is not in the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Measurements {
    /// The managers whose Raft log keeps up.
    pub replicating: BTreeSet<NodeId>,
    pub certificates: Vec<Certificate>,
    pub store_bytes: u64,
    pub quota_bytes: u64,
    /// Since when this manager has known no leader.
    pub leader_lost: Option<WallTime>,
}

/// The voting managers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quorum {
    pub voters: usize,
    pub reachable: usize,
    pub needed: usize,
    /// How many more may fail before writes stop.
    pub may_fail: usize,
}

/// The result of [`find`].
#[derive(Clone, Debug, Default)]
pub struct Findings {
    pub problems: Vec<Problem>,
    /// What would be a problem if it were not expected for now, such as tasks that are starting.
    pub progress: Vec<Problem>,
    services_complete: usize,
}

/// The result of [`assess`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Health {
    pub quorum: Quorum,
    pub nodes: usize,
    pub nodes_ready: usize,
    /// Jobs are not counted.
    pub services: usize,
    pub services_complete: usize,
    /// The most urgent kind first.
    pub problems: Vec<Problem>,
    /// Problems that are muted, each with the end of that.
    pub muted: Vec<(Problem, WallTime)>,
    /// See [`Findings::progress`].
    pub progress: Vec<Problem>,
}

/// What is wrong at this moment. `confirmed`: a quorum has just confirmed that the view is current.
pub fn find(view: &View, confirmed: bool, measured: &Measurements, now: WallTime) -> Findings {
    let mut found = Findings::default();
    cluster::examine(view, confirmed, measured, now, &mut found);
    found.problems.extend(data::problems(view, now));
    found.problems.extend(crate::hazard::problems(view, now));
    stalls::examine(view, now, &mut found);
    let unknown = on_silent_nodes(view);
    for service in view.services().filter(|service| !service.removing && service.spec.task.one_off.is_none()) {
        let is_complete = services::examine(view, service, now, &mut found);
        found.services_complete += usize::from(is_complete && !unknown.contains(&service.id));
    }
    found.problems.retain(|problem| !view.is_trial(&problem.stack));
    found.problems.iter().chain(&found.progress).for_each(crate::runbook::debug_check);
    found
}

/// The services with a task whose node does not respond to the monitor, so that its last status proves nothing.
fn on_silent_nodes(view: &View) -> BTreeSet<ServiceId> {
    let recorded = view.monitor().into_iter().flat_map(|record| record.problems());
    let silent: BTreeSet<&String> =
        recorded.filter(|it| it.kind == Kind::Node && it.code == "silent").map(|it| &it.name).collect();
    let nodes = view.nodes().filter(|node| !silent.is_empty() && silent.contains(&node.display_name()));
    nodes
        .flat_map(|node| view.tasks_of_node(node.id))
        .filter(|task| task.is_wanted())
        .map(|task| task.service)
        .collect()
}

/// Assesses the cluster of `view`: the arguments are those of [`find`].
pub fn assess(view: &View, confirmed: bool, measured: &Measurements, now: WallTime) -> Health {
    let Findings { mut problems, mut progress, services_complete } = find(view, confirmed, measured, now);
    let recorded = view.monitor().into_iter().flat_map(|record| record.problems());
    let mut recorded: BTreeMap<String, &Problem> = recorded.map(|problem| (problem.id(), problem)).collect();
    for problem in &mut problems {
        recorded.remove(&problem.id()).into_iter().for_each(|first| problem.since = first.since);
    }
    for (id, problem) in recorded.into_iter().filter(|(_, problem)| exists(view, problem)) {
        // A service that has failed is not well again just because new tasks are starting.
        let starting = progress.extract_if(.., |other| other.id() == id).next();
        problems.push(match starting {
            Some(starting) => Problem { since: problem.since, ..starting },
            None => Problem { is_recovering: problem.is_recovering || !problem.is_observed, ..problem.clone() },
        });
    }
    problems.sort_by(|one, other| (one.kind, &one.name).cmp(&(other.kind, &other.name)));
    if !confirmed {
        let stale = problems.iter_mut().filter(|problem| problem.kind > Kind::Manager);
        stale.for_each(|problem| problem.severity = Severity::Unknown);
    }
    let mut muted = Vec::new();
    problems.retain(|problem| {
        let until = view.cluster().and_then(|cluster| cluster.alerting.muted_until(problem, now));
        muted.extend(until.map(|until| (problem.clone(), until)));
        until.is_none()
    });
    Health {
        quorum: cluster::quorum(view, confirmed, &measured.replicating),
        nodes: view.nodes().count(),
        nodes_ready: view.nodes().filter(|node| node.status.state == NodeState::Ready).count(),
        services: view.services().filter(|service| !service.removing && !service.spec.mode.is_job()).count(),
        services_complete,
        problems,
        muted,
        progress,
    }
}

/// False once the problem's object has been removed, which ends the problem at once.
pub fn exists(view: &View, problem: &Problem) -> bool {
    match problem.kind {
        Kind::Service | Kind::Route => view.service_by_name(&problem.name).is_some_and(|service| !service.removing),
        Kind::Node => view.nodes().any(|node| node.display_name() == problem.name),
        Kind::Notification => view.cluster().is_some_and(|cluster| cluster.alerting.channel(&problem.name).is_some()),
        _ => true,
    }
}

/// Tasks that are up, and how many should be. The last status of a task whose node is down does not count.
pub fn replicas(view: &View, service: &Service) -> (u64, u64) {
    let wanted = || view.tasks_of_service(service.id).filter(|task| task.is_wanted());
    let slot = |task: &Arc<Task>| (task.slot, task.node.filter(|_| task.slot == 0));
    let up: BTreeSet<_> = wanted().filter(|task| is_serving(view, task)).map(slot).collect();
    let slots = || wanted().map(slot).collect::<BTreeSet<_>>().len() as u64;
    (up.len() as u64, view.wanted_replicas(service).unwrap_or_else(slots))
}

/// Restarts of the service's current tasks since their last update.
pub fn restarts(view: &View, service: &Service) -> u64 {
    view.tasks_of_service(service.id).filter(|task| task.is_wanted()).map(|task| task.restarts.total).sum()
}

fn is_serving(view: &View, task: &Task) -> bool {
    view.is_serving(task) && down_node(view, task).is_none() && !has_dead_ports(view, task)
}

fn down_node<'a>(view: &'a View, task: &Task) -> Option<&'a Arc<Node>> {
    view.node(task.node?).filter(|node| node.status.state == NodeState::Down)
}

#[cfg(test)]
mod tests;
