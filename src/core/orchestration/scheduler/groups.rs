//! Chooses the node for a task of a Compose project that has no data of its own yet.

use super::nodes::NodeInfo;
use super::place::takes;
use super::table::NodeTable;
use super::volumes::Binding;
use crate::constraint::fits;
use crate::group::replicas;
use crate::model::{Service, Task};
use crate::store::View;
use crate::store::images::Parts;
use crate::{NodeId, ServiceId, group, unit, volume};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What one pass knows of the groups.
#[derive(Default)]
pub(super) struct Groups<'a> {
    members: BTreeMap<ServiceId, Vec<&'a Arc<Service>>>,
    /// Where it has placed tasks, which the view does not show yet.
    placed: BTreeMap<ServiceId, NodeId>,
}

impl<'a> Groups<'a> {
    /// Whether its project has a say in where the task goes. It must be called before the other methods.
    pub fn concerns(&mut self, view: &'a View, task: &Task) -> bool {
        let Some(service) = view.service(task.service).filter(|it| it.spec.compose.is_some()) else { return false };
        let members = self.members.entry(service.id).or_insert_with(|| unit::services_with(view, service));
        group::needs_manager(&service.spec)
            || !group::path_nodes(service).is_empty()
            || replicas::share_directory(view, service)
            || members.iter().any(|member| is_local(view, member))
    }

    pub fn note(&mut self, task: &Task, node: NodeId) {
        self.placed.insert(task.service, node);
    }

    fn members(&self, task: &Task) -> &[&'a Arc<Service>] {
        self.members.get(&task.service).filter(|_| task.node.is_none()).map_or(&[], Vec::as_slice)
    }

    /// The nodes that have the services' data, and then those that have only their tasks.
    fn nodes_of(&self, view: &View, services: &[&Arc<Service>]) -> Vec<NodeId> {
        let tasks = || services.iter().flat_map(|it| view.tasks_of_service(it.id)).filter(|task| task.is_wanted());
        let volumes = tasks().flat_map(|task| volume::claims(view, task)).filter_map(|claim| view.volume(claim.id));
        let data = volumes.map(|record| record.node).chain(services.iter().filter_map(|service| service.host_node));
        let placed = services.iter().filter_map(|service| self.placed.get(&service.id).copied());
        let found = services.iter().map(|service| group::path_nodes(service)).filter(|nodes| nodes.len() == 1);
        data.chain(found.flatten().copied())
            .chain(placed)
            .chain(tasks().filter(|task| volume::is_live(task)).filter_map(|task| task.node))
            .collect()
    }

    /// The node that another member has taken. The task waits for room there, since elsewhere it would split the group.
    pub fn binding(&self, view: &View, task: &Task) -> Option<Binding> {
        let members = self.members(task);
        let can_go = |id: &NodeId| {
            volume::obstacle(view, *id).is_none() && view.node(*id).is_some_and(|node| fits(&task.spec.placement, node))
        };
        if let Some(other) = members.get(1) {
            let node = self.nodes_of(view, members).into_iter().find(can_go)?;
            return Some(Binding::To(node, format!("what it shares with {}", other.spec.name)));
        }
        let service = members.first().filter(|service| replicas::share_directory(view, service))?;
        let taken = replicas::last_nodes(view.tasks_of_service(service.id)).into_values();
        let mut taken: BTreeSet<NodeId> = taken.chain(self.placed.get(&service.id).copied()).filter(can_go).collect();
        // Replicas that are spread already have data in several places, and gathering them would hide some.
        let node = taken.pop_first().filter(|_| taken.is_empty())?;
        Some(Binding::To(node, "the directory that its replicas share".to_owned()))
    }

    /// A node that takes the whole group: one with the project's other data if possible, so that the project depends on
    /// as few hosts as it can. `None` leaves the choice to the usual ranking.
    pub fn preferred(&self, view: &View, nodes: &NodeTable, task: &Task) -> Option<NodeId> {
        let members = self.members(task);
        let others = group::project(view, members.first()?).filter(|other| members.iter().all(|it| it.id != other.id));
        let mut others: Vec<_> = others.filter(|other| is_local(view, other)).collect();
        if members.iter().any(|it| is_database_member(it, &others)) || !members.iter().any(|it| is_local(view, it)) {
            others.clear();
        }
        let whole = as_whole(task, members);
        let own = if group::replica_volumes(members[0]).next().is_some() { &members[..1] } else { &[] };
        let mut known =
            self.nodes_of(view, own).into_iter().chain(self.nodes_of(view, &others)).chain(task.preferred_node);
        let limits: Vec<_> = members.iter().map(|it| group::path_nodes(it)).filter(|nodes| !nodes.is_empty()).collect();
        let suits = |info: &NodeInfo| limits.iter().all(|nodes| nodes.contains(&info.id())) && takes(info, &whole);
        known.find(|id| nodes.get(*id).is_some_and(suits)).or_else(|| {
            let open = (whole.spec != task.spec || !limits.is_empty()).then(|| nodes.all())?.filter(|info| suits(info));
            open.min_by_key(|info| (info.of_service(task.service), info.tasks(), info.id())).map(|info| info.id())
        })
    }
}

/// Whether it belongs on its project's host: for its data, or because it works on that host's network.
fn is_local(view: &View, service: &Service) -> bool {
    crate::spec::is_bound(service)
        || group::replica_volumes(service).next().is_some()
        || crate::spec::is_singleton(&service.spec)
            && view.tasks_of_service(service.id).any(|task| task.on_host_network)
}

/// Three services with one image and separate data are probably a quorum, and two of which one waits for the other a
/// primary and its replica. Two unrelated ones, such as a cache and a queue, gain nothing from separate hosts.
fn is_database_member(service: &Service, others: &[&Arc<Service>]) -> bool {
    let image = |service: &Service| Parts::of(&service.spec.task.container.image).repository.to_owned();
    let awaits = |one: &Service, other: &Service| one.spec.depends_on.iter().any(|it| it.service == other.spec.name);
    let peers: Vec<_> = others.iter().filter(|other| image(other) == image(service)).collect();
    peers.len() > 1 || peers.iter().any(|peer| awaits(peer, service) || awaits(service, peer))
}

/// The task with the constraints and the reservations of all members. It is only for asking whether a node would do.
fn as_whole(task: &Task, members: &[&Arc<Service>]) -> Task {
    let mut whole = task.clone();
    // A service that names its nodes may be meant to stay off the managers, whose socket controls the cluster.
    if members.iter().any(|it| group::needs_manager(&it.spec) && it.spec.task.placement.constraints.is_empty()) {
        Arc::make_mut(&mut whole.spec).placement.constraints.push("node.role==manager".to_owned());
    }
    if members.len() > 1 {
        let spec = Arc::make_mut(&mut whole.spec);
        let sum = &mut spec.resources.reservations;
        (whole.reserved, sum.nano_cpus, sum.memory_bytes) = (None, 0, 0);
        for member in members {
            let count = i64::try_from(member.wanted_replicas().unwrap_or(1)).unwrap_or(i64::MAX);
            let wants = &member.spec.task.resources.reservations;
            sum.nano_cpus = sum.nano_cpus.saturating_add(wants.nano_cpus.saturating_mul(count));
            sum.memory_bytes = sum.memory_bytes.saturating_add(wants.memory_bytes.saturating_mul(count));
            spec.placement.constraints.extend_from_slice(&member.spec.task.placement.constraints);
        }
    }
    whole
}
