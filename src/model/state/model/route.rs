//! HTTP routes: the host names and paths at which every node's proxy serves a service.

use super::{EndpointSpec, PortConfig, Protocol, PublishMode, RouteOptions};
use crate::SecretId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// Where ports come from when none is named (as in Docker's swarm mode).
pub const DYNAMIC_PORTS: std::ops::RangeInclusive<u16> = 30000..=32767;
/// The host of a route that gets the requests for all names without a route. Feature level 3.
pub const ANY_HOST: &str = "*";
/// The TCP ports that every node serves while a route exists, by default.
pub const HTTP_PORTS: [u16; 2] = [80, 443];
/// Bytes of a host name (RFC 1035).
pub const ROUTE_HOST_LEN_MAX: usize = 253;

/// Requests for `host` whose path starts with the segments of `path` go to `port` of the service's tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// Lower-case ASCII without a trailing dot. A leading `*.` matches one label.
    pub host: String,
    /// `/`, or segments without a trailing slash.
    pub path: String,
    pub port: u16,
    pub protocol: RouteProtocol,
    /// The same for all routes of the host.
    pub tls: RouteTls,
    #[serde(default, skip_serializing_if = "RouteOptions::is_empty")]
    pub options: RouteOptions,
}

/// What the proxy speaks to the tasks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RouteProtocol {
    #[default]
    Http,
    /// HTTP/2 without TLS, as gRPC servers speak it.
    H2c,
}

/// Where the certificate of a host comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RouteTls {
    #[default]
    Acme,
    /// The cluster's CA for private names.
    Internal,
    /// Plain HTTP only.
    Off,
    Secrets(TlsSecrets),
}

/// A certificate chain and its private key, in PEM. One secret may hold both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsSecrets {
    pub certificate: RouteSecret,
    pub key: RouteSecret,
}

/// The newest content of a secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteSecret {
    pub id: SecretId,
    pub name: String,
}

impl RouteProtocol {
    pub const NAMES: [(&'static str, Self); 2] = [("http", Self::Http), ("h2c", Self::H2c)];

    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize].0
    }
}

impl RouteTls {
    /// The settings that one word selects.
    pub const NAMES: [(&'static str, Self); 3] =
        [("acme", Self::Acme), ("internal", Self::Internal), ("off", Self::Off)];

    pub fn name(&self) -> &'static str {
        match self {
            Self::Acme => "acme",
            Self::Internal => "internal",
            Self::Off => "off",
            Self::Secrets(_) => "secret",
        }
    }

    /// The certificate's secret and the key's, if it has them.
    pub fn secrets(&self) -> impl Iterator<Item = &RouteSecret> {
        let secrets = match self {
            Self::Secrets(secrets) => Some([&secrets.certificate, &secrets.key]),
            Self::Acme | Self::Internal | Self::Off => None,
        };
        secrets.into_iter().flatten()
    }
}

impl fmt::Display for RouteTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Secrets(TlsSecrets { certificate, key }) => {
                write!(f, "certificate {} with key {}", certificate.name, key.name)
            }
            Self::Acme | Self::Internal | Self::Off => f.write_str(self.name()),
        }
    }
}

/// Whether `path` is `prefix` or lies below it, by whole segments.
pub fn is_under_path(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Route {
    /// All paths of `host`, with the default protocol and TLS setting.
    pub fn new(host: &str, port: u16) -> Self {
        Self::at(host, "", port)
    }

    /// With `host` and `path` in canonical form, so that different spellings of a route are equal. Invalid text is left
    /// for validation to explain.
    pub fn at(host: &str, path: &str, port: u16) -> Self {
        // A character has up to four bytes. Punycode takes quadratic time, so longer text is not converted.
        let is_unicode = !host.is_ascii() && host.len() <= 4 * ROUTE_HOST_LEN_MAX;
        let host = is_unicode.then(|| idna::domain_to_ascii(host).ok()).flatten().unwrap_or(host.to_ascii_lowercase());
        let host =
            host.strip_suffix('.').filter(|name| !name.is_empty() && !name.ends_with(['.', '*'])).unwrap_or(&host);
        let path = match path {
            "" | "/" => "/",
            path => path.strip_suffix('/').filter(|path| !path.ends_with('/')).unwrap_or(path),
        };
        Self { host: host.to_owned(), path: path.to_owned(), port, ..Self::default() }
    }

    pub fn is_wildcard(&self) -> bool {
        self.host.starts_with("*.")
    }

    /// `protocol` as users write it.
    pub fn protocol_name(&self) -> &'static str {
        if self.options.https { "https" } else { self.protocol.name() }
    }

    /// Whether some host name matches both routes.
    pub fn shares_host(&self, other: &Self) -> bool {
        let any_label = self.is_wildcard() || other.is_wildcard();
        self.host == other.host || (any_label && parent_domain(&self.host) == parent_domain(&other.host))
    }
}

/// `shop.example` or `shop.example/api`.
impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.host, if self.path == "/" { "" } else { &self.path })
    }
}

/// The host name without its first label.
pub fn parent_domain(host: &str) -> &str {
    host.split_once('.').map_or("", |(_, parent)| parent)
}

impl PortConfig {
    /// Whether it publishes a port that the proxy listens on by default.
    pub fn is_http_port(&self) -> bool {
        self.protocol == Protocol::Tcp && HTTP_PORTS.contains(&self.published_port)
    }
}

impl EndpointSpec {
    /// Whether the tasks must be reachable on the ingress network.
    pub fn uses_ingress(&self) -> bool {
        !self.routes.is_empty() || self.ports.iter().any(|port| port.mode == PublishMode::Ingress)
    }

    /// Gives routes without a port the service's only TCP port: the same one in its published ports, its other routes
    /// and `exposed`.
    pub fn default_route_ports(&mut self, exposed: &[u16]) {
        let targets = self.ports.iter().filter(|port| port.protocol == Protocol::Tcp).map(|port| port.target_port);
        let all = targets.chain(self.routes.iter().map(|route| route.port)).chain(exposed.iter().copied());
        let mut known: BTreeSet<u16> = all.filter(|port| *port != 0).collect();
        if let (Some(only), true) = (known.pop_first(), known.is_empty()) {
            self.routes.iter_mut().for_each(|route| route.port = only);
        }
    }

    /// The secrets that its routes use.
    pub fn route_secrets(&self) -> impl Iterator<Item = &RouteSecret> {
        self.routes.iter().flat_map(|route| route.tls.secrets().chain(&route.options.basic_auth))
    }
}
