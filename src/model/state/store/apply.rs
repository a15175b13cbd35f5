//! How one change alters a view.

use super::index::{get, name_of, put, references, remove, service_of};
use super::{Change, Conflict, Event, Object, ObjectRef, Precondition, View, hostnames, pods, volumes};
use crate::constraint::Constraint;
use crate::model::*;
use crate::{ConfigId, NetworkId, NodeId, Reason, SecretId, ServiceId, Stamp, TaskId, feature};
use std::sync::Arc;

/// Other tasks of its service a new one is compared with: while an update goes on some are of another spec.
const SIBLINGS_MAX: usize = 8;

pub(super) fn check(view: &View, precondition: Precondition) -> Result<(), Conflict> {
    match precondition {
        Precondition::Version(object, expected) => match view.meta(object) {
            Some(meta) if meta.version == expected => Ok(()),
            Some(meta) => Err(Conflict::OutOfSequence { object, expected, found: meta.version }),
            None => Err(not_found(object)),
        },
        Precondition::Present(object) => view.meta(object).map(|_| ()).ok_or_else(|| not_found(object)),
        Precondition::Absent(object) => match view.meta(object) {
            None => Ok(()),
            Some(_) => Err(exists(object)),
        },
        // Looked at with each change, on what those before it made of the state.
        Precondition::Rules(_) => Ok(()),
    }
}

fn not_found(object: ObjectRef) -> Conflict {
    let (kind, id) = object.words();
    Conflict::NotFound { kind, id }
}

fn exists(object: ObjectRef) -> Conflict {
    let (kind, id) = object.words();
    Conflict::Exists { kind, id }
}

