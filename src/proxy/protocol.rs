//! Messages between the daemon and the proxy: one JSON document per line on a Unix socket.
//!
//! The proxy outlives the daemon, so the two may be of different releases. New fields must have defaults.

use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// A task's UDP port to which the proxy reports that it has only long-lived streams left to it: that of the discard service.
pub const DRAINED_PORT: u16 = 9;

/// From the daemon.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Replaces all routes. Open connections and requests are not affected, unless their task is lost.
    Routes {
        sequence: u64,
        routes: Vec<Route>,
        #[serde(default)]
        settings: Settings,
        /// The IDs of the tasks that are no backends but can still be reached. Any other is lost. `None`: all can.
        #[serde(default)]
        reachable: Option<Vec<String>>,
    },
    /// Replaces all certificates and HTTP-01 challenges (key authorizations by token).
    Certificates {
        sequence: u64,
        certificates: Vec<Certificate>,
        challenges: BTreeMap<String, String>,
        /// The host names that the challenges are for.
        #[serde(default)]
        validating: Vec<String>,
        /// By [`Options::basic_auth`].
        #[serde(default)]
        passwords: BTreeMap<String, Passwords>,
    },
    /// Asks for [`Event::Counters`].
    Counters,
    /// Asks for [`Event::Minutes`]: the minutes from this one on that have ended, by their number since 1970.
    Minutes { since: i64 },
    /// Asks for [`Event::Checked`]. Other commands on the same connection wait for that.
    Check(Check),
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
    /// Only the minutes that had requests.
    Minutes(Vec<(i64, Vec<RouteMinute>)>),
    /// `None` if this proxy does not have the route or the task.
    Checked(Option<Result<(), String>>),
    /// A command or one of its certificates was not usable. What it would have replaced stays in effect.
    Error { message: String },
}

/// A GET request of the proxy's own to one task of a route.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Check {
    /// Those of the [`Route`].
    pub host: String,
    pub path: String,
    /// The path and query, as a client would send them.
    pub target: String,
    pub task: String,
    pub timeout_ms: u64,
}

/// Requests for `host` whose path starts with the segments of `path`. The longest path wins.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Route {
    /// In lower case. `*.example` matches one label, and an exact name takes precedence. `*` matches all others.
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
    /// For a while after the last backend has gone, hold requests for its replacement.
    pub holds: bool,
    /// Its application has data on this node that other nodes take over if they lose contact. Writes would then be lost, so
    /// it gets no requests while [`Settings::is_fenced`], or while the daemon is gone.
    pub fails_over: bool,
    /// Why no task can be started at present. Requests that would be held get 503 with this text.
    pub unavailable: Option<String>,
    /// Empty if it has `options`.
    pub backends: Vec<Backend>,
    /// With `tls`: serve HTTP while the host has no certificate.
    pub plain_until_certified: bool,
    pub analysis: Option<Analysis>,
    pub options: Option<Box<Configured>>,
}

/// The options of a route, with its backends. A proxy that does not know them has no backend, and so cannot serve the
/// route unprotected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Configured {
    pub options: Options,
    pub backends: Vec<Backend>,
    /// The tasks of the forward auth service.
    pub auth_backends: Vec<Backend>,
}

/// `docs/routes.md` describes each.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    pub timeout_ms: Option<u64>,
    pub max_body: Option<u64>,
    pub sticky: Option<Sticky>,
    /// The ID of a secret.
    pub basic_auth: Option<String>,
    pub forward_auth: Option<ForwardAuth>,
    pub allow: Vec<IpNet>,
    pub rate_limit: Option<RateLimit>,
    pub request_headers: BTreeMap<String, String>,
    pub response_headers: BTreeMap<String, String>,
    pub redirect: Option<String>,
    pub strip_prefix: bool,
    pub compress: bool,
    /// The backends speak TLS.
    pub https: bool,
    pub maintenance: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Sticky {
    Cookie,
    Address,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForwardAuth {
    /// With a query, if any.
    pub path: String,
    /// Copied from its response to the request.
    pub headers: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct RateLimit {
    pub requests: u32,
    pub period_ms: u64,
}

/// Password hashes by user name.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Passwords(pub BTreeMap<String, String>);

impl fmt::Debug for Passwords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Passwords").finish_non_exhaustive()
    }
}

/// What applies to all routes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Peers whose forwarded headers and PROXY protocol headers are believed.
    pub trusted_proxies: Vec<IpNet>,
    /// Answered with 200 for any host.
    pub health_path: Option<String>,
    pub readiness: Option<Readiness>,
    /// Other nodes may be about to take this one's data over.
    pub is_fenced: bool,
}

/// The response to `path` for any host: 200 or 503, with `text` as its body.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Readiness {
    pub path: String,
    pub passes: bool,
    pub text: String,
}

impl Settings {
    pub(crate) fn trusts(&self, address: IpAddr) -> bool {
        self.trusted_proxies.iter().any(|net| net.contains(&address))
    }
}

/// Asks for [`Counters::trials`].
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Analysis {
    /// The canaries' [`Backend::canary`].
    pub version: u64,
    pub slow_after_us: Option<u64>,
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
    /// Of a canary, the version of its spec; otherwise 0.
    #[serde(default)]
    pub canary: u64,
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
    /// By the ID of each service with an [`Analysis`].
    pub trials: BTreeMap<String, TrialCounters>,
    /// The IDs of the tasks that fail while their siblings succeed.
    pub ejected: Vec<String>,
    /// By service ID, and then by the route's host and path, as in `shop.example` and `shop.example/api`.
    pub routes: BTreeMap<String, BTreeMap<String, RouteOutcomes>>,
}

/// Each finished request is in at most one of these.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteOutcomes {
    pub served: u64,
    /// With 4xx, 501 or 505.
    pub rejected: u64,
    /// With another 5xx from a task or from the proxy, or cut short.
    pub failed: u64,
    pub unanswered: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct TrialCounters {
    pub version: u64,
    pub stable: Outcomes,
    pub canary: Outcomes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outcomes {
    pub requests: u64,
    pub errors: u64,
    pub slow: u64,
    /// With a status of 4xx.
    #[serde(default)]
    pub rejected: u64,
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

/// The limits of a [`RouteMinute`]: its buckets, which reach up to four minutes, its paths, and the length of each.
pub const LATENCY_BUCKETS: usize = 80;
pub const PATHS_MAX: usize = 32;
pub const PATH_BYTES_MAX: usize = 100;

/// The requests to one route that have finished in one minute.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteMinute {
    /// As the keys of [`Counters::routes`].
    pub service: String,
    pub route: String,
    /// Those that failed or were unanswered, as in [`RouteOutcomes`].
    pub errors: u64,
    /// All requests by the time until the response's head: a bucket's typical microseconds, in rising order, and its count.
    pub latency: Vec<(u32, u64)>,
    /// By path, with `*` in place of IDs.
    pub slow: BTreeMap<String, SlowRequests>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SlowRequests {
    pub count: u64,
    pub total_ms: u64,
    pub longest_ms: u64,
}
