//! What a container may use: API `Resources`. `swarm container update` changes the first group.

use crate::commands::service::parse;
use crate::error::{CliError, Result};
use crate::json::{list_mut, set, set_some};
use crate::units::{parse_bytes, parse_cpus};
use clap::Args;
use serde_json::{Value, json};

/// Swap with memory: -1 is no limit.
fn parse_swap(text: &str) -> std::result::Result<i64, String> {
    if text == "-1" { Ok(-1) } else { parse_bytes(text) }
}

/// Limits that can be changed while it runs.
#[derive(Debug, Args)]
pub struct LimitOptions {
    /// Relative block I/O weight, 10 to 1000 (0 leaves it unset)
    #[arg(long, value_name = "WEIGHT")]
    blkio_weight: Option<u16>,
    /// CFS scheduler period for --cpu-quota, in microseconds
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_period: Option<i64>,
    /// CPU time allowed per CFS period, in microseconds
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_quota: Option<i64>,
    /// Real-time scheduler period, in microseconds
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_rt_period: Option<i64>,
    /// Real-time CPU time allowed per period, in microseconds
    #[arg(long, value_name = "MICROSECONDS")]
    cpu_rt_runtime: Option<i64>,
    /// Relative CPU weight (1024 is normal)
    #[arg(short, long, value_name = "SHARES")]
    cpu_shares: Option<i64>,
    /// CPU limit, in CPUs, such as 1.5
    #[arg(long, value_name = "N", value_parser = parse_cpus)]
    cpus: Option<i64>,
    /// CPUs the container may run on, such as 0-3 or 0,1
    #[arg(long, value_name = "CPUS")]
    cpuset_cpus: Option<String>,
    /// NUMA memory nodes the container may use, such as 0-1
    #[arg(long, value_name = "NODES")]
    cpuset_mems: Option<String>,
    /// Hard memory limit, such as 64m
    #[arg(short, long, value_name = "BYTES", value_parser = parse_bytes)]
    memory: Option<i64>,
    /// Soft memory limit, enforced when the host is low on memory
    #[arg(long, value_name = "BYTES", value_parser = parse_bytes)]
    memory_reservation: Option<i64>,
    /// Limit on memory plus swap (-1 for unlimited swap)
    #[arg(long, value_name = "BYTES", value_parser = parse_swap)]
    memory_swap: Option<i64>,
    /// Maximum number of processes and threads (-1 for no limit)
    #[arg(long, value_name = "N")]
    pids_limit: Option<i64>,
}

impl LimitOptions {
    /// Sets what was given.
    pub fn apply(&self, host: &mut Value) {
        set_some(host, "/BlkioWeight", self.blkio_weight);
        set_some(host, "/CpuPeriod", self.cpu_period);
        set_some(host, "/CpuQuota", self.cpu_quota);
        set_some(host, "/CpuRealtimePeriod", self.cpu_rt_period);
        set_some(host, "/CpuRealtimeRuntime", self.cpu_rt_runtime);
        set_some(host, "/CpuShares", self.cpu_shares);
        set_some(host, "/NanoCpus", self.cpus);
        set_some(host, "/CpusetCpus", self.cpuset_cpus.clone());
        set_some(host, "/CpusetMems", self.cpuset_mems.clone());
        set_some(host, "/Memory", self.memory);
        set_some(host, "/MemoryReservation", self.memory_reservation);
        set_some(host, "/MemorySwap", self.memory_swap);
        set_some(host, "/PidsLimit", self.pids_limit);
    }
}

