//! The second wait before a task's stop signal: for the connections that clients have open to it.
//!
//! Waiting for all of them to close would make every stop slow, because keep-alive and database connections never do.
//! So each is judged by when data last moved in each direction:
//!
//! - An idle connection is not waited for.
//! - One that was in use around the time of the removal gets [`DRAIN`].
//! - A request or response that is still in progress then gets [`LIMIT`]. One that began later does not count, or a busy
//!   connection pool would always use up the limit.

use std::time::Duration;

/// The wait when a removal cannot be confirmed. A push to all nodes takes some 10 ms.
pub const DRAIN: Duration = Duration::from_millis(700);
/// The longest wait.
pub const LIMIT: Duration = Duration::from_secs(3);
/// For a connection that was balanced to the task, or an address that was resolved, just before the removal.
pub const IN_FLIGHT: Duration = Duration::from_millis(50);
/// A response whose last data is older than this is taken to be complete.
const RESPONSE_GAP: Duration = Duration::from_millis(100);

/// A TCP connection from a client to the task. The default is one whose handshake is not complete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Connection {
    /// Since data last arrived, or else since it was opened.
    pub since_received: Duration,
    /// Since data was last sent, or else since it was opened.
    pub since_sent: Duration,
    /// The task has sent data on it.
    pub has_sent: bool,
    /// The client has not acknowledged all of that.
    pub is_sending: bool,
}

/// What other containers and hosts can reach in a task's network namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sockets {
    /// It listens on a TCP port.
    pub listens: bool,
    /// It may have traffic that cannot be seen here, such as UDP.
    pub is_opaque: bool,
    pub connections: Vec<Connection>,
}

impl Sockets {
    /// Whether to go on waiting, `waited` after the task's removal from load balancing.
    pub fn delay_stop(&self, waited: Duration) -> bool {
        self.listens && waited < IN_FLIGHT
            || self.is_opaque && waited < DRAIN
            || waited < LIMIT && self.connections.iter().any(|connection| connection.delays_stop(waited))
    }
}

impl Connection {
    fn delays_stop(&self, waited: Duration) -> bool {
        let (received, sent) = (self.since_received, self.since_sent);
        let is_in_use = waited < DRAIN && received.min(sent) < waited + DRAIN;
        let overtime = waited.saturating_sub(DRAIN);
        // Some idle clients speak last, so an old request is not believed.
        let is_unanswered = (received < sent || !self.has_sent) && sent >= overtime && received < waited + LIMIT;
        let is_responding = (self.is_sending || sent < RESPONSE_GAP) && received >= overtime;
        is_in_use || is_unanswered || is_responding
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When the wait ends, in milliseconds after the removal, for one connection that is opened, gets data and sends data
    /// at these times.
    fn wait_ms(opened: i64, received: &[i64], sent: &[i64], closed: i64) -> i64 {
        let ms = |ms: i64| Duration::from_millis(ms.unsigned_abs());
        let delays = |now: &i64| {
            let last = |times: &[i64]| times.iter().copied().filter(|at| at <= now).max();
            let since = |times| ms(now - last(times).unwrap_or(opened));
            let (since_received, since_sent, has_sent) = (since(received), since(sent), last(sent).is_some());
            let connection = Connection { since_received, since_sent, has_sent, is_sending: false };
            let connections = (opened..closed).contains(now).then_some(connection).into_iter().collect();
            Sockets { listens: true, is_opaque: false, connections }.delay_stop(ms(*now))
        };
        (0..).find(|now| !delays(now)).expect("it ends")
    }

    fn every(period: usize, first: i64) -> Vec<i64> {
        (first..10_000).step_by(period).collect()
    }

    const NEVER: i64 = i64::MAX;

    #[test]
    fn a_task_that_listens_on_nothing_does_not_wait() {
        assert!(!Sockets::default().delay_stop(Duration::ZERO));
    }

    #[test]
    fn idle_connections_are_not_waited_for() {
        assert_eq!(wait_ms(-60_000, &[-1001], &[-1000], NEVER), 50, "keep-alive");
        assert_eq!(wait_ms(-60_000, &[-1000], &[-1000], NEVER), 50, "answered within one clock tick");
        assert_eq!(wait_ms(-60_000, &[-4000], &[-4001], NEVER), 50, "the client spoke last, long ago");
        assert_eq!(wait_ms(-60_000, &[], &[], NEVER), 50, "never used");
    }

    #[test]
    fn a_request_in_progress_is_waited_for_up_to_the_limit() {
        assert_eq!(wait_ms(-10, &[-9], &[80], 81), 81);
        assert_eq!(wait_ms(-1000, &[-1000], &[2000], 2001), 2001);
        assert_eq!(wait_ms(-60_000, &[-1000], &[-30_000, 2000], NEVER), 2100, "on a keep-alive connection");
        assert_eq!(wait_ms(-10, &[-9], &[], NEVER), 3000);
        assert_eq!(wait_ms(-500, &every(10, -500), &[], 2500), 2500, "an upload");
        assert_eq!(wait_ms(-500, &[-500], &every(10, -499), 2500), 2500, "a download");
    }

    #[test]
    fn a_connection_that_arrives_around_the_removal_can_send_its_request() {
        assert_eq!(wait_ms(-1, &[900], &[1000], 1001), 1000);
        assert_eq!(wait_ms(40, &[41], &[300], 301), 301);
    }

    #[test]
    fn a_busy_pooled_connection_does_not_use_up_the_limit() {
        assert_eq!(wait_ms(-60_000, &every(10, -1000), &every(10, -991), NEVER), 710);
    }

    #[test]
    fn unacknowledged_data_and_udp_are_waited_for() {
        let old = Duration::from_secs(60);
        let stalled = Connection { since_received: old, since_sent: old, has_sent: true, is_sending: true };
        for (sockets, end) in [
            (Sockets { connections: vec![stalled], ..Sockets::default() }, LIMIT),
            (Sockets { is_opaque: true, ..Sockets::default() }, DRAIN),
        ] {
            assert!(sockets.delay_stop(end - Duration::from_millis(1)) && !sockets.delay_stop(end));
        }
    }
}
