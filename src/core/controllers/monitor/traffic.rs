//! Decides whether a service's routes are failing, from the requests of its last polls that had any.

use super::Traffic;
use crate::WallTime;
use std::collections::VecDeque;
use std::time::Duration;

const SAMPLES: usize = 6;
/// Of those, this many must have a high share of failures. A short gap in an update makes at most two.
const BAD_SAMPLES: usize = 3;
const FAILURE_PERCENT: u64 = 10;
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(1800);
/// Without requests, the verdict stands for this long, or for three of the usual gaps between them.
const QUIET_MIN: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Window {
    samples: VecDeque<(WallTime, Traffic)>,
    /// The service's spec version: the failures of another version say nothing once requests have stopped.
    version: u64,
    changed: WallTime,
}

fn is_bad(traffic: &Traffic) -> bool {
    traffic.failures().saturating_mul(100) >= traffic.requests.saturating_mul(FAILURE_PERCENT).max(1)
}

impl Traffic {
    pub(super) fn failures(&self) -> u64 {
        self.errors.saturating_add(self.unanswered)
    }

    /// What was counted since `earlier`, or since the counters started again.
    pub(super) fn since(self, earlier: Self) -> Self {
        let Some(requests) = self.requests.checked_sub(earlier.requests) else { return self };
        let (errors, unanswered) =
            (self.errors.saturating_sub(earlier.errors), self.unanswered.saturating_sub(earlier.unanswered));
        Self { requests, errors, unanswered }
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            requests: self.requests.saturating_add(other.requests),
            errors: self.errors.saturating_add(other.errors),
            unanswered: self.unanswered.saturating_add(other.unanswered),
        }
    }
}

impl Window {
    pub fn add(&mut self, now: WallTime, version: u64, traffic: Traffic) {
        if std::mem::replace(&mut self.version, version) != version {
            self.changed = now;
        }
        if traffic.requests > 0 {
            self.samples.push_back((now, traffic));
        }
        self.samples.drain(..self.samples.len().saturating_sub(SAMPLES));
        self.samples.retain(|(at, _)| now.since(*at) < SAMPLE_AGE_MAX);
    }

    /// Since when requests have been failing, and the sum of the samples from then on.
    pub fn failing(&self, now: WallTime) -> Option<(WallTime, Traffic)> {
        let first = self.samples.iter().position(|(_, traffic)| is_bad(traffic))?;
        let recent = || self.samples.range(first..);
        let (since, last) = (self.samples[first].0, self.samples.back()?.0);
        let usual_gap = if last > self.changed {
            last.since(since) / super::count(recent().len().max(2) - 1)
        } else {
            Duration::ZERO
        };
        let sum = recent().fold(Traffic::default(), |sum, (_, traffic)| sum.plus(*traffic));
        let is_failing = recent().filter(|(_, traffic)| is_bad(traffic)).count() >= BAD_SAMPLES && is_bad(&sum);
        (is_failing && now.since(last) < QUIET_MIN.max(usual_gap * 3)).then_some((since, sum))
    }
}
