//! Assesses a cluster for `swarm status`: quorum, and everything that needs an operator's attention.

mod data;
mod waiting;

pub use waiting::{WAITING_REASONS, waiting_tasks};

use crate::certificate::{self, expires_in};
use crate::dispatch::conditions::has_dead_ports;
use crate::model::*;
use crate::plan::{held_back, service_reason, serving, waiting_reason};
use crate::store::View;
use crate::trust::{BACKDATE, Validity};
use crate::{NodeId, WallTime};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Notice before the CA expires: a rotation waits for every node.
const CA_NOTICE: Duration = DAY.saturating_mul(90);
/// The store is reported from this percentage of its quota.
const STORE_PERCENT: u64 = 80;
/// Distinct reasons shown for one service.
const REASONS_MAX: usize = 3;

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

/// What a problem is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Quorum,
    Manager,
    Node,
    Service,
    Certificate,
    Store,
    Maintenance,
    Volume,
    Image,
    Backup,
}

impl Kind {
    /// The API's word.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Quorum => "quorum",
            Self::Manager => "manager",
            Self::Node => "node",
            Self::Service => "service",
            Self::Certificate => "certificate",
            Self::Store => "store",
            Self::Maintenance => "maintenance",
            Self::Volume => "volume",
            Self::Image => "image",
            Self::Backup => "backup",
        }
    }
}

/// Something that needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub kind: Kind,
    /// Of the node, service or host name; `cluster` for the cluster as a whole.
    pub name: String,
    pub message: String,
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
}

/// Assesses the cluster of `view`. `confirmed`: a quorum has just confirmed that the view is current.
pub fn assess(view: &View, confirmed: bool, measured: &Measurements, now: WallTime) -> Health {
    let mut problems = Vec::new();
    let mut report = |kind, name: String, message: String| problems.push(Problem { kind, name, message });
    let cluster = || "cluster".to_owned();

    let quorum = quorum(view, confirmed, &measured.replicating);
    if !confirmed {
        let message = "no leader: nothing can be changed or rescheduled, and this report may be out of date; start the \
                       managers that are down, or run \"swarm init --force-new-cluster\" if they are lost for good";
        report(Kind::Quorum, cluster(), message.to_owned());
    }
    for node in view.nodes().filter(|node| node.raft.is_some() && !measured.replicating.contains(&node.id)) {
        let message =
            "unreachable: its Raft log is not advancing; if its host is up, see \"swarm info\" and the log there";
        report(Kind::Manager, node.display_name(), message.to_owned());
    }
    if let Some(message) = crate::managers::problem(view, &measured.replicating).filter(|_| confirmed) {
        report(Kind::Manager, cluster(), message);
    }
    if let Some(message) = crate::maintenance::problem(view) {
        report(Kind::Maintenance, cluster(), message);
    }
    for node in view.nodes() {
        node_problems(node).into_iter().for_each(|message| report(Kind::Node, node.display_name(), message));
    }
    data::problems(view).into_iter().for_each(|(kind, name, message)| report(kind, name, message));
    let backups = crate::backup::status::problems(view, now);
    backups.into_iter().for_each(|(name, message)| report(Kind::Backup, name, message));
    let (mut services, mut services_complete) = (0, 0);
    for service in view.services().filter(|service| !service.removing && !service.spec.mode.is_job()) {
        let (up, wanted) = replicas(view, service);
        services += 1;
        if service.paused.is_some() {
            continue;
        }
        services_complete += usize::from(up >= wanted);
        let problem = match up < wanted {
            true => Some(format!("{up}/{wanted} replicas: {}", reasons(view, service, now))),
            false => {
                paused_update(service).or_else(|| held_back(view, service)).or_else(|| dead_endpoint(view, service))
            }
        };
        problem.into_iter().for_each(|message| report(Kind::Service, service.spec.name.clone(), message));
    }
    for service in view.services().filter(|service| !service.removing && service.paused.is_some()) {
        report(Kind::Service, service.spec.name.clone(), service_reason(view, service).unwrap_or_default());
    }
    for job in view.services().filter(|service| !service.removing && service.spec.schedule.is_some()) {
        if let Some(message) = blocked_run(view, job, now).or_else(|| crate::schedule::problem(job)) {
            report(Kind::Service, job.spec.name.clone(), message);
        }
    }
    for certificate in &measured.certificates {
        let name = certificate.node.map_or_else(cluster, |node| view.node_name(node));
        if let Some(message) = expiry(certificate, now) {
            report(Kind::Certificate, name, message);
        }
    }
    for (host, message) in certificate::problems(view, now) {
        report(Kind::Certificate, host, message);
    }
    if measured.store_bytes * 100 > measured.quota_bytes * STORE_PERCENT {
        let (used, quota) = (measured.store_bytes >> 20, measured.quota_bytes >> 20);
        report(Kind::Store, cluster(), format!("{used} of {quota} MiB used; remove services, configs or secrets"));
    }
    let nodes_ready = view.nodes().filter(|node| node.status.state == NodeState::Ready).count();
    Health { quorum, nodes: view.nodes().count(), nodes_ready, services, services_complete, problems }
}

