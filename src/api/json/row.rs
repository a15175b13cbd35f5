//! The compact rows of `GET /watch`. They hold no specs and no contents; times are Unix milliseconds.

use super::node::availability_name;
use super::service::{write_schedule_status, write_update_status};
use super::{Fields, role_name, state_name, strings, write_policy, write_port, write_schedule};
use api_types::records::SwarmStatus;
use std::collections::BTreeSet;
use swarm_core::WallTime;
use swarm_core::dispatch::conditions;
use swarm_core::health::progress::Verdict;
use swarm_core::model::{Health, Labels, Meta, Network, Node, Service, ServiceMode, Stack, Task, TaskState, stack_of};
use swarm_core::plan::{is_current, service_reason, waiting_reason};
use swarm_core::store::View;

pub fn node(node: &Node, status: &SwarmStatus, fields: Fields) -> Fields {
    let fields = fields
        .set("Version", node.meta.version)
        .set("Name", node.display_name())
        .set("Role", role_name(node.spec.role))
        .set("Availability", availability_name(node.spec.availability))
        .set("State", state_name(node.status.state))
        .filled("Message", node.status.message.as_str())
        .set("Since", node.status.since.0)
        .filled("Suspected", status.unreachable.contains(&node.id))
        .filled("Leader", status.leader == Some(node.id))
        .opt("Addr", node.status.addr.map(|addr| addr.to_string()))
        .filled("Labels", strings(&node.spec.labels));
    let Some(description) = &node.description else { return fields };
    fields
        .set("Platform", format!("{}/{}", description.platform.os, description.platform.architecture))
        .filled("EngineVersion", description.engine_version.as_str())
        .filled("NanoCPUs", description.resources.nano_cpus)
        .filled("MemoryBytes", description.resources.memory_bytes)
        .nest_all("Conditions", conditions::of(description), |(kind, message), fields| {
            fields.set("Type", kind).set("Message", message)
        })
}

/// `record` is `None` for a stack that only Docker's CLI has deployed.
pub fn stack(name: &str, record: Option<&Stack>, fields: Fields) -> Fields {
    let newest = record.and_then(|stack| stack.revisions.first());
    fields
        .set("Name", name)
        .opt("Version", record.map(|stack| stack.meta.version))
        .opt("Revision", newest.map(|revision| revision.number))
        .opt("UpdatedAt", newest.map(|revision| revision.written.0))
        .filled("Author", newest.map(|revision| &revision.author))
}

pub fn mode_name(mode: &ServiceMode) -> &'static str {
    match mode {
        ServiceMode::Replicated { .. } => "replicated",
        ServiceMode::Global => "global",
        ServiceMode::ReplicatedJob { .. } => "replicated-job",
        ServiceMode::GlobalJob => "global-job",
    }
}