/// Limits and devices that are set once.
#[derive(Debug, Args)]
pub struct DeviceOptions {
    /// Relative block I/O weight on one device (repeatable)
    #[arg(long, value_name = "DEVICE:WEIGHT")]
    blkio_weight_device: Vec<String>,
    /// Give the container a host device, HOST[:CONTAINER][:rwm], or a CDI device, vendor.com/class=name (repeatable)
    #[arg(long = "device", value_name = "DEVICE")]
    devices: Vec<String>,
    /// Device cgroup rule to allow, such as "c 1:3 rw" (repeatable)
    #[arg(long = "device-cgroup-rule", value_name = "RULE")]
    rules: Vec<String>,
    /// Maximum bytes per second read from a device (repeatable)
    #[arg(long, value_name = "DEVICE:BYTES")]
    device_read_bps: Vec<String>,
    /// Maximum read operations per second on a device (repeatable)
    #[arg(long, value_name = "DEVICE:N")]
    device_read_iops: Vec<String>,
    /// Maximum bytes per second written to a device (repeatable)
    #[arg(long, value_name = "DEVICE:BYTES")]
    device_write_bps: Vec<String>,
    /// Maximum write operations per second on a device (repeatable)
    #[arg(long, value_name = "DEVICE:N")]
    device_write_iops: Vec<String>,
    /// GPUs to give the container: all, a number, or device=ID
    #[arg(long, value_name = "GPUS")]
    gpus: Option<String>,
    /// Swappiness of the container's memory, 0 to 100
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(-1..=100))]
    memory_swappiness: Option<i64>,
    /// Exempt the container from the OOM killer
    #[arg(long)]
    oom_kill_disable: bool,
    /// Set a ulimit, NAME=SOFT[:HARD] (repeatable)
    #[arg(long = "ulimit", value_name = "LIMIT")]
    ulimits: Vec<String>,
}

impl DeviceOptions {
    pub fn apply(&self, host: &mut Value) -> Result<()> {
        for word in &self.blkio_weight_device {
            let (path, weight) = of_device(word, |text| text.parse().ok())?;
            list_mut(host, "/BlkioWeightDevice").push(json!({ "Path": path, "Weight": weight }));
        }
        let bytes = |text: &str| parse_bytes(text).ok();
        let number = |text: &str| text.parse().ok();
        type Read = fn(&str) -> Option<i64>;
        let rates: [(&str, &Vec<String>, Read); 4] = [
            ("/BlkioDeviceReadBps", &self.device_read_bps, bytes),
            ("/BlkioDeviceReadIOps", &self.device_read_iops, number),
            ("/BlkioDeviceWriteBps", &self.device_write_bps, bytes),
            ("/BlkioDeviceWriteIOps", &self.device_write_iops, number),
        ];
        for (field, words, read) in rates {
            for word in words {
                let (path, rate) = of_device(word, read)?;
                list_mut(host, field).push(json!({ "Path": path, "Rate": rate }));
            }
        }
        let is_described = |word: &&String| !word.starts_with('/') && word.contains('/') && word.contains('=');
        let (described, paths): (Vec<&String>, Vec<&String>) = self.devices.iter().partition(is_described);
        for word in paths {
            list_mut(host, "/Devices").push(device(word)?);
        }
        if !described.is_empty() {
            list_mut(host, "/DeviceRequests").push(json!({ "Driver": "cdi", "DeviceIDs": described }));
        }
        if let Some(gpus) = &self.gpus {
            list_mut(host, "/DeviceRequests").push(gpu_request(gpus)?);
        }
        if !self.rules.is_empty() {
            set(host, "/DeviceCgroupRules", self.rules.clone());
        }
        set_some(host, "/MemorySwappiness", self.memory_swappiness);
        set_some(host, "/OomKillDisable", self.oom_kill_disable.then_some(true));
        for word in &self.ulimits {
            list_mut(host, "/Ulimits").push(parse::ulimit(word)?);
        }
        Ok(())
    }
}