/// Applies `change` to `view`, adding to `events` what became of which object.
pub(super) fn change(view: &mut View, stamp: Stamp, change: &Change, events: &mut Vec<Event>) -> Result<(), Conflict> {
    match change {
        Change::Create(object) => create(view, stamp, object, events),
        Change::Replace(object) => replace(view, stamp, object, events),
        Change::Delete(object) => {
            delete(view, *object, events)?;
            if matches!(object, ObjectRef::Node(_)) {
                follow_host_directories(view, stamp, events);
            }
            Ok(())
        }
        Change::TaskStatus { task, status } => {
            let status = status.stored_at(feature::level(view));
            edit_task(view, stamp, *task, events, |task| {
                let regresses = status.state < task.status.state;
                let ended_otherwise = task.status.state.is_terminal() && status.state != task.status.state;
                if !regresses && !ended_otherwise {
                    task.status = status.clone();
                    // Its node knows only that it was told to stop.
                    if let Some(reason) = task.cancelled.clone().filter(|_| status.state == TaskState::Shutdown) {
                        (task.status.state, task.status.err) = (TaskState::Failed, reason);
                    }
                    note_times(task, stamp);
                    volumes::keep_image_volumes(task);
                }
            });
            if let Some((service, paths)) = volumes::new_image_volumes(view, *task) {
                edit_service(view, stamp, service, events, |service| service.image_volumes = paths);
            }
            if let Some((service, node)) = volumes::new_host_node(view, *task) {
                let disk = view.disk(node).and_then(|disk| disk.id);
                edit_service(view, stamp, service, events, |it| (it.host_node, it.host_disk) = (Some(node), disk));
            }
            Ok(())
        }
        Change::TaskDesired { task, desired } => {
            edit_task(view, stamp, *task, events, |task| {
                task.desired = task.desired.max(*desired);
                task.revivable &= *desired <= TaskState::Running;
            });
            Ok(())
        }
        Change::TaskSuperseded { task } => {
            edit_task(view, stamp, *task, events, |task| {
                task.revivable |= task.desired == TaskState::Running;
                task.desired = task.desired.max(TaskState::Shutdown);
            });
            Ok(())
        }
        Change::TaskRevived { task: id } => {
            // The replacement is removed in the same transaction, so none of it may be applied if this is too late.
            if !view.task(*id).is_some_and(|task| task.revivable && task.status.state == TaskState::Running) {
                return Err(Conflict::NotFound { kind: "revivable task", id: id.to_string() });
            }
            edit_task(view, stamp, *id, events, |task| (task.desired, task.revivable) = (TaskState::Running, false));
            Ok(())
        }
        Change::ServicePaused { service, paused } => {
            edit_service(view, stamp, *service, events, |service| {
                service.paused = paused.then(|| service.paused.unwrap_or(stamp.wall));
            });
            let tasks: Vec<TaskId> = view.tasks_of_service(*service).map(|task| task.id).collect();
            for task in tasks {
                edit_task(view, stamp, task, events, |task| task.paused = *paused && !task.status.state.is_terminal());
            }
            Ok(())
        }
        Change::TaskCancelled { task, reason } => {
            edit_task(view, stamp, *task, events, |task| {
                if task.is_wanted() && !task.status.state.is_terminal() {
                    (task.desired, task.cancelled) = (TaskState::Shutdown, Some(reason.clone()));
                }
            });
            Ok(())
        }
        Change::TaskPull { task, pull } => {
            edit_task(view, stamp, *task, events, |task| task.pull = Some(Arc::clone(pull)));
            Ok(())
        }
        Change::NodeVolumes { node, changed, gone } => match (view.node(*node), view.disk(*node)) {
            (None, _) => Ok(()),
            (Some(_), None) => create(view, stamp, &volumes::reported(view, *node, changed, gone).into(), events),
            (Some(_), Some(_)) => {
                let new = volumes::reported(view, *node, changed, gone);
                edit_disk(view, stamp, *node, events, |disk| *disk = new);
                for (volume, given_up) in volumes::without_removed(view, *node, changed) {
                    edit_volume(view, stamp, volume, events, |volume| volume.given_up = given_up);
                }
                Ok(())
            }
        },
        Change::NodeDisk { node, id, unreadable } => {
            edit_disk(view, stamp, *node, events, |disk| (disk.id, disk.unreadable) = (*id, unreadable.clone()));
            follow_host_directories(view, stamp, events);
            Ok(())
        }
        Change::HostDirectoryReleased { service, node } => {
            edit_service(view, stamp, *service, events, |service| {
                if service.host_node == Some(*node) {
                    (service.host_node, service.host_disk) = (None, None);
                }
                service.path_nodes.iter_mut().for_each(|paths| paths.nodes.retain(|other| other != node));
            });
            Ok(())
        }
        Change::CopyDisowned { node, name, lineage } => {
            edit_disk(view, stamp, *node, events, |disk| {
                disk.copies.get_mut(name).into_iter().for_each(|copy| copy.disowned |= copy.stamp.lineage == *lineage);
            });
            Ok(())
        }
        Change::Audit(records) => {
            let log = Arc::make_mut(&mut view.audit);
            records.iter().for_each(|record| log.append(record));
            Ok(())
        }
        Change::FeatureLevel { level } => {
            let is_supported = view.nodes().all(|node| feature::supported_by(node) >= *level);
            if is_supported { raise_level(view, stamp, *level, events) } else { Ok(()) }
        }
        Change::TaskAssigned { task, node, message, reason, resources, reserved } => {
            // Decided before the node was paused, drained, lost or labelled otherwise: the task waits for another
            // decision.
            if node.is_some_and(|id| !takes(view, id, *task)) {
                return Ok(());
            }
            let is_manager = node.and_then(|id| view.node(id)).is_some_and(|node| node.spec.role == NodeRole::Manager);
            let expected = node.zip(view.task(*task)).map(|(node, task)| volumes::expected(view, task, node));
            let reason = if feature::level(view) >= 5 { reason.clone() } else { reason.text.clone().into() };
            edit_task(view, stamp, *task, events, |task| {
                if task.status.state == TaskState::Pending && node.is_some() {
                    task.volumes = expected.unwrap_or_default();
                    task.placed_on_manager = is_manager && task.compose.is_some();
                    task.assigned_resources.clone_from(resources);
                    task.reserved.clone_from(reserved);
                }
                task.proposal = None;
                assign(task, stamp, *node, message, reason);
            });
            Ok(())
        }
        Change::TaskAllocated { task, attachments, network_of, reason } => {
            let on_host_network = view.task(*task).is_some_and(|task| is_on_host_network(view, &task.spec));
            let lender = network_of.map(|id| (id, view.task(id).and_then(|lender| lender.node)));
            if matches!(lender, Some((_, None))) {
                return Ok(());
            }
            edit_task(view, stamp, *task, events, |task| {
                if let (TaskState::New, Some((id, node))) = (task.status.state, lender) {
                    (task.network_of, task.node) = (Some(id), node);
                }
                allocate(task, stamp, attachments.as_ref(), reason);
                task.on_host_network = on_host_network;
            });
            Ok(())
        }
        Change::NodeStatus { node, status } => {
            edit_node(view, stamp, *node, events, |node| node.status = status.clone());
            Ok(())
        }
        Change::NodeDescription { node, description } => {
            edit_node(view, stamp, *node, events, |node| node.description = Some(description.clone()));
            Ok(())
        }
        Change::NodeRaft { node, raft } => {
            edit_node(view, stamp, *node, events, |node| node.raft = *raft);
            Ok(())
        }
        Change::NodeCertificate { node, role } => {
            edit_node(view, stamp, *node, events, |node| node.certificate_role = *role);
            Ok(())
        }
        Change::ServiceEndpoint { service, endpoint } => {
            edit_service(view, stamp, *service, events, |service| service.endpoint = endpoint.clone());
            Ok(())
        }
        Change::ServiceUpdateStatus { service, status } => {
            let verdict = status.verdict.clone().filter(|_| feature::level(view) >= 5);
            edit_service(view, stamp, *service, events, |service| {
                if service.spec_version == status.spec_version {
                    // Whoever decided before a promotion does not take it back.
                    let same = service.update_status.as_ref().filter(|old| old.spec_version == status.spec_version);
                    let promoted = status.promoted || same.is_some_and(|old| old.promoted);
                    let mut status = UpdateStatus { promoted, verdict, ..status.clone() };
                    stamp_update(&mut status, same, stamp);
                    service.update_status = Some(status);
                }
            });
            Ok(())
        }
        Change::ServiceRollback { service, failed_version, reason } => {
            let fails = |found: &&Arc<Service>| found.spec_version == *failed_version && !found.removing;
            let Some(found) = view.service(*service).filter(fails) else { return Ok(()) };
            if let Some(previous) = &found.previous_spec {
                check_task_references(view, &previous.task)?;
                // Another service may have taken a host name since. An error here would fail the leader's whole step.
                if let Err(refusal) = super::fits::routes(view, previous, *service) {
                    let message =
                        format!("{}; cannot roll back: {refusal}", reason.text.replacen("rolled back", "paused", 1));
                    let verdict = (feature::level(view) >= 5).then(|| reason.cause.with(&message));
                    edit_service(view, stamp, *service, events, |service| pause(service, stamp, message, verdict));
                    return Ok(());
                }
            }
            let limit = view.spec_history_limit();
            let now = view.clone();
            edit_service(view, stamp, *service, events, |service| roll_back(&now, service, stamp, limit, reason));
            Ok(())
        }
        Change::ServiceScaled { service, spec_written, scaled } => {
            edit_service(view, stamp, *service, events, |service| {
                let asked = service.spec.autoscale.is_some() && !service.removing && service.paused.is_none();
                if asked && service.spec_written.index == *spec_written {
                    service.scaled = Some(scaled.clone());
                }
            });
            Ok(())
        }
        Change::ServiceRuns { service, job, runs } => {
            edit_service(view, stamp, *service, events, |service| {
                if service.spec.schedule.is_some() {
                    (service.job, service.runs) = (Some(*job), (**runs).clone());
                }
            });
            Ok(())
        }
        Change::ServiceContents { service, spec_version } => {
            let now = view.clone();
            edit_service(view, stamp, *service, events, |service| {
                if service.spec_version == *spec_version && service.lacks_contents(&now) {
                    take_contents(&now, service, stamp);
                }
            });
            Ok(())
        }
        Change::SecretSpec { secret, spec } => {
            edit_secret(view, stamp, *secret, events, |secret| secret.change(spec.clone()));
            Ok(())
        }
        Change::ConfigSpec { config, spec } => {
            edit_config(view, stamp, *config, events, |config| config.change(spec.clone()));
            Ok(())
        }
        Change::ContentDropped { content, version } => {
            drop_content(view, stamp, *content, *version, events);
            Ok(())
        }
        Change::StackDropped { stack, version } => {
            let written = view.stack(*stack).is_some_and(|stack| stack.meta.version == *version);
            if written { delete(view, ObjectRef::Stack(*stack), events) } else { Ok(()) }
        }
        Change::NetworkAllocated { network, allocation, reason } => {
            edit_network(view, stamp, *network, events, |network| {
                if allocation.is_some() {
                    network.allocation.clone_from(allocation);
                }
                network.pending_reason.clone_from(reason);
            });
            Ok(())
        }
        Change::AttachmentAllocated { attachment, addresses, reason } => {
            edit_attachment(view, stamp, *attachment, events, |attachment| {
                if let Some(addresses) = addresses.as_ref().filter(|_| attachment.waits()) {
                    attachment.addresses.clone_from(addresses);
                }
                attachment.pending_reason.clone_from(reason);
            });
            Ok(())
        }
    }
}

