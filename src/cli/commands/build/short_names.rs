//! Makes `FROM postgres` mean Docker Hub's image for Podman and Buildah, as it does for Docker.
//!
//! As Debian and Ubuntu configure them, they search no registry, and fail for each name that has no alias.

use crate::platform;
use std::io;
use std::path::{Path, PathBuf};

/// Names the configuration in place of the host's. Its drop-in directories still apply on top.
pub const VARIABLE: &str = "CONTAINERS_REGISTRIES_CONF";
const HOST_FILE: &str = "/etc/containers/registries.conf";
const SEARCH_KEY: &str = "unqualified-search-registries";

/// Writes the host's configuration with a search list into `directory`. `None` if somebody has chosen what to search.
pub fn write_configuration(directory: &Path) -> io::Result<Option<PathBuf>> {
    let has_own_file = platform::home().is_some_and(|home| home.join(".config/containers/registries.conf").exists());
    let is_named = [VARIABLE, "REGISTRIES_CONFIG_PATH"].iter().any(|name| std::env::var_os(name).is_some());
    // Elsewhere Podman builds in a virtual machine, which has its own configuration.
    if has_own_file || is_named || !cfg!(target_os = "linux") {
        return Ok(None);
    }
    let of_host = match std::fs::read_to_string(HOST_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read?,
    };
    let path = directory.join("registries.conf");
    with_docker_hub(&of_host).map(|text| std::fs::write(&path, text).map(|()| path)).transpose()
}

fn with_docker_hub(configuration: &str) -> Option<String> {
    // The tables of the first format cannot be mixed with the key.
    let decides = |line: &str| line.starts_with(SEARCH_KEY) || line.starts_with("[registries.");
    let is_decided = configuration.lines().map(str::trim_start).any(decides);
    (!is_decided).then(|| format!("{SEARCH_KEY} = [\"docker.io\"]\n{configuration}"))
}

#[cfg(test)]
mod tests {
    use super::with_docker_hub;

    #[test]
    fn docker_hub_is_added_only_where_no_search_is_set_and_mirrors_stay() {
        let debian = "# unqualified-search-registries = [\"example.com\"]\n[[registry]]\nlocation = \"mirror.test\"\n";
        assert_eq!(
            with_docker_hub(debian).unwrap(),
            format!("unqualified-search-registries = [\"docker.io\"]\n{debian}")
        );
        for decided in ["unqualified-search-registries = []", "  [registries.search]\nregistries = []"] {
            assert_eq!(with_docker_hub(decided), None);
        }
    }
}
