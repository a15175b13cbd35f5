//! One round at one size: the phases, in order, on one cluster.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::cluster::{Cluster, cpu_seconds, memory_mb, traffic_bytes};
use crate::fleet::{Counts, Fleet, Request};

pub const TASKS_PER_NODE: usize = 20;
/// There is one application per node: an overlay network with these services.
const SERVICES: [&str; 2] = ["web", "db"];
const REPLICAS: usize = TASKS_PER_NODE / SERVICES.len();
const MANAGERS: usize = 3;
/// Processes for the lightweight nodes, besides the one for the node that is killed.
const FLEETS: usize = 4;
/// API clients that create and update at the same time.
const CLIENTS: usize = 32;
/// How long the cluster is left alone before it counts as idle, and how long it is then observed.
const SETTLE: Duration = Duration::from_secs(15);
const IDLE: Duration = Duration::from_secs(20);
const PHASE_TIMEOUT: Duration = Duration::from_secs(600);

struct Round {
    cluster: Cluster,
    fleets: Vec<Fleet>,
    nodes: usize,
    peak_mb: f64,
    /// The cores that the idle leader takes, once that is measured. Later phases are not charged for them.
    idle_load: f64,
}

/// Prints each result as a line `KEY VALUE`.
pub fn run(binary: &Path, dir: &Path, nodes: usize) {
    let cluster = Cluster::up(binary, dir);
    let bound = |fleet: usize| (nodes - 1) * fleet / FLEETS;
    let shares = (0..FLEETS).map(|fleet| bound(fleet)..bound(fleet + 1));
    let fleets = shares.chain(std::iter::once(nodes - 1..nodes)).map(Fleet::spawn).collect();
    let mut round = Round { cluster, fleets, nodes, peak_mb: 0.0, idle_load: 0.0 };
    round.wait_for_voters(0, MANAGERS);
    round.join();
    round.deploy();
    round.idle();
    round.update();
    round.fail_node();
    round.change_leader();
    round.add_manager();
    report("manager_peak", round.peak_mb);
    report("down", round.healthy_nodes_declared_down() as f64);
}

fn report(key: &str, value: f64) {
    println!("{key} {value}");
}

/// Polls at intervals that grow with the wait and with the cost of polling, so that polling adds little load.
fn wait_until(what: &str, mut is_done: impl FnMut() -> bool) {
    let start = Instant::now();
    loop {
        let polled = Instant::now();
        if is_done() {
            return;
        }
        assert!(start.elapsed() < PHASE_TIMEOUT, "not within {PHASE_TIMEOUT:?}: {what}");
        std::thread::sleep((start.elapsed() / 50).max(polled.elapsed()).max(Duration::from_millis(2)));
    }
}

fn in_parallel<T: Sync>(items: &[T], work: impl Fn(&T) + Sync) {
    std::thread::scope(|scope| {
        for share in items.chunks(items.len().div_ceil(CLIENTS)) {
            scope.spawn(|| share.iter().for_each(&work));
        }
    });
}

fn service(application: usize, name: &str, version: u32) -> Value {
    // Every node balances a published port, so it has these tasks as endpoints wherever its own tasks are.
    let is_published = (application, name) == (0, SERVICES[0]);
    let ports = Vec::from_iter(is_published.then(|| json!({"TargetPort": 80, "PublishedPort": 8080})));
    json!({
        "Name": format!("app{application}-{name}"),
        "Mode": {"Replicated": {"Replicas": REPLICAS}},
        "TaskTemplate": {
            "ContainerSpec": {"Image": format!("{name}:{version}")},
            "Networks": [{"Target": format!("app{application}")}],
        },
        "UpdateConfig": {"Parallelism": REPLICAS / 2, "Delay": 0, "Monitor": 1, "Order": "stop-first"},
        "EndpointSpec": {"Ports": ports},
    })
}

impl Round {
    fn request(&mut self, request: &Request) -> Counts {
        self.fleets.iter_mut().map(|fleet| fleet.request(request)).sum()
    }

    fn wait_for_nodes(&mut self, what: &str, is_done: impl Fn(Counts) -> bool) {
        wait_until(what, || is_done(self.request(&Request::Count)));
    }