/// Ends a transaction whose changes had these `events`.
pub(super) fn follow_sidecars(view: &mut View, stamp: Stamp, events: &mut Vec<Event>) {
    for (main, state) in pods::changed_states(view, events) {
        edit_task(view, stamp, main, events, |task| {
            task.sidecars = state;
            note_times(task, stamp);
        });
    }
}

fn follow_host_directories(view: &mut View, stamp: Stamp, events: &mut Vec<Event>) {
    for (service, old, new, disk) in volumes::host_disks(view) {
        edit_service(view, stamp, service, events, |it| (it.host_node, it.host_disk) = (Some(new), Some(disk)));
        let has_path = |it: &&Arc<Service>| it.path_nodes.iter().any(|paths| paths.nodes.contains(&old));
        let users: Vec<ServiceId> = view.services().filter(has_path).map(|it| it.id).collect();
        for user in users {
            edit_service(view, stamp, user, events, |it| {
                let nodes = it.path_nodes.iter_mut().flat_map(|paths| &mut paths.nodes);
                nodes.filter(|node| **node == old).for_each(|node| *node = new);
            });
        }
    }
}

/// Raises the cluster's feature level, and migrates what the new level stores differently.
pub(super) fn raise_level(view: &mut View, stamp: Stamp, level: u32, events: &mut Vec<Event>) -> Result<(), Conflict> {
    let Some(cluster) = view.cluster().filter(|cluster| cluster.feature_level < level) else { return Ok(()) };
    let raised = Cluster { feature_level: level, ..(**cluster).clone() };
    let unkept = view.services().filter(|service| !hostnames::are_kept(view, service));
    let unkept: Vec<ServiceId> = unkept.map(|service| service.id).collect();
    replace(view, stamp, &Object::Cluster(Arc::new(raised)), events)?;
    unkept.into_iter().for_each(|service| adopt_hostnames(view, stamp, service, events));
    Ok(())
}

