//! Counts each route's requests by the minute, for the cluster's history. The proxy keeps the last hour, so that a daemon
//! that restarts misses nothing.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use crate::protocol::{LATENCY_BUCKETS, PATH_BYTES_MAX, PATHS_MAX, RouteMinute, SlowRequests};
use crate::state::State;

pub(crate) const MINUTES_KEPT: usize = 60;
/// Only slower requests are counted by path, which keeps the lock and the allocation away from the others.
const SLOW_AFTER: Duration = Duration::from_millis(100);
/// Faster requests share the first bucket.
const FASTEST_MICROS_LOG2: u32 = 8;

/// The requests of one route since the last minute was closed.
pub(crate) struct OpenMinute {
    /// Four buckets for each doubling, so that a percentile is off by at most an eighth.
    latency: [AtomicU64; LATENCY_BUCKETS],
    errors: AtomicU64,
    slow: Mutex<BTreeMap<String, SlowRequests>>,
}

impl Default for OpenMinute {
    fn default() -> Self {
        Self { latency: [const { AtomicU64::new(0) }; _], errors: AtomicU64::new(0), slow: Mutex::default() }
    }
}

impl OpenMinute {
    /// `path` has no query.
    pub fn count(&self, path: &str, latency: Duration, has_failed: bool) {
        self.latency[bucket_of(latency)].fetch_add(1, Relaxed);
        if has_failed {
            self.errors.fetch_add(1, Relaxed);
        }
        if latency >= SLOW_AFTER {
            self.count_slow(pattern_of(path), latency.as_millis() as u64);
        }
    }

    fn count_slow(&self, pattern: String, millis: u64) {
        let mut paths = self.slow.lock().unwrap_or_else(PoisonError::into_inner);
        if paths.len() >= PATHS_MAX && !paths.contains_key(&pattern) {
            // The path with the least total time makes room, so one that is requested often always finds a place.
            let least = paths.iter().min_by_key(|(_, slow)| slow.total_ms).map(|(path, _)| path.clone());
            least.and_then(|least| paths.remove(&least));
        }
        let slow = paths.entry(pattern).or_default();
        slow.count += 1;
        slow.total_ms += millis;
        slow.longest_ms = slow.longest_ms.max(millis);
    }

    /// Takes the counts, and starts again from zero. `None` if there was no request.
    pub fn close(&self, service: &str, route: &str) -> Option<RouteMinute> {
        let counts = self.latency.iter().map(|count| count.swap(0, Relaxed));
        let latency: Vec<(u32, u64)> = counts
            .enumerate()
            .filter(|(_, count)| *count > 0)
            .map(|(bucket, count)| (middle_of(bucket), count))
            .collect();
        (!latency.is_empty()).then(|| RouteMinute {
            service: service.to_owned(),
            route: route.to_owned(),
            errors: self.errors.swap(0, Relaxed),
            latency,
            slow: std::mem::take(&mut *self.slow.lock().unwrap_or_else(PoisonError::into_inner)),
        })
    }
}

fn bucket_of(latency: Duration) -> usize {
    let micros = (latency.as_micros() as u64).max(1 << FASTEST_MICROS_LOG2);
    let doubling = micros.ilog2();
    let quarter = (micros >> (doubling - 2)) as usize & 3;
    ((doubling - FASTEST_MICROS_LOG2) as usize * 4 + quarter).min(LATENCY_BUCKETS - 1)
}

/// In microseconds.
fn middle_of(bucket: usize) -> u32 {
    let eighth = 1 << (bucket as u32 / 4 + FASTEST_MICROS_LOG2 - 3);
    eighth * (9 + 2 * (bucket as u32 % 4))
}

/// The path with `*` for each segment that looks like an ID, a token or an address. That groups the requests to one handler,
/// and keeps a link that resets a password out of the history.
fn pattern_of(path: &str) -> String {
    let is_word = |word: &str| word.len() <= 20 && word.bytes().skip(1).all(|byte| byte.is_ascii_lowercase());
    let is_version = |word: &str| word.len() <= 3 && word.starts_with('v') && word[1..].parse::<u8>().is_ok();
    let is_name = |segment: &str| {
        let is_letter = |word: &str| word.bytes().next().is_none_or(|first| first.is_ascii_alphabetic());
        segment.split(['-', '_', '.']).all(|word| is_letter(word) && is_word(word) || is_version(word))
    };
    let segments: Vec<&str> = path.split('/').map(|segment| if is_name(segment) { segment } else { "*" }).collect();
    let mut pattern = segments.join("/");
    pattern.truncate(PATH_BYTES_MAX);
    pattern
}

/// The number of the minute since 1970, and the time until the next.
pub(crate) fn now() -> (i64, Duration) {
    let millis = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
    ((millis / 60_000) as i64, Duration::from_millis(60_000 - millis % 60_000))
}

pub(crate) async fn close_regularly(state: Arc<State>) {
    loop {
        let (minute, left) = now();
        state.begin_minute(minute);
        tokio::time::sleep(left).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_stands_for_its_times_within_an_eighth() {
        for micros in (256..200_000_000_u64).step_by(9973).chain(256..5000) {
            let middle = u64::from(middle_of(bucket_of(Duration::from_micros(micros))));
            assert!(middle.abs_diff(micros) * 8 <= micros, "{micros} is counted as {middle}");
        }
        assert_eq!([Duration::ZERO, Duration::from_hours(9)].map(bucket_of), [0, LATENCY_BUCKETS - 1]);
    }

    #[test]
    fn a_pattern_has_no_id_token_or_address() {
        for (path, pattern) in [
            ("/", "/"),
            ("/api/v2/tickets/4711/edit", "/api/v2/tickets/*/edit"),
            ("/wp-admin/admin-ajax.php", "/wp-admin/admin-ajax.php"),
            ("/Account/Login", "/Account/Login"),
            ("/reset/Mg/c9x2k1-0f3ab7/", "/reset/Mg/*/"),
            ("/share/qZkfLmXpTw", "/share/*"),
            ("/users/ann@example.com", "/users/*"),
            ("/a;jsessionid=abc", "/*"),
            ("/caf\u{e9}/\u{9b}2J", "/*/*"),
        ] {
            assert_eq!(pattern_of(path), pattern);
        }
        assert_eq!(pattern_of(&"/abc".repeat(1000)).len(), PATH_BYTES_MAX);
    }

    #[test]
    fn a_minute_has_every_request_and_the_slowest_of_a_bounded_number_of_paths() {
        let open = OpenMinute::default();
        open.count("/fast", Duration::from_millis(1), true);
        for (first, second) in ('a'..='z').flat_map(|first| ('a'..='z').map(move |second| (first, second))) {
            open.count(&format!("/{first}{second}"), SLOW_AFTER, false);
            open.count("/tickets/1", SLOW_AFTER * 2, false);
        }
        let minute = open.close("id", "shop.example").unwrap();
        assert_eq!((minute.latency.iter().map(|(_, count)| count).sum::<u64>(), minute.errors), (1 + 2 * 676, 1));
        assert_eq!((minute.slow.len(), minute.slow["/tickets/*"].count), (PATHS_MAX, 676));
        assert_eq!(open.close("id", "shop.example"), None);
    }
}
