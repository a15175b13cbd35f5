//! Docker Swarm as a subject: one engine per network namespace, joined by a bridge in a namespace of its own.
//! It touches neither the machine's network nor its engine.

use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::{Duration, Instant};

use nix::mount::{MntFlags, umount2};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::client::Client;
use crate::subject::Subject;
use crate::system::{TIMEOUT, contained_processes, ip, processes_in, program, run, spawn_in, wait_for};

const MAJOR_VERSION: &str = "28.";
/// Where this exists, dockerd starts no containerd of its own.
const SYSTEM_CONTAINERD: &str = "/run/containerd/containerd.sock";
/// Exists in the peer's namespaces only.
const NETWORK: &str = "10.213.9";
/// For killed processes to exit.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Peer {
    name: String,
    dir: PathBuf,
    hosts: u8,
    engines: Vec<Child>,
}

/// Checks that the peer can run here, and returns its version.
pub fn version() -> String {
    assert!(
        !Path::new(SYSTEM_CONTAINERD).exists(),
        "dockerd would use {SYSTEM_CONTAINERD}: stop this machine's containerd"
    );
    // Docker version 28.5.2+dfsg3, build 89c5e8f
    let output = run(program("dockerd").arg("--version"));
    let version = output.split([' ', ',', '+']).nth(2).unwrap_or_default();
    assert!(version.starts_with(MAJOR_VERSION), "found Docker {version}; scripts/setup.sh bench fetches Docker 28");
    version.to_owned()
}

impl Peer {
    fn start_engine(&mut self, host: u8) {
        let (namespace, switch) = (self.namespace(host), self.switch().0);
        ip(&format!("netns add {namespace}"));
        ip(&format!("-n {switch} link add h{host} type veth peer name eth0 netns {namespace}"));
        ip(&format!("-n {switch} link set h{host} master br0 up"));
        ip(&format!("-n {namespace} addr add {NETWORK}.{host}/24 dev eth0"));
        ip(&format!("-n {namespace} link set eth0 up"));
        ip(&format!("-n {namespace} link set lo up"));
        ip(&format!("-n {namespace} route add default via {NETWORK}.254"));
        let dir = self.dir.join(host.to_string());
        std::fs::create_dir(&dir).expect("the directory is writable");
        std::fs::write(dir.join("daemon.json"), "{}").expect("the directory is writable");
        let mut command = program("dockerd");
        for (flag, name) in
            [("--data-root", "data"), ("--exec-root", "exec"), ("--pidfile", "pid"), ("--config-file", "daemon.json")]
        {
            command.arg(flag).arg(dir.join(name));
        }
        command.arg(format!("--host=unix://{}", self.socket(host).display()));
        command.arg(format!("--insecure-registry={NETWORK}.0/24")).arg(format!("--cgroup-parent=/{}", self.name));
        self.engines.push(spawn_in(&namespace, &namespace, &mut command, &dir.join("log")));
    }

    /// Waits until the engine listens. The request must succeed.
    fn request(&self, host: u8, method: &str, path: &str, body: &Value) -> Value {
        let mut client = wait_for("the engine listens", || Client::connect(&self.socket(host), TIMEOUT).ok());
        let response = client.json(method, path, body).unwrap_or_else(|error| {
            let log = std::fs::read_to_string(self.socket(host).with_file_name("log")).unwrap_or_default();
            panic!("{path}: {error}\n{log}")
        });
        assert_eq!(response.status, 200, "{path}: {}", response.text());
        serde_json::from_slice(&response.body).unwrap_or_default()
    }

    /// Engines, shims and containers. Killing them is much quicker than a shutdown, and nothing is kept.
    fn kill_all(&mut self, namespaces: &[String]) {
        let deadline = Instant::now() + KILL_TIMEOUT;
        loop {
            let pids = [processes_in(namespaces), contained_processes(&self.dir, "")].concat();
            if pids.is_empty() || Instant::now() > deadline {
                break;
            }
            pids.into_iter().for_each(|pid| _ = kill(Pid::from_raw(pid), Signal::SIGKILL));
            std::thread::sleep(Duration::from_millis(20));
        }
        self.engines.iter_mut().for_each(|engine| _ = engine.wait());
    }
}

/// Removes an empty cgroup and those below it.
fn remove_cgroup(path: &Path) {
    for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
        let _ = std::fs::remove_dir(entry.path());
    }
    let _ = std::fs::remove_dir(path);
}

impl Drop for Peer {
    fn drop(&mut self) {
        let namespaces: Vec<String> = (1..=self.hosts).map(|host| self.namespace(host)).collect();
        self.kill_all(&namespaces);
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        for point in mounts.lines().rev().filter_map(|line| line.split(' ').nth(4)).map(Path::new) {
            if point.starts_with(&self.dir) {
                let _ = umount2(point, MntFlags::MNT_DETACH);
            } else if point.starts_with("/sys/fs/cgroup") {
                remove_cgroup(&point.join(&self.name));
            }
        }
        for namespace in namespaces.into_iter().chain([self.switch().0]) {
            let _ = program("ip").args(["netns", "del", &namespace]).status();
        }
    }
}

impl Subject for Peer {
    const SHIM: &str = "containerd-shim";
    const NODE: &[&str] = &["containerd"];

    fn up(_: &Path, dir: &Path, hosts: u8) -> Self {
        let name = format!("bench-peer-{}", std::process::id());
        let mut peer = Self { name, dir: dir.to_owned(), hosts, engines: Vec::new() };
        let switch = peer.switch().0;
        ip(&format!("netns add {switch}"));
        ip(&format!("-n {switch} link add br0 address 02:00:00:00:00:01 type bridge"));
        ip(&format!("-n {switch} addr add {NETWORK}.254/24 dev br0"));
        ip(&format!("-n {switch} link set br0 up"));
        (1..=hosts).for_each(|host| peer.start_engine(host));
        let address = |host: u8| format!("{NETWORK}.{host}:2377");
        peer.request(1, "POST", "/swarm/init", &json!({"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": address(1)}));
        let swarm = peer.request(1, "GET", "/swarm", &Value::Null);
        for host in 2..=hosts {
            let join = json!({
                "ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": address(host),
                "RemoteAddrs": [address(1)], "JoinToken": swarm["JoinTokens"]["Manager"],
            });
            peer.request(host, "POST", "/swarm/join", &join);
        }
        peer
    }

    fn socket(&self, host: u8) -> PathBuf {
        self.dir.join(format!("{host}/docker.sock"))
    }

    fn namespace(&self, host: u8) -> String {
        format!("{}-{host}", self.name)
    }

    fn switch(&self) -> (String, &str) {
        (format!("{}-sw", self.name), NETWORK)
    }

    fn kill(&mut self, host: u8) {
        self.engines[usize::from(host) - 1].kill().expect("the engine runs");
    }

    fn set_link(&self, host: u8, up: bool) {
        ip(&format!("-n {} link set h{host} {}", self.switch().0, if up { "up" } else { "down" }));
    }
}
