//! Three managers with disks of their own, a private registry, a backup target, and the command line that reaches them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use serde_json::{Value, json};

use super::journal::Journal;
use super::traits::{AS_POSTGRESQL, PROGRAM};
use crate::harness::images::script;
use crate::harness::power::Disks;
use crate::harness::registry::{LOGIN, Registry};
use crate::harness::{Cluster, Probe as _, SOON, assert_success, wait_for};

pub const HOSTS: [u8; 3] = [1, 2, 3];
pub const TARGET: &str = "offsite";
const DISK_BYTES: u64 = 4 << 30;
/// Runs a command in a directory that only it can see. Questions are answered with yes.
const HIDDEN: &str = r#"mount --no-mtab --bind "$0" /mnt && cd "/mnt/$BELOW" && echo y | timeout 240 "$@" 2>&1"#;

pub struct Site {
    registry: Registry,
    pub cluster: Cluster,
    pub disks: Disks,
    pub journal: Journal,
    /// The binary under test. The hosts may still run an earlier one.
    pub binary: PathBuf,
    /// The hosts that are up, connected and in the cluster.
    pub live: BTreeSet<u8>,
    /// For each project, a time and how many values its history had until then.
    pub recorded: Mutex<BTreeMap<String, (u64, usize)>>,
    dir: tempfile::TempDir,
}

/// Who runs a command, and where.
#[derive(Clone, Default)]
pub struct Caller {
    /// Empty for the administrator of the cluster.
    pub project: String,
    pub host: Option<u8>,
    pub checkout: Option<PathBuf>,
    /// The directory of the checkout in which the command runs. If there is one, it gives the project its name.
    pub below: String,
    pub token: Option<String>,
}

pub struct Output {
    pub is_ok: bool,
    /// Both streams.
    pub text: String,
}

impl Site {
    pub fn start(first: &Path, binary: &Path) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let installed = dir.path().join("swarm").display().to_string();
        symlink(first, &installed).expect("the directory is writable");
        let disks = Disks::create("life", 3, DISK_BYTES);
        let options = ["--no-join", "--swarm", &installed, "--", "--insecure-registry", "10.0.0.0/8"];
        let cluster = Cluster::make(Cluster::name_of("life"), 3, &options);
        let (registry, journal) = (Registry::start(&cluster), Journal::new(&cluster.name));
        let site = Self {
            registry,
            cluster,
            disks,
            journal,
            binary: binary.into(),
            live: HOSTS.into(),
            recorded: Mutex::default(),
            dir,
        };
        std::fs::create_dir(site.path(TARGET)).expect("the directory is writable");
        script("demo-images.sh", &["restic", &site.path("restic.tar")]);
        script("demo-images.sh", &["base", &site.path("base")]);
        site.cluster.form(3, 3);
        for host in HOSTS {
            symlink(&site.cluster.host(host).data, site.path(&site.hostname(host))).expect("the directory is writable");
            site.load_restic(host);
        }
        site.cluster.wait_all_vote(1);
        site.must(1, &format!("backup target create --restic-image restic:test {TARGET} {}", site.path(TARGET)));
        // The projects without x-backup are there to test the loss of data that has no backup. Releases up to
        // 0.4.0 have no default target.
        if site.run_unrecorded(&Caller::default(), "backup target update --help").text.contains("--no-default") {
            site.must(1, &format!("backup target update --no-default {TARGET}"));
        }
        site.must(1, &format!("login -u {} -p {} {}", LOGIN.0, LOGIN.1, site.registry()));
        site
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    pub fn hostname(&self, host: u8) -> String {
        format!("{}-{host}", self.cluster.name)
    }

    /// The hosts share a file system, so this path leads to each one's own disk by its name.
    pub fn host_directory(&self) -> String {
        self.path("{{.Node.Hostname}}/srv")
    }

    pub fn client_address(&self) -> Ipv4Addr {
        address(&self.cluster, 254)
    }

    pub fn registry(&self) -> String {
        self.registry.name.clone()
    }

    pub fn manager(&self) -> u8 {
        *self.live.first().expect("a host is up")
    }

    /// Runs `swarm LINE`, which is split at spaces.
    pub fn run(&self, caller: &Caller, line: &str) -> Output {
        let output = self.run_unrecorded(caller, line);
        self.journal.command(caller, line, &output);
        output
    }

    pub fn run_unrecorded(&self, caller: &Caller, line: &str) -> Output {
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", HIDDEN]).arg(caller.checkout.as_deref().unwrap_or(self.dir.path()));
        command.arg(self.path("swarm"));
        command.arg("-H").arg(self.cluster.docker_host(caller.host.unwrap_or_else(|| self.manager())));
        command.args(line.split_whitespace()).env_clear().env("PATH", "/usr/bin:/bin").env("HOME", self.dir.path());
        command.env("SWARM_BACKUP_PASSPHRASE", "a passphrase for tests").env("BELOW", &caller.below);
        command.envs(caller.below.is_empty().then_some(("COMPOSE_PROJECT_NAME", &caller.project)));
        let output =
            command.envs(caller.token.iter().map(|token| ("SWARM_TOKEN", token))).output().expect("unshare runs");
        Output {
            is_ok: output.status.success(),
            text: String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into(),
        }
    }

