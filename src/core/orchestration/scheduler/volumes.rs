//! Placement by volumes: a task that is bound by a local named volume may only go to the node that has its data.

use crate::constraint::fits;
use crate::copies::{self, Discovery};
use crate::model::{CopyContent, CopyOrigin, HeldCopy, Task};
use crate::store::{ObjectRef, View};
use crate::volume::{self, Claim};
use crate::{NodeId, ServiceId, VolumeId, unit};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What a task's volumes allow.
pub(super) enum Binding {
    /// None of them has data yet: any node.
    Free,
    /// Only this node, which has the data that the text names.
    To(NodeId, String),
    /// No node for now, for this reason.
    Wait(String),
}

/// What one pass has decided, which the view does not show yet.
#[derive(Clone, Default)]
pub(super) struct NewHomes {
    homes: BTreeMap<VolumeId, NodeId>,
    /// By service, the nodes that have data for it and no task of it, the best last.
    vacant: BTreeMap<ServiceId, Vec<NodeId>>,
    awaited: OnceCell<Option<NodeId>>,
}

impl NewHomes {
    /// Whether data has a say in where the task goes.
    pub fn concerns(&mut self, view: &View, task: &Task, claims: &[Claim]) -> bool {
        if task.slot == 0 || task.spec.container.mounts.is_empty() {
            return false;
        }
        !claims.is_empty()
            || volume::host_node(view, task).is_some()
            || !self.vacant.entry(task.service).or_insert_with(|| vacant_nodes(view, task)).is_empty()
    }

    /// The nodes to try first for a task that is not bound. Each is offered to one task of a service.
    pub fn preferred(&mut self, view: &View, task: &Task, claims: &[Claim]) -> impl Iterator<Item = NodeId> {
        // A volume that a user has created may have been filled since its node's last report.
        let is_created = |name: &str, node: NodeId, copy: &HeldCopy| {
            (copy.content, copy.stamp.origin) == (CopyContent::Empty, CopyOrigin::Local)
                && !copies::is_given_up(view, name, node, copy)
        };
        let all =
            claims.iter().flat_map(|claim| view.copies(&claim.name).map(|(node, copy)| (&claim.name, node, copy)));
        let created: Vec<NodeId> =
            all.filter(|(name, node, copy)| is_created(name, *node, copy)).map(|it| it.1).collect();
        let mut vacant = self.vacant.get_mut(&task.service).filter(|_| claims.is_empty());
        created.into_iter().chain(std::iter::from_fn(move || vacant.as_mut()?.pop()))
    }

    /// Why the disks do not let the task start yet.
    fn doubt(&self, view: &View, task: &Task, claims: &[Claim]) -> Option<String> {
        if let Some((claim, node)) = claims.first().and_then(|claim| Some((claim, self.awaited(view)?))) {
            let node = view.node_name(node);
            return Some(format!("waiting for volume {}: {node} has not reported its copies yet", claim.name));
        }
        let mut records = claims.iter().filter_map(|claim| view.volume(claim.id));
        let problem = records.find_map(|record| match record.forks.contains_key(&task.service_name) {
            true => None,
            false => copies::problem(view, record),
        });
        problem.or_else(|| {
            volume::placed_volumes(task).find_map(|mounted| match copies::discover(view, task, &mounted)? {
                Discovery::On(node) => Some(volume::waiting_for(view, &mounted.name, node, "is being recorded")),
                Discovery::Ambiguous(reason) => Some(reason),
            })
        })
    }

    fn awaited(&self, view: &View) -> Option<NodeId> {
        *self.awaited.get_or_init(|| copies::awaited(view))
    }

    pub fn binding(&self, view: &View, task: &Task, claims: &[Claim]) -> Binding {
        if let Some((name, moving)) = volume::in_cutover(view, task).and_then(|v| Some((&v.name, v.cutover()?))) {
            let to = view.node_name(moving.to);
            return Binding::Wait(format!("waiting for volume {name}, which is being moved to {to}"));
        }
        if let Some(reason) = self.doubt(view, task, claims) {
            return Binding::Wait(reason);
        }
        let home = |claim: &Claim| volume::home(view, task, claim).or_else(|| self.homes.get(&claim.id).copied());
        let mut homes: Vec<_> = claims.iter().filter_map(|claim| Some((&claim.name, home(claim)?))).collect();
        // A volume on a lost node cannot be moved to the others, so it is the one to report.
        let lost = homes.iter().filter(|(_, node)| view.is_node_lost(*node));
        if let Some(lost) = lost.min_by_key(|(name, _)| task.spec.container.has_files_in(name)) {
            homes = vec![*lost];
        }
        let mut homes = homes.into_iter();
        let Some((name, node)) = homes.next().or_else(|| new_volume_home(view, task, claims)) else {
            let node = volume::host_node(view, task).filter(|_| task.node.is_none());
            let obstacle = |node| volume::obstacle(view, node).filter(|_| volume::waits_for_host(view, task));
            return node.map_or(Binding::Free, |node| match obstacle(node) {
                None => Binding::To(node, "its host directory".to_owned()),
                Some(obstacle) => Binding::Wait(waiting_for_host(view, task, node, obstacle)),
            });
        };
        if let Some((other, there)) = homes.find(|(_, there)| *there != node) {
            let (node, there) = (view.node_name(node), view.node_name(there));
            return Binding::Wait(format!(
                "volume {name} is on {node} and volume {other} is on {there}; run \"swarm volume move {other} {node}\""
            ));
        }
        // The task would start with an empty host directory.
        if let Some(host) =
            volume::host_node(view, task).filter(|host| *host != node && volume::waits_for_host(view, task))
            && let Some(obstacle) = volume::obstacle(view, host).filter(|_| view.is_node_lost(host))
        {
            return Binding::Wait(waiting_for_host(view, task, host, obstacle));
        }
        if let Some(host) = volume::host_anchor(view, task)
            .filter(|host| *host != node && !view.is_node_lost(*host) && !view.is_node_lost(node))
        {
            let (node, host) = (view.node_name(node), view.node_name(host));
            return Binding::Wait(format!(
                "volume {name} is on {node} and its host directory is on {host}; run \"swarm volume move {name} {host}\""
            ));
        }
        let in_another_network = task.node.is_some_and(|bound| bound != node);
        match volume::obstacle(view, node).or(in_another_network.then_some("is not the node that the task is bound to"))
        {
            Some(obstacle) if view.node(node).is_none() => Binding::Wait(format!(
                "{}; {}",
                volume::waiting_for(view, name, node, obstacle),
                view.volume_by_name(name)
                    .map_or_else(|| copies::loss_remedy(name), |record| copies::way_on(view, record).text)
            )),
            Some(obstacle) => Binding::Wait(volume::waiting_for(view, name, node, obstacle)),
            None => Binding::To(node, format!("volume {name}")),
        }
    }

