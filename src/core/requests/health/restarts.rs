//! Recognises restart loops from the ended tasks that the store keeps for each slot.

use crate::model::{Service, Task, TaskState};
use crate::store::View;
use crate::{Cause, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

/// Three failures are a loop if they are at most this far apart. A slower loop needs a fourth.
pub(super) const FAST_PERIOD: Duration = Duration::from_secs(60);
const PERIOD_MAX: Duration = Duration::from_secs(24 * 3600);
/// A loop is over after twice its period without a failure, and no sooner than this.
const QUIET_MIN: Duration = Duration::from_secs(45);
/// With a longer restart delay, a command that exits with 0 is taken to run periodically on purpose.
const PERIODIC_DELAY: Duration = Duration::from_secs(60);

/// A command that exits with 0 after this long has done some work. Docker takes the same time for a successful start.
const WORK_TIME: Duration = Duration::from_secs(10);

/// The slots of a service that keep restarting.
pub(super) struct RestartLoop<'a> {
    pub slots: u64,
    /// Of the slot that failed last.
    pub period: Duration,
    pub restarts: u64,
    pub last: &'a Task,
    /// The oldest failure that is still stored.
    pub since: WallTime,
}

/// It exited in order to be restarted, as a queue worker does after some number of jobs.
pub(super) fn is_recycled(task: &Task) -> bool {
    let has_worked = task.lifetime().is_some_and(|time| time >= WORK_TIME);
    task.status.state == TaskState::Complete && (has_worked || task.spec.restart.delay >= PERIODIC_DELAY)
}

/// It ended by its own fault. The last case leaves out containers that were lost with their host.
fn is_crash(task: &Task) -> bool {
    match task.status.state {
        TaskState::Complete => task.job_iteration.is_none() && !is_recycled(task),
        TaskState::Rejected => true,
        TaskState::Failed => !matches!(task.status.cause, Cause::ContainerLost | Cause::LeaseExpired),
        _ => false,
    }
}

pub(super) fn find<'a>(view: &'a View, service: &Service, now: WallTime) -> Option<RestartLoop<'a>> {
    let key = |task: &Task| (task.slot, task.node.filter(|_| task.slot == 0), task.spec_version, task.job_iteration);
    let tasks = || view.tasks_of_service(service.id);
    // The third failure may not have its successor yet.
    let restarted = tasks().filter(|task| task.is_wanted() && task.restarts.total >= 2);
    let mut slots: BTreeMap<_, (u64, Vec<&Task>)> =
        restarted.map(|it| (key(it), (it.restarts.total, Vec::new()))).collect();
    if slots.is_empty() {
        return None;
    }
    for task in tasks().filter(|task| task.ended.is_some() && is_crash(task)) {
        slots.get_mut(&key(task)).into_iter().for_each(|(_, crashes)| crashes.push(task));
    }
    let of_slot = |(restarts, mut crashes): (u64, Vec<&'a Task>)| {
        crashes.sort_by_key(|task| task.ended);
        let ends: Vec<WallTime> = crashes.iter().filter_map(|task| task.ended).collect();
        let period = period(&ends)
            .filter(|period| ends.last().is_some_and(|last| now.since(*last) < QUIET_MIN.max(*period * 2)))?;
        Some(RestartLoop { slots: 1, period, restarts, last: crashes.last()?, since: *ends.first()? })
    };
    slots.into_values().filter_map(of_slot).reduce(|one, other| {
        let (slots, since) = (one.slots + other.slots, one.since.min(other.since));
        RestartLoop { slots, since, ..if one.last.ended >= other.last.ended { one } else { other } }
    })
}

/// The typical time between the newest of these failures, if they are a loop.
fn period(ends: &[WallTime]) -> Option<Duration> {
    let mut gaps: Vec<Duration> = ends.windows(2).rev().take(3).map(|pair| pair[1].since(pair[0])).collect();
    if let [newest, before, ..] = gaps[..]
        && newest.max(before) <= FAST_PERIOD
    {
        return Some(newest.max(before));
    }
    gaps.sort();
    gaps.get(1).copied().filter(|median| gaps.len() == 3 && *median <= PERIOD_MAX)
}