fn adopt_hostnames(view: &mut View, stamp: Stamp, id: ServiceId, events: &mut Vec<Event>) {
    if let Some(service) = view.service(id).filter(|service| hostnames::are_kept(view, service)) {
        let adopted = hostnames::adopted(view, service);
        edit_service(view, stamp, id, events, |service| service.hostnames = adopted);
    }
}

/// What can change of a node while a decision is on its way, and is not the leader's to write.
fn takes(view: &View, node: NodeId, task: TaskId) -> bool {
    let Some(node) = view.node(node) else { return false };
    let Some(task) = view.task(task) else { return true };
    let constraints = Constraint::parse_all(&task.spec.placement.constraints).unwrap_or_default();
    node.spec.availability == Availability::Active
        && node.status.state == NodeState::Ready
        && constraints.iter().all(|constraint| constraint.matches(node))
}

impl View {
    /// Whether a [`Change::TaskStatus`] with this status would change nothing.
    pub fn has_status(&self, id: TaskId, status: &TaskStatus) -> bool {
        let has_times = |task: &Task| {
            (!task.is_up() || task.up_since.is_some()) && (!task.status.state.is_terminal() || task.ended.is_some())
        };
        self.task(id).is_some_and(|task| task.status == status.stored_at(feature::level(self)) && has_times(task))
            && volumes::new_image_volumes(self, id).is_none()
            && volumes::new_host_node(self, id).is_none()
    }
}

/// Keeps when a task came up and when it ended, each once.
fn note_times(task: &mut Task, stamp: Stamp) {
    if task.is_up() && task.up_since.is_none() {
        task.up_since = Some(stamp.wall);
    }
    if task.status.state.is_terminal() && task.ended.is_none() {
        task.ended = Some(stamp.wall);
        task.ended_index = stamp.index;
    }
}

