//! What must hold of a service that is scaled by its load.

use super::{Refusal, invalid};
use crate::model::{
    AUTOSCALE_IDLE_MAX as IDLE_MAX, AUTOSCALE_IDLE_MIN as IDLE_MIN, AUTOSCALE_REPLICAS_MAX as REPLICAS_MAX,
    AUTOSCALE_TIME_MAX as TIME_MAX, AUTOSCALE_WINDOW_MIN as WINDOW_MIN, PublishMode, ServiceMode, ServiceSpec,
};

/// Highest target: ten times what a task reserves.
const PERCENT_MAX: u32 = 1000;

/// Checks `Swarm.Autoscale`.
pub(super) fn autoscale(spec: &ServiceSpec) -> Result<(), Refusal> {
    let Some(autoscale) = &spec.autoscale else { return Ok(()) };
    match spec.mode {
        ServiceMode::Replicated { .. } => {}
        ServiceMode::Global | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => {
            return invalid("Swarm.Autoscale: requires replicated mode");
        }
    }
    let is_routed = !spec.endpoint.routes.is_empty();
    if autoscale.min == 0 && !is_routed {
        return invalid(
            "Swarm.Autoscale.Min: 0 requires a route, because only a request to a route starts the first task: add \
             x-routes or --route, or use at least 1",
        );
    }
    if !autoscale.idle.is_zero() && autoscale.min > 0 {
        return invalid("Swarm.Autoscale.Idle: requires Min 0");
    }
    if !autoscale.idle.is_zero() && !(IDLE_MIN..=IDLE_MAX).contains(&autoscale.idle) {
        return invalid(format!("Swarm.Autoscale.Idle: must be {} s to {} s", IDLE_MIN.as_secs(), IDLE_MAX.as_secs()));
    }
    if autoscale.min == 0 && autoscale.max == 0 {
        return invalid("Swarm.Autoscale.Max: must be at least 1");
    }
    if autoscale.max < autoscale.min || autoscale.max > REPLICAS_MAX {
        return invalid(format!("Swarm.Autoscale.Max: must be between Min ({}) and {REPLICAS_MAX}", autoscale.min));
    }
    let targets = [("CPUPercent", autoscale.cpu_percent), ("MemoryPercent", autoscale.memory_percent)];
    for (name, percent) in targets {
        if percent > PERCENT_MAX {
            return invalid(format!("Swarm.Autoscale.{name}: must be 1 to {PERCENT_MAX}, or 0 to disable this target"));
        }
    }
    let is_on_or_off = (autoscale.min, autoscale.max) == (0, 1);
    if !is_on_or_off
        && autoscale.cpu_percent == 0
        && autoscale.memory_percent == 0
        && autoscale.requests_per_second == 0
    {
        return invalid("Swarm.Autoscale: needs a target: CPUPercent, MemoryPercent or RequestsPerSecond");
    }
    let published = spec.endpoint.ports.iter().any(|port| port.mode == PublishMode::Ingress);
    if autoscale.requests_per_second > 0 && !published && !is_routed {
        return invalid(
            "Swarm.Autoscale.RequestsPerSecond: requires a route or a port published in ingress mode, because it \
             counts requests to routes and new connections to those ports",
        );
    }
    let resources = &spec.task.resources;
    if autoscale.memory_percent > 0 && resources.limit_memory_bytes <= 0 && resources.reservations.memory_bytes <= 0 {
        return invalid(
            "Swarm.Autoscale.MemoryPercent: requires a memory limit: set TaskTemplate.Resources.Limits.MemoryBytes",
        );
    }
    let [least, most] = [WINDOW_MIN, TIME_MAX].map(|time| time.as_secs());
    if autoscale.window < WINDOW_MIN || autoscale.window > TIME_MAX {
        return invalid(format!("Swarm.Autoscale.Window: must be {least} s to {most} s"));
    }
    if autoscale.scale_down_delay > TIME_MAX {
        return invalid(format!("Swarm.Autoscale.ScaleDownDelay: must be at most {most} s"));
    }
    Ok(())
}
