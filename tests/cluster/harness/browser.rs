//! Runs the scripts of `src/ui/e2e`, which use the dashboard in Chromium.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{Cluster, SWARM, nat, tool, within};

fn ui() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../ui")
}

/// Reports a missing prerequisite if not.
pub fn is_built() -> bool {
    let is_built = ui().join("dist/index.html").exists() && ui().join("node_modules").exists();
    if !is_built {
        prereq::missing("the dashboard is not built (run make ui)");
    }
    is_built
}

impl Cluster {
    /// Runs `script` outside the hosts, because Chromium aborts requests whenever an interface comes or goes.
    /// It gets `own` beside the facts of the cluster. The test must require `node` and `chromium`.
    pub fn browse(&self, script: &str, own: &Value) {
        let hosts = self.hosts.iter().map(|host| {
            let name = format!("{}-{}", self.name, host.index);
            json!({ "index": host.index, "name": name, "address": host.address, "socket": self.docker_host(host.index) })
        });
        let setup = json!({
            "binary": SWARM, "name": self.name, "directory": self.dir.path(), "hosts": hosts.collect::<Vec<_>>(),
            "address": self.client_address(), "own": own,
        });
        let outside = self.client_namespace();
        nat::shell(&outside, "ip link set lo up");
        let mut node = Command::new(tool("node"));
        node.current_dir(ui()).args([&format!("e2e/{script}"), &setup.to_string()]).stdin(Stdio::null());
        let status = within(&outside, || node.status().expect("node starts"));
        assert!(status.success(), "the browser test failed; its output is above");
    }
}