    /// As [`Self::binding`], for the task together with the other `members` of its pod.
    pub fn pod_binding(&self, view: &View, task: &Task, claims: &[Claim], members: &[Task]) -> Binding {
        let others = members.iter().map(|member| self.binding(view, member, &volume::claims(view, member)));
        others.fold(self.binding(view, task, claims), |all, one| match (all, one) {
            (wait @ Binding::Wait(_), _) | (_, wait @ Binding::Wait(_)) => wait,
            (Binding::To(node, data), Binding::To(there, other)) if node != there => Binding::Wait(format!(
                "{data} is on {}, but a sidecar needs {other} on {}; bring them together with \"swarm volume move\"",
                view.node_name(node),
                view.node_name(there)
            )),
            (bound @ Binding::To(..), _) | (Binding::Free, bound) => bound,
        })
    }

    pub fn note_pod(&mut self, view: &View, claims: &[Claim], members: &[Task], node: NodeId) {
        self.note(claims, node);
        members.iter().for_each(|member| self.note(&volume::claims(view, member), node));
    }

    fn note(&mut self, claims: &[Claim], node: NodeId) {
        self.homes.extend(claims.iter().map(|claim| (claim.id, node)));
    }
}

fn waiting_for_host(view: &View, task: &Task, node: NodeId, obstacle: &str) -> String {
    let remedy = match view.is_node_lost(node) {
        true => volume::host_remedy(&task.service_name),
        false => "to start on another node without that data, add the constraint node.hostname==NAME".to_owned(),
    };
    format!("waiting for its host directory on {}, which {obstacle}; {remedy}", view.node_name(node))
}

/// Whether a volume that has no home can be created on any node, without leaving a copy behind that may have data.
pub(super) fn is_new(view: &View, task: &Task, claim: &Claim) -> bool {
    task.spec.container.has_files_in(&claim.name) || view.copies(&claim.name).next().is_none()
}

/// A new volume of a task that nothing else binds, and the node on which it [has to be created](unit::node_for_new).
fn new_volume_home<'a>(view: &View, task: &Task, claims: &'a [Claim]) -> Option<(&'a String, NodeId)> {
    let is_free = task.node.is_none() && volume::host_node(view, task).is_none();
    let mut shareable = claims.iter().filter(|claim| is_free && !claim.per_slot && is_new(view, task, claim));
    shareable.find_map(|claim| Some((&claim.name, unit::node_for_new(view, task, claim.id)?)))
}

/// The nodes that have data of the task's volumes and no replica of its service that stays. A recorded copy comes last.
fn vacant_nodes(view: &View, task: &Task) -> Vec<NodeId> {
    let (mut nodes, mut recorded) = (Vec::new(), Vec::new());
    for mounted in volume::placed_volumes(task) {
        let copies = copies::with_data(view, &mounted.name).filter(|(_, copy)| copy.stamp.handover.is_none());
        nodes.extend(copies.map(|(node, _)| node));
        let record = view.volume(mounted.id).filter(|record| copies::problem(view, record).is_none());
        recorded.extend(record.map(|record| record.node));
    }
    nodes.sort_unstable();
    nodes.dedup();
    nodes.retain(|node| !recorded.contains(node));
    nodes.extend(recorded.first());
    if !nodes.is_empty() {
        let wanted = || view.tasks_of_service(task.service).filter(|task| task.is_wanted());
        let replaced: BTreeSet<u64> = wanted().filter(|task| task.node.is_none()).map(|task| task.slot).collect();
        let staying = wanted().filter(|task| task.occupies_node() && !replaced.contains(&task.slot));
        let occupied: BTreeSet<NodeId> = staying.filter_map(|task| task.node).collect();
        nodes.retain(|node| !occupied.contains(node));
    }
    nodes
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
