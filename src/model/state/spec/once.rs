//! What a service that is to run once at most may ask for (beyond the API: `Swarm.AtMostOne`).

use super::{Refusal, invalid, start_first};
use crate::lease::{LEASE_HEARTBEATS_MIN, LEASE_MAX, LEASE_MIN};
use crate::model::{ServiceMode, ServiceSpec};
use std::time::Duration;

pub(super) fn at_most_one(spec: &ServiceSpec) -> Result<(), Refusal> {
    let task = &spec.task;
    let conflicts = [
        (task.at_most_one.is_some(), "Swarm.AtMostOne, which stops a task that is cut off"),
        (task.placement.replace_after.is_some(), "Swarm.ReplaceAfter, since such a task is never replaced"),
        (spec.mode.is_job(), "a job, whose runs the leader counts"),
        (!task.network_of.is_empty(), "the network of another service"),
    ];
    if let Some((_, other)) = conflicts.iter().find(|(is_set, _)| task.autonomous && *is_set) {
        return invalid(format!("Swarm.Autonomous: cannot be combined with {other}"));
    }
    let Some(lease) = spec.task.at_most_one else { return Ok(()) };
    match spec.mode {
        ServiceMode::Replicated { replicas: 0 | 1 } => {}
        ServiceMode::Replicated { replicas } => {
            return invalid(format!(
                "Swarm.AtMostOne: the service has {replicas} replicas: set Mode.Replicated.Replicas to 1"
            ));
        }
        ServiceMode::Global | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => {
            return invalid("Swarm.AtMostOne: requires replicated mode with one replica");
        }
    }
    if spec.autoscale.is_some() {
        return invalid("Swarm.AtMostOne: cannot be combined with autoscaling, remove Swarm.Autoscale");
    }
    if let Some(place) = start_first(spec) {
        return invalid(format!(
            "{place}.Order: start-first would run two tasks of a service with Swarm.AtMostOne, use stop-first"
        ));
    }
    if lease < LEASE_MIN || lease > LEASE_MAX {
        return invalid(out_of_range(lease, LEASE_MIN));
    }
    Ok(())
}

fn out_of_range(lease: Duration, least: Duration) -> String {
    format!("Swarm.AtMostOne: a lease of {lease:?} is out of range, use {least:?} to {LEASE_MAX:?}")
}

/// A lease has to outlast several heartbeats of the cluster it is in.
pub fn outlasts_heartbeats(spec: &ServiceSpec, period: Duration) -> Result<(), Refusal> {
    let least = LEASE_MIN.max(period.saturating_mul(LEASE_HEARTBEATS_MIN));
    match spec.task.at_most_one {
        Some(lease) if lease < least => invalid(out_of_range(lease, least)),
        None if spec.task.standby_lease().is_some_and(|lease| lease < least) => invalid(format!(
            "Swarm.Standby: the task's lease must be at least {least:?}; raise FailoverAfter or Swarm.ReplaceAfter"
        )),
        Some(_) | None => Ok(()),
    }
}