/// Gives an update that starts now its place in the log; one that goes on keeps it, whatever its writer knew of it.
fn stamp_update(status: &mut UpdateStatus, old: Option<&UpdateStatus>, stamp: Stamp) {
    let same = old.filter(|old| (old.spec_version, old.started) == (status.spec_version, status.started));
    status.started_index = same.map_or(stamp.index, |old| old.started_index);
}

fn pause(service: &mut Service, stamp: Stamp, message: String, verdict: Option<Reason>) {
    let begun = UpdateStatus { started_index: stamp.index, ..UpdateStatus::begun(service.spec_version, stamp.wall) };
    let status = service.update_status.take().filter(|status| status.spec_version == service.spec_version);
    service.update_status =
        Some(UpdateStatus { state: UpdateState::Paused, message, verdict, ..status.unwrap_or(begun) });
}

fn roll_back(view: &View, service: &mut Service, stamp: Stamp, history_limit: u32, reason: &Reason) {
    let Some(mut previous) = service.previous_spec.take() else { return };
    let left = Arc::clone(&service.spec);
    let mut message = reason.text.clone();
    if feature::level(view) >= 4 {
        let mut guarded = crate::guard::keep_stronger(view, &left, &previous);
        if feature::level(view) >= 5 {
            crate::guard::confine(Some(&left), &mut guarded);
        }
        if guarded != *previous {
            message += "; the stricter route and backup settings of the failed version were kept";
            previous = Arc::new(guarded);
        }
    } else {
        // Managers of earlier releases apply this rule, and all managers must reach the same state.
        let routes = crate::model::keep_protection(&left.endpoint.routes, &previous.endpoint.routes);
        if routes != previous.endpoint.routes {
            Arc::make_mut(&mut previous).endpoint.routes = routes;
        }
    }
    if left.runs_with_release() {
        service.one_shot = service.one_shot.after(service.spec_version, false);
        let version = Some(service.previous_spec_version);
        service.one_shot.skipped = version.filter(|_| service.has_run_before(&previous, version));
    }
    if feature::level(view) >= 5 {
        service.note_outcome(service.spec_version, true);
    }
    service.put_spec(previous, history_limit);
    service.hold_contents(view, &left);
    std::mem::swap(&mut service.spec_version, &mut service.previous_spec_version);
    service.spec_written = stamp;
    let status = UpdateStatus::rolling_back(service.spec_version, stamp.wall, &message);
    service.update_status = Some(UpdateStatus {
        started_index: stamp.index,
        is_automatic: feature::level(view) >= 4,
        verdict: (feature::level(view) >= 5).then(|| reason.cause.with(message)),
        ..status
    });
}

/// An update to the contents that the service should have.
fn take_contents(view: &View, service: &mut Service, stamp: Stamp) {
    let fresh = view.fresh_spec_version(service);
    // What an update is still bringing in was never found good: going back leads before it.
    let status = service.update_status.as_ref().filter(|status| status.spec_version == service.spec_version);
    if status.is_none_or(|status| status.completed.is_some()) {
        service.previous_spec = Some(Arc::clone(&service.spec));
        service.previous_spec_version = service.spec_version;
    }
    let mut spec = (*service.spec).clone();
    for (content, version) in spec.task.container.contents_mut() {
        *version = service.content_wanted(view, content, *version);
    }
    let is_paused =
        status.is_some_and(|status| matches!(status.state, UpdateState::Paused | UpdateState::RollbackPaused));
    // Canaries are of the update they were given with. If that has paused, this is its correction.
    let keeps_canaries = is_paused && service.canaries().is_some();
    if let Some(update) = spec.update.as_mut().filter(|_| !keeps_canaries) {
        (update.canary, update.canary_promote_after, update.canary_weight) = (0, None, 0);
        update.canary_analysis = None;
    }
    if is_paused {
        service.note_outcome(service.spec_version, true);
    }
    service.put_spec(Arc::new(spec), view.spec_history_limit());
    service.spec_version = fresh;
    service.spec_written = stamp;
    // Without canaries the leader begins it.
    let begun = UpdateStatus { started_index: stamp.index, ..UpdateStatus::begun(fresh, stamp.wall) };
    service.update_status = keeps_canaries.then_some(begun);
}

