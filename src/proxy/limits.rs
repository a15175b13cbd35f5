//! Limits on size, number and time. `docs/internals/budgets.md` states the defaults.

use std::time::Duration;

/// The size of a request's or response's start line and headers.
pub(crate) const HEAD_BYTES: usize = 64 * 1024;
/// The number of its header fields over HTTP/1.
pub(crate) const HEAD_FIELDS: usize = 1000;
/// Concurrent requests on one HTTP/2 client connection.
pub(crate) const STREAMS: u32 = 128;

/// The limits that can be set when the proxy starts.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Open client connections.
    pub connections: u32,
    /// Requests in progress. Each worker takes an equal part.
    pub requests: usize,
    /// Requests that wait for a task of one service.
    pub held: u64,
    /// The size at which the access log is rotated.
    pub access_log_bytes: u64,
    /// From accepting a connection to the end of the TLS handshake, or to the first byte without TLS.
    pub handshake: Duration,
    /// From the first byte of an HTTP/1 request to the end of its headers.
    pub header: Duration,
    /// How long a client connection stays open without a request.
    pub idle: Duration,
    /// For one attempt to connect to a backend.
    pub connect: Duration,
    /// From the last progress in sending a request to the response headers. gRPC calls are exempt.
    pub response: Duration,
    /// How long a connection stays open while none of its requests makes progress. WebSockets are exempt.
    pub silence: Duration,
    /// How long a request waits for a task to start.
    pub hold: Duration,
    /// How long open requests may take after a shutdown.
    pub drain: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 20_000,
            requests: 40_000,
            held: 1024,
            access_log_bytes: 32 << 20,
            handshake: Duration::from_secs(10),
            header: Duration::from_secs(10),
            idle: Duration::from_secs(75),
            connect: Duration::from_secs(2),
            response: Duration::from_secs(60),
            silence: Duration::from_secs(3600),
            hold: Duration::from_secs(30),
            drain: Duration::from_secs(30),
        }
    }
}
