//! What a node reads for `/metrics` and for its usage history.

use super::{ContainerStats, NetworkStats};
use std::collections::BTreeMap;
use std::sync::Arc;
use swarm_core::consensus;
use swarm_core::trust::Validity;
use swarm_core::{ServiceId, TaskId};

/// The columns of `/proc/stat` in [`HostSample::cpus`].
pub const CPU_MODES: [&str; 8] = ["user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal"];

/// The container labels that a sample keeps, and the name of each in a series.
pub const CONTAINER_LABELS: [(&str, &str); 8] = [
    ("com.docker.compose.project", "container_label_com_docker_compose_project"),
    ("com.docker.compose.service", "container_label_com_docker_compose_service"),
    ("com.docker.stack.namespace", "container_label_com_docker_stack_namespace"),
    ("com.docker.swarm.node.id", "container_label_com_docker_swarm_node_id"),
    ("com.docker.swarm.service.id", "container_label_com_docker_swarm_service_id"),
    ("com.docker.swarm.service.name", "container_label_com_docker_swarm_service_name"),
    ("com.docker.swarm.task.id", "container_label_com_docker_swarm_task_id"),
    ("com.docker.swarm.task.name", "container_label_com_docker_swarm_task_name"),
];

/// One reading of the host and its running containers.
#[derive(Clone, Debug, Default)]
pub struct NodeSample {
    /// Nanoseconds since 1970.
    pub time_ns: i64,
    pub host: HostSample,
    pub containers: Vec<ContainerSample>,
    /// No running container had to be left out.
    pub is_complete: bool,
    /// `None` if the proxy did not respond.
    pub routes: Option<Vec<RouteCounters>>,
}

/// A running or paused container.
#[derive(Clone, Debug, Default)]
pub struct ContainerSample {
    pub id: String,
    pub name: String,
    pub image: String,
    /// The path of its cgroup.
    pub cgroup: String,
    pub task: Option<TaskId>,
    pub service: Option<ServiceId>,
    /// Those of [`CONTAINER_LABELS`].
    pub labels: Arc<BTreeMap<String, String>>,
    /// Milliseconds since 1970.
    pub started_ms: u64,
    /// The host's fields are 0, and so is a memory limit that is not set. Of the containers that share a network
    /// namespace, only the oldest has its devices.
    pub stats: ContainerStats,
    /// The CFS quota and period in microseconds.
    pub cpu_limit: Option<(u64, u64)>,
    pub oom_kills: u64,
    pub pressure: Vec<Pressure>,
}

impl ContainerSample {
    /// The first counter of `memory.stat` with one of these names. cgroup v1 and v2 use different ones.
    pub fn memory_counter(&self, names: [&str; 2]) -> u64 {
        names.iter().find_map(|name| self.stats.memory_counters.get(*name)).copied().unwrap_or(0)
    }

    /// Memory without the page cache that the kernel reclaims first.
    pub fn working_set_bytes(&self) -> u64 {
        self.stats.memory_bytes.saturating_sub(self.memory_counter(["total_inactive_file", "inactive_file"]))
    }
}

/// The time that processes have waited for `cpu`, `memory` or `io`.
#[derive(Clone, Copy, Debug)]
pub struct Pressure {
    pub resource: &'static str,
    /// At least one waited.
    pub some_us: u64,
    /// All waited.
    pub full_us: Option<u64>,
}

/// The host.
#[derive(Clone, Debug, Default)]
pub struct HostSample {
    /// Seconds in each of [`CPU_MODES`], by CPU.
    pub cpus: BTreeMap<u32, [f64; 8]>,
    /// Over 1, 5 and 15 minutes.
    pub load: [f64; 3],
    pub boot_time_s: u64,
    /// `/proc/meminfo` in bytes.
    pub memory: BTreeMap<String, u64>,
    /// The file system of the data directory.
    pub filesystem: Option<FilesystemSample>,
    /// Without the loopback, the links to containers' networks, and the ports of bridges and bonds.
    pub networks: BTreeMap<String, NetworkStats>,
    /// Bytes read and written. Only whole physical disks, so that their sum counts no byte twice.
    pub disks: BTreeMap<String, (u64, u64)>,
    /// The names of all block devices, by major and minor number.
    pub device_names: BTreeMap<(u32, u32), String>,
    pub pressure: Vec<Pressure>,
    pub process: ProcessSample,
}

