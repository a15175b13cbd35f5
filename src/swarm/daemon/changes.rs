//! On a manager: logs what changes in the cluster, by comparing successive views of the store.

use api::backend::Cluster;
use api::json::{role_name, state_name};
use futures_util::{FutureExt as _, StreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use swarm_core::dispatch::conditions;
use swarm_core::model::{
    MaintenanceRun, MaintenanceState, Node, NodeState, RunState, Service, Task, TaskState, UpdateState,
};
use swarm_core::store::{Changed, Delta, View};
use swarm_core::{NodeId, feature};
use tracing::{info, warn};

/// Changes within this time are compared together.
const PAUSE: Duration = Duration::from_millis(20);

pub(super) async fn run(cluster: Arc<dyn Cluster>) {
    let (mut commits, mut before) = (cluster.watch(), None);
    while commits.next().await.is_some() {
        while let Some(Some(_)) = commits.next().now_or_never() {}
        let status = cluster.status();
        before = match before.filter(|(id, _)| *id == status.cluster).zip(cluster.known()) {
            Some(((id, before), after)) => {
                report(&before, &after, status.node);
                Some((id, after))
            }
            // Starts from a current view, so that replaying the Raft log does not log the past again.
            None => cluster.read().await.ok().map(|view| (status.cluster, view)),
        };
        tokio::time::sleep(PAUSE).await;
    }
}

fn report(before: &View, after: &View, own: Option<NodeId>) {
    let delta = Delta::between(before, after);
    if feature::level(after) > feature::level(before) {
        info!("the cluster's feature level rose to {}; older releases can no longer join", feature::level(after));
    }
    for Changed { old, new } in &delta.nodes {
        match (old, new) {
            (None, Some(new)) => {
                let (role, address) = (role_name(new.spec.role), new.status.addr.map(|addr| addr.to_string()));
                info!(node = new.display_name(), node_id = %new.id, role, address, "node joined the cluster");
            }
            (Some(old), Some(new)) => node_changed(old, new),
            (Some(old), None) => info!(node = old.display_name(), node_id = %old.id, "node was removed"),
            (None, None) => {}
        }
    }
    if let Some(Changed { old, new: Some(new) }) = &delta.maintenance {
        maintenance_changed(old.as_ref().map(|old| &old.run).filter(|old| old.id == new.run.id), &new.run, after);
    }
    for changed in &delta.tasks {
        if let Some(new) = &changed.new {
            task_changed(changed.old.as_deref(), new, after, own);
        }
    }
    for Changed { old, new } in &delta.services {
        match [old, new].map(|service| service.as_ref().filter(|service| !service.removing)) {
            [None, Some(new)] => {
                info!(service = new.spec.name, image = new.spec.task.container.image, "service created")
            }
            [Some(old), Some(new)] => service_changed(old, new),
            [Some(old), None] => info!(service = old.spec.name, "service removed"),
            [None, None] => {}
        }
    }
}

fn maintenance_changed(old: Option<&MaintenanceRun>, new: &MaintenanceRun, view: &View) {
    let (kind, reason) = (swarm_core::maintenance::kind(new), Some(&new.reason).filter(|reason| !reason.is_empty()));
    match new.state {
        state if old.is_some_and(|old| old.state == state) => {}
        MaintenanceState::Paused => warn!(kind, reason, "maintenance run paused"),
        MaintenanceState::Failed => warn!(kind, reason, "maintenance run failed"),
        state => info!(kind, reason, "maintenance run is {}", api::json::maintenance_state_name(state)),
    }
    let position = |run: &MaintenanceRun| run.step.as_ref().map(|step| (step.node, step.phase));
    if let Some((node, phase)) = position(new).filter(|now| old.and_then(position) != Some(*now)) {
        info!(kind, node = view.node_name(node), ?phase, "maintenance step advanced");
    }
}

fn node_changed(old: &Node, new: &Node) {
    let (node, reason) = (new.display_name(), Some(&new.status.message).filter(|message| !message.is_empty()));
    match new.status.state {
        state if state == old.status.state => {}
        NodeState::Down => warn!(node, reason, "node is down"),
        state => info!(node, reason, "node is {}", state_name(state)),
    }
    if old.spec.role != new.spec.role {
        info!(node, role = role_name(new.spec.role), "node's role changed");
    }
    if old.spec.availability != new.spec.availability {
        let availability = format!("{:?}", new.spec.availability).to_lowercase();
        info!(node, availability, "node's availability changed");
    }
    let [had, has] = [old, new].map(|node| node.description.iter().flat_map(conditions::of).collect::<Vec<_>>());
    for (condition, reason) in has.iter().filter(|condition| !had.contains(condition)) {
        warn!(node, condition, reason, "node reports a problem");
    }
    for (condition, _) in had.iter().filter(|(kind, _)| has.iter().all(|(other, _)| other != kind)) {
        info!(node, condition, "node's problem has ended");
    }
}

fn task_changed(old: Option<&Task>, new: &Task, view: &View, own: Option<NodeId>) {
    let (service, status, node) = (&new.service_name, &new.status, || new.node.map(|node| view.node_name(node)));
    let is_news = old.is_none_or(|old| (old.status.state, &old.status.err) != (status.state, &status.err));
    match status.state {
        TaskState::New | TaskState::Pending if is_news && !status.err.is_empty() => {
            warn!(service, task = new.name(), reason = status.err, "task is waiting");
        }
        // This node's agent logs its own.
        TaskState::Failed | TaskState::Rejected if is_news && new.node != own => {
            node::oplog::task_failed(new, status, node().as_deref());
        }
        _ => {}
    }
    let is_given_up = old.is_some_and(Task::is_wanted) && !new.is_wanted() && !status.state.is_terminal();
    if is_given_up && new.node.is_some_and(|node| view.is_node_lost(node)) {
        warn!(service, task = new.name(), node = node(), "gave up a task because its node is down");
    }
    if old.is_none() && !new.preempted_by.is_empty() {
        warn!(service, task = new.name(), by = new.preempted_by, "replacing a task that was preempted");
    }
}

fn service_changed(old: &Service, new: &Service) {
    let service = &new.spec.name;
    if let Some((from, to)) = old.wanted_replicas().zip(new.wanted_replicas()).filter(|(from, to)| from != to) {
        info!(service, from, to, "service scaled");
    }
    let step = |service: &Service| service.update_status.as_ref().map(|status| (status.state, status.spec_version));
    if let Some(status) = &new.update_status {
        let (image, revision, reason) = (&new.spec.task.container.image, new.revision, &status.message);
        let was = old.update_status.as_ref();
        match status.state {
            _ if step(old) == step(new) => {
                if status.promoted && was.is_some_and(|was| !was.promoted) {
                    info!(service, "canaries were promoted");
                } else if status.canary_since.is_some() && was.is_some_and(|was| was.canary_since.is_none()) {
                    info!(service, "canaries are up and await promotion");
                }
            }
            UpdateState::Updating => info!(service, revision, image, "update started"),
            UpdateState::Completed => info!(service, revision, image, "update completed"),
            UpdateState::Paused => warn!(service, reason, "update paused"),
            UpdateState::RollbackStarted => warn!(service, image, reason, "rollback started"),
            UpdateState::RollbackCompleted => info!(service, image, "rollback completed"),
            UpdateState::RollbackPaused => warn!(service, reason, "rollback paused"),
        }
    }
    for run in new.runs.ended.iter().filter(|run| run.state == RunState::Failed && !old.runs.ended.contains(run)) {
        warn!(service, run = run.iteration, error = run.error, "scheduled run failed");
    }
    if let Some(skipped) = new.runs.last_skipped.as_ref().filter(|_| new.runs.skipped > old.runs.skipped) {
        warn!(service, reason = skipped.reason, "scheduled run was skipped");
    }
}
