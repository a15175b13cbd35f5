//! Paces the checks of a condition. Many start the debug binary, and would take a core from other tests.

use std::time::{Duration, Instant};

use super::POLL;

const PAUSE_MAX: Duration = Duration::from_millis(200);

pub struct Poll {
    started: Instant,
    resumed: Instant,
    limit: Duration,
}

impl Poll {
    pub fn start(limit: Duration) -> Self {
        let now = Instant::now();
        Self { started: now, resumed: now, limit }
    }

    /// Sleeps until the next check, which is never after the limit. Returns false once the limit has passed.
    pub fn pause(&mut self) -> bool {
        let Some(left) = self.limit.checked_sub(self.started.elapsed()) else { return false };
        // Tests that run alone may measure the wait. The runner passes the test's name as an argument.
        let is_alone = std::env::args().any(|name| name.contains("exclusive::") || name.contains("long::"));
        let pause = if is_alone { POLL } else { backoff(self.started.elapsed(), self.resumed.elapsed()) };
        std::thread::sleep(pause.min(left));
        self.resumed = Instant::now();
        true
    }
}

/// A cheap check, such as for a file, stays frequent, since it may be waiting for a brief state.
fn backoff(waited: Duration, check: Duration) -> Duration {
    (waited / 4).min(check * 20).clamp(POLL, PAUSE_MAX)
}

#[test]
fn only_long_waits_with_costly_checks_back_off() {
    let pause = |waited, check| backoff(Duration::from_millis(waited), Duration::from_millis(check)).as_millis();
    assert_eq!([pause(50, 50), pause(400, 50), pause(9_000, 50), pause(9_000, 0)], [20, 100, 200, 20]);
}
