//! Placement by volumes: a task that is bound by a local named volume may only go to the node that has its data.

use super::demand::fits;
use crate::model::Task;
use crate::store::{ObjectRef, View};
use crate::volume::{self, Claim};
use crate::{NodeId, VolumeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a task's volumes allow.
pub(super) enum Binding {
    /// None of them has data yet: any node.
    Free,
    /// Only this node, which has the data of the named volume.
    To(NodeId, String),
    /// No node for now, for this reason.
    Wait(String),
}

/// The homes that volumes got earlier in the same pass, which the view does not show yet.
#[derive(Default)]
pub(super) struct NewHomes(BTreeMap<VolumeId, NodeId>);

impl NewHomes {
    pub fn binding(&self, view: &View, task: &Task, claims: &[Claim]) -> Binding {
        if let Some((name, moving)) = volume::in_cutover(view, task).and_then(|v| Some((&v.name, v.cutover()?))) {
            let to = view.node_name(moving.to);
            return Binding::Wait(format!("waiting for volume {name}, which is being moved to {to}"));
        }
        let home = |claim: &Claim| volume::home(view, task, claim).or_else(|| self.0.get(&claim.id).copied());
        let mut homes = claims.iter().filter_map(|claim| Some((&claim.name, home(claim)?)));
        let Some((name, node)) = homes.next() else { return Binding::Free };
        if let Some((other, there)) = homes.find(|(_, there)| *there != node) {
            let (node, there) = (view.node_name(node), view.node_name(there));
            return Binding::Wait(format!(
                "volume {name} is on {node} and volume {other} is on {there}; run \"swarm volume move {other} {node}\""
            ));
        }
        let in_another_network = task.node.is_some_and(|bound| bound != node);
        match volume::obstacle(view, node).or(in_another_network.then_some("is not the node that the task is bound to"))
        {
            Some(obstacle) if view.node(node).is_none() => Binding::Wait(format!(
                "{}; run \"swarm volume release {name}\" to start without its data",
                volume::waiting_for(view, name, node, obstacle)
            )),
            Some(obstacle) => Binding::Wait(volume::waiting_for(view, name, node, obstacle)),
            None => Binding::To(node, name.clone()),
        }
    }

    pub fn note(&mut self, claims: &[Claim], node: NodeId) {
        self.0.extend(claims.iter().map(|claim| (claim.id, node)));
    }
}

/// The task with the constraints of all services that share its volumes, since they will have to follow it. Unchanged
/// if no node meets them all.
pub(super) fn with_sharers_constraints(view: &View, task: &Arc<Task>, claims: &[Claim]) -> Arc<Task> {
    let mut placement = task.spec.placement.clone();
    let sharers = claims.iter().flat_map(|claim| view.users(ObjectRef::Volume(claim.id)));
    for sharer in sharers.filter(|sharer| sharer.id != task.service && !sharer.spec.mode.is_global()) {
        placement.constraints.extend_from_slice(&sharer.spec.task.placement.constraints);
    }
    if placement == task.spec.placement || !view.nodes().any(|node| fits(&placement, node)) {
        return Arc::clone(task);
    }
    let mut task = (**task).clone();
    Arc::make_mut(&mut task.spec).placement = placement;
    Arc::new(task)
}
