//! Outlier detection: a task that fails while a sibling succeeds is ejected, and gets only trial requests until it
//! recovers. A fault that all tasks share, such as their database, ejects none.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU16, AtomicU64};

/// A task is failing after this many failures in a row, or with this many among its last 16 requests.
const FAILURES_IN_A_ROW: u32 = 5;
const FAILURES_OF_16: u32 = 8;
/// In a row, to end an ejection.
const SUCCESSES: u32 = 3;
const TRIAL_INTERVAL_MS: u64 = 5_000;
/// An ejection is reported for this long after a failure. Later, this proxy no longer knows how the task is.
const REPORTED_MS: u64 = 30_000;

/// One task's recent requests. Times are in milliseconds. Workers may race, which at worst loses an outcome.
#[derive(Default)]
pub(crate) struct History {
    /// A set bit for each failure, the newest lowest.
    failures: AtomicU16,
    failed_at: AtomicU64,
    succeeded_at: AtomicU64,
    /// 0 unless the task is ejected.
    next_trial: AtomicU64,
}

impl History {
    pub fn is_ejected(&self) -> bool {
        self.next_trial.load(Relaxed) != 0
    }

    pub fn is_reported(&self, now: u64) -> bool {
        self.is_ejected() && now < self.failed_at.load(Relaxed) + REPORTED_MS
    }

    /// Whether an ejected task gets this request.
    pub fn take_trial(&self, now: u64) -> bool {
        let take = |due| (1..=now).contains(&due).then_some(now + TRIAL_INTERVAL_MS);
        self.next_trial.try_update(Relaxed, Relaxed, take).is_ok()
    }

    pub fn succeeded(&self, now: u64) {
        let mut failures = self.failures.load(Relaxed) << 1;
        if self.is_ejected() {
            let has_recovered = failures.trailing_zeros() >= SUCCESSES;
            self.next_trial.store(if has_recovered { 0 } else { now }, Relaxed);
            failures = if has_recovered { 0 } else { failures };
        }
        self.failures.store(failures, Relaxed);
        self.succeeded_at.store(now, Relaxed);
    }

    /// `siblings` are the other tasks of its version.
    pub fn failed<'a>(&self, now: u64, siblings: impl Iterator<Item = &'a Self> + Clone) {
        let (failures, previous) = (self.failures.load(Relaxed) << 1 | 1, self.failed_at.swap(now, Relaxed));
        self.failures.store(failures, Relaxed);
        let is_failing = failures.trailing_ones() >= FAILURES_IN_A_ROW || failures.count_ones() >= FAILURES_OF_16;
        let mut working = siblings.clone().filter(|it| it.failures.load(Relaxed).count_ones() <= 1).peekable();
        // At least half of the tasks stay, or their load could make them fail in turn.
        let has_room = || 2 * siblings.clone().filter(|it| it.is_ejected()).count() < siblings.clone().count();
        if working.peek().is_none() {
            self.next_trial.store(0, Relaxed);
        } else if self.is_ejected()
            || is_failing && working.any(|it| it.succeeded_at.load(Relaxed) >= previous) && has_room()
        {
            self.next_trial.store(now + TRIAL_INTERVAL_MS, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends each task a request, five times. Returns which are ejected.
    fn rounds<const N: usize>(tasks: &[History; N], start: u64, fails: [bool; N]) -> [bool; N] {
        for (now, at) in (start..).zip((0..N).cycle().take(5 * N)) {
            let siblings = tasks[..at].iter().chain(&tasks[at + 1..]);
            if fails[at] { tasks[at].failed(now, siblings) } else { tasks[at].succeeded(now) }
        }
        tasks.each_ref().map(History::is_ejected)
    }

    #[test]
    fn at_most_half_are_ejected_and_only_beside_a_task_that_works() {
        assert_eq!(rounds(&Default::default(), 1, [true]), [false]);
        assert_eq!(rounds(&Default::default(), 1, [true, true]), [false, false]);
        assert_eq!(rounds(&Default::default(), 1, [true, true, false]), [true, false, false]);
    }

    #[test]
    fn an_ejection_has_trials_and_ends_with_successes_or_when_the_others_fail_too() {
        for later in [[false, false], [true, true]] {
            let tasks = Default::default();
            assert_eq!(rounds(&tasks, 1, [true, false]), [true, false]);
            assert_eq!([100, 6_000, 6_001].map(|now| tasks[0].take_trial(now)), [false, true, false]);
            assert_eq!(rounds(&tasks, 7_000, later), [false, false]);
        }
    }
}