/// `all`, a number, `device=0` or `"device=0,2"`, each also with others: API `DeviceRequest`.
fn gpu_request(text: &str) -> Result<Value> {
    let wrong = || CliError::usage(format!("invalid gpus \"{text}\" (use all, a number, or device=ID)"));
    let count = |word: &str| if word == "all" { Some(-1) } else { word.parse::<i64>().ok() };
    let mut request = json!({});
    let mut capabilities = vec!["gpu".to_owned()];
    for (key, value) in parse::fields(text) {
        match (key.as_str(), value) {
            (word, None) => set(&mut request, "/Count", count(word).ok_or_else(wrong)?),
            ("count", Some(word)) => set(&mut request, "/Count", count(&word).ok_or_else(wrong)?),
            ("driver", Some(word)) => set(&mut request, "/Driver", word),
            ("device", Some(words)) => set(&mut request, "/DeviceIDs", list(&words)),
            ("capabilities", Some(words)) => capabilities.extend(list(&words)),
            (_, Some(_)) => return Err(wrong()),
        }
    }
    set(&mut request, "/Capabilities", json!([capabilities]));
    Ok(request)
}

fn list(words: &str) -> Vec<String> {
    words.split(',').map(|word| word.trim().to_owned()).collect()
}

/// `DEVICE:VALUE`.
fn of_device(word: &str, read: impl Fn(&str) -> Option<i64>) -> Result<(&str, i64)> {
    let parts = word.split_once(':').filter(|(path, _)| path.starts_with("/dev/"));
    let read = parts.and_then(|(path, value)| Some((path, read(value).filter(|value| *value >= 0)?)));
    read.ok_or_else(|| CliError::usage(format!("bad format for path: {word} (use /dev/NAME:VALUE)")))
}

/// `HOST[:CONTAINER][:MODE]`: API `DeviceMapping`.
fn device(word: &str) -> Result<Value> {
    let is_mode = |text: &str| !text.is_empty() && text.chars().all(|c| matches!(c, 'r' | 'w' | 'm'));
    let parts: Vec<&str> = word.split(':').collect();
    let (host, container, mode) = match parts.as_slice() {
        [host] => (*host, *host, "rwm"),
        [host, mode] if is_mode(mode) => (*host, *host, *mode),
        [host, container] => (*host, *container, "rwm"),
        [host, container, mode] if is_mode(mode) => (*host, *container, *mode),
        [..] => return Err(CliError::usage(format!("invalid device {word} (use HOST[:CONTAINER][:rwm])"))),
    };
    if !container.starts_with('/') || host.is_empty() {
        return Err(CliError::usage(format!("{container} is not an absolute path")));
    }
    Ok(json!({ "PathOnHost": host, "PathInContainer": container, "CgroupPermissions": mode }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gpus_are_all_some_or_certain_ones() {
        let read = |text| gpu_request(text).ok();
        let gpu = json!([["gpu"]]);
        assert_eq!(read("all"), Some(json!({ "Count": -1, "Capabilities": gpu })));
        assert_eq!(read("2"), Some(json!({ "Count": 2, "Capabilities": gpu })));
        assert_eq!(read("\"device=0,2\""), Some(json!({ "DeviceIDs": ["0", "2"], "Capabilities": gpu })));
        assert_eq!((read("some"), read("size=2")), (None, None));
    }

    #[test]
    fn a_device_has_a_place_and_rights() {
        let read = |word| {
            device(word)
                .map(|d| {
                    [&d["PathOnHost"], &d["PathInContainer"], &d["CgroupPermissions"]]
                        .map(|v| v.as_str().unwrap_or("").to_owned())
                        .join(" ")
                })
                .ok()
        };
        assert_eq!(read("/dev/a").as_deref(), Some("/dev/a /dev/a rwm"));
        assert_eq!(read("/dev/a:r").as_deref(), Some("/dev/a /dev/a r"));
        assert_eq!(read("/dev/a:/dev/b:rw").as_deref(), Some("/dev/a /dev/b rw"));
        assert_eq!((read("/dev/a:b"), read("/dev/a:/dev/b:x"), read("")), (None, None, None));
    }
}
