//! The real daemons, as hosts of `swarm dev`, and what the kernel counts of processes and links.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::http;

/// The /16 of the lightweight nodes. It is local to the round's namespace, and the hosts have a route to it.
pub const NODE_NETWORK: Ipv4Addr = Ipv4Addr::new(172, 29, 0, 0);
/// Names a directory to which the daemons' logs are copied at the end.
pub const LOGS_VARIABLE: &str = "SWARM_SCALE_LOGS";
const LOG: &str = "daemon.log";
const HOST_SUBNET: &str = "172.28.0.0/24";
const HOST_GATEWAY: &str = "172.28.0.254";
const API_TIMEOUT: Duration = Duration::from_secs(30);
/// Three managers, and the one that joins later.
const HOSTS: usize = 4;

pub struct Host {
    pub name: String,
    pub address: SocketAddr,
    socket: PathBuf,
    index: String,
}

pub struct Cluster {
    binary: PathBuf,
    name: String,
    pub hosts: Vec<Host>,
}

fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

fn ip(args: &[&str]) {
    run(Command::new("ip").args(args));
}

fn read(path: impl AsRef<Path>) -> String {
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.as_ref().display()))
}

impl Cluster {
    /// Starts the daemons and makes the first three managers. The caller must have its own network and mount namespaces.
    pub fn up(binary: &Path, dir: &Path) -> Self {
        run(Command::new("mount").args(["-t", "tmpfs", "tmpfs", "/run"]));
        let nodes = format!("{NODE_NETWORK}/16");
        ip(&["link", "set", "lo", "up"]);
        ip(&["route", "add", "local", &nodes, "dev", "lo"]);
        // Cgroups are named after the cluster, and are shared with the machine.
        let name = format!("scale-{:04x}", rand::random::<u16>());
        let mut cluster = Self { binary: binary.to_owned(), name, hosts: Vec::new() };
        let up = ["--no-join", "--nodes", &HOSTS.to_string(), "--subnet", HOST_SUBNET, "--data-root"];
        run(cluster.dev("up").args(up).arg(dir));
        for line in run(cluster.dev("ls").args(["--format", "json"])).lines() {
            let host: Value = serde_json::from_str(line).expect("JSON");
            let field = |name: &str| host[name].as_str().expect("a field of dev ls");
            ip(&["-n", field("Namespace"), "route", "add", &nodes, "via", HOST_GATEWAY]);
            cluster.hosts.push(Host {
                name: format!("{}-{}", cluster.name, host["Index"]),
                address: SocketAddr::new(field("Address").parse().expect("an address"), node::transport::QUIC_PORT),
                socket: field("Socket").into(),
                index: host["Index"].to_string(),
            });
        }
        let address = cluster.hosts[0].address.ip().to_string();
        cluster.swarm(0, &["init", "--skip-checks", "--availability", "drain", "--advertise-addr", &address]);
        cluster.add_manager(1);
        cluster.add_manager(2);
        cluster
    }

    fn dev(&self, verb: &str) -> Command {
        let mut command = Command::new(&self.binary);
        command.args(["dev", verb, "--name", &self.name]);
        command
    }

    fn swarm(&self, host: usize, args: &[&str]) -> String {
        let socket = format!("unix://{}", self.hosts[host].socket.display());
        run(Command::new(&self.binary).args(["-H", &socket]).args(args))
    }

    pub fn token(&self, role: &str) -> String {
        self.swarm(0, &["join-token", "-q", role])
    }

    /// Joins a host as a manager that runs no tasks.
    pub fn add_manager(&self, host: usize) {
        let (token, first) = (self.token("manager"), self.hosts[0].address.to_string());
        self.swarm(host, &["join", "--skip-checks", "--availability", "drain", "--token", &token, &first]);
    }

    /// Sends SIGKILL to a host's daemon.
    pub fn kill(&self, host: usize) {
        run(self.dev("kill").arg(&self.hosts[host].index));
    }

