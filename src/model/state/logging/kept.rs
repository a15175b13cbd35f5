//! Which logs of a service's removed tasks a node keeps.

use crate::WallTime;
use std::time::Duration;

/// Of one log; its oldest files are left out.
pub const LOG_BYTES_MAX: u64 = 32 << 20;
/// Of one service on one node.
const SERVICE_BYTES_MAX: u64 = 100 << 20;
const SERVICE_LOGS_MAX: usize = 50;
const AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// Of all services on one node.
pub const NODE_BYTES_MAX: u64 = 1 << 30;
/// Restart loops whose first failure is protected.
const LOOPS_MAX: usize = 3;
const LOOP_MARGIN: Duration = Duration::from_secs(30);

/// The log of one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kept {
    pub ended: WallTime,
    /// If the task ended by itself: the time since the one before had. It is stored, because that log may be deleted.
    pub quiet: Option<Duration>,
    pub bytes: u64,
}

impl Kept {
    /// The log of a task that ended after those of `earlier`.
    pub fn after(earlier: &[Self], ended: WallTime, has_failed: bool, bytes: u64) -> Self {
        let last = earlier.iter().filter(|log| log.quiet.is_some() && log.ended <= ended).map(|log| log.ended).max();
        Self { ended, quiet: has_failed.then(|| ended.since(last.unwrap_or(WallTime(0)))), bytes }
    }
}

/// The position in `logs`, which are sorted by their end, of the next one to delete. With `is_node_full` there is one
/// even within the service's limits.
///
/// The first failure of a restart loop goes last. It is the one that followed a much longer quiet time than the next.
pub fn next_to_delete(logs: &[Kept], is_node_full: bool, now: WallTime) -> Option<usize> {
    let failures: Vec<(usize, Duration)> =
        logs.iter().enumerate().filter_map(|(at, log)| Some((at, log.quiet?))).collect();
    let starts = failures.windows(2).filter(|pair| pair[0].1 > pair[1].1.saturating_mul(2) + LOOP_MARGIN);
    let firsts: Vec<usize> = starts.map(|pair| pair[0].0).rev().take(LOOPS_MAX).collect();
    let is_old = |at: usize| now.since(logs[at].ended) >= AGE_MAX;
    // The age of the newest loop is that of its last failure.
    let is_going_on =
        |at: usize| firsts.first() == Some(&at) && failures.last().is_some_and(|(last, _)| !is_old(*last));
    if let Some(old) = (0..logs.len()).find(|at| is_old(*at) && !is_going_on(*at)) {
        return Some(old);
    }
    let bytes: u64 = logs.iter().map(|log| log.bytes).sum();
    if !is_node_full && bytes <= SERVICE_BYTES_MAX && logs.len() <= SERVICE_LOGS_MAX {
        return None;
    }
    // The last failure stays too, or the next one would count as a first.
    let last = failures.last().map(|(at, _)| *at);
    let mut unprotected = (0..logs.len()).filter(|at| !firsts.contains(at) && Some(*at) != last);
    unprotected.next().or(firsts.last().copied()).or(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: WallTime = WallTime(1_800_000_000_000);

    /// Adds tasks that ended at these seconds, and returns the seconds of the logs that are kept.
    fn kept(ends: impl IntoIterator<Item = (u64, bool)>, bytes: u64) -> Vec<u64> {
        let mut logs = Vec::new();
        for (second, has_failed) in ends {
            let now = START + Duration::from_secs(second);
            logs.push(Kept::after(&logs, now, has_failed, bytes));
            while let Some(at) = next_to_delete(&logs, false, now) {
                logs.remove(at);
            }
        }
        logs.iter().map(|log| log.ended.since(START).as_secs()).collect()
    }

    #[test]
    fn a_loop_of_any_period_and_length_keeps_its_first_failure_within_the_limits() {
        for (period, bytes) in [(1, 1), (20, LOG_BYTES_MAX), (600, 1), (86_400, 1 << 20)] {
            // A failure long before the loop, and an update just before it.
            let first = 3 * period + 3600;
            let ends = [(0, true), (first - 1, false)].into_iter().chain((0..1000).map(|n| (first + n * period, true)));
            let kept = kept(ends, bytes);
            assert!(kept.contains(&first) && kept.contains(&(first + 999 * period)), "{period}: {kept:?}");
            assert!(kept.len() <= SERVICE_LOGS_MAX && kept.len() as u64 * bytes <= SERVICE_BYTES_MAX);
        }
    }

    #[test]
    fn a_loop_that_has_ended_expires_like_any_log() {
        let week = AGE_MAX.as_secs();
        assert_eq!(kept([(0, true), (5, true), (10, true), (week + 7, false)], 1), [0, 10, week + 7]);
        assert_eq!(kept([(0, true), (5, true), (10, true), (week + 11, false)], 1), [week + 11]);
    }
}
