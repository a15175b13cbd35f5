//! Reads the proxy's counts by the minute, for the history.

use super::{COUNTERS_TIMEOUT, Proxy, control, process};
use api::backend::{RouteMinute, SlowRequests, Traffic};
use proxy::protocol::{self, LATENCY_BUCKETS, PATH_BYTES_MAX, PATHS_MAX};
use std::collections::BTreeMap;
use std::io;

impl Proxy {
    /// The requests of each minute from `since` on that has ended. A node without a proxy has had none.
    pub(crate) async fn minutes(&self, since: i64) -> io::Result<BTreeMap<i64, Vec<RouteMinute>>> {
        let stream = match process::connect(&self.dirs) {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {
                return Ok(BTreeMap::new());
            }
            connected => connected?,
        };
        let mut control = control::Control::new(stream, self.wakes.clone());
        let minutes = tokio::time::timeout(COUNTERS_TIMEOUT, control.minutes(since)).await??;
        Ok(minutes
            .into_iter()
            .map(|(minute, routes)| (minute, routes.into_iter().filter_map(checked).collect()))
            .collect())
    }
}

/// The proxy faces the Internet, so its limits are applied again.
fn checked(route: protocol::RouteMinute) -> Option<RouteMinute> {
    let latency: BTreeMap<u32, u64> = route.latency.into_iter().take(LATENCY_BUCKETS).collect();
    let slow = route.slow.into_iter().filter(|(path, _)| path.len() <= PATH_BYTES_MAX).take(PATHS_MAX);
    let slow = slow.map(|(path, protocol::SlowRequests { count, total_ms, longest_ms })| {
        (path, SlowRequests { count, total_ms, longest_ms })
    });
    Some(RouteMinute {
        service: route.service.parse().ok()?,
        route: route.route,
        traffic: Traffic { errors: route.errors, latency: latency.into_iter().collect() },
        slow: slow.collect(),
    })
}