    pub fn restart(&self, host: usize) {
        run(self.dev("start").arg(&self.hosts[host].index));
    }

    /// `None` while the host has no successful response, as during an election.
    pub fn get(&self, host: usize, path: &str) -> Option<Value> {
        let response = http::api_within(API_TIMEOUT, &self.hosts[host].socket, "GET", path, None).ok()?;
        (response.status == 200).then(|| response.json())
    }

    pub fn list(&self, host: usize, path: &str) -> Option<Vec<Value>> {
        serde_json::from_value(self.get(host, path)?).ok()
    }

    /// A request that must succeed.
    pub fn post(&self, host: usize, path: &str, body: &Value) {
        let response = http::api_within(API_TIMEOUT, &self.hosts[host].socket, "POST", path, Some(body));
        let response = response.unwrap_or_else(|error| panic!("POST {path}: {error}"));
        assert!(response.status < 300, "POST {path}: {}", response.text());
    }

    fn run_dir(&self, host: usize) -> &Path {
        self.hosts[host].socket.parent().expect("a directory")
    }

    pub fn log(&self, host: usize) -> String {
        read(self.run_dir(host).join(LOG))
    }

    /// A host's daemon and its helper processes, all of which have its run directory in their arguments.
    pub fn processes(&self, host: usize) -> Vec<u32> {
        let dir = format!("{}/", self.run_dir(host).display());
        let pids = std::fs::read_dir("/proc").expect("/proc").flatten();
        let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let belongs =
            |pid: &u32| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).is_ok_and(|a| a.contains(&dir));
        let found: Vec<u32> = pids.filter(belongs).collect();
        assert!(!found.is_empty(), "{} has no process", self.hosts[host].name);
        found
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(dir) = std::env::var_os(LOGS_VARIABLE).map(PathBuf::from) {
            for (index, host) in self.hosts.iter().enumerate() {
                let (from, to) = (self.run_dir(index).join(LOG), dir.join(format!("{}.log", host.index)));
                if let Err(error) = std::fs::create_dir_all(&dir).and_then(|()| std::fs::copy(from, &to)) {
                    eprintln!("cannot write {}: {error}", to.display());
                }
            }
        }
        // The namespaces end with this process, but the daemons' cgroups would stay.
        let _ = self.dev("down").output();
    }
}

/// The sum of a field of `/proc/PID/status`, in millions of bytes.
pub fn memory_mb(pids: &[u32], field: &str) -> f64 {
    let kib = |pid: &u32| {
        let status = read(format!("/proc/{pid}/status"));
        let value = status.lines().find_map(|line| line.strip_prefix(field)?.split_whitespace().nth(1));
        value.and_then(|kib| kib.parse::<f64>().ok()).expect("a memory field")
    };
    pids.iter().map(kib).sum::<f64>() * 1024.0 / 1e6
}

/// The CPU time that these processes have used, in seconds.
pub fn cpu_seconds(pids: &[u32]) -> f64 {
    let one = |pid: &u32| {
        let mut clock = 0;
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: both calls only write to the variables that they are given.
        let failed = unsafe {
            libc::clock_getcpuclockid(pid.cast_signed(), &raw mut clock) != 0
                || libc::clock_gettime(clock, &raw mut time) != 0
        };
        assert!(!failed, "cannot read the CPU time of process {pid}");
        time.tv_sec as f64 + time.tv_nsec as f64 / 1e9
    };
    pids.iter().map(one).sum()
}

/// Bytes that have passed the links of a process's network namespace: each one once on the loopback, and in both
/// directions on the others.
pub fn traffic_bytes(pid: u32) -> f64 {
    let link = |line: &str| {
        let (name, counters) = line.split_once(':')?;
        let counter = |column: usize| counters.split_whitespace().nth(column)?.parse::<f64>().ok();
        Some(counter(0)? + if name.trim() == "lo" { 0.0 } else { counter(8)? })
    };
    read(format!("/proc/{pid}/net/dev")).lines().filter_map(link).sum()
}
