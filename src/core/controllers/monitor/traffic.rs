//! Decides whether a route is failing, from the requests of its last polls that had any.

use super::Traffic;
use crate::WallTime;
use std::collections::VecDeque;
use std::time::Duration;

const SAMPLES: usize = 6;
/// Of those, this many must have a high share of failures. A short gap in an update makes at most two.
const BAD_SAMPLES: usize = 3;
const FAILURE_PERCENT: u64 = 10;
/// A few odd requests to a quiet site are no outage.
const FAILURES_MIN: u64 = 5;
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(1800);
/// After a success, the route has recovered once its last failures are this old.
const RECOVERY_TIME: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub(super) struct Window {
    samples: VecDeque<(WallTime, Traffic)>,
    /// Since when requests have been failing, and the sum of the latest samples. Only a success ends it.
    pub failing: Option<(WallTime, Traffic)>,
    /// The last sample with a high share of failures, and the last success after that.
    pub failed: Option<WallTime>,
    pub succeeded: Option<WallTime>,
}

fn is_bad(traffic: &Traffic) -> bool {
    traffic.percent_failed() >= FAILURE_PERCENT
}

impl Traffic {
    fn failures(&self) -> u64 {
        self.errors.saturating_add(self.unanswered)
    }

    pub(super) fn percent_failed(&self) -> u64 {
        self.failures().saturating_mul(100) / self.requests.max(1)
    }

    fn zip(self, other: Self, join: fn(u64, u64) -> u64) -> Self {
        Self {
            requests: join(self.requests, other.requests),
            errors: join(self.errors, other.errors),
            unanswered: join(self.unanswered, other.unanswered),
            rejected: join(self.rejected, other.rejected),
        }
    }

    /// What was counted since `earlier`, or since the counters started again.
    pub(super) fn since(self, earlier: Self) -> Self {
        if self.requests < earlier.requests { self } else { self.zip(earlier, u64::saturating_sub) }
    }

    pub(super) fn plus(self, other: Self) -> Self {
        self.zip(other, u64::saturating_add)
    }
}

impl Window {
    pub fn add(&mut self, now: WallTime, traffic: Traffic) {
        if traffic.requests > 0 {
            self.samples.push_back((now, traffic));
            self.samples.drain(..self.samples.len().saturating_sub(SAMPLES));
            self.samples.retain(|(at, _)| now.since(*at) < SAMPLE_AGE_MAX);
        }
        if is_bad(&traffic) {
            (self.failed, self.succeeded, self.failing) = (Some(now), None, self.judge().or(self.failing));
        } else if traffic.requests > traffic.failures().saturating_add(traffic.rejected) {
            self.succeeded = Some(now);
        }
        let has_recovered = self.succeeded.is_some() && self.failed.is_some_and(|at| now.since(at) >= RECOVERY_TIME);
        if has_recovered && self.failing.take().is_some() {
            self.samples.clear();
        }
    }

    fn judge(&self) -> Option<(WallTime, Traffic)> {
        let first = self.samples.iter().position(|(_, traffic)| is_bad(traffic))?;
        let recent = || self.samples.range(first..).map(|(_, traffic)| *traffic);
        let sum = recent().fold(Traffic::default(), Traffic::plus);
        let has_lasted = recent().filter(is_bad).count() >= BAD_SAMPLES;
        (has_lasted && is_bad(&sum) && sum.failures() >= FAILURES_MIN).then_some((self.samples[first].0, sum))
    }
}