impl HostSample {
    /// Of all CPUs, without idle and iowait.
    pub fn cpu_busy_seconds(&self) -> f64 {
        let modes = self.cpus.values().flat_map(|seconds| CPU_MODES.iter().zip(seconds));
        modes.filter(|(mode, _)| !matches!(**mode, "idle" | "iowait")).map(|(_, seconds)| seconds).sum()
    }

    pub fn memory_total_bytes(&self) -> u64 {
        self.memory.get("MemTotal").copied().unwrap_or(0)
    }

    /// Total minus available.
    pub fn memory_used_bytes(&self) -> u64 {
        self.memory_total_bytes().saturating_sub(self.memory.get("MemAvailable").copied().unwrap_or(0))
    }
}

/// As in statvfs(3).
#[derive(Clone, Copy, Debug, Default)]
pub struct FilesystemSample {
    pub size_bytes: u64,
    pub free_bytes: u64,
    /// To users other than root.
    pub available_bytes: u64,
    pub files: u64,
    pub files_free: u64,
}

/// The daemon's process.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessSample {
    pub cpu_seconds: f64,
    pub resident_bytes: u64,
    /// `None` if the allocator reports no figures.
    pub heap: Option<HeapSample>,
    /// Seconds since 1970.
    pub start_time_s: f64,
}

/// What the daemon has allocated, and what is free inside the allocator's arenas.
#[derive(Clone, Copy, Debug)]
pub struct HeapSample {
    pub allocated_bytes: u64,
    pub free_bytes: u64,
}

/// What this node's data plane has counted. `None`: that part did not respond.
#[derive(Clone, Debug, Default)]
pub struct NodeCounters {
    pub overlay: Option<OverlayCounters>,
    pub routes: Option<Vec<RouteCounters>>,
    pub logs: Vec<LogCounters>,
}

/// What one log driver has shipped since the daemon started.
#[derive(Clone, Debug)]
pub struct LogCounters {
    pub driver: &'static str,
    pub shipped: u64,
    /// Lines by reason.
    pub lost: Vec<(&'static str, u64)>,
    /// Failed attempts to deliver.
    pub errors: u64,
    /// Containers whose last attempt failed.
    pub failing: u64,
}

/// The overlay network. Totals include peers that have since been removed.
#[derive(Clone, Debug, Default)]
pub struct OverlayCounters {
    pub peers: usize,
    /// Those with a working session.
    pub peers_connected: usize,
    pub rx_bytes: u64,
    pub tx_bytes: u64,
    /// Packets by reason.
    pub drops: Vec<(&'static str, u64)>,
    /// Parts of the network that could not be set up.
    pub faults: usize,
    /// Packets received and sent, by network name.
    pub networks: BTreeMap<String, (u64, u64)>,
    /// Packets that policies dropped, by network name.
    pub denied: BTreeMap<String, u64>,
}

/// The requests that this node's proxy has received for one service.
#[derive(Clone, Debug)]
pub struct RouteCounters {
    pub service: ServiceId,
    pub service_name: String,
    /// By status class, 1xx to 5xx.
    pub responses: [u64; 5],
    /// Of those, the ones whose client waited for a response and gave up.
    pub unanswered: u64,
    pub latency: Latency,
    pub in_flight: u64,
    /// While its canaries are being analysed.
    pub canaries: Option<swarm_core::canary::Sample>,
    /// Its tasks that fail while their siblings succeed.
    pub ejected: Vec<swarm_core::TaskId>,
    /// By route. Empty with a proxy of an earlier release.
    pub routes: std::collections::BTreeMap<String, swarm_core::monitor::Traffic>,
}

/// A histogram of the times until the response's head.
#[derive(Clone, Debug, Default)]
pub struct Latency {
    /// Upper bounds in seconds, the last one infinite, with counts that are not cumulative.
    pub buckets: Vec<(f64, u64)>,
    pub seconds: f64,
}

/// This node as a member of a cluster. Reading it contacts no other node.
#[derive(Clone, Debug, Default)]
pub struct MemberCounters {
    /// Of this node's certificate.
    pub certificate: Option<Validity>,
    /// Other nodes that gossip takes for alive.
    pub gossip_alive: usize,
    /// Other nodes that it suspects or has given up on.
    pub gossip_unreachable: usize,
    /// Of the CA's certificate; known to managers.
    pub ca: Option<Validity>,
    /// `None` on a worker, and if Raft did not respond.
    pub raft: Option<RaftCounters>,
}

/// A manager's Raft log and store.
#[derive(Clone, Debug)]
pub struct RaftCounters {
    pub status: consensus::Status,
    pub term: u64,
    pub disk_syncs: u64,
    pub store_bytes: u64,
    pub quota_bytes: u64,
}