fn drop_content(view: &mut View, stamp: Stamp, content: ContentId, version: u64, events: &mut Vec<Event>) {
    let object = match content {
        ContentId::Secret(id) => ObjectRef::Secret(id),
        ContentId::Config(id) => ObjectRef::Config(id),
    };
    let used = |service: &Service| service.spec.task.container.contents().any(|used| used == (content, version));
    if view.users(object).any(|service| used(service)) {
        return;
    }
    match content {
        ContentId::Secret(id) => {
            edit_secret(view, stamp, id, events, |secret| secret.older.retain(|older| older.version != version));
        }
        ContentId::Config(id) => {
            edit_config(view, stamp, id, events, |config| config.older.retain(|older| older.version != version));
        }
    }
}

fn assign(task: &mut Task, stamp: Stamp, node: Option<crate::NodeId>, message: &str, reason: Reason) {
    if task.status.state != TaskState::Pending {
        return;
    }
    if let Some(node) = node {
        task.node = Some(node);
        task.status.state = TaskState::Assigned;
        task.status.timestamp = stamp.wall;
    }
    task.status.message = message.to_owned();
    task.status.set_reason(reason);
}

pub fn is_on_host_network(view: &View, spec: &TaskSpec) -> bool {
    spec.networks.iter().any(|to| view.network(to.target).is_some_and(|n| n.spec.driver == NetworkDriver::Host))
}

fn allocate(task: &mut Task, stamp: Stamp, attachments: Option<&Vec<TaskAttachment>>, reason: &str) {
    if task.status.state != TaskState::New {
        return;
    }
    if let Some(attachments) = attachments {
        task.attachments.clone_from(attachments);
        task.status.state = TaskState::Pending;
        task.status.timestamp = stamp.wall;
        task.status.message = "pending task scheduling".to_owned();
    }
    task.status.err = reason.to_owned();
}

macro_rules! edit {
    ($edit:ident, $all:ident, $id:ty, $object:ident) => {
        /// Edits a copy; an edit that changes nothing writes nothing.
        fn $edit(view: &mut View, stamp: Stamp, id: $id, events: &mut Vec<Event>, edit: impl FnOnce(&mut $object)) {
            let Some(old) = view.$all.get(&id).cloned() else {
                return;
            };
            let mut new = (*old).clone();
            edit(&mut new);
            if new == *old {
                return;
            }
            new.meta.version = stamp.index;
            new.meta.updated = stamp;
            let (old, new) = (Object::$object(old), Object::$object(Arc::new(new)));
            put(view, new.clone(), Some(&old));
            events.push(Event::Updated { old, new });
        }
    };
}

edit!(edit_task, tasks, crate::TaskId, Task);
edit!(edit_node, nodes, crate::NodeId, Node);
edit!(edit_disk, disks, NodeId, Disk);
edit!(edit_volume, volumes, crate::VolumeId, Volume);
edit!(edit_service, services, ServiceId, Service);
edit!(edit_network, networks, NetworkId, Network);
edit!(edit_secret, secrets, SecretId, Secret);
edit!(edit_config, configs, ConfigId, Config);
edit!(edit_attachment, attachments, crate::TaskId, Attachment);

fn create(view: &mut View, stamp: Stamp, object: &Object, events: &mut Vec<Event>) -> Result<(), Conflict> {
    let reference = object.object_ref();
    if view.meta(reference).is_some() {
        return Err(exists(reference));
    }
    check_name(view, object)?;
    check_references(view, object)?;
    let mut object = stamped(object, None, Meta { version: stamp.index, created: stamp, updated: stamp });
    if let Object::Volume(new) = &mut object {
        volumes::keep_disks(view, None, Arc::make_mut(new));
    }
    if let Object::Task(task) = &mut object {
        Arc::make_mut(task).paused = view.service(task.service).is_some_and(|service| service.paused.is_some());
        if let Some(hostname) = hostnames::of_new_task(view, task) {
            Arc::make_mut(task).slot_hostname = hostname;
        }
        let siblings = view.tasks_of_service(task.service).rev().take(SIBLINGS_MAX);
        if let Some(sibling) = siblings.into_iter().find(|sibling| sibling.spec_version == task.spec_version) {
            share_spec(task, &sibling.spec);
        }
    }
    if let Object::Service(service) = &mut object
        && service.spec.task.container.keep_data
    {
        let service = Arc::make_mut(service);
        service.image_volumes = volumes::recorded_image_volumes(view, &service.spec.name);
        if let Some(node) = volumes::recorded_host_node(view, &service.spec.name) {
            (service.host_node, service.host_disk) = (Some(node), view.disk(node).and_then(|disk| disk.id));
            edit_disk(view, stamp, node, events, |disk| {
                disk.removed_services.retain(|name| *name != service.spec.name)
            });
        }
    }
    put(view, object.clone(), None);
    events.push(Event::Created(object));
    Ok(())
}

