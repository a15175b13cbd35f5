//! Insecure registries and mirrors, and the endpoints that follow from them.

use crate::image::error::{ImageError, Result};
use ipnet::IpNet;
use reqwest::Url;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};

/// Where docker.io's API is.
pub(super) const DOCKER_HUB_HOST: &str = "registry-1.docker.io";

/// A registry's API, and how to connect to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Endpoint {
    /// With port if not the default.
    pub host: String,
    /// The path before `/v2/`, without a slash at the end.
    pub prefix: String,
    /// HTTPS is not tried.
    pub plain_http: bool,
    /// Certificates are not verified, and HTTP is tried if HTTPS fails.
    pub insecure: bool,
    /// If the name is insecure because of some of its addresses, only those are used.
    pub addresses: Vec<SocketAddr>,
}

/// The validated values of `--insecure-registry` and `--registry-mirror`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistrySettings {
    hosts: Vec<String>,
    pub(super) networks: Vec<IpNet>,
    pub(super) mirrors: Vec<Url>,
    pub(super) hub: String,
}

impl RegistrySettings {
    /// Loopback addresses are always insecure. Errors: [`ImageError::BadSetting`].
    pub fn parse(insecure: &[String], mirrors: &[String]) -> Result<Self> {
        let (mut hosts, mut networks, mut urls) = (Vec::new(), Vec::new(), Vec::new());
        for text in insecure {
            let lower = text.trim().to_lowercase();
            let bare = lower.strip_prefix("http://").or(lower.strip_prefix("https://")).unwrap_or(&lower);
            let bare = bare.trim_end_matches('/');
            if let Ok(network) = bare.parse::<IpNet>() {
                add(&mut networks, network.trunc());
            } else if bare.parse::<Ipv6Addr>().is_ok() {
                add(&mut hosts, format!("[{bare}]"));
            } else if is_host(bare) {
                add(&mut hosts, bare.to_owned());
            } else {
                return Err(bad("insecure registry", text, "use HOST, HOST:PORT or a subnet such as 10.1.0.0/16"));
            }
        }
        add(&mut networks, IpNet::new_assert(Ipv6Addr::LOCALHOST.into(), 128));
        add(&mut networks, IpNet::new_assert(Ipv4Addr::new(127, 0, 0, 0).into(), 8));
        for text in mirrors {
            add(&mut urls, mirror(text)?);
        }
        Ok(Self { hosts, networks, mirrors: urls, hub: DOCKER_HUB_HOST.to_owned() })
    }

    /// Skips an invalid insecure registry with a warning: earlier releases took any text, and a daemon must start with
    /// the flags it had. Errors: [`ImageError::BadSetting`] for a mirror.
    pub fn lenient(insecure: &[String], mirrors: &[String]) -> Result<Self> {
        let mut valid = Vec::new();
        for text in insecure {
            match Self::parse(std::slice::from_ref(text), &[]) {
                Ok(_) => valid.push(text.clone()),
                Err(error) => tracing::warn!(%error, "ignoring an insecure registry"),
            }
        }
        Self::parse(&valid, mirrors)
    }

    /// The insecure hosts, then the insecure subnets.
    pub fn insecure(&self) -> Vec<String> {
        self.hosts.iter().cloned().chain(self.networks.iter().map(ToString::to_string)).collect()
    }

    /// The mirrors' URLs in order, each with a slash at the end.
    pub fn mirrors(&self) -> Vec<String> {
        self.mirrors.iter().map(ToString::to_string).collect()
    }

    /// Blocks while it resolves the name. A name that does not resolve is in no subnet.
    pub(super) fn endpoint(&self, host: &str) -> Endpoint {
        let resolve = |name: &str| (name, 0).to_socket_addrs().map(Iterator::collect).unwrap_or_default();
        self.endpoint_with(host, resolve)
    }

    pub(super) fn endpoint_with(&self, host: &str, resolve: impl FnOnce(&str) -> Vec<SocketAddr>) -> Endpoint {
        let mut endpoint = Endpoint { host: host.to_owned(), ..Endpoint::default() };
        let is_listed = |address: IpAddr| self.networks.iter().any(|network| network.contains(&address));
        let name = host_name(host);
        endpoint.insecure = if host == DOCKER_HUB_HOST {
            false
        } else if self.hosts.iter().any(|listed| listed.eq_ignore_ascii_case(host)) {
            true
        } else if let Ok(address) = name.parse() {
            is_listed(address)
        } else {
            endpoint.addresses = resolve(name).into_iter().filter(|address| is_listed(address.ip())).collect();
            endpoint.addresses.sort();
            !endpoint.addresses.is_empty()
        };
        endpoint
    }

    /// Blocks as [`Self::endpoint`] does.
    pub(super) fn mirror_endpoint(&self, url: &Url) -> Endpoint {
        let path = url.path().trim_end_matches('/');
        let prefix = path.strip_suffix("/v2").unwrap_or(path).to_owned();
        Endpoint { prefix, plain_http: url.scheme() == "http", ..self.endpoint(url.authority()) }
    }
}

/// Without port and brackets.
pub(super) fn host_name(host: &str) -> &str {
    match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    }
}

fn add<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

fn is_host(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte))
        && !text.starts_with(['-', '.'])
        && !text.ends_with(['-', ':'])
        && Url::parse(&format!("https://{text}")).is_ok()
}

fn mirror(text: &str) -> Result<Url> {
    let invalid = |remedy| bad("registry mirror", text, remedy);
    let url = Url::parse(&format!("{}/", text.trim().trim_end_matches('/'))).ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or_else(|| invalid("use a URL that starts with https:// or http://"))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(invalid("remove the user name and password"));
    }
    if url.query().is_some() || url.fragment().is_some() {
        return Err(invalid("remove the query or fragment"));
    }
    Ok(url)
}

fn bad(setting: &'static str, text: &str, remedy: &'static str) -> ImageError {
    let value = text.rsplit_once('@').map_or_else(|| text.to_owned(), |(_, rest)| format!("***@{rest}"));
    ImageError::BadSetting { setting, value, remedy }
}
