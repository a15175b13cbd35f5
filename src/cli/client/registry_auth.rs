//! Credentials that go with a request, for the registry of an image.

use crate::client::credentials::{self, DEFAULT_REGISTRY};
use crate::output::warnings::warn;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use swarm_model::warning::WarningCode;

/// The header `X-Registry-Auth` for an image; none when no credentials are kept for its registry. When docker's file, or a
/// helper that it names, cannot be read, that is told, and there are none: public images need none.
pub async fn auth_header(image: &str) -> Vec<(&'static str, String)> {
    let auth = credentials::find(registry(image)).await.unwrap_or_else(|error| {
        warn(WarningCode::ClientSetup, format!("continuing without registry credentials for {image}: {error}"));
        None
    });
    auth.into_iter().map(|auth| ("x-registry-auth", URL_SAFE.encode(auth.to_string()))).collect()
}

/// The registry of an image: what is before the first slash when it looks like a host.
fn registry(image: &str) -> &str {
    match image.split_once('/') {
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => host,
        Some(_) | None => DEFAULT_REGISTRY,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_is_the_host_in_front() {
        assert_eq!(registry("redis:7"), "docker.io");
        assert_eq!(registry("library/redis"), "docker.io");
        assert_eq!(registry("localhost/x"), "localhost");
        assert_eq!(registry("host:5000/x/y:1"), "host:5000");
    }
}
