//! Compatibility with the last release: its stored data opens, and a running cluster upgrades host by host.

mod fixture;
mod objects;
mod state;
mod upgrade;

use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::harness::{Cluster, assert_success};

/// The released binary, which `scripts/build-release.sh` builds.
fn binary() -> PathBuf {
    let named = std::env::var_os("SWARM_RELEASE_BINARY").expect("SWARM_RELEASE_BINARY is set: run `make test-upgrade`");
    std::fs::canonicalize(&named).unwrap_or_else(|error| panic!("{}: {error}", named.display()))
}

/// Runs a command of the released CLI against a host. `line` is split at spaces.
fn released_cli(cluster: &Cluster, host: u8, line: &str) -> String {
    let mut command = Command::new(binary());
    command.arg("-H").arg(cluster.docker_host(host)).args(line.split_whitespace());
    let output = command.current_dir(cluster.dir.path()).stdin(Stdio::null()).output().expect("the release runs");
    assert_success(&format!("host {host}: released swarm {line}"), &output);
    String::from_utf8_lossy(&output.stdout).into_owned()
}