/// Tasks made from one spec hold it once: log and snapshot bring each its own copy.
pub(super) fn share_spec(task: &mut Arc<Task>, spec: &Arc<TaskSpec>) {
    if !Arc::ptr_eq(&task.spec, spec) && task.spec == *spec {
        Arc::make_mut(task).spec = Arc::clone(spec);
    }
}

fn replace(view: &mut View, stamp: Stamp, object: &Object, events: &mut Vec<Event>) -> Result<(), Conflict> {
    let reference = object.object_ref();
    let Some(old) = get(view, reference) else {
        return Err(not_found(reference));
    };
    check_name(view, object)?;
    check_references(view, object)?;
    if let Object::Network(network) = object
        && network.removing
    {
        check_no_service(view, &old)?;
    }
    let mut object =
        stamped(object, Some(&old), Meta { version: stamp.index, created: old.meta().created, updated: stamp });
    if let (Object::Service(old), Object::Service(new)) = (&old, &mut object) {
        let begins = hostnames::are_kept(view, new) && !hostnames::are_kept(view, old);
        Arc::make_mut(new).hostnames = if begins { hostnames::adopted(view, old) } else { old.hostnames.clone() };
        Arc::make_mut(new).scaled_sidecars = pods::scaled_sidecars(view, old);
    }
    if let (Object::Volume(old), Object::Volume(new)) = (&old, &mut object) {
        volumes::keep_disks(view, Some(old), Arc::make_mut(new));
    }
    // Like a volume, a host directory outlives its service, and the next deploy must find it.
    if let (Object::Service(old), Object::Service(new)) = (&old, &object)
        && let Some(node) = new.host_node.filter(|_| new.removing && !old.removing && new.spec.task.container.keep_data)
        && feature::level(view) >= 4
    {
        edit_disk(view, stamp, node, events, |disk| disk.removed_services.push(new.spec.name.clone()));
    }
    if let (Object::Service(old), Object::Service(new)) = (&old, &object)
        && new.removing
        && !old.removing
        && let Some(cluster) = super::removed::remember(view, old)
    {
        replace(view, stamp, &Object::Cluster(Arc::new(cluster)), events)?;
    }
    put(view, object.clone(), Some(&old));
    events.push(Event::Updated { old, new: object });
    Ok(())
}

fn delete(view: &mut View, reference: ObjectRef, events: &mut Vec<Event>) -> Result<(), Conflict> {
    let Some(object) = get(view, reference) else {
        return Ok(());
    };
    check_unused(view, &object)?;
    remove(view, &object);
    events.push(Event::Removed(object));
    if let ObjectRef::Node(id) = reference {
        delete(view, ObjectRef::Disk(id), events)?;
    }
    Ok(())
}

fn stamped(object: &Object, old: Option<&Object>, meta: Meta) -> Object {
    macro_rules! with_meta {
        ($variant:ident, $object:expr) => {{
            let mut object = (**$object).clone();
            object.meta = meta;
            Object::$variant(Arc::new(object))
        }};
    }
    match object {
        Object::Cluster(o) => with_meta!(Cluster, o),
        Object::Node(o) => with_meta!(Node, o),
        Object::Service(o) => {
            let mut service = (**o).clone();
            service.meta = meta;
            // A spec written now gets its place in the log; an untouched one keeps it.
            if service.spec_written.index == 0 {
                service.spec_written = meta.updated;
            }
            service.host_node = service_of(old).map_or(service.host_node, |old| old.host_node);
            service.host_disk = service_of(old).map_or(service.host_disk, |old| old.host_disk);
            service_of(old).into_iter().for_each(|old| service.image_volumes.clone_from(&old.image_volumes));
            service.paused = service_of(old).map_or(service.paused, |old| old.paused);
            let old = service_of(old).and_then(|old| old.update_status.as_ref());
            if let Some(status) = &mut service.update_status {
                stamp_update(status, old, meta.updated);
            }
            Object::Service(Arc::new(service))
        }
        Object::Task(o) => with_meta!(Task, o),
        Object::Network(o) => with_meta!(Network, o),
        Object::Secret(o) => with_meta!(Secret, o),
        Object::Config(o) => with_meta!(Config, o),
        Object::Stack(o) => with_meta!(Stack, o),
        Object::Attachment(o) => with_meta!(Attachment, o),
        Object::Image(o) => with_meta!(Image, o),
        Object::Volume(o) => with_meta!(Volume, o),
        Object::Disk(o) => with_meta!(Disk, o),
        Object::BackupTarget(o) => with_meta!(BackupTarget, o),
        Object::Repository(o) => with_meta!(Repository, o),
        Object::Certificate(o) => with_meta!(Certificate, o),
        Object::Issuers(o) => with_meta!(Issuers, o),
        Object::Monitor(o) => with_meta!(Monitor, o),
        Object::Maintenance(o) => with_meta!(Maintenance, o),
    }
}

