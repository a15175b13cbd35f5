//! Validation of `Swarm.Standby`, and the lease that follows from it.

use crate::lease::{LEASE_MAX, longest_within, over_after};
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
    if !policy.is_automatic() {
        return Ok(());
    }
    if spec.task.autonomous || spec.task.placement.replace_after == Some(ReplaceAfter::Never) {
        let key = if policy.failover_after.is_some() { "failover_after" } else { "auto_promote_within" };
        return Err(format!("{key} replaces the task of a lost host; remove x-autonomous or x-replace-after: never"));
    }
    if let Some(after) = policy.failover_after {
        return fits_failover(&spec.task, after);
    }
    let Some(within) = policy.auto_promote_within else { return Ok(()) };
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

/// A writer must have stopped before its volume fails over.
fn fits_failover(task: &TaskSpec, after: Duration) -> Result<(), String> {
    let grace = task.container.stop_grace();
    // The volumes of a project's image are not known yet.
    let may_write = task.container.keep_data || super::written_sources(&task.container).next().is_some();
    let needed = over_after(task.at_most_one.unwrap_or(STANDBY_LEASE_MIN), grace);
    if !may_write || needed <= after {
        return Ok(());
    }
    let needed = format_duration(Duration::from_secs(needed.as_secs() + 1));
    let setting = if task.at_most_one.is_some() { "x-at-most-one" } else { "stop_grace_period" };
    Err(format!(
        "failover_after is {}, but a task that is cut off needs {needed} to notice that and stop; raise it to at least \
         {needed}, or shorten the service's {setting}",
        format_duration(after)
    ))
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
        (policy.failover_after.is_none_or(|after| after <= LEASE_MAX), "failover_after must be at most 1h"),
        (
            policy.failover_after.is_none() || policy.auto_promote_within.is_none(),
            "failover_after replaces auto_promote_within; remove auto_promote_within",
        ),
    ];
    rules.into_iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, rule)| Err(rule.to_owned()))
}

impl TaskSpec {
    /// The lease of a task that writes to a volume whose standby may be promoted unattended. It is as long as the wait for a
    /// lost node: a shorter one would stop the task sooner when the quorum is lost, and gain nothing.
    pub fn standby_lease(&self) -> Option<Duration> {
        let policy = self.standby?;
        if let Some(after) = policy.failover_after {
            return Some(longest_within(after, self.container.stop_grace()).max(STANDBY_LEASE_MIN));
        }
        policy.auto_promote_within?;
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
