//! Bare hosts for `swarm machine`: each boots systemd and sshd in namespaces and a root directory of its own.
//!
//! Host 0 is the operator's computer. It has the binary, an SSH key and the bridge that joins the hosts.

use super::{SOON, SWARM, assert_success, run, wait_until};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

const BOOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/cluster/harness/bare-host.sh");

struct BareHost {
    supervisor: Child,
    root: PathBuf,
    cgroups: Vec<PathBuf>,
}

pub struct BareHosts {
    hosts: Vec<BareHost>,
    dir: tempfile::TempDir,
}

impl BareHosts {
    /// Boots `host0` to `host{count}`. `None` if the test is skipped.
    pub fn boot(count: usize) -> Option<Self> {
        let packages = prereq::tools_dir().join("bare-host");
        if !packages.join("usr/sbin/sshd").exists() {
            prereq::missing("sshd is not in target/tools/bare-host");
            return None;
        }
        let dir = tempfile::Builder::new().prefix("swarm-bare-").tempdir_in("/var/tmp").expect("a directory");
        let mut all = Self { hosts: Vec::new(), dir };
        for index in 0..=count {
            let (name, dir) = (format!("host{index}"), all.dir.path().join(index.to_string()));
            let cgroups = cgroups(&format!("{}-{index}", all.dir.path().file_name()?.display()));
            let mut boot = Command::new("sh");
            boot.arg(BOOT).arg(&dir).arg(name).arg(&packages).args(&cgroups).stdin(Stdio::null());
            all.hosts.push(BareHost { supervisor: boot.spawn().expect("sh starts"), root: dir.join("root"), cgroups });
        }
        let strip = run(Command::new("strip").arg(SWARM).arg("-o").arg(all.dir.path().join("swarm")));
        assert_success("strip", &strip);
        wait_until("the hosts boot", SOON, || all.hosts.iter().all(|host| host.root.join("booted").exists()));
        std::fs::copy(all.dir.path().join("swarm"), all.path(0, "/usr/local/bin/swarm")).expect("a copy");
        all.connect();
        Some(all)
    }

    fn connect(&self) {
        self.sh(
            0,
            "ip link add switch up address 02:00:00:00:00:01 type bridge && ip address add 192.0.2.254/24 dev switch",
        );
        self.sh(0, "mkdir -m 700 ~/.ssh && ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519");
        let key = self.sh(0, "cat ~/.ssh/id_ed25519.pub");
        for index in 1..self.hosts.len() {
            let link = format!("link add port{index} type veth peer name eth0 netns {}", self.init(index));
            let add = run(Command::new("nsenter").args(["--net", "-t", &self.init(0), "ip"]).args(link.split(' ')));
            assert_success(&link, &add);
            self.sh(0, &format!("ip link set port{index} master switch up"));
            self.sh(index, &format!("ip address add 192.0.2.{index}/24 dev eth0 && ip link set eth0 up"));
            self.sh(index, &format!("echo '{key}' > /etc/ssh/authorized_keys"));
            let host_key = self.sh(index, "cat /etc/ssh/key.pub");
            self.sh(0, &format!("echo '192.0.2.{index} host{index}' >> /etc/hosts"));
            self.sh(0, &format!("echo 'host{index} {host_key}' >> ~/.ssh/known_hosts"));
        }
    }

    /// The ID of the host's PID 1 outside its namespace.
    fn init(&self, host: usize) -> String {
        let pid = self.hosts[host].supervisor.id();
        std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).expect("the host runs").trim().to_owned()
    }

    /// A path of the host as seen from outside.
    pub fn path(&self, host: usize, path: &str) -> PathBuf {
        format!("/proc/{}/root{path}", self.init(host)).into()
    }

    /// Copies a file or a directory of the real machine to a path of the host.
    pub fn copy(&self, from: impl AsRef<Path>, host: usize, to: &str) {
        assert_success("cp", &run(Command::new("cp").arg("-rT").arg(from.as_ref()).arg(self.path(host, to))));
    }

    /// A shell command that runs as root on the host.
    pub fn command(&self, host: usize, script: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--all", "-t", &self.init(host), "sh", "-c", script]).env_clear();
        command.env("PATH", "/usr/local/bin:/usr/bin:/usr/sbin").env("HOME", "/root");
        command
    }

    pub fn try_sh(&self, host: usize, script: &str) -> Output {
        run(&mut self.command(host, script))
    }

    /// Returns the output, trimmed, of a command that must succeed.
    pub fn sh(&self, host: usize, script: &str) -> String {
        let output = self.try_sh(host, script);
        assert_success(&format!("host{host}: {script}"), &output);
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Returns the standard error of a command that must fail with each of these texts in it.
    #[track_caller]
    pub fn fails(&self, host: usize, script: &str, texts: &[&str]) -> String {
        let output = self.try_sh(host, script);
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success(), "{script} succeeded: {stderr}");
        texts.iter().for_each(|text| assert!(stderr.contains(text), "{script}: no {text:?} in: {stderr}"));
        stderr
    }

    /// The command lines and environments of the hosts' processes.
    pub fn processes(&self) -> Vec<String> {
        let all = (0..self.hosts.len()).flat_map(|host| std::fs::read_dir(self.path(host, "/proc")).expect("procfs"));
        let files = all.flatten().flat_map(|entry| ["cmdline", "environ"].map(|file| entry.path().join(file)));
        let contents = files.filter_map(|file| std::fs::read(file).ok());
        contents.map(|bytes| String::from_utf8_lossy(&bytes).replace('\0', " ")).collect()
    }
}

impl Drop for BareHosts {
    fn drop(&mut self) {
        let failed = std::thread::panicking();
        for index in (1..self.hosts.len()).filter(|index| failed && self.hosts[*index].root.join("booted").exists()) {
            let journal = self.try_sh(index, "journalctl --no-pager -n 60 -u swarm");
            eprintln!("----- host{index} -----\n{}", String::from_utf8_lossy(&journal.stdout));
        }
        for host in &mut self.hosts {
            // It has ended already if the boot failed.
            let _ = host.supervisor.kill().and_then(|()| host.supervisor.wait());
        }
        for cgroup in self.hosts.iter().flat_map(|host| &host.cgroups) {
            wait_until("the host's processes end", SOON, || remove_cgroup(cgroup));
        }
    }
}

/// A new cgroup in each hierarchy: below this process's own, except on cgroup v2, where that could have no controllers.
fn cgroups(name: &str) -> Vec<PathBuf> {
    let top = Path::new("/sys/fs/cgroup");
    if top.join("cgroup.controllers").exists() {
        return vec![top.join(name)];
    }
    let own = std::fs::read_to_string("/proc/self/cgroup").expect("procfs");
    let parents = own.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let hierarchy = if controllers.is_empty() { "unified" } else { controllers.trim_start_matches("name=") };
        Some(top.join(hierarchy).join(path.trim_start_matches('/')))
    });
    parents.filter(|parent| parent.is_dir()).map(|parent| parent.join(name)).collect()
}

fn remove_cgroup(path: &Path) -> bool {
    let Ok(entries) = std::fs::read_dir(path) else { return true };
    let mut children = entries.flatten().map(|entry| entry.path()).filter(|child| child.is_dir());
    children.all(|child| remove_cgroup(&child)) && std::fs::remove_dir(path).is_ok()
}
