//! The series of the host, under node-exporter's names, and of the daemon's process.

use super::series::{Labelled, Series};
use crate::backend::{CPU_MODES, HostInfo, HostSample, NodeSample, Pressure};

/// node-exporter's names on Linux, such as `node_memory_MemTotal_bytes`, fail `promtool check metrics`.
const MEMORY: [(&str, &str, &str); 7] = [
    ("MemTotal", "node_memory_total_bytes", "Usable memory."),
    ("MemAvailable", "node_memory_available_bytes", "Memory available without swapping."),
    ("MemFree", "node_memory_free_bytes", "Unused memory."),
    ("Cached", "node_memory_cached_bytes", "Page cache."),
    ("Buffers", "node_memory_buffers_bytes", "Block device buffers."),
    ("SwapTotal", "node_memory_swap_total_bytes", "Swap space."),
    ("SwapFree", "node_memory_swap_free_bytes", "Unused swap space."),
];

pub fn add(series: &mut Series, sample: &NodeSample, info: &HostInfo) {
    let (host, mut of) = (&sample.host, series.with(&[]));
    let uname = [
        ("sysname", "Linux"),
        ("nodename", &info.hostname),
        ("release", &info.kernel_version),
        ("machine", &info.machine),
    ];
    of.with(&uname).add("node_uname_info", "The host, as uname reports it.", true);
    of.with(&[("version", &info.version)]).add("swarm_build_info", "The version of the daemon.", true);
    of.add("machine_cpu_cores", "Logical CPUs.", host.cpus.len());
    of.add("machine_memory_bytes", "Usable memory.", host.memory_total_bytes());
    of.add("node_time_seconds", "The clock of the host.", sample.time_ns as f64 / 1e9);
    of.add("node_boot_time_seconds", "When the host booted.", host.boot_time_s);
    for (name, load) in ["node_load1", "node_load5", "node_load15"].into_iter().zip(host.load) {
        of.add(name, "Load average.", load);
    }
    for (cpu, times) in &host.cpus {
        for (mode, seconds) in CPU_MODES.iter().zip(times) {
            of.with(&[("cpu", &cpu.to_string()), ("mode", mode)]).add("node_cpu_seconds_total", "CPU time.", *seconds);
        }
    }
    for (key, name, help) in MEMORY {
        host.memory.get(key).into_iter().for_each(|bytes| of.add(name, help, *bytes));
    }
    for pressure in &host.pressure {
        let (waiting, stalled) = match pressure.resource {
            "cpu" => ("node_pressure_cpu_waiting_seconds_total", None),
            "io" => ("node_pressure_io_waiting_seconds_total", Some("node_pressure_io_stalled_seconds_total")),
            _ => ("node_pressure_memory_waiting_seconds_total", Some("node_pressure_memory_stalled_seconds_total")),
        };
        add_pressure(&mut of, waiting, stalled, pressure);
    }
    devices(&mut of, host, &info.data_dir);
    of.add("process_cpu_seconds_total", "CPU time of the daemon.", host.process.cpu_seconds);
    of.add("process_resident_memory_bytes", "Resident memory of the daemon.", host.process.resident_bytes);
    if let Some(heap) = host.process.heap {
        of.add("swarm_heap_allocated_bytes", "Memory that the daemon has allocated.", heap.allocated_bytes);
        of.add("swarm_heap_free_bytes", "Freed memory that the daemon's allocator keeps.", heap.free_bytes);
    }
    of.add("process_start_time_seconds", "When the daemon started.", host.process.start_time_s);
    of.add("swarm_containers_running", "Running and paused containers.", sample.containers.len());
}

fn devices(of: &mut Labelled, host: &HostSample, data_dir: &str) {
    if let Some(filesystem) = host.filesystem {
        let mut of = of.with(&[("mountpoint", data_dir)]);
        of.add("node_filesystem_size_bytes", "Size of the file system of the data directory.", filesystem.size_bytes);
        of.add("node_filesystem_free_bytes", "Free space.", filesystem.free_bytes);
        of.add("node_filesystem_avail_bytes", "Free space for users other than root.", filesystem.available_bytes);
        of.add("node_filesystem_files", "Inodes.", filesystem.files);
        of.add("node_filesystem_files_free", "Free inodes.", filesystem.files_free);
    }
    for (name, (read, written)) in &host.disks {
        let mut of = of.with(&[("device", name)]);
        of.add("node_disk_read_bytes_total", "Bytes read.", *read);
        of.add("node_disk_written_bytes_total", "Bytes written.", *written);
    }
    for (name, device) in &host.networks {
        let mut of = of.with(&[("device", name)]);
        of.add("node_network_receive_bytes_total", "Bytes received.", device.rx_bytes);
        of.add("node_network_receive_packets_total", "Packets received.", device.rx_packets);
        of.add("node_network_receive_errs_total", "Errors while receiving.", device.rx_errors);
        of.add("node_network_receive_drop_total", "Incoming packets dropped.", device.rx_dropped);
        of.add("node_network_transmit_bytes_total", "Bytes sent.", device.tx_bytes);
        of.add("node_network_transmit_packets_total", "Packets sent.", device.tx_packets);
        of.add("node_network_transmit_errs_total", "Errors while sending.", device.tx_errors);
        of.add("node_network_transmit_drop_total", "Outgoing packets dropped.", device.tx_dropped);
    }
}

pub fn add_pressure(of: &mut Labelled, waiting: &'static str, stalled: Option<&'static str>, pressure: &Pressure) {
    of.add(waiting, "Time in which some process waited for the resource.", pressure.some_us as f64 / 1e6);
    if let Some((name, us)) = stalled.zip(pressure.full_us) {
        of.add(name, "Time in which all processes waited for the resource.", us as f64 / 1e6);
    }
}
