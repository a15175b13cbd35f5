//! Volume placement: which local named volumes bind a task, and to which node.
//!
//! A service *owns* a volume if it has one replica, if the volume is named per slot, or if the volume
//! [binds its replicas](replicas::binds). Its tasks, and the tasks of other replicated services that mount the same volume,
//! run only on the volume's *home*: the node in the volume's
//! record. Until there is a record, the home is the node where a task last used the volume. So data is protected from
//! the moment a task is assigned, also at feature level 1, where no record can be written. A task that never started
//! binds nothing once it has ended.
//!
//! `plan::volumes` writes the records, [`crate::copies`] compares them with the disks, and `scheduler::volumes` places tasks by them.

use crate::constraint::Constraint;
use crate::group::replicas;
use crate::model::{Availability, Mount, MountSource, Node, NodeState, Placement, Service, Task, TaskState, Volume};
use crate::spec::{self, LocalVolume};
use crate::store::{ObjectRef, View};
use crate::{NodeId, VolumeId, group, pod};
use std::sync::Arc;

pub use crate::spec::is_singleton;

/// A volume that binds a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub id: VolumeId,
    pub name: String,
    /// Each slot of the service has a volume of its own.
    pub per_slot: bool,
    /// The task's service owns the volume; otherwise it shares one that another service owns.
    pub is_owner: bool,
}

/// The volumes that bind the task, by its service's current settings.
pub fn claims(view: &View, task: &Task) -> Vec<Claim> {
    if task.slot == 0 || task.spec.container.mounts.is_empty() {
        return Vec::new();
    }
    view.service(task.service).map_or_else(Vec::new, |service| claims_in(view, service, task))
}

/// As [`claims`], for a service that need not be stored.
pub fn claims_in(view: &View, service: &Service, task: &Task) -> Vec<Claim> {
    spec::local_volumes(task).into_iter().filter_map(|volume| claim(view, service, task, volume)).collect()
}

fn claim(view: &View, service: &Service, task: &Task, volume: LocalVolume<'_>) -> Option<Claim> {
    let containers = [&service.spec.task.container, &task.spec.container];
    if containers.into_iter().find_map(|container| spec::is_opted_out(container, volume.source))? {
        return None;
    }
    // A service that is scaled to 0 before its volume is recorded must not lose it.
    let is_owner = volume.per_slot
        || is_singleton(&service.spec)
        || service.wanted_replicas() == Some(0)
        || replicas::binds(view, service, &volume.name);
    let has_owner = is_owner
        || view.volume(volume.id).is_some_and(|record| record.owner != service.spec.name)
        || view.users(ObjectRef::Volume(volume.id)).any(|user| is_singleton(&user.spec))
        || replicas::binds_any(view, &volume.name);
    has_owner.then_some(Claim { id: volume.id, name: volume.name, per_slot: volume.per_slot, is_owner })
}

/// Whether the task's container is known to have started, or was lost with its node.
pub fn has_started(task: &Task) -> bool {
    let container = task.status.container.as_ref();
    matches!(task.status.state, TaskState::Starting | TaskState::Running | TaskState::Orphaned)
        || task.up_since.is_some()
        || container.is_some_and(|container| container.pid != 0 || container.exit_code.is_some())
}

/// Whether a node has the task and has not reported its end.
pub fn is_live(task: &Task) -> bool {
    task.status.state >= TaskState::Assigned && !task.status.state.is_terminal()
}

/// Tasks that may have written to a volume that binds them, each with whether its service owns the volume.
pub fn writers(view: &View, id: VolumeId) -> impl Iterator<Item = (&Arc<Task>, bool)> {
    let released = view.released_volume(id).map_or(&[][..], |volume| &volume.released);
    let tasks = view.tasks_of_volume(id).filter(|task| task.node.is_some() && !released.contains(&task.id));
    tasks
        .filter(|task| is_live(task) || has_started(task))
        .filter_map(move |task| Some((task, claims(view, task).iter().find(|claim| claim.id == id)?.is_owner)))
}

