//! What a route does besides forwarding, and the proxy's settings for the whole cluster. Feature level 3.

use super::{HTTP_PORTS, PortConfig, Protocol, PublishMode, Route, RouteSecret};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use std::time::Duration;

/// The text of the maintenance page, unless the route has its own.
pub const MAINTENANCE_DEFAULT: &str = "Please try again later.";

/// The page's text for the option as a user wrote it. Words for yes and no switch the page on and off.
pub fn maintenance_text(written: String) -> String {
    match written.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => MAINTENANCE_DEFAULT.to_owned(),
        "false" | "no" | "off" | "0" => String::new(),
        _ => written,
    }
}

/// An empty value is an option that is not set. `docs/routes.md` describes each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteOptions {
    pub timeout: Option<Duration>,
    pub max_body: Option<u64>,
    pub sticky: Option<Sticky>,
    pub basic_auth: Option<RouteSecret>,
    pub forward_auth: Option<ForwardAuth>,
    pub forward_auth_headers: Vec<String>,
    pub allow: Vec<IpNet>,
    pub rate_limit: Option<RateLimit>,
    /// An empty value removes the header.
    pub request_headers: BTreeMap<String, String>,
    pub response_headers: BTreeMap<String, String>,
    pub redirect: String,
    pub strip_prefix: bool,
    pub compress: bool,
    /// The tasks speak TLS. It is no `RouteProtocol`, since an older node fails on a value that it does not know.
    pub https: bool,
    pub maintenance: String,
    /// A path that nodes request to see whether the route works. Feature level 4.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub check: String,
}

impl RouteOptions {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Whether some clients are refused.
    pub fn protects(&self) -> bool {
        self.basic_auth.is_some() || self.forward_auth.is_some() || !self.allow.is_empty()
    }
}

/// What holds a client to one task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sticky {
    Cookie,
    Address,
}

impl Sticky {
    pub fn name(self) -> &'static str {
        match self {
            Self::Cookie => "cookie",
            Self::Address => "address",
        }
    }

    /// `true` stands for `cookie`.
    pub fn parse(word: &str) -> Result<Option<Self>, BadOption> {
        match word {
            "" | "false" | "off" => Ok(None),
            "cookie" | "true" => Ok(Some(Self::Cookie)),
            "address" => Ok(Some(Self::Address)),
            _ => Err(BadOption::Sticky),
        }
    }
}

/// The text of an option is not in its form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadOption {
    #[error("must be cookie, address or false")]
    Sticky,
    #[error("must name a service of the cluster, its port and a path, as in http://auth:4180/oauth2/auth")]
    ForwardAuth,
    #[error("must be a number of requests per s, m or h, as in 100/s")]
    RateLimit,
    #[error("must be an IP address or a subnet, as in 192.0.2.7 or 10.0.0.0/8")]
    Subnet,
    #[error("has bits set after its prefix length; write the subnet's first address, or one address without a length")]
    HostBits,
}

/// An address or a subnet. `192.0.2.7/8` is rejected, since it would allow far more than it seems to.
pub fn parse_clients(text: &str) -> Result<IpNet, BadOption> {
    let single = || text.trim().parse::<IpAddr>().map(|address| address.to_canonical().into());
    let net = text.trim().parse::<IpNet>().or_else(|_| single()).map_err(|_| BadOption::Subnet)?;
    if net == net.trunc() { Ok(net) } else { Err(BadOption::HostBits) }
}

/// The service that decides on each request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardAuth {
    /// Its full name.
    pub service: String,
    pub port: u16,
    /// With a query, if any.
    pub path: String,
}

impl FromStr for ForwardAuth {
    type Err = BadOption;

    fn from_str(url: &str) -> Result<Self, BadOption> {
        let rest = url.strip_prefix("http://").ok_or(BadOption::ForwardAuth)?;
        let (authority, path) = rest.find('/').map_or((rest, "/"), |slash| rest.split_at(slash));
        let (service, port) = authority.split_once(':').unwrap_or((authority, "80"));
        let is_name = !service.is_empty() && service.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        let port = port.parse().ok().filter(|port| *port != 0 && is_name).ok_or(BadOption::ForwardAuth)?;
        Ok(Self { service: service.to_owned(), port, path: path.to_owned() })
    }
}

impl fmt::Display for ForwardAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "http://{}:{}{}", self.service, self.port, self.path)
    }
}

/// A client may send `requests` at once, and as many in each period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RateLimit {
    pub requests: u32,
    pub period: Duration,
}

const PERIODS: [(&str, u64); 3] = [("s", 1), ("m", 60), ("h", 3600)];

