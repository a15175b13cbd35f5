//! Gives a helper container on the host's network what the daemon uses to reach other servers: its name resolution, its
//! HTTP proxy and its trust store.

use super::helper::bind;
use runtime::spec::Mount;
use std::path::{Path, PathBuf};

const PROXY_VARIABLES: [&str; 6] = ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy", "no_proxy"];
/// Where distributions keep all their CAs in one file.
const CA_BUNDLES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const CA_DIRECTORY: &str = "/run/host-cas";

#[derive(Debug)]
pub(super) struct HostAccess {
    pub mounts: Vec<Mount>,
    pub env: Vec<String>,
}

impl HostAccess {
    pub fn of_daemon() -> Self {
        Self::with(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
    }

    fn with(variable: impl Fn(&str) -> Option<String>) -> Self {
        let files = ["/etc/resolv.conf", "/etc/hosts"].into_iter().filter(|path| Path::new(path).exists());
        let mut mounts: Vec<Mount> = files.map(|path| bind(path, path, true)).collect();
        let mut env: Vec<String> =
            PROXY_VARIABLES.iter().filter_map(|name| Some(format!("{name}={}", variable(name)?))).collect();
        let mut bundles = variable("SSL_CERT_FILE").map(PathBuf::from).into_iter().chain(CA_BUNDLES.map(PathBuf::from));
        // Go programs read this directory in addition to the image's own bundle.
        if let Some(bundle) = bundles.find_map(|path| path.canonicalize().ok().filter(|path| path.is_file())) {
            mounts.push(bind(bundle, Path::new(CA_DIRECTORY).join("bundle.pem"), true));
            env.push(format!("SSL_CERT_DIR={CA_DIRECTORY}"));
        }
        Self { mounts, env }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_helper_gets_the_proxy_and_the_cas_and_no_other_variable() {
        let bundle = tempfile::NamedTempFile::new().unwrap();
        let access = HostAccess::with(|name| match name {
            "SSL_CERT_FILE" => Some(bundle.path().display().to_string()),
            "HTTPS_PROXY" | "no_proxy" | "AWS_SECRET_ACCESS_KEY" => Some("x".to_owned()),
            _ => None,
        });
        assert_eq!(access.env, ["HTTPS_PROXY=x", "no_proxy=x", "SSL_CERT_DIR=/run/host-cas"]);
        let expected = bind(bundle.path().canonicalize().unwrap(), "/run/host-cas/bundle.pem", true);
        assert_eq!(access.mounts.last(), Some(&expected));
    }
}
