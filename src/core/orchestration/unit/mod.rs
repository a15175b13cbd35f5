//! Says which volumes belong together. Placement, moves, drains, backups, checkpoints and standbys all ask here.
//!
//! 1. A volume belongs to its services' stack, or to its one service if that has no stack. That [owner](owner_of) is what
//!    is backed up, checkpointed and restored.
//! 2. The volumes that a task or a pod mounts are [tied](Unit::tied_to), also through other tasks. They must be on one
//!    node, so they are always frozen, moved and promoted together.
//! 3. A project's volumes on one node are [one unit](Unit::of). They fail over and leave a node together, because the
//!    application serves nobody with only a part of them.
//! 4. Tied volumes that cannot leave their node stay out of that unit, so that they do not hold the others back.
//! 5. Data that does not exist yet is created where the data that will be tied to it is. See [`services_with`] and
//!    [`node_for_new`].
//!
//! A unit's tasks stop and start in the [order] of their dependencies.

pub mod order;

use crate::constraint::fits;
use crate::model::{Service, Task, Volume, stack_of};
use crate::spec::{self, is_bound, is_singleton, volume_ids};
use crate::store::{ObjectRef, View};
use crate::{NodeId, ServiceId, VolumeId, group, volume};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Volumes on one node that belong together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    pub node: NodeId,
    /// Sorted.
    pub names: Vec<String>,
}

/// The name of the service's stack, or its own if it has none.
pub fn owner_of(service: &Service) -> &str {
    stack_of(&service.spec.labels).unwrap_or(&service.spec.name)
}

impl Unit {
    /// The volume, and those on its node that are tied to it.
    pub fn tied_to(view: &View, first: &Volume) -> Self {
        let mut found = BTreeSet::from([first.name.clone()]);
        let mut queue = vec![first];
        while let Some(next) = queue.pop() {
            for other in mounted_with(view, next).into_iter().filter_map(|id| view.volume(id)) {
                if other.node == first.node && found.insert(other.name.clone()) {
                    queue.push(other);
                }
            }
        }
        Self { node: first.node, names: found.into_iter().collect() }
    }

    /// The volume, and all that leave its node with it.
    pub fn of(view: &View, record: &Volume) -> Self {
        let mut unit = Self::tied_to(view, record);
        let Some(project) = unit.project(view) else { return unit };
        for other in view.volumes().filter(|other| other.node == record.node) {
            if !unit.contains(&other.name) {
                let tied = Self::tied_to(view, other);
                if tied.project(view) == Some(project) {
                    unit.add(tied);
                }
            }
        }
        unit
    }

    /// The project with whose other volumes these tied ones form a unit. `None` if they form one by themselves.
    pub fn project<'a>(&self, view: &'a View) -> Option<&'a str> {
        let users: Vec<&Service> = self.records(view).flat_map(|record| services(view, record)).collect();
        if users.iter().any(|service| is_pinned(view, service, self.node)) {
            return None;
        }
        users.into_iter().filter(|service| group::can_join(service)).map(owner_of).min()
    }

    pub fn contains(&self, name: &str) -> bool {
        self.names.iter().any(|own| own == name)
    }

    /// `other` is on the same node.
    pub fn add(&mut self, other: Self) {
        self.names.extend(other.names);
        self.names.sort();
        self.names.dedup();
    }

    pub fn records<'a>(&self, view: &'a View) -> impl Iterator<Item = &'a Volume> {
        self.names.iter().filter_map(|name| view.volume_by_name(name)).map(|record| &**record)
    }

    /// The tasks that use the volumes or wait to. One may come several times.
    pub fn tasks<'a>(&self, view: &'a View) -> impl Iterator<Item = &'a Arc<Task>> {
        self.names.iter().flat_map(|name| volume::users(view, name))
    }

    /// The other nodes on which the unit's project has data, or is getting some. The one with the most volumes is first.
    pub fn project_nodes(&self, view: &View) -> Vec<NodeId> {
        let Some(project) = self.project(view) else { return Vec::new() };
        let is_own = |record: &&Arc<Volume>| services(view, record).iter().any(|user| owner_of(user) == project);
        let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
        for record in view.volumes().filter(is_own) {
            *counts.entry(record.moving.as_ref().map_or(record.node, |moving| moving.to)).or_default() += 1;
        }
        let mut nodes: Vec<NodeId> = counts.keys().copied().filter(|node| *node != self.node).collect();
        nodes.sort_by_key(|node| std::cmp::Reverse(counts[node]));
        nodes
    }
}

