//! A service's specification.

use super::container::container;
use super::dependencies::dependencies;
use super::endpoint::endpoint;
use super::log::log_driver;
use super::mode::mode;
use super::network_of::network_of;
use super::once::at_most_one;
use super::{Refusal, invalid, labels, name_pattern_holds, start_first, templates};
use crate::constraint::Constraint;
use crate::model::*;

/// Characters of a service's name: it is a DNS label (as in swarmkit's `controlapi`).
const SERVICE_NAME_LEN_MAX: usize = 63;
/// Smallest share of a core that can be limited or reserved: a thousandth. The API gives no least; this one, and 4 MiB of
/// memory, are what swarmkit's `controlapi` accepts (`validateResources`).
const NANO_CPUS_MIN: i64 = 1_000_000;
/// Smallest memory that can be limited or reserved: below it no process starts.
const MEMORY_BYTES_MIN: i64 = 4 * 1024 * 1024;

/// Everything that must hold of a service whatever else there is.
pub fn service(spec: &ServiceSpec) -> Result<(), Refusal> {
    service_name(&spec.name)?;
    labels("Labels", &spec.labels)?;
    mode(spec)?;
    super::autoscale::autoscale(spec)?;
    super::backup::policies(spec)?;
    if spec.min_available.is_some() && spec.mode.is_job() {
        return invalid("Swarm.MinAvailable: a job has no replicas to keep available");
    }
    if spec.deadline.is_some() && (!spec.can_complete() || spec.role() == Some(ServiceRole::Server)) {
        return invalid("Swarm.Deadline: only a job or a one-shot can have one; remove it, or set restart to \"no\"");
    }
    restart(&spec.task.restart)?;
    dependencies(spec)?;
    at_most_one(spec)?;
    super::standby(spec).or_else(|why| invalid(format!("Swarm.Standby: {why}")))?;
    super::plug::check(spec)?;
    super::compose::check(spec)?;
    network_of(spec)?;
    if let Some(update) = &spec.update {
        update_config("UpdateConfig", update)?;
        canary(update)?;
    }
    if let Some(rollback) = &spec.rollback {
        update_config("RollbackConfig", rollback)?;
    }
    resources(&spec.task.resources)?;
    super::host::resources(&spec.task.resources)?;
    placement(spec)?;
    if let Some(driver) = &spec.task.log_driver {
        log_driver("TaskTemplate.LogDriver.Name", "TaskTemplate.LogDriver.Options", driver)?;
    }
    container(&spec.task.container)?;
    super::probes::probes(&spec.task.container)?;
    endpoint(&spec.endpoint)?;
    super::routes::routes(spec)?;
    networks(spec)?;
    templates::service(spec)
}

fn networks(spec: &ServiceSpec) -> Result<(), Refusal> {
    let interfaces =
        Vec::from_iter(spec.task.networks.iter().map(|to| InterfaceConfig::of_options(&to.driver_options)));
    if let Err((at, error)) = InterfaceConfig::check_all(&interfaces) {
        return invalid(format!("TaskTemplate.Networks[{at}].DriverOpts: {error}"));
    }
    own_address(spec)
}

/// An address of its own is for a service that never has two tasks.
fn own_address(spec: &ServiceSpec) -> Result<(), Refusal> {
    let mut asked =
        spec.task.networks.iter().enumerate().filter_map(|(at, network)| Some((at, network.asked().next()?)));
    let Some((at, address)) = asked.next() else { return Ok(()) };
    let place = format!("TaskTemplate.Networks[{at}].IPAMConfig");
    match spec.mode {
        ServiceMode::Replicated { replicas: 0 | 1 } if spec.autoscale.is_none() => {}
        ServiceMode::Replicated { .. }
        | ServiceMode::Global
        | ServiceMode::ReplicatedJob { .. }
        | ServiceMode::GlobalJob => {
            return invalid(format!(
                "{place}: the static address {address} requires a service with one replica; use the service name to \
                 reach several tasks"
            ));
        }
    }
    if let Some(order) = start_first(spec) {
        return invalid(format!(
            "{place}: {order}.Order start-first would run two tasks with the address {address}, use stop-first"
        ));
    }
    Ok(())
}

