//! Addresses of collectors.

use std::fmt;
use std::net::Ipv6Addr;

/// `sun_path` has 108 bytes, with the final NUL.
const SOCKET_PATH_BYTES_MAX: usize = 107;
const HOST_BYTES_MAX: usize = 253;

/// Where a collector listens. It has no credentials, so it can be logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Udp(String, u16),
    Tcp(String, u16),
    Tls(String, u16),
    /// A stream or a datagram socket, whichever is there.
    Unix(String),
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Udp(host, port) | Self::Tcp(host, port) | Self::Tls(host, port) => match host.contains(':') {
                true => write!(f, "[{host}]:{port}"),
                false => write!(f, "{host}:{port}"),
            },
            Self::Unix(path) => f.write_str(path),
        }
    }
}

/// `HOST[:PORT]` or `[IPv6][:PORT]`.
pub(super) fn host_and_port(text: &str, default_port: Option<u16>) -> Option<(String, u16)> {
    let text = text.strip_suffix('/').unwrap_or(text);
    let (host, port) = match text.strip_prefix('[') {
        Some(rest) => rest.split_once(']').filter(|(host, _)| host.parse::<Ipv6Addr>().is_ok())?,
        None => {
            let (host, port) = text.split_at(text.find(':').unwrap_or(text.len()));
            let is_plain = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
            (is_plain && (1..=HOST_BYTES_MAX).contains(&host.len())).then_some((host, port))?
        }
    };
    let port = match port {
        "" => default_port?,
        port => port.strip_prefix(':')?.parse().ok().filter(|port| *port > 0)?,
    };
    Some((host.to_owned(), port))
}

pub(super) fn unix(path: &str) -> Option<Address> {
    let is_valid = path.starts_with('/') && (2..=SOCKET_PATH_BYTES_MAX).contains(&path.len());
    (is_valid && !path.contains(char::is_control)).then(|| Address::Unix(path.to_owned()))
}

/// The server of `http[s]://[USER:PASSWORD@]HOST[:PORT][/PATH]`.
pub(super) fn http(url: &str) -> Option<Address> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#', '\\']).unwrap_or(rest.len()));
    // A password with an unescaped `/` would be taken for a port and a path.
    if path.contains('@') || url.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return None;
    }
    let server = authority.rsplit('@').next()?;
    match scheme {
        "http" => host_and_port(server, Some(80)).map(|(host, port)| Address::Tcp(host, port)),
        "https" => host_and_port(server, Some(443)).map(|(host, port)| Address::Tls(host, port)),
        _ => None,
    }
}