fn check_name(view: &View, object: &Object) -> Result<(), Conflict> {
    let Some((named, kind, name, id)) = name_of(object) else {
        return Ok(());
    };
    match view.names.get(&(named, name.to_owned())) {
        Some(owner) if *owner != id => Err(Conflict::NameTaken { kind, name: name.to_owned() }),
        Some(_) | None => Ok(()),
    }
}

/// A service or attachment may only be written while what it refers to is there; so it can't vanish in between.
fn check_references(view: &View, object: &Object) -> Result<(), Conflict> {
    match object {
        Object::Service(service) if service.removing => {
            references(&service.spec.task).try_for_each(|reference| check(view, Precondition::Present(reference)))
        }
        Object::Service(service) => check_task_references(view, &service.spec.task),
        Object::Image(image) => super::images::check_write(view, image.id, Some(image)),
        Object::Attachment(attachment) => {
            let mut networks = attachment.networks.iter().map(|target| target.target);
            networks.try_for_each(|id| match view.network(id).filter(|network| !network.removing) {
                Some(_) => Ok(()),
                None => Err(not_found(ObjectRef::Network(id))),
            })
        }
        Object::Cluster(_)
        | Object::Node(_)
        | Object::Task(_)
        | Object::Network(_)
        | Object::Secret(_)
        | Object::Config(_)
        | Object::Stack(_)
        | Object::Certificate(_)
        | Object::Maintenance(_)
        | Object::Disk(_)
        | Object::BackupTarget(_)
        | Object::Repository(_)
        | Object::Monitor(_)
        | Object::Issuers(_)
        | Object::Volume(_) => Ok(()),
    }
}

fn check_task_references(view: &View, task: &TaskSpec) -> Result<(), Conflict> {
    for reference in references(task) {
        check(view, Precondition::Present(reference))?;
        if let ObjectRef::Network(id) = reference
            && view.network(id).is_some_and(|network| network.removing)
        {
            return Err(not_found(reference));
        }
    }
    match task.container.contents().find(|(content, version)| !view.has_content(*content, *version)) {
        // Dropped since whoever wrote this looked.
        Some((content, version)) => Err(Conflict::NotFound { kind: "content", id: format!("{version} of {content}") }),
        None => Ok(()),
    }
}

fn check_unused(view: &View, object: &Object) -> Result<(), Conflict> {
    if let Object::Image(image) = object {
        return super::images::check_write(view, image.id, None);
    }
    if let Object::Network(network) = object
        && let Some(task) = view.tasks_on_network(network.id).next()
    {
        let user = format!("task {}", task.id);
        return Err(Conflict::InUse { kind: "network", name: network.spec.name.clone(), user });
    }
    check_no_service(view, object)
}

fn check_no_service(view: &View, object: &Object) -> Result<(), Conflict> {
    if let Object::Network(network) = object
        && let Some(attachment) = view.attachments_to(network.id).next()
    {
        let user = format!("container {}", attachment.name);
        return Err(Conflict::InUse { kind: "network", name: network.spec.name.clone(), user });
    }
    match (view.users(object.object_ref()).next(), name_of(object)) {
        (Some(service), Some((_, kind, name, _))) => {
            let user = format!("service {}", service.spec.name);
            Err(Conflict::InUse { kind, name: name.to_owned(), user })
        }
        (Some(_) | None, _) => Ok(()),
    }
}
