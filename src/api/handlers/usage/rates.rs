//! Turns two samples of cumulative counters into usage per second.

use crate::backend::{ContainerSample, HostSample, NetworkStats, NodeSample, RouteCounters};
use api_types::usage::TrafficRates;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use swarm_core::{ServiceId, TaskId};
use tokio::time::Instant;

/// The JSON names of the values of a [`Usage`]: cores, bytes, and four rates in bytes per second.
pub const FIELDS: [&str; 6] = ["CPU", "Memory", "NetworkRx", "NetworkTx", "DiskRead", "DiskWrite"];
/// Requests and failed ones per second, and the mean time until a response in seconds.
pub const TRAFFIC_FIELDS: [&str; 3] = ["Requests", "Errors", "Latency"];
const CPU: usize = 0;
const MEMORY: usize = 1;

/// One value for each of [`FIELDS`]. Nodes send it as an array, so the order is fixed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Usage(pub [f32; 6]);

impl std::ops::AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, value)| *sum += value);
    }
}

impl Usage {
    /// A value for clients: CPU to four decimals, bytes as integers.
    pub fn field(&self, index: usize) -> Value {
        let value = f64::from(self.0[index]);
        if index == CPU { four_decimals(value).into() } else { (value.round() as u64).into() }
    }

    pub fn cores(&self) -> f32 {
        self.0[CPU]
    }

    pub fn memory_bytes(&self) -> f32 {
        self.0[MEMORY]
    }

    /// For a service's routes, the values are rates of requests, failures, seconds of latency and responses.
    pub fn traffic(&self) -> TrafficRates {
        let [requests, failures, seconds, responses, ..] = self.0.map(f64::from);
        let latency = (responses > 0.0).then(|| four_decimals(seconds / responses));
        TrafficRates { requests: four_decimals(requests), errors: four_decimals(failures), latency }
    }

    pub fn named(self) -> api_types::usage::Usage {
        let [_, memory, network_rx, network_tx, disk_read, disk_write] = self.0.map(|value| value.round() as u64);
        let cpu = four_decimals(self.cores().into());
        api_types::usage::Usage { cpu, memory, network_rx, network_tx, disk_read, disk_write }
    }
}

fn four_decimals(value: f64) -> f64 {
    (value * 1e4).round() / 1e4
}

/// A node's current usage, as it sends it to managers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub cpus: usize,
    pub memory_total: u64,
    pub disk_used: u64,
    pub disk_total: u64,
    pub usage: Usage,
    pub containers: Vec<ContainerReport>,
    /// Of the services that had requests: see [`Usage::traffic`].
    #[serde(default)]
    pub routes: Vec<(ServiceId, Usage)>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ContainerReport {
    pub id: String,
    pub name: String,
    pub task: Option<TaskId>,
    /// For the node's own history. A manager takes the service from its store.
    #[serde(skip)]
    pub service: Option<ServiceId>,
    pub memory_limit: u64,
    pub usage: Usage,
}

/// In the order of [`FIELDS`]. All but memory are cumulative.
type Counters = [f64; 6];

/// What the next sample is compared with.
pub struct Baseline {
    pub at: Instant,
    wall_ms: u64,
    host: Counters,
    containers: BTreeMap<String, Counters>,
    routes: Option<BTreeMap<ServiceId, Counters>>,
}

fn counters(cpu: f64, memory: u64, networks: &BTreeMap<String, NetworkStats>, disks: &[(u64, u64)]) -> Counters {
    // Unknown, not zero: a container inherits the counters of a shared network namespace when its owner ends.
    let traffic = if networks.is_empty() { f64::NAN } else { 0.0 };
    let (mut rx, mut tx, mut read, mut written) = (traffic, traffic, 0.0, 0.0);
    for device in networks.values() {
        (rx, tx) = (rx + device.rx_bytes as f64, tx + device.tx_bytes as f64);
    }
    for disk in disks {
        (read, written) = (read + disk.0 as f64, written + disk.1 as f64);
    }
    [cpu, memory as f64, rx, tx, read, written]
}

fn host_counters(host: &HostSample) -> Counters {
    let disks: Vec<_> = host.disks.values().copied().collect();
    counters(host.cpu_busy_seconds(), host.memory_used_bytes(), &host.networks, &disks)
}

fn container_counters(container: &ContainerSample) -> Counters {
    let stats = &container.stats;
    let disks: Vec<_> = stats.blocks.iter().map(|disk| (disk.read_bytes, disk.write_bytes)).collect();
    counters(stats.cpu_total_ns as f64 / 1e9, container.working_set_bytes(), &stats.networks, &disks)
}

