//! `--timeout`: a command that waits for services gives up when none of them has made progress for that long.
//!
//! Progress is anything that has not been seen before: a slot in a new state, or a new status message, as during a
//! pull. A crash loop repeats itself, so it stops counting as progress after its first round.

use crate::units::parse_duration_ns;
use clap::Args;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const DEFAULT: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct TimeoutOption {
    /// Fail after this long without progress (0 for no limit) [default: 2m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    timeout: Option<i64>,
}

impl TimeoutOption {
    pub(crate) fn of_seconds(seconds: Option<u32>) -> Self {
        Self { timeout: seconds.map(|seconds| i64::from(seconds) * 1_000_000_000) }
    }
}

/// The time since the last progress, shared by the services of one command: one of them may wait for another.
pub struct Stall {
    limit: Duration,
    seen: RefCell<BTreeSet<String>>,
    deadline: Cell<Instant>,
}

impl Stall {
    pub fn new(option: TimeoutOption, now: Instant) -> Self {
        let limit = option.timeout.map_or(DEFAULT, |ns| Duration::from_nanos(u64::try_from(ns).unwrap_or(0)));
        Self { limit, seen: RefCell::default(), deadline: Cell::new(now + limit) }
    }

    /// Notes what is so now. If any of it is new, the time starts again, with `extra` for waits that the service
    /// itself asks for.
    pub fn observe(&self, facts: impl IntoIterator<Item = String>, extra: Duration, now: Instant) {
        let mut seen = self.seen.borrow_mut();
        let known = seen.len();
        seen.extend(facts);
        if seen.len() > known {
            self.restart(now + extra);
        }
    }

    /// Work is going on that shows no steps, such as a job that runs.
    pub fn restart(&self, now: Instant) {
        self.deadline.set(self.deadline.get().max(now + self.limit));
    }

    /// The limit, once it has passed.
    pub fn expired(&self, now: Instant) -> Option<Duration> {
        (!self.limit.is_zero() && now >= self.deadline.get()).then_some(self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn stall(seconds: i64, now: Instant) -> Stall {
        Stall::new(TimeoutOption { timeout: Some(seconds * 1_000_000_000) }, now)
    }

    #[test]
    fn a_crash_loop_is_progress_only_once() {
        let start = Instant::now();
        let stall = stall(10, start);
        for (second, state) in (0..12).zip(["starting", "failed"].into_iter().cycle()) {
            stall.observe([state.to_owned()], Duration::ZERO, start + second * SECOND);
            assert_eq!(stall.expired(start + second * SECOND).is_some(), second >= 11, "second {second}");
        }
    }

    #[test]
    fn a_delay_that_the_service_asks_for_is_added() {
        let start = Instant::now();
        let stall = stall(10, start);
        stall.observe(["running".to_owned()], 60 * SECOND, start);
        assert_eq!([stall.expired(start + 69 * SECOND), stall.expired(start + 70 * SECOND)], [None, Some(10 * SECOND)]);
    }

    #[test]
    fn a_timeout_of_zero_never_expires() {
        let start = Instant::now();
        assert_eq!(stall(0, start).expired(start + 100_000 * SECOND), None);
    }
}