/// Orders the writers of a volume by how likely they have its current data. Older releases may have left a task's
/// predecessors, or a failed replacement, on other nodes.
pub fn recency(view: &View, task: &Task) -> impl Ord + use<> {
    let is_reachable = task.node.is_some_and(|id| !view.is_node_lost(id));
    let last_use = match (has_started(task), is_live(task)) {
        (false, _) => 0,
        (true, false) => task.ended_index.max(task.meta.created.index),
        (true, true) if task.is_wanted() || is_reachable => u64::MAX,
        // It was replaced while its node was down.
        (true, true) => task.meta.created.index,
    };
    (last_use, task.is_wanted(), task.up_since.is_some(), task.meta.created.index, task.id)
}

/// The node on which the task finds the volume's data; `None` while the volume has none anywhere.
pub fn home(view: &View, task: &Task, claim: &Claim) -> Option<NodeId> {
    if let Some(volume) = view.volume(claim.id) {
        return Some(volume.forks.get(&task.service_name).copied().unwrap_or(volume.node));
    }
    let rank = |(writer, is_owner): &(&Arc<Task>, bool)| {
        (*is_owner && writer.service == task.service, *is_owner, recency(view, writer))
    };
    writers(view, claim.id).max_by_key(rank).and_then(|(writer, _)| writer.node)
}

/// A volume of the task or its sidecars whose data is on the task's node: the task cannot be replaced elsewhere.
pub fn anchor(view: &View, task: &Task) -> Option<Claim> {
    let node = task.node.filter(|_| is_live(task))?;
    let at_home = |task: &Task| claims(view, task).into_iter().find(|claim| home(view, task, claim) == Some(node));
    at_home(task).or_else(|| pod::members(view, task).iter().find_map(at_home))
}

/// The node that the task must return to, because its service has written to a host directory there, or
/// another of its project has to one that it mounts, or no other node has that directory. `None` if the task's
/// constraints rule the node out. Also if the node is lost or drained, unless the task [waits](waits_for_host) for it.
pub fn host_node(view: &View, task: &Task) -> Option<NodeId> {
    let service = view.service(task.service).filter(|_| !task.spec.container.mounts.is_empty())?;
    let own = recorded_host(view, service).filter(|_| spec::writes_host_directory(&task.spec.container));
    // Its own data goes first. The status then reports that the two are apart.
    let has_own_volumes =
        |node: &NodeId| claims(view, task).iter().filter_map(|it| view.volume(it.id)).all(|it| it.node == *node);
    let shared = || shared_host(view, service).filter(has_own_volumes);
    // A migration belongs where its database is now, wherever it ran last.
    let (id, is_bound) = match task.spec.container.keep_data {
        true => (own.or_else(shared)?, true),
        false => shared().map(|id| (id, true)).or(own.map(|id| (id, waits_for_host(view, task))))?,
    };
    let Some(node) = view.node(id) else {
        let names_a_node = |constraint: &String| {
            ["node.id==", "node.hostname=="].iter().any(|start| constraint.replace(' ', "").starts_with(start))
        };
        return (is_bound && !task.spec.placement.constraints.iter().any(names_a_node)).then_some(id);
    };
    let is_available = node.status.state != NodeState::Down && node.spec.availability != Availability::Drain;
    ((is_available || is_bound) && meets_constraints(task, node)).then_some(id)
}

/// Whether the task stays down while the node of its host directory is lost.
///
/// Under `stack deploy` it is replaced elsewhere, as in Docker, unless the directory holds a database or the task also has
/// a volume. That volume reaches another node only by a restore, which must not pass for a recovery of all its data. With
/// a standby, the user has chosen to go on without the host.
pub fn waits_for_host(view: &View, task: &Task) -> bool {
    let is_recorded = |claim: &Claim| view.volume(claim.id).is_some_and(|record| record.promoted.is_none());
    task.spec.container.keep_data || claims(view, task).iter().any(is_recorded) || has_unfenced_database(task)
}

/// Whether the task keeps a database in a host directory, and has no lease. Elsewhere it would start empty, or, if the
/// hosts share that directory, beside a server that may still run.
fn has_unfenced_database(task: &Task) -> bool {
    let mut directories = crate::database::directories(&task.spec.container);
    task.spec.lease().is_none()
        && directories.any(|(mount, engine)| !engine.may_be_cache() && spec::host_path(mount).is_some())
}

/// A project's further replicas join the first one, since only its node has the directory. Replicas that an earlier
/// release has spread already have data in several places, and stay where they are.
fn recorded_host(view: &View, service: &Service) -> Option<NodeId> {
    let home = service.host_node?;
    let are_together = || {
        let mut tasks = view.tasks_of_service(service.id).filter(|task| task.is_wanted() && is_live(task));
        service.spec.task.container.keep_data && group::can_join(service) && tasks.all(|task| task.node == Some(home))
    };
    (is_singleton(&service.spec) || are_together()).then_some(home)
}