impl FromStr for RateLimit {
    type Err = BadOption;

    fn from_str(text: &str) -> Result<Self, BadOption> {
        let (requests, unit) = text.split_once('/').ok_or(BadOption::RateLimit)?;
        let (_, seconds) = PERIODS.iter().find(|(name, _)| *name == unit.trim()).ok_or(BadOption::RateLimit)?;
        let requests = requests.trim().parse().ok().filter(|requests| *requests > 0).ok_or(BadOption::RateLimit)?;
        Ok(Self { requests, period: Duration::from_secs(*seconds) })
    }
}

impl fmt::Display for RateLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unit = PERIODS.iter().find(|(_, seconds)| *seconds == self.period.as_secs()).map_or("s", |(name, _)| name);
        write!(f, "{}/{unit}", self.requests)
    }
}

/// The cluster's settings of the proxy. An empty field is not set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProxySettings {
    pub trusted_proxies: Vec<IpNet>,
    pub health_path: String,
    /// Feature level 4.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub ready_path: String,
    /// Read both with [`ProxySettings::ports`].
    pub http_port: u16,
    pub https_port: u16,
    /// Placement constraints that select the nodes with a proxy.
    pub nodes: Vec<String>,
}

impl ProxySettings {
    /// For HTTP and for HTTPS.
    pub fn ports(&self) -> [u16; 2] {
        let or = |port, default| if port == 0 { default } else { port };
        [or(self.http_port, HTTP_PORTS[0]), or(self.https_port, HTTP_PORTS[1])]
    }

    /// Whether a service cannot publish `port` while routes exist. In host mode it can, on the nodes without a proxy.
    pub fn excludes(&self, port: &PortConfig) -> bool {
        port.protocol == Protocol::Tcp
            && self.ports().contains(&port.published_port)
            && (port.mode == PublishMode::Ingress || self.nodes.is_empty())
    }
}

/// How canaries are judged by their requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CanaryAnalysis {
    /// The canaries' share of the requests in each step, in percent.
    pub steps: Vec<u32>,
    /// The least time of a step.
    pub interval: Duration,
    /// From 0 to 1.
    pub max_error_rate: f32,
    /// A limit on the 95th percentile of the time until a response's head.
    pub max_latency: Option<Duration>,
}

impl Default for CanaryAnalysis {
    fn default() -> Self {
        Self { steps: vec![10, 50], interval: Duration::from_secs(60), max_error_rate: 0.01, max_latency: None }
    }
}

impl CanaryAnalysis {
    /// The canaries' percentage in a step, counted from 0.
    pub fn weight(&self, step: u32) -> u32 {
        self.steps.get(step as usize).or(self.steps.last()).copied().unwrap_or(0)
    }

    /// `5%` or `0.05`.
    pub fn parse_rate(text: &str) -> Option<f32> {
        let (number, whole) = text.strip_suffix('%').map_or((text, 1.0), |percent| (percent, 100.0));
        Some((number.trim().parse::<f64>().ok()? / whole) as f32).filter(|rate| (0.0..1.0).contains(rate))
    }
}

/// Pairs each protected route of `old` with the unprotected route of `new` that serves its requests instead.
pub fn opened_routes<'a>(old: &'a [Route], new: &'a [Route]) -> impl Iterator<Item = (&'a Route, &'a Route)> {
    old.iter().filter(|route| route.options.protects()).filter_map(|protected| {
        let covers =
            |route: &&Route| route.shares_host(protected) && super::is_under_path(&protected.path, &route.path);
        let serving = new.iter().filter(covers).max_by_key(|route| (route.host == protected.host, route.path.len()))?;
        (!serving.options.protects()).then_some((protected, serving))
    })
}

/// `new`, with the protection that it would take from requests to `old`. This is the rule of automatic rollbacks below
/// feature level 4; see [`crate::guard::keep_stronger`] for the current one.
pub fn keep_protection(old: &[Route], new: &[Route]) -> Vec<Route> {
    let mut routes = new.to_vec();
    for (protected, serving) in opened_routes(old, new) {
        let RouteOptions { basic_auth, forward_auth, forward_auth_headers, allow, .. } = protected.options.clone();
        let options = RouteOptions { basic_auth, forward_auth, forward_auth_headers, allow, ..serving.options.clone() };
        let host = if protected.is_wildcard() { &serving.host } else { &protected.host };
        routes.retain(|route| (&route.host, &route.path) != (host, &protected.path));
        routes.push(Route { host: host.clone(), path: protected.path.clone(), options, ..serving.clone() });
    }
    routes
}