fn service_name(name: &str) -> Result<(), Refusal> {
    if name.is_empty() {
        return invalid("Name: name must be provided");
    }
    if name.len() > SERVICE_NAME_LEN_MAX {
        return invalid(format!("Name: name must be {SERVICE_NAME_LEN_MAX} characters or fewer"));
    }
    if !name_pattern_holds(name, b"-_", SERVICE_NAME_LEN_MAX) {
        return invalid("Name: name must be valid as a DNS name component");
    }
    Ok(())
}

fn restart(policy: &RestartPolicy) -> Result<(), Refusal> {
    if !policy.window.is_zero() && policy.max_attempts > WINDOW_ATTEMPTS_MAX as u64 {
        return invalid(format!(
            "TaskTemplate.RestartPolicy.MaxAttempts: {} is too large when Window is set, use at most \
             {WINDOW_ATTEMPTS_MAX}, or 0 for no limit",
            policy.max_attempts
        ));
    }
    if policy.backoff_max.is_zero() || policy.backoff_max >= policy.delay {
        return Ok(());
    }
    invalid(format!(
        "Swarm.RestartBackoffMax: {:?} is less than the initial delay, TaskTemplate.RestartPolicy.Delay ({:?})",
        policy.backoff_max, policy.delay
    ))
}

/// API `MaxFailureRatio`: "between 0 and 1".
fn update_config(place: &str, config: &UpdateConfig) -> Result<(), Refusal> {
    if !(0.0..=1.0).contains(&config.max_failure_ratio) {
        return invalid(format!(
            "{place}.MaxFailureRatio: update-maxfailureratio cannot be less than 0 or bigger than 1"
        ));
    }
    Ok(())
}

fn canary(update: &UpdateConfig) -> Result<(), Refusal> {
    match update.canary_promote_after {
        Some(_) if update.canary == 0 => {
            invalid("Swarm.Canary.PromoteAfter: requires Swarm.Canary.Tasks to be at least 1")
        }
        Some(_) | None => Ok(()),
    }
}

fn resources(resources: &ResourceRequirements) -> Result<(), Refusal> {
    cpu_and_memory("Limits", resources.limit_nano_cpus, resources.limit_memory_bytes)?;
    cpu_and_memory("Reservations", resources.reservations.nano_cpus, resources.reservations.memory_bytes)?;
    if resources.limit_pids < 0 {
        return invalid("TaskTemplate.Resources.Limits.Pids: cannot be negative");
    }
    for (kind, amount) in &resources.reservations.generic {
        if kind.is_empty() || *amount <= 0 {
            return invalid(format!(
                "TaskTemplate.Resources.Reservations.GenericResources: \"{kind}\" must have a name and an amount above 0"
            ));
        }
    }
    Ok(())
}

fn cpu_and_memory(place: &str, nano_cpus: i64, memory_bytes: i64) -> Result<(), Refusal> {
    if nano_cpus != 0 && nano_cpus < NANO_CPUS_MIN {
        let (given, least) = (nano_cpus as f64 / 1e9, NANO_CPUS_MIN as f64 / 1e9);
        return invalid(format!(
            "TaskTemplate.Resources.{place}.NanoCPUs: invalid cpu value {given}: Must be at least {least}"
        ));
    }
    if memory_bytes != 0 && memory_bytes < MEMORY_BYTES_MIN {
        return invalid(format!(
            "TaskTemplate.Resources.{place}.MemoryBytes: invalid memory value {memory_bytes}: Must be at least 4MiB"
        ));
    }
    Ok(())
}

fn placement(spec: &ServiceSpec) -> Result<(), Refusal> {
    match Constraint::parse_all(&spec.task.placement.constraints) {
        Ok(_) => Ok(()),
        Err(wrong) => invalid(format!("TaskTemplate.Placement.Constraints: {wrong}")),
    }
}