    /// A command of the administrator without which the test cannot go on.
    pub fn must(&self, host: u8, line: &str) -> String {
        let output = self.run(&Caller { host: Some(host), ..Caller::default() }, line);
        assert!(output.is_ok, "host {host}: swarm {line}: {}", output.text);
        output.text
    }

    /// The problems in `swarm status` whose cause has not gone yet. If there is no status, that is one.
    pub fn problems(&self) -> Vec<Value> {
        let text = self.run_unrecorded(&Caller::default(), "status --format json").text;
        let status = serde_json::Deserializer::from_str(&text).into_iter::<Value>().next().and_then(Result::ok);
        match status.as_ref().and_then(|status| status["Problems"].as_array()) {
            Some(problems) => {
                // Some projects have no backup on purpose.
                let is_open =
                    |problem: &&Value| problem["Recovering"] != true && problem["Runbook"] != "backup/uncovered";
                problems.iter().filter(is_open).cloned().collect()
            }
            None => vec![json!({ "Message": text })],
        }
    }

    /// The IDs and process IDs of a service's running tasks.
    pub fn tasks(&self, service: &str) -> Vec<(String, u32)> {
        let tasks = wait_for("a list of tasks", SOON, || self.cluster.tasks(self.manager(), service));
        tasks
            .into_iter()
            .filter(|task| task.state == "running" && task.desired == "running")
            .map(|task| (task.id, task.pid))
            .collect()
    }

    /// Builds `NAME:VERSION` and puts it into the registry if it is named so, and else into the cluster.
    pub fn publish(&self, image: &str) {
        let local = image.rsplit('/').next().unwrap_or(image);
        let root = tempfile::tempdir_in(&self.dir).expect("a temporary directory");
        let (root, archive) =
            (format!("{}/root", root.path().display()), format!("{}/image.tar", root.path().display()));
        // Not hard links: a new one changes the file for the `tar` of another project, which then fails.
        assert_success("cp", &Command::new("cp").args(["-a", &self.path("base"), &root]).output().expect("cp runs"));
        let version = format!("{}\n", local.rsplit(':').next().unwrap_or_default());
        let program = include_str!("app.sh");
        // With its full name inside, a pushed image differs from those that run, and so can be removed again.
        for (path, text) in
            [(PROGRAM, program), (AS_POSTGRESQL, program), ("/version", &version), ("/www/index.html", image)]
        {
            write(Path::new(&format!("{root}{path}")), text, 0o755);
        }
        let volume = if local.contains("-with-volume") { &["--volume", "/state"][..] } else { &[] };
        script("oci-image.sh", &[&[&root, local, &archive], volume].concat());
        let lines = match local == image {
            true => format!("image load --cluster -i {archive}"),
            false => format!(
                "image load -i {archive}; image tag {local} {image}; image push {image}; image rm {local} {image}"
            ),
        };
        lines.split("; ").for_each(|line| drop(self.must(self.manager(), line)));
    }

    pub fn load_restic(&self, host: u8) {
        self.must(host, "image load -i restic.tar");
    }

    pub fn is_upgraded(&self) -> bool {
        std::fs::read_link(self.path("swarm")).expect("it is a link") == self.binary
    }

    /// Daemons that start from now on are the binary under test, and so is the command line.
    pub fn install(&self) {
        let link = self.path("swarm");
        std::fs::remove_file(&link).and_then(|()| symlink(&self.binary, link)).expect("the directory is writable");
    }

    pub fn destroy(&mut self, host: u8) {
        self.live.remove(&host);
        // No backup has the history.
        if self.live.is_empty() {
            self.recorded = Mutex::default();
        }
        self.disks.cut_power(&self.cluster, &[host]);
        self.disks.replace(host, DISK_BYTES);
    }

    /// Starts a new host in the place of a destroyed one.
    pub fn boot(&self, host: u8) {
        self.disks.power_on(&self.cluster, host);
        self.load_restic(host);
    }

    pub fn join(&mut self, host: u8) {
        self.cluster.join(host, self.manager(), "manager");
        self.live.insert(host);
    }
}

pub fn write(path: &Path, text: &str, mode: u32) {
    std::fs::create_dir_all(path.parent().expect("an absolute path")).expect("the directory is writable");
    std::fs::write(path, text).expect("the directory is writable");
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("the file exists");
}

fn address(cluster: &Cluster, last: u32) -> Ipv4Addr {
    Ipv4Addr::from(u32::from(cluster.host(1).address) & !0xff | last)
}