/// The node of a host directory that the service mounts, if another of its project writes to it or only that node has it.
pub(crate) fn shared_host(view: &View, service: &Service) -> Option<NodeId> {
    group::writers(view, service)
        .filter(|(it, _)| it.spec.task.container.keep_data)
        .find_map(|(it, _)| recorded_host(view, it))
        .or(if let [only] = group::path_nodes(service) { Some(*only) } else { None })
}

/// The node that the task may not leave, because `swarm deploy` keeps its service's data in a host directory there. A
/// constraint of the service that rules the node out gives that data up.
pub fn host_anchor(view: &View, task: &Task) -> Option<NodeId> {
    let node = host_node(view, task).filter(|_| task.spec.container.keep_data)?;
    allows(&view.service(task.service)?.spec.task.placement, view.node(node)?).then_some(node)
}

/// The node that is down or removed, and whose host directory the service's tasks wait for or run with.
pub fn lost_host(view: &View, service: &Service) -> Option<NodeId> {
    let mut tasks = view.tasks_of_service(service.id).filter(|task| task.is_wanted() && waits_for_host(view, task));
    tasks.find_map(|task| host_node(view, task).filter(|node| view.is_node_lost(*node)))
}

/// How to continue without a service's host directory.
pub fn host_remedy(service: &str) -> String {
    format!("if that host is gone for good, \"swarm service release {service}\" starts it without that data")
}

/// Whether a volume or a host directory keeps the task on its node, so that stopping it would only take its service down.
pub fn is_anchored(view: &View, task: &Task) -> bool {
    let is_here = |node: Option<NodeId>| node.is_some() && node == task.node;
    anchor(view, task).is_some()
        || is_live(task) && (is_here(host_anchor(view, task)) || is_here(sidecar_anchor(view, task)))
}

/// The [`host_anchor`] of one of the task's sidecars.
pub fn sidecar_anchor(view: &View, task: &Task) -> Option<NodeId> {
    pod::members(view, task).iter().find_map(|member| host_anchor(view, member))
}

pub(crate) fn meets_constraints(task: &Task, node: &Node) -> bool {
    allows(&task.spec.placement, node)
}

fn allows(placement: &Placement, node: &Node) -> bool {
    let constraints = Constraint::parse_all(&placement.constraints).unwrap_or_default();
    constraints.iter().all(|constraint| constraint.matches(node))
}

/// Whether moving the task would separate it from data that the cluster knows of.
pub fn stays_with_data(view: &View, task: &Task) -> bool {
    !claims(view, task).is_empty()
        || pod::members(view, task)
            .iter()
            .any(|member| !claims(view, member).is_empty() || host_node(view, member).is_some())
        || host_node(view, task).is_some()
        || view.service(task.service).is_some_and(|service| replicas::share_directory(view, service))
        || placed_volumes(task).any(|one| view.volume(one.id).is_some_and(|record| Some(record.node) == task.node))
}

/// The task's local named volumes that do not opt out of placement.
pub fn placed_volumes(task: &Task) -> impl Iterator<Item = LocalVolume<'_>> {
    let is_placed = |one: &LocalVolume<'_>| spec::is_opted_out(&task.spec.container, one.source) == Some(false);
    spec::local_volumes(task).into_iter().filter(is_placed)
}

/// Whether the task is on another node than the record of a volume that its service owns. That happens when a service
/// is scaled back to one replica, and when a sidecar's volume has moved.
pub fn is_misplaced(view: &View, task: &Task) -> bool {
    let elsewhere = |task: &Task| {
        let owned = claims(view, task).into_iter().filter(|claim| claim.is_owner && view.volume(claim.id).is_some());
        owned.filter_map(|claim| home(view, task, &claim)).find(|home| Some(*home) != task.node)
    };
    let can_follow = |home: NodeId| view.node(home).is_some_and(|node| meets_constraints(task, node));
    is_live(task)
        && (elsewhere(task).is_some() || pod::members(view, task).iter().filter_map(elsewhere).any(can_follow))
}