fn route_counters(sample: &NodeSample) -> Option<BTreeMap<ServiceId, Counters>> {
    let counters = |route: &RouteCounters| {
        let (requests, responses) =
            (route.responses.iter().sum::<u64>(), route.latency.buckets.iter().map(|it| it.1).sum::<u64>());
        let failures = route.responses[4] + route.unanswered;
        (route.service, [requests as f64, failures as f64, route.latency.seconds, responses as f64, 0.0, 0.0])
    };
    Some(sample.routes.as_ref()?.iter().map(counters).collect())
}

/// The rate is zero if a counter is unknown, or has fallen because an interface was removed.
fn usage(before: &Counters, now: &Counters, seconds: f64) -> Usage {
    let rate = |index: usize| (now[index] - before[index]).max(0.0) / seconds;
    Usage(std::array::from_fn(|index| if index == MEMORY { now[index] } else { rate(index) } as f32))
}

impl Baseline {
    pub fn new(sample: &NodeSample, at: Instant) -> Self {
        let containers = sample.containers.iter().map(|one| (one.id.clone(), container_counters(one))).collect();
        let (host, routes) = (host_counters(&sample.host), route_counters(sample));
        Self { at, wall_ms: sample.time_ns.unsigned_abs() / 1_000_000, host, containers, routes }
    }

    /// The average usage from this baseline until `sample`, which was taken `at`.
    pub fn report(&self, sample: &NodeSample, at: Instant) -> Report {
        let seconds = at.duration_since(self.at).as_secs_f64().max(0.001);
        let container = |container: &ContainerSample| {
            let now = container_counters(container);
            // The counters of a container that has started since then began at zero. One that the baseline merely
            // missed must not have its whole life counted in this interval.
            let is_new = container.started_ms > self.wall_ms;
            let before = if is_new { &[0.0; 6] } else { self.containers.get(&container.id).unwrap_or(&now) };
            ContainerReport {
                id: container.id.clone(),
                name: container.name.clone(),
                task: container.task,
                service: container.service,
                memory_limit: container.stats.memory_limit_bytes,
                usage: usage(before, &now, seconds),
            }
        };
        let (host, disk) = (&sample.host, sample.host.filesystem.as_ref());
        let mut host_usage = usage(&self.host, &host_counters(host), seconds);
        // Counting in steps can put a saturated host slightly above its capacity.
        host_usage.0[CPU] = host_usage.0[CPU].min(host.cpus.len() as f32);
        let route = |(service, now): (ServiceId, Counters)| {
            let before = self.routes.as_ref()?.get(&service).copied().unwrap_or_default();
            let rates = Usage(std::array::from_fn(|index| ((now[index] - before[index]).max(0.0) / seconds) as f32));
            (rates != Usage::default()).then_some((service, rates))
        };
        Report {
            routes: route_counters(sample).into_iter().flatten().filter_map(route).collect(),
            cpus: host.cpus.len(),
            memory_total: host.memory_total_bytes(),
            disk_used: disk.map_or(0, |disk| disk.size_bytes.saturating_sub(disk.available_bytes)),
            disk_total: disk.map_or(0, |disk| disk.size_bytes),
            usage: host_usage,
            containers: sample.containers.iter().map(container).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Each container is its ID, the second it started and its CPU seconds.
    fn sample(second: i64, containers: &[(&str, u64, u64)]) -> NodeSample {
        let container = |&(id, started, cpu): &(&str, u64, u64)| {
            let mut one = ContainerSample { id: id.to_owned(), started_ms: started * 1000, ..Default::default() };
            (one.stats.cpu_total_ns, one.stats.memory_bytes) = (cpu * 1_000_000_000, 4096);
            one
        };
        let containers = containers.iter().map(container).collect();
        NodeSample { time_ns: second * 1_000_000_000, containers, ..Default::default() }
    }

    #[test]
    fn a_restart_a_missed_sample_or_a_falling_counter_gives_no_spike() {
        let start = Instant::now();
        let before = sample(100, &[("steady", 1, 50), ("restarted", 1, 90), ("fallen", 1, 50)]);
        let after = [("steady", 1, 55), ("restarted", 105, 2), ("fallen", 1, 40), ("new", 101, 1), ("missed", 1, 900)];
        let report = Baseline::new(&before, start).report(&sample(110, &after), start + Duration::from_secs(10));
        let cpu: Vec<Value> = report.containers.iter().map(|one| one.usage.field(CPU)).collect();
        assert_eq!(cpu, [0.5, 0.2, 0.0, 0.1, 0.0]);
        assert!(report.containers.iter().all(|one| one.usage.0[MEMORY..] == [4096.0, 0.0, 0.0, 0.0, 0.0]));
    }
}