pub fn service(service: &Service, view: &View, now: WallTime, fields: Fields) -> Fields {
    let (spec, container) = (&service.spec, &service.spec.task.container);
    let (up, mut desired) = swarm_core::health::replicas(view, service);
    if let ServiceMode::ReplicatedJob { total_completions, .. } = spec.mode {
        desired = total_completions;
    }
    let completed = service.job.map(|job| {
        let tasks = view.tasks_of_service(service.id).filter(|task| task.job_iteration == Some(job.iteration));
        let complete = tasks.filter(|task| task.status.state == TaskState::Complete);
        complete.map(|task| (task.slot, task.node.filter(|_| task.slot == 0))).collect::<BTreeSet<_>>().len()
    });
    let autoscale = spec.autoscale.as_ref().map(|autoscale| {
        let reason = service.scaled.as_ref().map(|scaled| &scaled.reason);
        Fields::new().set("Min", autoscale.min).set("Max", autoscale.max).filled("Reason", reason)
    });
    let progress = swarm_core::health::progress::of_service(view, service, None, now);
    named(&spec.name, &spec.labels, service.meta, fields)
        .set("Image", container.image.as_str())
        .set("Mode", mode_name(&spec.mode))
        .set("Revision", service.revision)
        .set("SpecVersion", service.spec_version)
        .set("State", serde_json::json!(progress.state))
        .opt(
            "StateReason",
            progress.reason.filter(|_| progress.state.verdict() < Verdict::Live).map(|reason| reason.text),
        )
        .filled("Late", progress.is_late)
        .opt("RouteFault", progress.route_fault.map(|fault| fault.text))
        .set("Up", up)
        .set("Desired", desired)
        .set("Restarts", swarm_core::health::restarts(view, service))
        .opt("Completed", completed)
        .opt("Reason", service_reason(view, service))
        .filled("Asleep", service.is_asleep())
        .opt("Autoscale", autoscale)
        .filled("Ports", service.endpoint.ports.iter().map(write_port).collect::<Vec<_>>())
        .filled("Networks", spec.task.networks.iter().map(|used| used.target.to_string()).collect::<Vec<_>>())
        .filled("Secrets", container.secrets.iter().map(|used| used.id.to_string()).collect::<Vec<_>>())
        .filled("Configs", container.configs.iter().map(|used| used.id.to_string()).collect::<Vec<_>>())
        .opt("UpdateStatus", service.update_status.as_ref().map(|status| write_update_status(service, status, now)))
        .opt("Schedule", spec.schedule.as_ref().map(write_schedule))
        .opt("ScheduleStatus", spec.schedule.as_ref().map(|_| write_schedule_status(service, now)))
}

pub fn task(task: &Task, service: &Service, view: &View, now: WallTime, fields: Fields) -> Fields {
    let (status, container) = (&task.status, task.status.container.as_ref());
    let is_lost = task.node.is_some_and(|node| view.is_node_lost(node));
    let waiting = if status.state.is_terminal() { None } else { waiting_reason(view, task, now) };
    let health = container.map(|container| container.health).filter(|health| *health != Health::None);
    fields
        .filled("Slot", task.slot)
        .opt("NodeID", task.node.map(|node| node.to_string()))
        .set("State", status.state.as_str())
        .opt("Desired", (task.desired != TaskState::Running).then(|| task.desired.as_str()))
        .set("Since", status.timestamp.0)
        .set("CreatedAt", task.meta.created.wall.0)
        .filled("Up", task.is_up() && !is_lost)
        .filled("Outdated", task.is_wanted() && !is_current(view, service, task))
        .filled("UpToDate", status.state.is_terminal() && is_current(view, service, task))
        .set("SpecVersion", task.spec_version)
        .filled("Reason", waiting.as_ref().unwrap_or(&status.err))
        .opt("Health", health.map(Health::as_str))
        .opt("Ready", container.and_then(|container| container.ready))
        .opt("ExitCode", container.and_then(|container| container.exit_code))
        .filled("OOMKilled", container.is_some_and(|container| container.oom_killed))
        .filled("Restarts", task.restarts.total)
        .opt("Iteration", task.job_iteration)
}

pub fn network(network: &Network, fields: Fields) -> Fields {
    let spec = &network.spec;
    named(&spec.name, &spec.labels, network.meta, fields)
        .set("Driver", spec.driver.name())
        .filled("Subnets", network.subnets().map(|subnet| subnet.net.to_string()).collect::<Vec<_>>())
        .filled("Internal", spec.internal)
        .filled("Attachable", spec.attachable)
        .filled("Ingress", spec.ingress)
        .opt("Policy", spec.policy.as_ref().map(write_policy))
        .filled("Reason", network.pending_reason.as_str())
}

/// What services, networks, secrets and configs have in common.
pub fn named(name: &str, labels: &Labels, meta: Meta, fields: Fields) -> Fields {
    fields
        .set("Version", meta.version)
        .set("Name", name)
        .opt("Stack", stack_of(labels))
        .set("CreatedAt", meta.created.wall.0)
        .set("UpdatedAt", meta.updated.wall.0)
}
