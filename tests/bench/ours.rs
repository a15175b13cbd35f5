//! swarm as a subject: a `swarm dev` cluster.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::subject::Subject;
use crate::system::run;

/// Where `swarm dev` chooses its subnets, and so where the registry is.
const SUBNETS: &str = "10.240.0.0/13";
/// Lines of each daemon's log that are shown after a failure.
const LOG_LINES: usize = 40;
const LAUNCHER: &str = "#!/bin/sh\nexec unshare --mount --propagation slave \"${0%/*}/swarm\" \"$@\"\n";

pub struct Ours {
    binary: PathBuf,
    name: String,
    /// As `swarm dev ls` describes them.
    hosts: Vec<Value>,
}

impl Ours {
    fn dev(&self, verb: &str) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(["dev", verb, "--name", &self.name]);
        command
    }

    fn field(&self, host: u8, name: &str) -> &str {
        self.hosts[usize::from(host) - 1][name].as_str().unwrap_or_else(|| panic!("swarm dev ls shows no {name}"))
    }
}

impl Drop for Ours {
    fn drop(&mut self) {
        for host in (1..=self.hosts.len() as u8).filter(|_| std::thread::panicking()) {
            let log = std::fs::read_to_string(self.socket(host).with_file_name("daemon.log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().collect();
            eprintln!("----- host {host} -----\n{}", lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"));
        }
        match self.dev("down").output() {
            Ok(output) if output.status.success() => {}
            failure => eprintln!("cannot remove the cluster {}: {failure:?}", self.name),
        }
    }
}

impl Subject for Ours {
    const SHIM: &str = "swarm-shim";
    const NODE: &[&str] = &["swarm-data-path"];

    fn up(binary: &Path, dir: &Path, hosts: u8) -> Self {
        let name = format!("bench-{}", std::process::id());
        let mut ours = Self { binary: binary.to_owned(), name, hosts: Vec::new() };
        // As on real hosts, no daemon has the other hosts' containers in its mount table.
        let launcher = dir.join("launch");
        std::os::unix::fs::symlink(binary, dir.join("swarm")).expect("the directory is writable");
        std::fs::write(&launcher, LAUNCHER)
            .and_then(|()| std::fs::set_permissions(&launcher, PermissionsExt::from_mode(0o755)))
            .expect("the directory is writable");
        let mut up = ours.dev("up");
        up.arg("--swarm").arg(launcher);
        up.args(["--nodes", &hosts.to_string(), "--data-root"]).arg(dir);
        run(up.args(["--", "--insecure-registry", SUBNETS]));
        let list = run(ours.dev("ls").args(["--format", "json"]));
        ours.hosts = list.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        ours
    }

    fn socket(&self, host: u8) -> PathBuf {
        self.field(host, "Socket").into()
    }

    fn namespace(&self, host: u8) -> String {
        self.field(host, "Namespace").to_owned()
    }

    fn switch(&self) -> (String, &str) {
        let (network, _) = self.field(1, "Address").rsplit_once('.').expect("an IPv4 address");
        (format!("swarm-{}-sw", self.name), network)
    }

    fn kill(&mut self, host: u8) {
        run(self.dev("kill").arg(host.to_string()));
    }

    fn set_link(&self, host: u8, up: bool) {
        match up {
            true => run(&mut self.dev("heal")),
            false => run(self.dev("partition").arg(host.to_string())),
        };
    }
}
