//! Messages between the daemon and the proxy: one JSON document per line on a Unix socket.
//!
//! The proxy outlives the daemon, so the two may be of different releases. New fields must have defaults.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

/// From the daemon.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Replaces all routes. Open connections and requests are not affected.
    Routes { sequence: u64, routes: Vec<Route> },
    /// Replaces all certificates and HTTP-01 challenges (key authorizations by token).
    Certificates { sequence: u64, certificates: Vec<Certificate>, challenges: BTreeMap<String, String> },
    /// Asks for [`Event::Counters`].
    Counters,
    /// Stop accepting connections, finish open requests and exit.
    Shutdown,
}

/// To the daemon.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// The command with this sequence number is in effect.
    Applied { sequence: u64 },
    /// A request is waiting for this service, which has no backend. Repeated every second while requests wait.
    Wake { service: String },
    /// The answer to [`Command::Counters`].
    Counters(Counters),
    /// A command or one of its certificates was not usable. What it would have replaced stays in effect.
    Error { message: String },
}

/// Requests for `host` whose path starts with the segments of `path`. The longest path wins.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Route {
    /// In lower case. `*.example` matches one label, and an exact name takes precedence.
    pub host: String,
    pub path: String,
    /// The ID of the service.
    pub service: String,
    /// The name of the service, for the access log.
    pub service_name: String,
    /// Serve HTTPS and redirect HTTP to it. Otherwise serve HTTP only.
    pub tls: bool,
    /// The backends speak HTTP/2 without TLS, as gRPC servers do.
    pub h2c: bool,
    /// Without a backend, hold requests and send [`Event::Wake`] instead of answering 503.
    pub wake: bool,
    /// Why no task can be started at present. Requests that would be held get 503 with this text.
    pub unavailable: Option<String>,
    pub backends: Vec<Backend>,
}

/// A task that is ready for requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Backend {
    /// The ID of the task.
    pub task: String,
    pub address: SocketAddr,
    /// Its share of the route's requests, relative to the other backends.
    pub weight: u32,
    /// It runs on this node, so it is reachable while the daemon is down.
    pub local: bool,
}

/// A certificate for the host names in `names`, in PEM.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Certificate {
    pub names: Vec<String>,
    pub chain: String,
    pub key: String,
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate").field("names", &self.names).finish_non_exhaustive()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counters {
    /// Requests received since the proxy started, by service ID.
    pub requests: BTreeMap<String, u64>,
    /// Finished requests by service ID and status class, 1xx to 5xx.
    pub responses: BTreeMap<String, [u64; 5]>,
    /// Of those, the ones whose client waited for a response and gave up, by service ID.
    pub unanswered: BTreeMap<String, u64>,
    /// By service ID.
    pub latency: BTreeMap<String, Latency>,
    /// Requests that are held or in progress, WebSockets included, by service ID.
    pub active: BTreeMap<String, u64>,
    /// Requests in progress by task ID, including tasks that are no longer backends.
    pub open: BTreeMap<String, u64>,
}

/// The upper bounds of [`Latency::counts`].
pub const LATENCY_BOUNDS_MS: [u64; 11] = [5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000];

/// A histogram of the times until the response's head.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Latency {
    /// For each of [`LATENCY_BOUNDS_MS`], and one for longer times. They are not cumulative.
    pub counts: Vec<u64>,
    pub micros: u64,
}
