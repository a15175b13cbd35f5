//! Tasks as JSON.

use super::node::write_units;
use super::{
    Fields, add_strings, port_fields, rfc3339_ms, with_prefix, write_amount, write_network_of_task, write_task_spec,
};
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use swarm_core::model::*;
use swarm_core::plan::waiting_reason;
use swarm_core::store::View;
use swarm_core::{NetworkId, NodeId, ServiceId, WallTime};

/// What is the same in many tasks of a list, written once.
#[derive(Debug, Default)]
pub struct Shared {
    /// By their place in memory: a view holds them where they are, and tasks of one version of a service share one.
    specs: BTreeMap<*const TaskSpec, Fields>,
    networks: BTreeMap<NetworkId, Option<Fields>>,
    services: BTreeMap<ServiceId, String>,
    nodes: BTreeMap<NodeId, String>,
}

impl Shared {
    fn spec(&mut self, spec: &Arc<TaskSpec>) -> &Fields {
        self.specs.entry(Arc::as_ptr(spec)).or_insert_with(|| write_task_spec(spec))
    }

    fn network(&mut self, id: NetworkId, view: &View) -> Option<&Fields> {
        let write = || view.network(id).map(|network| write_network_of_task(network));
        self.networks.entry(id).or_insert_with(write).as_ref()
    }

    fn service(&mut self, id: ServiceId) -> &str {
        self.services.entry(id).or_insert_with(|| id.to_string())
    }

    fn node(&mut self, id: NodeId) -> &str {
        self.nodes.entry(id).or_insert_with(|| id.to_string())
    }
}

/// API `Task`, added to `fields`.
/// What waits says why in `Status.Err`, as of `now`, also where nobody wrote it down.
pub fn write_task(task: &Task, view: &View, now: WallTime, shared: &mut Shared, fields: Fields) -> Fields {
    fields
        .set("ID", task.id.to_string())
        .nest("Version", |fields| fields.set("Index", task.meta.version))
        .set("CreatedAt", rfc3339_ms(task.meta.created.wall))
        .set("UpdatedAt", rfc3339_ms(task.meta.updated.wall))
        .set("Name", task.name())
        .nest("Labels", |fields| add_strings(&task.service_labels, fields))
        .set("Spec", shared.spec(&task.spec))
        .set("ServiceID", shared.service(task.service))
        .filled("Slot", slot(task))
        .opt("NodeID", task.node.map(|node| shared.node(node)))
        .nest("Status", |fields| {
            let warnings = swarm_core::control::image_volume_warnings(task).map(|(warning, _)| warning);
            let warnings = warnings.chain(swarm_core::control::conflict_warning(task));
            status(task, &obstacle(task, view, now), fields)
                .filled_warnings(&warnings.collect::<Vec<_>>())
                .filled("Conflicts", task.status.conflicts.clone())
        })
        .set("DesiredState", desired_word(task))
        .nest_all("NetworksAttachments", attachments(task, view), |(network, place), fields| {
            let fields = fields.opt("Network", shared.network(network, view));
            match place {
                Some(place) => fields
                    .set(
                        "Addresses",
                        place.addrs().map(|addr| with_prefix(view, network, addr)).collect::<Vec<_>>().as_slice(),
                    )
                    .filled("Aliases", &place.aliases),
                None => fields,
            }
        })
        .filled("AssignedGenericResources", assigned(task))
        .opt("JobIteration", task.job_iteration.map(|iteration| Fields::new().set("Index", iteration)))
}

/// The networks of a task, with its place there. On the networks host and none it has no address.
fn attachments<'a>(task: &'a Task, view: &'a View) -> impl Iterator<Item = (NetworkId, Option<TaskAttachment>)> + 'a {
    let targets = task.spec.networks.iter().filter(|_| task.attachments.is_empty()).map(|network| network.target);
    let of_host =
        |network: &NetworkId| view.network(*network).is_some_and(|network| !network.spec.driver.is_of_cluster());
    let places = view.addresses(task).map(|place| (place.network, Some(place)));
    places.chain(targets.filter(of_host).map(|network| (network, None)))
}

/// An agent at work says how far it is in `Message`: that is no error.
fn obstacle(task: &Task, view: &View, now: WallTime) -> String {
    let at_work = task.status.state == TaskState::Accepted
        || task.status.state == TaskState::Preparing
        || task.status.state == TaskState::Starting;
    let answers = task.node.and_then(|id| view.node(id)).is_some_and(|node| node.status.state == NodeState::Ready);
    match task.status.err.is_empty() && !(at_work && answers) {
        true => waiting_reason(view, task, now).unwrap_or_default(),
        false => task.status.err.clone(),
    }
}

/// A replicated job's are numbered from 0 (swarmkit): docker's display of its progress counts on it.
fn slot(task: &Task) -> u64 {
    if task.job_iteration.is_some() { task.slot.saturating_sub(1) } else { task.slot }
}

/// What a job's task is to reach is its end.
pub fn desired_word(task: &Task) -> &'static str {
    match (task.job_iteration, task.desired) {
        (Some(_), TaskState::Running) => TaskState::Complete.as_str(),
        (_, desired) => desired.as_str(),
    }
}

/// What it was given of generic resources: units by name where its node names them, else the amount.
fn assigned(task: &Task) -> Vec<Value> {
    if task.node.is_none() || task.status.state < TaskState::Assigned {
        return Vec::new();
    }
    let reserved = task.spec.resources.reservations.generic.iter();
    let given = reserved.flat_map(|(kind, amount)| match task.assigned_resources.get(kind) {
        Some(units) => write_units(kind, units),
        None => vec![write_amount(kind, *amount)],
    });
    given.collect()
}

/// Beyond the API.
fn pause_word(status: &TaskStatus) -> &'static str {
    match status.pause {
        // The leader ends a lost task without a report from its node.
        _ if status.state.is_terminal() => "",
        PauseState::Unpaused => "",
        PauseState::Changing => "changing",
        PauseState::Paused => "paused",
    }
}

fn status(task: &Task, err: &str, fields: Fields) -> Fields {
    let status = &task.status;
    let fields = fields
        .set("Timestamp", rfc3339_ms(status.timestamp))
        .set("State", status.state.as_str())
        .set("Message", status.message.as_str())
        .filled("Err", err)
        .opt("Cause", (!status.cause.is_other()).then(|| status.cause.name()))
        .filled("Pause", pause_word(status));
    let fields = match &status.container {
        Some(container) => fields.nest("ContainerStatus", |fields| {
            fields
                .set("ContainerID", container.container_id.as_str())
                .set("PID", container.pid)
                .set("ExitCode", container.exit_code.unwrap_or_default())
                .filled("OOMKilled", container.oom_killed)
                // Beyond the API. Clients that wait for a service count every running task unless this is false.
                .opt("Ready", if status.is_overdue() || !task.sidecars.is_up() { Some(false) } else { container.ready })
                .opt("Health", (container.health != swarm_core::model::Health::None).then(|| container.health.as_str()))
                .filled("Endpoints", container.endpoints.clone())
        }),
        None => fields,
    };
    let ports = status.host_ports.iter().map(port_fields).collect::<Vec<_>>();
    fields.nest("PortStatus", |fields| fields.filled("Ports", ports))
}