    fn wait_for_voters(&self, host: usize, count: usize) {
        let votes = |status: Value| status["Managers"]["Total"] == count && status["Managers"]["Reachable"] == count;
        wait_until("the managers vote", || self.cluster.get(host, "/swarm/status").is_some_and(votes));
    }

    /// Waits until a manager shows every service complete, and no update in progress.
    fn wait_for_services(&self, host: usize) {
        let is_complete = |service: &Value| {
            service["ServiceStatus"]["RunningTasks"] == REPLICAS
                && service["UpdateStatus"]["State"].as_str().is_none_or(|state| state == "completed")
        };
        wait_until("the services are complete", || {
            let services = self.cluster.list(host, "/services?status=true").unwrap_or_default();
            services.iter().filter(|service| is_complete(service)).count() == self.nodes * SERVICES.len()
        });
    }

    fn wait_for_ready(&self, host: usize, count: usize) {
        wait_until("the nodes are ready", || {
            let nodes = self.cluster.list(host, "/nodes").unwrap_or_default();
            let is_ready = |node: &&Value| node["Spec"]["Role"] == "worker" && node["Status"]["State"] == "ready";
            nodes.iter().filter(is_ready).count() == count
        });
    }

    fn leader(&self) -> usize {
        let mut leader = None;
        wait_until("there is a leader", || {
            let nodes = self.cluster.list(0, "/nodes").unwrap_or_default();
            let node = nodes.iter().find(|node| node["ManagerStatus"]["Leader"] == true);
            let name = node.and_then(|node| node["Description"]["Hostname"].as_str());
            leader = self.cluster.hosts.iter().position(|host| Some(&*host.name) == name);
            leader.is_some()
        });
        leader.expect("it was found")
    }

    /// Reports how long `work` takes, and how much CPU time the leader uses meanwhile.
    fn timed(&mut self, key: &str, work: impl FnOnce(&mut Self)) {
        self.request(&Request::Mark);
        let leader = self.cluster.processes(self.leader());
        let (cpu, start) = (cpu_seconds(&leader), Instant::now());
        work(self);
        report(key, start.elapsed().as_secs_f64());
        report(&format!("{key}_cpu"), self.without_idle_load(cpu_seconds(&leader) - cpu, start));
    }

    fn without_idle_load(&self, cpu: f64, start: Instant) -> f64 {
        (cpu - self.idle_load * start.elapsed().as_secs_f64()).max(0.0)
    }

    fn join(&mut self) {
        let (nodes, token) = (self.nodes, self.cluster.token("worker"));
        let managers = self.cluster.hosts[..MANAGERS].iter().map(|host| host.address).collect();
        let mut start = Instant::now();
        self.timed("join", |round| {
            start = Instant::now();
            round.request(&Request::Join { token, managers });
            round.wait_for_nodes("the nodes have joined", |counts| counts.connected == nodes);
            round.wait_for_ready(0, nodes);
        });
        self.wait_for_nodes("gossip has converged", |counts| counts.known == nodes * (nodes - 1 + MANAGERS));
        report("gossip", start.elapsed().as_secs_f64());
    }

    fn deploy(&mut self) {
        let tasks = self.nodes * TASKS_PER_NODE;
        self.timed("deploy", |round| {
            in_parallel(&Vec::from_iter(0..round.nodes), |application| {
                let network = json!({"Name": format!("app{application}"), "Driver": "overlay"});
                round.cluster.post(0, "/networks/create", &network);
                for name in SERVICES {
                    round.cluster.post(0, "/services/create", &service(*application, name, 1));
                }
            });
            round.wait_for_nodes("the tasks run", |counts| counts.running == tasks);
            round.wait_for_services(0);
        });
    }

    fn idle(&mut self) {
        let leader = self.cluster.processes(self.leader());
        let fleets: Vec<u32> = self.fleets.iter().map(Fleet::pid).collect();
        let counters =
            || [cpu_seconds(&leader), cpu_seconds(&fleets), traffic_bytes(leader[0]), traffic_bytes(fleets[0])];
        std::thread::sleep(SETTLE);
        let (before, start) = (counters(), Instant::now());
        std::thread::sleep(IDLE);
        let (after, nodes) = (counters(), self.nodes as f64);
        let rate = |counter: usize| (after[counter] - before[counter]) / start.elapsed().as_secs_f64();
        self.idle_load = rate(0);
        report("leader_cpu", rate(0) * 100.0);
        report("node_cpu", rate(1) * 100.0 / nodes);
        report("leader_traffic", rate(2) / 1e3);
        report("node_traffic", rate(3) / 1e3 / nodes);
        report("leader_memory", memory_mb(&leader, "VmRSS"));
        report("node_memory", memory_mb(&fleets, "RssAnon") / nodes);
    }

