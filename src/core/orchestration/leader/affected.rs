//! Which services a change may concern: those whose reconciliation reads what changed.
//!
//! Whoever lets `plan` read something of another object adds the rule here. The tests of the leader compare
//! each step with one that looks at every service, and say so when a rule is missing.

use crate::dependency::{has_started, is_healthy, network, release};
use crate::model::{Disk, Network, Node, Service, Stack, Task, TaskOrigin, TaskState, stack_of};
use crate::store::{Changed, Delta, ObjectRef, View};
use crate::unit::{self, order};
use crate::{NodeId, ServiceId, TaskId, VolumeId, group, plan};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Services to look at after `delta`, which led to `view`.
pub(super) fn affected(delta: &Delta, view: &View) -> BTreeSet<ServiceId> {
    // How long histories are; whether tasks have an address to receive at.
    if delta.cluster || delta.networks.iter().any(is_other_ingress) {
        return view.services().map(|service| service.id).collect();
    }
    let mut services = BTreeSet::new();
    services.extend(delta.services.iter().flat_map(Changed::both).map(|service| service.id));
    services.extend(delta.tasks.iter().flat_map(Changed::both).map(|task| task.service));
    services.extend(bereft(delta, view));
    services.extend(in_order(delta, view));
    if may_open_a_release_gate(delta, view) {
        services.extend(view.services().filter(|it| !it.spec.depends_on.is_empty()).map(|service| service.id));
    }
    // The users of a host directory follow its writer.
    for writer in delta.services.iter().flat_map(Changed::both).filter(|service| service.host_node.is_some()) {
        services.extend(group::project(view, writer).map(|service| service.id));
    }
    let expires = |stack: &Option<Arc<Stack>>| stack.as_ref().and_then(|stack| stack.expires);
    for stack in delta.stacks.iter().filter(|it| expires(&it.old) != expires(&it.new)).flat_map(|it| it.both().next()) {
        let own = view.services().filter(|service| stack_of(&service.spec.labels) == Some(&stack.name));
        services.extend(own.map(|service| service.id));
    }
    for volume in with_project_files(view, plan::touched_volumes(delta)) {
        services.extend(view.users(ObjectRef::Volume(volume)).map(|service| service.id));
        services.extend(view.tasks_of_volume(volume).map(|task| task.service));
    }
    let nodes: Vec<_> = delta.nodes.iter().filter(|node| matters(node)).collect();
    if !nodes.is_empty() {
        services.extend(view.global_services().map(|service| service.id));
    }
    let nodes: BTreeSet<NodeId> = nodes.into_iter().filter_map(|node| Some(node.both().next()?.id)).collect();
    services.extend(nodes.iter().flat_map(|node| view.tasks_of_node(*node)).map(|task| task.service));
    if !nodes.is_empty() {
        // A task may be waiting for a volume there that can be released now, also one that its node has lost.
        let reported = nodes.iter().filter_map(|node| view.disk(*node)).flat_map(|disk| disk.copies.keys());
        let recorded = view.volumes().filter(|record| nodes.contains(&record.node)).map(|record| record.id);
        let volumes = reported.map(|name| VolumeId::of(name)).chain(recorded);
        services.extend(volumes.flat_map(|volume| view.tasks_of_volume(volume)).map(|task| task.service));
    }
    // A step holds back and stops the tasks of its node.
    for step in delta.maintenance.iter().flat_map(Changed::both).filter_map(|stored| stored.run.step.as_ref()) {
        services.extend(view.tasks_of_node(step.node).map(|task| task.service));
    }
    let secrets = delta.secrets.iter().flat_map(Changed::both).map(|secret| ObjectRef::Secret(secret.id));
    let configs = delta.configs.iter().flat_map(Changed::both).map(|config| ObjectRef::Config(config.id));
    for object in secrets.chain(configs) {
        services.extend(view.users(object).map(|service| service.id));
    }
    if delta.tasks.iter().flat_map(Changed::both).any(|task| task.spec.container.uses_volume_plugin()) {
        services.extend(view.global_services().filter(|it| it.spec.task.container.is_plugin()).map(|it| it.id));
    }
    // A pod stays with its sidecars' volumes, and follows them. No index leads from the volume of a slot to a sidecar
    // that has no task in that slot.
    let concerns_all = !delta.volumes.is_empty() || delta.nodes.iter().any(matters);
    let concerned = view.sidecars().filter(|it| concerns_all || services.contains(&it.id));
    let sidecars = concerned.chain(delta.services.iter().flat_map(Changed::both));
    let with_mounts =
        sidecars.filter(|it| !it.spec.task.network_of.is_empty() && !it.spec.task.container.mounts.is_empty());
    let lenders: Vec<_> =
        with_mounts.filter_map(|it| Some(view.service_by_name(&it.spec.task.network_of)?.id)).collect();
    services.extend(lenders);
    with_pods(delta, view, services)
}