/// The services that mount the volume. A name with a template is found by the volume's owner and tasks.
pub fn services<'a>(view: &'a View, record: &Volume) -> Vec<&'a Service> {
    let of_tasks =
        view.tasks_of_volume(record.id).filter(|task| task.is_wanted()).filter_map(|task| view.service(task.service));
    let owner =
        view.service_by_name(&record.owner).filter(|owner| pods(view, owner).any(|pod| pod.contains(&record.id)));
    let all = view.users(ObjectRef::Volume(record.id)).chain(owner).chain(of_tasks);
    let distinct: BTreeMap<ServiceId, &Service> = all.map(|service| (service.id, &**service)).collect();
    distinct.into_values().collect()
}

/// For each slot of the service, the volumes that its next pod mounts.
pub fn pods<'a>(view: &'a View, service: &'a Service) -> impl Iterator<Item = Vec<VolumeId>> {
    let main = view.main_of(service).map_or(service, |main| main);
    // A stopped service keeps its volumes, and a mistyped count must not cost a pass for each replica.
    let slots = main.wanted_replicas().unwrap_or(1).min(view.volumes().count() as u64).max(1);
    (1..=slots).map(move |slot| {
        let members = view.sidecars_of(main).map(|sidecar| &**sidecar).chain([main]);
        members.flat_map(|member| spec::volumes_in_slot(member, slot)).map(|(name, _)| VolumeId::of(&name)).collect()
    })
}

fn mounted_with(view: &View, record: &Volume) -> BTreeSet<VolumeId> {
    // A task of an earlier version may mount other volumes than its service does now.
    let of_tasks = volume::users(view, &record.name).flat_map(|task| volume::claims(view, task)).map(|claim| claim.id);
    let of_pods = services(view, record).into_iter().flat_map(|service| pods(view, service));
    of_pods.filter(|pod| pod.contains(&record.id)).flatten().chain(of_tasks).collect()
}

/// Whether a host directory or its constraints keep the service on `node`.
fn is_pinned(view: &View, service: &Service, node: NodeId) -> bool {
    let placement = &service.spec.task.placement;
    let fits_elsewhere = || view.nodes().any(|other| other.id != node && fits(placement, other));
    let has_directory = view.tasks_of_service(service.id).any(|task| volume::host_anchor(view, task) == Some(node));
    has_directory || !service.spec.mode.is_global() && !placement.constraints.is_empty() && !fits_elsewhere()
}

/// The services of a project that share something on a disk, directly or through others, and so need one node. `service`
/// is the first.
pub fn services_with<'a>(view: &'a View, service: &'a Arc<Service>) -> Vec<&'a Arc<Service>> {
    let mut others: Vec<_> = group::project(view, service).filter(|other| other.id != service.id).collect();
    let mut members = vec![service];
    let mut next = 0;
    while let Some(member) = members.get(next).copied() {
        members.extend(others.extract_if(.., |other| follows(other, member) || follows(member, other)));
        next += 1;
    }
    members
}

/// Whether `user` must run where `owner` keeps its data.
fn follows(user: &Service, owner: &Service) -> bool {
    let mine = &user.spec.task;
    let theirs = &owner.spec.task;
    let is_pod =
        is_singleton(&user.spec) && (mine.network_of == owner.spec.name || theirs.network_of == user.spec.name);
    let shares_volume = || volume_ids(&mine.container).any(|id| volume_ids(&theirs.container).any(|other| other == id));
    is_bound(owner) && (is_pod || shares_volume() || group::shared_path(&owner.spec, &user.spec).is_some())
}

/// Where `task` has to create a new volume, because another service that mounts it has its data there and cannot follow.
pub fn node_for_new(view: &View, task: &Task, id: VolumeId) -> Option<NodeId> {
    let data_node = |other: &Arc<Task>| {
        let recorded = volume::claims(view, other).iter().find_map(|claim| Some(view.volume(claim.id)?.node));
        recorded.or_else(|| volume::host_anchor(view, other))
    };
    let can_go = |id: &NodeId| {
        volume::obstacle(view, *id).is_none() && view.node(*id).is_some_and(|node| fits(&task.spec.placement, node))
    };
    // By service, since the task that will mount it may not exist yet.
    let sharers = view.users(ObjectRef::Volume(id)).filter(|other| other.id != task.service);
    let tasks = sharers.flat_map(|other| view.tasks_of_service(other.id)).filter(|other| other.is_wanted());
    tasks.filter_map(data_node).find(can_go)
}
