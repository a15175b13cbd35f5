//! Counts how a service's canaries and its other tasks answer, for the canary analysis.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::protocol::{Analysis, Outcomes, TrialCounters};
use crate::state::Task;

pub(crate) struct Trial {
    pub analysis: Analysis,
    /// Requests, errors, slow responses and those with 4xx: of the other tasks, and of the canaries.
    sides: [[AtomicU64; 4]; 2],
}

impl Trial {
    pub fn new(analysis: Analysis) -> Self {
        Self { analysis, sides: Default::default() }
    }

    /// `latency` is the time until the response's head.
    pub fn count(&self, task: &Task, has_failed: bool, is_rejected: bool, latency: Duration) {
        let is_slow = self.analysis.slow_after_us.is_some_and(|limit| latency > Duration::from_micros(limit));
        let side = &self.sides[usize::from(task.canary() == self.analysis.version)];
        for (counter, applies) in side.iter().zip([true, has_failed, is_slow, is_rejected]) {
            counter.fetch_add(applies.into(), Relaxed);
        }
    }

    pub fn counters(&self) -> TrialCounters {
        let [stable, canary] = self.sides.each_ref().map(|side| {
            let [requests, errors, slow, rejected] = side.each_ref().map(|counter| counter.load(Relaxed));
            Outcomes { requests, errors, slow, rejected }
        });
        TrialCounters { version: self.analysis.version, stable, canary }
    }
}