    fn update(&mut self) {
        let tasks = self.nodes * TASKS_PER_NODE;
        let services = self.cluster.list(0, "/services").expect("list the services");
        self.timed("update", |round| {
            in_parallel(&services, |service| {
                let mut spec = service["Spec"].clone();
                spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!("next:2");
                let (id, version) = (service["ID"].as_str().expect("an ID"), &service["Version"]["Index"]);
                round.cluster.post(0, &format!("/services/{id}/update?version={version}"), &spec);
            });
            round.wait_for_nodes("the new tasks run", |counts| counts.started == tasks && counts.running == tasks);
            round.wait_for_services(0);
        });
    }

    fn fail_node(&mut self) {
        let tasks = self.nodes * TASKS_PER_NODE;
        let mut victim = self.fleets.pop().expect("the process of the last node");
        assert!(victim.request(&Request::Count).running > 0, "the node to kill has no task");
        self.timed("failover", |round| {
            drop(victim);
            round.wait_for_nodes("the tasks run elsewhere", |counts| counts.running == tasks);
        });
        self.wait_for_services(0);
    }

    fn change_leader(&mut self) {
        let (old, nodes) = (self.leader(), self.nodes - 1);
        let survivor = (old + 1) % MANAGERS;
        self.note_peak(MANAGERS);
        let before = self.worker_versions(survivor);
        self.request(&Request::Mark);
        let managers: Vec<_> = (0..MANAGERS).map(|host| self.cluster.processes(host)).collect();
        let cpu: Vec<f64> = managers.iter().map(|processes| cpu_seconds(processes)).collect();
        let start = Instant::now();
        self.cluster.kill(old);
        self.wait_for_nodes("the nodes have reconnected", |counts| counts.connected == nodes);
        report("leader_change", start.elapsed().as_secs_f64());
        let survivors = (0..MANAGERS).filter(|host| *host != old);
        // It includes no idle load of a leader that could be subtracted: the survivor has no sessions until the nodes return.
        report("leader_change_cpu", survivors.map(|host| cpu_seconds(&managers[host]) - cpu[host]).fold(0.0, f64::max));
        self.wait_for_ready(survivor, nodes);
        self.cluster.restart(old);
        self.wait_for_voters(old, MANAGERS);
        self.wait_for_services(old);
        // However briefly a node was down, that has changed its version.
        report("leader_change_down", self.worker_versions(survivor).difference(&before).count() as f64);
    }

    fn worker_versions(&self, host: usize) -> BTreeSet<String> {
        let nodes = self.cluster.list(host, "/nodes").expect("list the nodes");
        let workers = nodes.iter().filter(|node| node["Spec"]["Role"] == "worker");
        workers.map(|node| format!("{} {}", node["ID"], node["Version"]["Index"])).collect()
    }

    /// According to the managers' logs, which must name the node that was killed. They are rate-limited, so a large
    /// number is a lower bound.
    fn healthy_nodes_declared_down(&self) -> usize {
        let logs: String = (0..MANAGERS).map(|host| self.cluster.log(host)).collect();
        let words =
            logs.lines().filter(|line| line.contains("node is down")).flat_map(|line| line.split([' ', '=', '"']));
        let mut down: BTreeSet<&str> = words.filter(|word| word.starts_with("node-")).collect();
        assert!(!down.is_empty(), "no manager has logged the killed node");
        down.remove(&*format!("node-{}", self.nodes - 1));
        down.len()
    }

    fn add_manager(&mut self) {
        self.timed("new_manager", |round| {
            round.cluster.add_manager(MANAGERS);
            round.wait_for_voters(MANAGERS, MANAGERS + 1);
            round.wait_for_services(MANAGERS);
        });
        self.note_peak(MANAGERS + 1);
    }

    fn note_peak(&mut self, managers: usize) {
        let peaks = (0..managers).map(|host| memory_mb(&self.cluster.processes(host), "VmHWM"));
        self.peak_mb = peaks.fold(self.peak_mb, f64::max);
    }
}
