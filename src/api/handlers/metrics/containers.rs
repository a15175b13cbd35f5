//! The series of containers, under cAdvisor's names.

use super::series::{Labelled, Series};
use crate::backend::{CONTAINER_LABELS, ContainerSample, NodeSample, Pressure};

pub fn add(series: &mut Series, sample: &NodeSample) {
    for container in &sample.containers {
        let mut labels = vec![("id", &*container.cgroup), ("name", &*container.name), ("image", &*container.image)];
        labels.extend(CONTAINER_LABELS.iter().filter_map(|(key, name)| Some((*name, &**container.labels.get(*key)?))));
        let mut of = series.with(&labels);
        of.add("container_start_time_seconds", "When the container started.", container.started_ms / 1000);
        of.add("container_last_seen", "When the container was read.", (sample.time_ns / 1_000_000_000) as f64);
        of.add("container_threads", "Threads in the container.", container.stats.pids);
        cpu(&mut of, container);
        memory(&mut of, container);
        network(&mut of, container);
        disks(&mut of, container, sample);
        container.pressure.iter().for_each(|one| pressure(&mut of, one));
    }
}

fn cpu(of: &mut Labelled, container: &ContainerSample) {
    let (stats, seconds) = (&container.stats, |ns: u64| ns as f64 / 1e9);
    of.with(&[("cpu", "total")]).add("container_cpu_usage_seconds_total", "CPU time.", seconds(stats.cpu_total_ns));
    of.add("container_cpu_user_seconds_total", "CPU time in user mode.", seconds(stats.cpu_user_ns));
    of.add("container_cpu_system_seconds_total", "CPU time in the kernel.", seconds(stats.cpu_system_ns));
    let Some((quota, period)) = container.cpu_limit else { return };
    of.add("container_spec_cpu_quota", "CPU limit in microseconds per period.", quota);
    of.add("container_spec_cpu_period", "Period of the CPU limit in microseconds.", period);
    of.add("container_cpu_cfs_periods_total", "Elapsed periods.", stats.periods);
    of.add("container_cpu_cfs_throttled_periods_total", "Periods that reached the limit.", stats.throttled_periods);
    of.add("container_cpu_cfs_throttled_seconds_total", "Time spent throttled.", seconds(stats.throttled_ns));
}

fn memory(of: &mut Labelled, container: &ContainerSample) {
    let stats = &container.stats;
    of.add("container_memory_usage_bytes", "Memory, including the page cache.", stats.memory_bytes);
    of.add("container_memory_working_set_bytes", "Memory without inactive files.", container.working_set_bytes());
    of.add("container_memory_max_usage_bytes", "Highest memory usage.", stats.memory_max_bytes);
    of.add("container_memory_rss", "Anonymous memory in bytes.", container.memory_counter(["total_rss", "anon"]));
    of.add("container_memory_cache", "Page cache in bytes.", container.memory_counter(["total_cache", "file"]));
    of.add("container_memory_failcnt", "Times that usage reached the limit.", stats.memory_failures);
    of.add("container_spec_memory_limit_bytes", "Memory limit, or 0.", stats.memory_limit_bytes);
    of.add("container_oom_events_total", "Processes killed for lack of memory.", container.oom_kills);
}

fn network(of: &mut Labelled, container: &ContainerSample) {
    for (name, device) in &container.stats.networks {
        let mut of = of.with(&[("interface", name)]);
        of.add("container_network_receive_bytes_total", "Bytes received.", device.rx_bytes);
        of.add("container_network_receive_packets_total", "Packets received.", device.rx_packets);
        of.add("container_network_receive_errors_total", "Errors while receiving.", device.rx_errors);
        of.add("container_network_receive_packets_dropped_total", "Incoming packets dropped.", device.rx_dropped);
        of.add("container_network_transmit_bytes_total", "Bytes sent.", device.tx_bytes);
        of.add("container_network_transmit_packets_total", "Packets sent.", device.tx_packets);
        of.add("container_network_transmit_errors_total", "Errors while sending.", device.tx_errors);
        of.add("container_network_transmit_packets_dropped_total", "Outgoing packets dropped.", device.tx_dropped);
    }
}

fn disks(of: &mut Labelled, container: &ContainerSample, sample: &NodeSample) {
    // cgroup v1 may list every device of the host.
    for disk in container.stats.blocks.iter().filter(|disk| disk.reads > 0 || disk.writes > 0) {
        let device = match sample.host.device_names.get(&(disk.major, disk.minor)) {
            Some(name) => format!("/dev/{name}"),
            None => format!("{}:{}", disk.major, disk.minor),
        };
        let mut of = of.with(&[("device", &device)]);
        of.add("container_fs_reads_bytes_total", "Bytes read.", disk.read_bytes);
        of.add("container_fs_reads_total", "Read operations.", disk.reads);
        of.add("container_fs_writes_bytes_total", "Bytes written.", disk.write_bytes);
        of.add("container_fs_writes_total", "Write operations.", disk.writes);
    }
}

fn pressure(of: &mut Labelled, pressure: &Pressure) {
    let (waiting, stalled) = match pressure.resource {
        "cpu" => ("container_pressure_cpu_waiting_seconds_total", "container_pressure_cpu_stalled_seconds_total"),
        "io" => ("container_pressure_io_waiting_seconds_total", "container_pressure_io_stalled_seconds_total"),
        _ => ("container_pressure_memory_waiting_seconds_total", "container_pressure_memory_stalled_seconds_total"),
    };
    super::host::add_pressure(of, waiting, Some(stalled), pressure);
}