/// The services that may stop or start in [their project's order](order) after `delta`.
fn in_order(delta: &Delta, view: &View) -> Vec<ServiceId> {
    let is_project = |service: &&Arc<Service>| service.spec.compose.is_some();
    let has_cutover = delta.volumes.iter().flat_map(Changed::both).any(|record| record.cutover().is_some());
    let has_shutdown = delta.nodes.iter().flat_map(Changed::both).any(|node| node.is_shutting_down());
    let is_pausing = view.volumes().any(|record| record.cutover().is_some() || order::is_paused(view, record));
    if has_cutover || has_shutdown || is_pausing {
        return view.services().filter(is_project).map(|service| service.id).collect();
    }
    let of_tasks = delta.tasks.iter().flat_map(Changed::both).map(|task| task.service);
    let nodes = delta.nodes.iter().filter(|node| matters(node)).filter_map(|node| node.both().next());
    let of_nodes = nodes.flat_map(|node| view.tasks_of_node(node.id)).map(|task| task.service);
    let changed: BTreeSet<ServiceId> = of_tasks.chain(of_nodes).collect();
    let changed =
        changed.into_iter().filter_map(|id| view.service(id)).chain(delta.services.iter().flat_map(Changed::both));
    let by_project: BTreeMap<&str, &Arc<Service>> =
        changed.filter(is_project).map(|service| (unit::owner_of(service), service)).collect();
    let is_held = |task: &Arc<Task>| task.origin == TaskOrigin::Resume && task.desired == TaskState::Ready;
    let members = by_project.into_values().flat_map(|service| order::members(view, service));
    members.filter(|id| view.tasks_of_service(*id).any(is_held)).collect()
}

/// Adds the other services of their pods.
fn with_pods(delta: &Delta, view: &View, mut services: BTreeSet<ServiceId>) -> BTreeSet<ServiceId> {
    let written = delta.services.iter().flat_map(Changed::both);
    let mut mains: BTreeSet<&String> = written.flat_map(|it| [&it.spec.name, &it.spec.task.network_of]).collect();
    let main_id = |name: &String| view.service_by_name(name).map(|main| main.id);
    for sidecar in view.sidecars() {
        let name = &sidecar.spec.task.network_of;
        if main_id(name).into_iter().chain([sidecar.id]).any(|id| services.contains(&id)) {
            mains.insert(name);
        }
    }
    services.extend(view.sidecars().filter(|it| mains.contains(&it.spec.task.network_of)).map(|it| it.id));
    services.extend(mains.into_iter().filter_map(main_id));
    services
}

/// Adds the volumes of their users that have project files, and so on. Those files follow the data of all who share them.
fn with_project_files(view: &View, mut volumes: BTreeSet<VolumeId>) -> BTreeSet<VolumeId> {
    let mut left: Vec<VolumeId> = volumes.iter().copied().collect();
    while let Some(volume) = left.pop() {
        let users = view.tasks_of_volume(volume).filter(|task| !task.spec.container.files.is_empty());
        let mounted = users.flat_map(|task| crate::spec::volume_ids(&task.spec.container));
        left.extend(mounted.filter(|id| volumes.insert(*id)));
    }
    volumes
}

/// Volumes whose record may have to follow the disks after `delta`.
pub(super) fn affected_records(delta: &Delta, view: &View) -> BTreeSet<VolumeId> {
    let is_first_report = |disk: &Changed<Disk>| disk.old.as_ref().is_none_or(|old| old.is_outdated);
    match delta.nodes.iter().any(matters) || delta.disks.iter().any(is_first_report) {
        true => view.volumes().map(|volume| volume.id).collect(),
        false => plan::touched_volumes(delta),
    }
}

/// A task has completed, a project's task has started or come up, or a job or a dependency has changed.
fn may_open_a_release_gate(delta: &Delta, view: &View) -> bool {
    let progress = |task: &Option<Arc<Task>>| {
        let task = task.as_ref().filter(|it| view.service(it.service).is_some_and(|it| it.spec.compose.is_some()));
        task.map_or((false, false), |it| (has_started(it), is_healthy(it)))
    };
    let is_complete = |task: &Option<Arc<Task>>| task.as_ref().is_some_and(|it| it.status.state == TaskState::Complete);
    let takes_part = |service: &Arc<Service>| {
        release::runs_once(service) || !service.spec.depends_on.is_empty() || service.spec.compose.is_some()
    };
    delta
        .tasks
        .iter()
        .any(|task| is_complete(&task.new) && !is_complete(&task.old) || progress(&task.new) > progress(&task.old))
        || delta.services.iter().any(|service| service.old.is_some() && service.both().any(takes_part))
}

/// Services with tasks in the network of one that ended or is about to.
fn bereft(delta: &Delta, view: &View) -> BTreeSet<ServiceId> {
    let goes_on = |task: &Option<Arc<Task>>| task.as_ref().is_some_and(|task| network::is_there(task));
    let ended = delta.tasks.iter().filter(|task| goes_on(&task.old) && !goes_on(&task.new));
    let gone: BTreeMap<TaskId, NodeId> =
        ended.filter_map(|task| task.old.as_ref().and_then(|old| Some((old.id, old.node?)))).collect();
    let nodes: BTreeSet<&NodeId> = gone.values().collect();
    let there = nodes.into_iter().flat_map(|node| view.tasks_of_node(*node));
    there
        .filter(|task| task.network_of.is_some_and(|lender| gone.contains_key(&lender)))
        .map(|task| task.service)
        .collect()
}

/// Which network carries published ports.
fn is_other_ingress(network: &Changed<Network>) -> bool {
    let ingress = |network: &Option<Arc<Network>>| network.as_ref().is_some_and(|network| network.spec.ingress);
    ingress(&network.old) != ingress(&network.new)
}

/// Whether tasks can be on it. Its certificate and its place among the managers are nothing to them.
pub(super) fn matters(node: &Changed<Node>) -> bool {
    let parts = |node: &Option<Arc<Node>>| {
        node.as_ref().map(|node| (node.spec.clone(), node.status.clone(), node.description.clone()))
    };
    parts(&node.old) != parts(&node.new)
}
