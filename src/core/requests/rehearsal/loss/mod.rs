//! Forecasts what the loss of a host would mean if nobody acted. The real orchestrator decides about the tasks, in a dry
//! run in which the node is down.

mod cluster;
mod data;
mod services;
mod standbys;

pub use swarm_model::loss::*;

use super::Rehearsal;
use crate::image::copies::is_ready;
use crate::model::{Node, NodeState, NodeStatus, Task, stack_of};
use crate::spec::host_paths;
use crate::store::{Change, Txn, View};
use crate::{NodeId, ServiceId, WallTime};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The tasks that are up on nodes that respond.
pub(super) fn serving(view: &View, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
    let tasks = view.tasks_of_service(service).filter(|task| task.is_wanted() && task.is_up());
    tasks.filter(|task| task.node.is_some_and(|node| is_ready(view, node)))
}

/// Once `may_go_on` returns false, the outcome for services is unknown.
pub fn forecast(view: &View, node: &Node, now: WallTime, may_go_on: &dyn Fn() -> bool) -> Forecast {
    let (mut effects, cut_off) = (cluster::effects(view, node, now), cluster::cut_off(view, node.id));
    let lost: BTreeSet<NodeId> = cut_off.iter().map(|it| it.id).chain([node.id]).collect();
    let tasks = lost
        .iter()
        .flat_map(|id| view.tasks_of_node(*id))
        .filter(|task| task.is_wanted() && !task.status.state.is_terminal());
    let affected: BTreeSet<ServiceId> = tasks.map(|task| task.service).collect();
    let mut end = view.clone();
    if effects.iter().any(|effect| effect.outcome == Outcome::NoQuorum) {
        effects.extend(services::without_quorum(view, &lost, &affected));
    } else if !affected.is_empty() {
        let down = |node: &Node| Change::NodeStatus {
            node: node.id,
            status: NodeStatus { state: NodeState::Down, since: now, ..node.status.clone() },
        };
        let txn = Txn { wall: now, changes: cut_off.into_iter().chain([node]).map(down).collect(), ..Txn::default() };
        // Its IDs count up from a number that no stored ID is near.
        let mut rehearsal = Rehearsal { awaited: affected, ..Rehearsal::new(view, now, !node.id.0 >> 1) };
        let played = (may_go_on() && rehearsal.apply(&txn).is_ok())
            .then(|| (standbys::promote(&mut rehearsal, &lost, now), rehearsal.run_while(may_go_on)));
        match played.filter(|(_, played)| played.is_whole) {
            Some((waits, played)) => {
                effects.extend(services::after(view, &lost, &played, &waits));
                end = played.view;
            }
            None => effects.push(Kind::Cluster.effect(
                "services",
                Outcome::Unknown,
                "the dry run did not finish in time",
                "ask for this node alone",
            )),
        }
    }
    effects.extend(services::dependants(view, &effects));
    effects.extend(data::effects(view, &end, node, now));
    effects.sort();
    effects.dedup();
    Forecast { node_id: node.id.to_string(), node: node.display_name(), effects }
}

/// Whether the stack has a task or a volume on the node.
pub fn concerns_node(view: &View, stack: &str, node: NodeId) -> bool {
    let mut tasks = view.tasks_of_node(node).filter(|task| task.is_wanted() && !task.status.state.is_terminal());
    tasks.any(|task| stack_of(&task.service_labels) == Some(stack))
        || view.volumes().any(|volume| volume.node == node && view.volume_owner(&volume.name) == Some(stack))
}

/// Whether the effect is on one of the stack's objects, or on the cluster as a whole.
pub fn concerns_stack(view: &View, stack: &str, effect: &Effect) -> bool {
    let mut services = view.services().filter(|service| stack_of(&service.spec.labels) == Some(stack));
    match effect.kind {
        Kind::Cluster => true,
        Kind::Node => false,
        Kind::Service => services.any(|service| service.spec.name == effect.name),
        Kind::Volume => view.volume_owner(&effect.name) == Some(stack),
        Kind::Directory => {
            services.any(|service| host_paths(&service.spec.task.container).any(|(_, path)| path == effect.name))
        }
    }
}
