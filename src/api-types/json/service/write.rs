//! Services as JSON.

use super::extension::write_extension;
use super::{CONDITIONS, FAILURE_ACTIONS, ORDERS, word_of};
use crate::json::container::{nanos, write_container};
use crate::json::fields::{Fields, strings};
use crate::json::parts::{port_fields, write_amount};
use serde_json::Value;
use swarm_model::model::*;

/// API `ServiceSpec`.
pub fn write_service_spec(spec: &ServiceSpec) -> Value {
    spec_fields(spec).into()
}

pub fn spec_fields(spec: &ServiceSpec) -> Fields {
    Fields::new()
        .set("Name", spec.name.as_str())
        .set("Labels", strings(&spec.labels))
        .set("TaskTemplate", write_task_spec(&spec.task))
        .set("Mode", write_mode(&spec.mode))
        .opt("UpdateConfig", spec.update.as_ref().map(write_update))
        .opt("RollbackConfig", spec.rollback.as_ref().map(write_update))
        .set("EndpointSpec", write_endpoint_spec(&spec.endpoint))
        .opt("Swarm", write_extension(spec))
}

fn write_mode(mode: &ServiceMode) -> Fields {
    let (name, inner) = match mode {
        ServiceMode::Replicated { replicas } => ("Replicated", Fields::new().set("Replicas", *replicas)),
        ServiceMode::Global => ("Global", Fields::new()),
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => {
            let counts = Fields::new().set("MaxConcurrent", *max_concurrent);
            ("ReplicatedJob", counts.set("TotalCompletions", *total_completions))
        }
        ServiceMode::GlobalJob => ("GlobalJob", Fields::new()),
    };
    Fields::new().set(name, inner)
}

/// API `TaskSpec`.
pub fn write_task_spec(task: &TaskSpec) -> Fields {
    Fields::new()
        .set("ContainerSpec", write_container(&task.container))
        .set("Resources", write_resources(&task.resources))
        .set("RestartPolicy", write_restart(&task.restart))
        .set("Placement", write_placement(&task.placement))
        .filled("Networks", task.networks.iter().map(write_network_target).collect::<Vec<_>>())
        .opt("LogDriver", task.log_driver.as_ref().map(write_log_driver))
        .set("ForceUpdate", task.force_update)
        .set("Runtime", "container")
}

fn write_resources(resources: &ResourceRequirements) -> Fields {
    let limits = Fields::new()
        .filled("NanoCPUs", resources.limit_nano_cpus)
        .filled("MemoryBytes", resources.limit_memory_bytes)
        .filled("Pids", resources.limit_pids);
    let reserved = &resources.reservations;
    let generic = reserved.generic.iter().map(|(kind, value)| write_amount(kind, *value));
    let reservations = Fields::new()
        .filled("NanoCPUs", reserved.nano_cpus)
        .filled("MemoryBytes", reserved.memory_bytes)
        .filled("GenericResources", generic.collect::<Vec<_>>());
    Fields::new()
        .set("Limits", limits)
        .set("Reservations", reservations)
        .opt("SwapBytes", resources.swap_bytes)
        .opt("MemorySwappiness", resources.swappiness)
}

fn write_restart(restart: &RestartPolicy) -> Fields {
    Fields::new()
        .set("Condition", word_of(&CONDITIONS, &restart.condition))
        .set("Delay", nanos(restart.delay))
        .set("MaxAttempts", restart.max_attempts)
        .set("Window", nanos(restart.window))
}

fn write_placement(placement: &Placement) -> Fields {
    let spread =
        placement.spread.iter().map(|by| Fields::new().set("Spread", Fields::new().set("SpreadDescriptor", by)));
    let platforms = placement.platforms.iter();
    let platforms = platforms.map(|p| Fields::new().set("Architecture", &p.architecture).set("OS", &p.os));
    Fields::new()
        .filled("Constraints", &placement.constraints)
        .filled("Preferences", spread.collect::<Vec<_>>())
        .filled("MaxReplicas", placement.max_replicas_per_node)
        .filled("Platforms", platforms.collect::<Vec<_>>())
}

fn write_network_target(network: &NetworkTarget) -> Fields {
    Fields::new()
        .set("Target", network.target.to_string())
        .filled("Aliases", &network.aliases)
        .filled("DriverOpts", strings(&network.driver_options))
        .opt("IPAMConfig", crate::json::write_asked(network.asked()))
}

fn write_log_driver(driver: &LogDriver) -> Fields {
    Fields::new().filled("Name", driver.name.as_str()).filled("Options", strings(&driver.options))
}

fn write_update(update: &UpdateConfig) -> Fields {
    Fields::new()
        .set("Parallelism", update.parallelism)
        .set("Delay", nanos(update.delay))
        .set("FailureAction", word_of(&FAILURE_ACTIONS, &update.failure_action))
        .set("Monitor", nanos(update.monitor))
        .set("MaxFailureRatio", update.max_failure_ratio)
        .set("Order", word_of(&ORDERS, &update.order))
}

pub fn write_endpoint_spec(endpoint: &EndpointSpec) -> Fields {
    let mode = match endpoint.mode {
        EndpointMode::Vip => "vip",
        EndpointMode::Dnsrr => "dnsrr",
    };
    let ports = endpoint.ports.iter().map(port_fields).collect::<Vec<_>>();
    Fields::new().set("Mode", mode).filled("Ports", ports)
}