fn quorum(view: &View, confirmed: bool, replicating: &BTreeSet<NodeId>) -> Quorum {
    let voters: Vec<_> = view.nodes().filter(|node| node.raft.is_some_and(|raft| raft.voter)).collect();
    let reachable = voters.iter().filter(|node| replicating.contains(&node.id)).count();
    let needed = voters.len() / 2 + 1;
    let may_fail = if confirmed { reachable.saturating_sub(needed) } else { 0 };
    Quorum { voters: voters.len(), reachable, needed, may_fail }
}

fn node_problems(node: &Node) -> Vec<String> {
    let state = match node.status.state {
        NodeState::Ready => None,
        NodeState::Down => Some("down"),
        NodeState::Unknown => Some("unknown"),
        NodeState::Disconnected => Some("disconnected"),
    };
    let explained = |state: &str| match node.status.message.as_str() {
        "" => state.to_owned(),
        message => format!("{state}: {message}"),
    };
    let conditions = node.description.iter().flat_map(crate::dispatch::conditions::of);
    state.map(explained).into_iter().chain(conditions.map(|(kind, message)| format!("{kind}: {message}"))).collect()
}

/// Tasks that are up, and how many should be. The last status of a task whose node is down does not count.
pub fn replicas(view: &View, service: &Service) -> (u64, u64) {
    let wanted = || view.tasks_of_service(service.id).filter(|task| task.is_wanted());
    let slot = |task: &Arc<Task>| (task.slot, task.node.filter(|_| task.slot == 0));
    let serves = |task: &Task| task.is_up() && down_node(view, task).is_none() && !has_dead_ports(view, task);
    let up: BTreeSet<_> = wanted().filter(|task| serves(task)).map(slot).collect();
    let slots = || wanted().map(slot).collect::<BTreeSet<_>>().len() as u64;
    (up.len() as u64, service.wanted_replicas().unwrap_or_else(slots))
}

fn down_node<'a>(view: &'a View, task: &Task) -> Option<&'a Arc<Node>> {
    view.node(task.node?).filter(|node| node.status.state == NodeState::Down)
}

/// Why a run of a scheduled job has no node to run on. Otherwise nobody would know before the next one is due.
fn blocked_run(view: &View, job: &Service, now: WallTime) -> Option<String> {
    view.tasks_of_service(job.id).find_map(|task| {
        let is_unplaced = task.status.state == TaskState::Pending && !task.status.err.is_empty();
        let run = task.job_iteration.filter(|_| is_unplaced || down_node(view, task).is_some())?;
        Some(format!("run {run} is blocked: {}", waiting_reason(view, task, now)?))
    })
}

fn reasons(view: &View, service: &Service, now: WallTime) -> String {
    let tasks = || view.tasks_of_service(service.id);
    let waiting = tasks().filter(|task| task.is_wanted()).filter_map(|task| {
        let down = || down_node(view, task).map(|node| format!("its node {} is down", node.display_name()));
        waiting_reason(view, task, now).or_else(down)
    });
    // In a crash loop the waiting task only says that it waits; the cause is on its predecessor.
    let failed = tasks().filter(|task| matches!(task.status.state, TaskState::Failed | TaskState::Rejected));
    let failed = failed.max_by_key(|task| task.ended_index).map(|task| format!("last failure: {}", task.status.err));
    let mut distinct: Vec<String> = Vec::new();
    for reason in service_reason(view, service).into_iter().chain(waiting) {
        if distinct.len() == REASONS_MAX {
            break;
        }
        if !distinct.contains(&reason) {
            distinct.push(reason);
        }
    }
    distinct.extend(failed);
    if distinct.is_empty() { "tasks are being created".to_owned() } else { distinct.join("; ") }
}

fn dead_endpoint(view: &View, service: &Service) -> Option<String> {
    // A task of an earlier spec may not have the probe yet.
    let probes = serving(view, service.id).flat_map(|task| &task.spec.container.endpoints);
    let is_dead = |name: &&String| !serving(view, service.id).any(|task| task.endpoints().contains(name));
    let name = probes.map(|probe| &probe.name).find(is_dead)?;
    Some(format!("no task passes the probe of endpoint {name}, so connections to it are refused"))
}

fn paused_update(service: &Service) -> Option<String> {
    let status = service.update_status.as_ref()?;
    matches!(status.state, UpdateState::Paused | UpdateState::RollbackPaused).then(|| status.message.clone())
}

/// A node renews at about half of its certificate's lifetime, so with a quarter left, renewal is failing.
fn expiry(certificate: &Certificate, now: WallTime) -> Option<String> {
    let Validity { not_before, not_after } = certificate.validity;
    let (notice, what, remedy) = match certificate.node {
        Some(_) => (not_after.since(not_before + BACKDATE) / 4, "its certificate", "see the daemon's log there"),
        None => (CA_NOTICE, "the CA certificate", "run \"swarm ca --rotate\""),
    };
    let left = not_after.since(now);
    (left < notice).then(|| format!("{what} {}; {remedy}", expires_in(left)))
}

#[cfg(test)]
mod tests;
