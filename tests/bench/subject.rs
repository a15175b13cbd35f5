//! What is measured: a cluster of managers on this machine, driven through the Docker Engine API.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::Setup;
use crate::client::{Client, Response};
use crate::registry::Registry;
use crate::system::{TIMEOUT, ip, process_name, processes_in, temporary_directory, wait_until};

/// The version that both systems are spoken to in.
pub const API: &str = "/v1.44";
/// For a request that is repeated if it fails.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The hosts of one system, numbered from 1 and joined by the bridge `br0`. Dropping it removes them.
pub trait Subject: Sized + Sync {
    /// The process name of a container's shim.
    const SHIM: &str;
    /// Process names that every node has, besides its daemon.
    const NODE: &[&str];
    /// Starts and joins the managers, with their data in `dir`. `binary` is swarm's.
    fn up(binary: &Path, dir: &Path, hosts: u8) -> Self;
    fn socket(&self, host: u8) -> PathBuf;
    fn namespace(&self, host: u8) -> String;
    /// The bridge's network namespace, and the first three bytes of the hosts' /24.
    fn switch(&self) -> (String, &str);
    /// Sends SIGKILL to a host's daemon.
    fn kill(&mut self, host: u8);
    /// Cuts or restores a host's link.
    fn set_link(&self, host: u8, up: bool);
}

/// A subject with a registry. The fields are dropped in this order.
pub struct Cluster<S> {
    registry: Registry,
    pub subject: S,
    pub dir: tempfile::TempDir,
    pub hosts: u8,
    /// Until all hosts had joined.
    pub startup: Duration,
}

impl<S: Subject> Cluster<S> {
    pub fn up(setup: &Setup, binary: &Path, hosts: u8) -> Self {
        let dir = temporary_directory();
        nix::unistd::sync();
        let start = Instant::now();
        let subject = S::up(binary, dir.path(), hosts);
        let startup = start.elapsed();
        let (switch, network) = subject.switch();
        ip(&format!("-n {switch} addr add {network}.253/24 dev br0"));
        let registry = setup.images.serve(&switch, &format!("{network}.253"));
        let cluster = Self { registry, subject, dir, hosts, startup };
        cluster.wait_all_ready(1);
        cluster
    }

    pub fn connect(&self, host: u8) -> Client {
        Client::connect(&self.subject.socket(host), TIMEOUT).unwrap_or_else(|error| panic!("host {host}: {error}"))
    }

    /// A request on a new connection, which must succeed.
    pub fn call(&self, host: u8, method: &str, path: &str, body: &Value) -> Response {
        let response = self.connect(host).json(method, &format!("{API}{path}"), body);
        let response = response.unwrap_or_else(|error| panic!("host {host}: {method} {path}: {error}"));
        assert!(response.status < 300, "host {host}: {method} {path}: {} {}", response.status, response.text());
        response
    }

    /// A request that may fail, as during an election.
    pub fn attempt(&self, host: u8, method: &str, path: &str, body: &Value) -> Option<Value> {
        let send = || -> io::Result<Response> {
            Client::connect(&self.subject.socket(host), ATTEMPT_TIMEOUT)?.json(method, &format!("{API}{path}"), body)
        };
        send().ok().filter(|response| response.status < 300).map(|response| response.json())
    }

    pub fn list(&self, host: u8, path: &str) -> Option<Vec<Value>> {
        serde_json::from_value(self.attempt(host, "GET", path, &Value::Null)?).ok()
    }

    pub fn wait_all_ready(&self, host: u8) {
        wait_until("every node is ready", || {
            let nodes = self.list(host, "/nodes").unwrap_or_default();
            nodes.iter().filter(|node| node["Status"]["State"] == "ready").count() == usize::from(self.hosts)
        });
    }

    /// The full name of an image in the registry.
    pub fn image(&self, name: &str) -> String {
        format!("{}/{name}", self.registry.address)
    }

    pub fn pull(&self, host: u8, repository: &str, tag: &str) {
        let path = format!("/images/create?fromImage={}&tag={tag}", self.image(repository));
        let progress = self.call(host, "POST", &path, &Value::Null).text();
        assert!(progress.contains("Downloaded newer image"), "pull of {repository}:{tag}: {progress}");
    }

    pub fn pull_small_images(&self) {
        for host in 1..=self.hosts {
            self.pull(host, "small", "1");
            self.pull(host, "small", "2");
        }
    }

    /// A service whose tasks sleep.
    pub fn service(&self, name: &str, replicas: usize) -> Value {
        json!({
            "Name": name,
            "Mode": {"Replicated": {"Replicas": replicas}},
            "TaskTemplate": {"ContainerSpec": {"Image": self.image("small:1"), "Args": ["sleep", "100000"], "Init": true}},
            "UpdateConfig": {"Parallelism": 1, "Monitor": 1},
        })
    }

    /// Creates such a service and waits until its tasks run.
    pub fn start_service(&self, name: &str, replicas: usize) {
        self.call(1, "POST", "/services/create", &self.service(name, replicas));
        self.wait_running(name, replicas);
    }

    /// The tasks of a service that run and are meant to.
    pub fn running(&self, host: u8, service: &str) -> Vec<Value> {
        let filters = json!({"service": [service], "desired-state": ["running"]}).to_string();
        let encoded: String = filters.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let mut tasks = self.list(host, &format!("/tasks?filters={encoded}")).unwrap_or_default();
        tasks.retain(|task| task["Status"]["State"] == "running");
        tasks
    }

    pub fn wait_running(&self, service: &str, count: usize) {
        wait_until(&format!("{count} tasks of {service} run"), || self.running(1, service).len() == count);
    }

    /// Every process in the hosts' network namespaces: first the containers' shims, then the rest, which are the nodes.
    pub fn processes(&self) -> (Vec<i32>, Vec<i32>) {
        let namespaces: Vec<String> = (1..=self.hosts).map(|host| self.subject.namespace(host)).collect();
        processes_in(&namespaces).into_iter().partition(|pid| process_name(*pid) == S::SHIM)
    }
}