/// The volume whose move is at its cutover and keeps the task from running.
pub fn in_cutover<'a>(view: &'a View, task: &Task) -> Option<&'a Arc<Volume>> {
    let volumes = claims(view, task).into_iter().filter_map(|claim| view.volume(claim.id));
    volumes.into_iter().find(|volume| volume.cutover().is_some() && !volume.forks.contains_key(&task.service_name))
}

/// Tasks that have not ended and use the volume's current data, or wait to.
pub fn users<'a>(view: &'a View, name: &str) -> impl Iterator<Item = &'a Arc<Task>> + use<'a> {
    let id = VolumeId::of(name);
    let home = view.volume(id).map(|volume| volume.node);
    view.tasks_of_volume(id).filter(move |task| match is_live(task) {
        true => home.is_none_or(|home| task.node == Some(home)),
        false => {
            let waits = task.is_wanted() && !task.status.state.is_terminal();
            waits && claims(view, task).iter().any(|claim| claim.id == id && self::home(view, task, claim) == home)
        }
    })
}

/// A service that may mount a plugin's volume of this name. A template counts for all names that begin like it.
pub fn plugin_user<'a>(view: &'a View, name: &str) -> Option<&'a str> {
    let is_it = |mount: &Mount| {
        matches!(&mount.source, MountSource::Volume { name: source, .. } if mount.plugin().is_some()
            && source.split_once("{{").map_or(source == name, |(start, _)| name.starts_with(start)))
    };
    let user = view.services().find(|service| service.spec.task.container.mounts.iter().any(is_it))?;
    Some(&user.spec.name)
}

/// Whether no task has the volume's current data mounted, or is about to.
pub fn is_idle(view: &View, name: &str) -> bool {
    users(view, name).all(|task| !is_live(task))
}

/// The tasks that may be writing to the volume's current data, or are about to.
pub fn live_writers<'a>(view: &'a View, name: &'a str) -> impl Iterator<Item = &'a Task> {
    let writes = move |task: &&Task| {
        let mut written =
            task.spec.container.mounts.iter().filter(|it| !it.read_only).filter_map(|it| it.source.volume_name());
        let mounted = spec::local_volumes(task);
        written.any(|source| mounted.iter().any(|it| it.source == source && it.name == name))
    };
    users(view, name).map(|task| &**task).filter(|task| is_live(task)).filter(writes)
}

/// Whether the volume's move may put its copy in place. A restore or a promotion that a user has asked for waits for
/// the tasks of a lost node only if they have a lease, whose end stops them.
pub fn is_ready_for_cutover(view: &View, name: &str) -> bool {
    let is_given_up = |record: &Arc<Volume>| {
        let is_automatic = record.promotion().is_some_and(|promotion| promotion.is_automatic);
        let must_wait = live_writers(view, name).any(|task| is_automatic || task.spec.lease().is_some());
        let is_lost =
            view.is_node_lost(record.node) || record.promotion().is_some() && has_failed_disk(view, record.node);
        record.restore().is_some() && is_lost && !must_wait
    };
    is_idle(view, name) || view.volume_by_name(name).is_some_and(is_given_up)
}

/// Whether the node is up, and cannot write to its volumes.
pub fn has_failed_disk(view: &View, node: NodeId) -> bool {
    view.node(node).is_some_and(|node| node.has_failed_disk())
}

/// Why a node takes no task at all, as the end of a sentence about it; `None` if it does.
pub fn obstacle(view: &View, node: NodeId) -> Option<&'static str> {
    let Some(node) = view.node(node) else { return Some("was removed from the cluster") };
    match (node.status.state, node.spec.availability) {
        (NodeState::Down, _) => Some("is down"),
        (NodeState::Disconnected, _) => Some("is disconnected"),
        (NodeState::Unknown, _) => Some("has not connected yet"),
        (NodeState::Ready, _) if node.is_shutting_down() => Some("is shutting down"),
        (NodeState::Ready, _) if node.has_failed_disk() => Some("has a failed disk"),
        (NodeState::Ready, Availability::Drain) => Some("is drained"),
        (NodeState::Ready, Availability::Pause) => Some("is paused"),
        (NodeState::Ready, Availability::Active) => None,
    }
}

/// `waiting for volume shop_pgdata on host2, which is down`.
pub fn waiting_for(view: &View, name: &str, node: NodeId, obstacle: &str) -> String {
    format!("waiting for volume {name} on {}, which {obstacle}", view.node_name(node))
}
