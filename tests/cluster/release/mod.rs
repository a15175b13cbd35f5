//! Compatibility with every release: its stored data opens, its backups restore, and a running cluster of the last one
//! upgrades to this build.

mod backups;
mod fixture;
mod objects;
mod state;
mod upgrade;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::harness::{Cluster, assert_success};

#[derive(Clone, Copy)]
struct Release {
    commit: &'static str,
    feature_level: u32,
}

const V0_1: Release = Release { commit: "85e9bac", feature_level: 1 };
const V0_2: Release = Release { commit: "110a421", feature_level: 2 };
const V0_3: Release = Release { commit: "7992c45", feature_level: 3 };
const V0_4: Release = Release { commit: "7be6b3da", feature_level: 4 };
/// Also the Makefile's `LAST_RELEASE`.
const LATEST: Release = V0_4;

pub fn latest_binary() -> PathBuf {
    LATEST.binary()
}

impl Release {
    fn binary(self) -> PathBuf {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/releases").join(self.commit).join("swarm");
        let found = std::fs::canonicalize(&path);
        found
            .unwrap_or_else(|error| panic!("{}: {error}; run scripts/build-release.sh {}", path.display(), self.commit))
    }

    /// A cluster for a fixture. Its address is one that every host has, and its certificates outlast the fixture.
    fn single_host(self, name: String) -> Cluster {
        let cluster = Cluster::make(name, 1, &["--no-join", "--swarm", &self.binary().display().to_string()]);
        self.cli(&cluster, 1, "init --advertise-addr 127.0.0.1 --cert-expiry 170000h");
        cluster
    }

    /// Runs a command of the released CLI against a host. `line` is split at spaces.
    fn cli(self, cluster: &Cluster, host: u8, line: &str) -> String {
        let mut command = Command::new(self.binary());
        command.arg("-H").arg(cluster.docker_host(host)).args(line.split_whitespace());
        let output = command.current_dir(cluster.dir.path()).stdin(Stdio::null()).output().expect("the release runs");
        assert_success(&format!("host {host}: swarm of {}: {line}", self.commit), &output);
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}
