//! Validation of `Swarm.Standby`, and the lease that follows from it.

use crate::lease::{LEASE_MAX, over_after};
use crate::model::{PROMOTION_DELAY, ReplaceAfter, ServiceSpec, StandbyPolicy, TaskSpec};
use crate::units::format_duration;
use std::ops::RangeInclusive;
use std::time::Duration;

const EVERY: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(24 * 3600);
const RATE_MIN: u64 = 64 << 10;
/// A lease must outlast an election, even if `replace_after` is 0.
const STANDBY_LEASE_MIN: Duration = Duration::from_secs(10);

/// What is wrong with the service's policy. The message uses the keys of compose files.
pub fn standby(spec: &ServiceSpec) -> Result<(), String> {
    let Some(policy) = spec.task.standby else { return Ok(()) };
    standby_terms(policy)?;
    if spec.mode.is_global() {
        return Err("a global service has a copy of its volumes on each node, so they cannot have a standby".to_owned());
    }
    let Some(within) = policy.auto_promote_within else { return Ok(()) };
    if spec.task.autonomous || spec.task.placement.replace_after == Some(ReplaceAfter::Never) {
        return Err(
            "auto_promote_within replaces the task of a lost host; remove x-autonomous or x-replace-after: never"
                .to_owned(),
        );
    }
    match age_at_promotion(&spec.task, policy).filter(|age| *age > within) {
        Some(age) => Err(format!(
            "auto_promote_within is {}, but a copy can be {} old when the wait for a lost host ends; raise it, or shorten \
             the service's deploy.x-replace-after",
            format_duration(within),
            format_duration(age)
        )),
        None => Ok(()),
    }
}

/// The age that a punctual copy can have at the end of the task's lease.
fn age_at_promotion(task: &TaskSpec, policy: StandbyPolicy) -> Option<Duration> {
    let age = policy.every + over_after(task.lease()?, task.container.stop_grace());
    Some(Duration::from_secs(age.as_secs() + 1))
}

/// The part of [`standby`] that does not depend on a service.
pub fn standby_terms(policy: StandbyPolicy) -> Result<(), String> {
    let rules = [
        (EVERY.contains(&policy.every), "every must be between 1s and 24h"),
        (super::backup::FREEZE.contains(&policy.max_freeze), "max_freeze must be between 100ms and 10m"),
        (policy.max_rate >= RATE_MIN, "max_rate is in bytes per second, and must be at least 64KB"),
        (
            policy.auto_promote_within.is_none_or(|within| within > policy.every),
            "auto_promote_within must be longer than every",
        ),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, rule)| Err(rule.to_owned()))
}

impl TaskSpec {
    /// The lease of a task that writes to a volume whose standby may be promoted unattended. It is as long as the wait for a
    /// lost node: a shorter one would stop the task sooner when the quorum is lost, and gain nothing.
    pub fn standby_lease(&self) -> Option<Duration> {
        self.standby?.auto_promote_within?;
        match self.placement.replace_after {
            None => Some(PROMOTION_DELAY),
            Some(ReplaceAfter::Delay(delay)) => Some(delay.clamp(STANDBY_LEASE_MIN, LEASE_MAX)),
            Some(ReplaceAfter::Never) => None,
        }
    }

    /// For how long the task may run without a manager. See [`crate::lease`].
    pub fn lease(&self) -> Option<Duration> {
        self.at_most_one
            .or_else(|| self.standby_lease().filter(|_| super::written_sources(&self.container).next().is_some()))
    }
}
