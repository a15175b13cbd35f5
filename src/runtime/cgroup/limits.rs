//! Resource limits: what the user asked, as the values of cgroup files.
//!
//! Values are computed first and written second, so that both versions are tested on plain directories.
//! Sources: Docker API `HostConfig` (NanoCpus, CpuShares, Memory, MemorySwap, MemoryReservation, PidsLimit, Blkio*),
//! cgroup-v1/memory.rst, cgroup-v1/blkio-controller.rst, cgroup-v2.rst.

use std::path::PathBuf;

use super::{Cgroup, CgroupError, Hierarchy, Result, write};
use crate::spec::{BlockRate, RateOf, Resources};

/// Scheduler period of a CPU limit, in microseconds: Docker's.
const CPU_PERIOD_US: u64 = 100_000;
/// Least quota the kernel takes, in microseconds.
const CPU_QUOTA_US_MIN: u64 = 1_000;

/// A file of one controller and what to write into it.
type Setting = (&'static str, &'static str, String);

/// Files that some hosts have not, and then there is nothing to limit: those without swap accounting, and those whose
/// disks have a scheduler without shares. A memory reservation is only a hint.
const OPTIONAL: [&str; 8] = [
    "memory.soft_limit_in_bytes",
    "memory.low",
    "memory.memsw.limit_in_bytes",
    "memory.swap.max",
    "blkio.weight",
    "blkio.bfq.weight",
    "io.weight",
    "io.bfq.weight",
];

impl Hierarchy {
    /// Whether memory can be limited. Raspberry Pi OS, for one, boots with the controller disabled.
    pub fn has_memory_controller(&self) -> bool {
        match self {
            Self::V1 { mounts, .. } => mounts.iter().flat_map(|mount| &mount.controllers).any(|name| name == "memory"),
            Self::V2 { root } => std::fs::read_to_string(root.join("cgroup.controllers"))
                .is_ok_and(|names| names.split_whitespace().any(|name| name == "memory")),
        }
    }
}

impl Cgroup {
    pub(super) fn set_limits(&self, resources: &Resources) -> Result<()> {
        self.set(self.settings(resources))
    }

    /// Gives a container that runs other limits.
    pub fn change_limits(&self, resources: &Resources) -> Result<()> {
        let settings = self.settings(resources);
        // On v1 the limit of memory may never be above that of memory and swap together: whichever way both move, one of
        // the two orders passes.
        self.set(settings.clone()).or_else(|_| self.set(settings.into_iter().rev().collect()))
    }

    fn settings(&self, resources: &Resources) -> Vec<Setting> {
        let mut settings = match &self.hierarchy {
            Hierarchy::V1 { .. } => v1(resources),
            Hierarchy::V2 { .. } => v2(resources),
        };
        // The daemon warns about these.
        settings.retain(|(controller, ..)| *controller != "memory" || self.hierarchy.has_memory_controller());
        settings
    }

    fn set(&self, settings: Vec<Setting>) -> Result<()> {
        for (controller, file, value) in settings {
            let dir: Option<PathBuf> = match &self.hierarchy {
                Hierarchy::V1 { .. } => self.v1(controller),
                Hierarchy::V2 { root } => Some(root.join(&self.path)),
            };
            let path = dir.ok_or(CgroupError::Controller(controller))?.join(file);
            if !path.exists() {
                if OPTIONAL.contains(&file) {
                    continue;
                }
                return Err(CgroupError::Controller(controller));
            }
            write(&path, &value)?;
        }
        Ok(())
    }
}

/// CPU time in a period, and the period, in microseconds; `None` where nothing was asked, no time where there is no limit.
pub(crate) fn cpu_time(resources: &Resources) -> Option<(Option<u64>, u64)> {
    let period = if resources.cpu_period_us > 0 { resources.cpu_period_us } else { CPU_PERIOD_US };
    match (resources.nano_cpus, resources.cpu_quota_us) {
        (0, 0) => (resources.cpu_period_us > 0).then_some((None, period)),
        (0, quota) => Some((u64::try_from(quota).ok(), period)),
        (nano_cpus, _) => {
            let quota = nano_cpus / 1_000 * CPU_PERIOD_US / 1_000_000;
            Some((Some(quota.max(CPU_QUOTA_US_MIN)), CPU_PERIOD_US))
        }
    }
}

/// Memory and swap together, in bytes; `None` is unlimited. Docker: unset means as much swap as memory.
fn memory_and_swap(resources: &Resources) -> Option<u64> {
    match (resources.memory, resources.memory_swap) {
        (0, _) | (_, -1) => None,
        (memory, swap) if swap <= 0 => Some(memory.saturating_mul(2)),
        (_, swap) => Some(swap.unsigned_abs()),
    }
}

/// Nothing is written where nothing was asked: the controller may be missing.
fn pids(resources: &Resources) -> Option<String> {
    match resources.pids_limit {
        0 => None,
        limit if limit < 0 => Some("max".to_owned()),
        limit => Some(limit.to_string()),
    }
}

fn v1(resources: &Resources) -> Vec<Setting> {
    let mut out: Vec<Setting> = Vec::new();
    if let Some((quota, period)) = cpu_time(resources) {
        out.push(("cpu", "cpu.cfs_period_us", period.to_string()));
        out.push(("cpu", "cpu.cfs_quota_us", quota.map_or("-1".to_owned(), |quota| quota.to_string())));
    }
    if resources.cpu_shares > 0 {
        out.push(("cpu", "cpu.shares", resources.cpu_shares.to_string()));
    }
    if resources.memory > 0 {
        out.push(("memory", "memory.limit_in_bytes", resources.memory.to_string()));
        let total = memory_and_swap(resources).map_or("-1".to_owned(), |total| total.to_string());
        out.push(("memory", "memory.memsw.limit_in_bytes", total));
    }
    if let Some(swappiness) = resources.swappiness {
        out.push(("memory", "memory.swappiness", swappiness.to_string()));
    }
    if resources.memory_reservation > 0 {
        out.push(("memory", "memory.soft_limit_in_bytes", resources.memory_reservation.to_string()));
    }
    out.extend(pids(resources).map(|value| ("pids", "pids.max", value)));
    out.extend(cpuset(resources));
    if resources.block_weight > 0 {
        // Either, by the scheduler.
        out.push(("blkio", "blkio.weight", resources.block_weight.to_string()));
        out.push(("blkio", "blkio.bfq.weight", resources.block_weight.to_string()));
    }
    out.extend(resources.block_rates.iter().map(|rate| {
        let file = match rate.of {
            RateOf::ReadBytes => "blkio.throttle.read_bps_device",
            RateOf::WriteBytes => "blkio.throttle.write_bps_device",
            RateOf::Reads => "blkio.throttle.read_iops_device",
            RateOf::Writes => "blkio.throttle.write_iops_device",
        };
        ("blkio", file, format!("{}:{} {}", rate.major, rate.minor, rate.per_second))
    }));
    out
}

/// In both versions.
fn cpuset(resources: &Resources) -> Vec<Setting> {
    let sets = [("cpuset.cpus", &resources.cpuset_cpus), ("cpuset.mems", &resources.cpuset_mems)];
    let asked = sets.iter().filter(|(_, set)| !set.is_empty());
    asked.map(|(file, set)| ("cpuset", *file, (*set).clone())).collect()
}

/// The conversion of runc and crun: on logarithmic scales, the parabola through the minimum (2 shares, weight 1), the
/// default (1024, 100) and the maximum (262144, 10000).
fn cpu_weight(shares: u64) -> u64 {
    let log = (shares.clamp(2, 262_144) as f64).log2();
    10_f64.powf((log - 1.0) * (log + 126.0) / 612.0).ceil() as u64
}

fn v2(resources: &Resources) -> Vec<Setting> {
    let mut out: Vec<Setting> = Vec::new();
    if let Some((quota, period)) = cpu_time(resources) {
        let quota = quota.map_or("max".to_owned(), |quota| quota.to_string());
        out.push(("cpu", "cpu.max", format!("{quota} {period}")));
    }
    if resources.cpu_shares > 0 {
        out.push(("cpu", "cpu.weight", cpu_weight(resources.cpu_shares).to_string()));
    }
    if resources.memory > 0 {
        out.push(("memory", "memory.max", resources.memory.to_string()));
        // Written even when it is zero: left alone it stays "max".
        let swap = memory_and_swap(resources)
            .map_or("max".to_owned(), |total| total.saturating_sub(resources.memory).to_string());
        out.push(("memory", "memory.swap.max", swap));
    }
    if resources.memory_reservation > 0 {
        out.push(("memory", "memory.low", resources.memory_reservation.to_string()));
    }
    out.extend(pids(resources).map(|value| ("pids", "pids.max", value)));
    out.extend(cpuset(resources));
    if resources.block_weight > 0 {
        let weight = u64::from(resources.block_weight.clamp(10, 1_000));
        out.push(("io", "io.bfq.weight", weight.to_string()));
        // As every OCI runtime has it: 10..1000 onto 1..10000.
        out.push(("io", "io.weight", (1 + (weight - 10) * 9_999 / 990).to_string()));
    }
    out.extend(resources.block_rates.iter().map(|BlockRate { major, minor, of, per_second }| {
        let what = match of {
            RateOf::ReadBytes => "rbps",
            RateOf::WriteBytes => "wbps",
            RateOf::Reads => "riops",
            RateOf::Writes => "wiops",
        };
        // What a line does not name stays as it is.
        ("io", "io.max", format!("{major}:{minor} {what}={per_second}"))
    }));
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn value<'a>(settings: &'a [Setting], file: &str) -> Option<&'a str> {
        settings.iter().find(|(_, name, _)| *name == file).map(|(_, _, value)| value.as_str())
    }

    #[test]
    fn half_a_cpu_is_half_a_period() {
        let resources = Resources { nano_cpus: 500_000_000, ..Resources::default() };
        assert_eq!(value(&v1(&resources), "cpu.cfs_quota_us"), Some("50000"));
        assert_eq!(value(&v2(&resources), "cpu.max"), Some("50000 100000"));
    }

    #[test]
    fn equal_memory_and_swap_forbids_swap() {
        let resources = Resources { memory: 64 * MIB, memory_swap: 64 * MIB as i64, ..Resources::default() };
        assert_eq!(value(&v2(&resources), "memory.swap.max"), Some("0"));
        assert_eq!(value(&v1(&resources), "memory.memsw.limit_in_bytes"), Some("67108864"));
    }

    #[test]
    fn unset_swap_is_as_much_as_memory_and_minus_one_is_unlimited() {
        let mut resources = Resources { memory: 64 * MIB, ..Resources::default() };
        assert_eq!(value(&v2(&resources), "memory.swap.max"), Some("67108864"));
        assert_eq!(value(&v1(&resources), "memory.memsw.limit_in_bytes"), Some("134217728"));
        resources.memory_swap = -1;
        assert_eq!(value(&v2(&resources), "memory.swap.max"), Some("max"));
        assert_eq!(value(&v1(&resources), "memory.memsw.limit_in_bytes"), Some("-1"));
    }

    #[test]
    fn docker_s_default_shares_become_the_usual_weight() {
        let resources = Resources { cpu_shares: 1024, ..Resources::default() };
        assert_eq!(value(&v2(&resources), "cpu.weight"), Some("100"));
        assert_eq!([1, 2, 512, 2048, 262_144, u64::MAX].map(cpu_weight), [1, 1, 59, 174, 10_000, 10_000]);
    }

    #[test]
    fn memory_settings_are_skipped_only_where_the_host_has_no_memory_controller() {
        let root = tempfile::tempdir().expect("temp dir");
        let on = |hierarchy| Cgroup::new(hierarchy, "/swarm/a").expect("path");
        let reserved = Resources { memory_reservation: 32 * MIB, ..Resources::default() };
        let limited = Resources { memory: 64 * MIB, swappiness: Some(0), ..reserved.clone() };
        on(Hierarchy::V1 { mounts: Vec::new(), others: Vec::new() }).set_limits(&limited).expect("v1");
        let v2 = on(Hierarchy::V2 { root: root.path().into() });
        std::fs::write(root.path().join("cgroup.controllers"), "cpu pids\n").expect("write");
        v2.set_limits(&limited).expect("v2");
        // The host has the controller, but it is not enabled for our cgroup.
        std::fs::write(root.path().join("cgroup.controllers"), "cpu memory pids\n").expect("write");
        v2.set_limits(&reserved).expect("a reservation never fails");
        assert!(matches!(v2.set_limits(&limited), Err(CgroupError::Controller("memory"))));
    }

    #[test]
    fn cpu_time_is_given_in_periods_of_the_user_s_own() {
        let of = |cpu_quota_us, cpu_period_us| {
            let resources = Resources { cpu_quota_us, cpu_period_us, ..Resources::default() };
            (value(&v1(&resources), "cpu.cfs_quota_us").map(str::to_owned), v2(&resources).pop().map(|(_, _, v)| v))
        };
        assert_eq!(of(25_000, 50_000), (Some("25000".into()), Some("25000 50000".into())));
        assert_eq!(of(25_000, 0), (Some("25000".into()), Some("25000 100000".into())));
        assert_eq!(of(-1, 0), (Some("-1".into()), Some("max 100000".into())));
        assert_eq!(of(0, 50_000), (Some("-1".into()), Some("max 50000".into())));
    }

    #[test]
    fn disks_are_shared_and_their_rates_limited_one_by_one() {
        let rate = |of, per_second| BlockRate { major: 8, minor: 16, of, per_second };
        let block_rates = vec![rate(RateOf::ReadBytes, 1_048_576), rate(RateOf::Writes, 5)];
        let resources = Resources { block_weight: 500, block_rates, ..Resources::default() };
        let lines = |settings: Vec<Setting>| {
            let lines: Vec<String> = settings.iter().map(|(_, file, value)| format!("{file}: {value}")).collect();
            lines.join("\n")
        };
        assert_eq!(
            lines(v1(&resources)),
            "blkio.weight: 500\nblkio.bfq.weight: 500\nblkio.throttle.read_bps_device: 8:16 1048576\n\
             blkio.throttle.write_iops_device: 8:16 5"
        );
        assert_eq!(
            lines(v2(&resources)),
            "io.bfq.weight: 500\nio.weight: 4950\nio.max: 8:16 rbps=1048576\nio.max: 8:16 wiops=5"
        );
    }

    #[test]
    fn no_limit_writes_nothing() {
        assert!(v1(&Resources::default()).is_empty());
        assert!(v2(&Resources::default()).is_empty());
    }

    #[test]
    fn limits_land_in_the_files_of_a_v2_tree() {
        let root = tempfile::tempdir().expect("temp dir");
        let dir = root.path().join("swarm/a");
        std::fs::create_dir_all(&dir).expect("mkdir");
        std::fs::write(root.path().join("cgroup.controllers"), "memory pids").expect("write");
        for file in ["memory.max", "memory.swap.max", "pids.max"] {
            std::fs::write(dir.join(file), "max").expect("write");
        }
        let cgroup = Cgroup::new(Hierarchy::V2 { root: root.path().into() }, "/swarm/a").expect("path");
        let limits = Resources { memory: 4096, memory_swap: 4096, pids_limit: 7, ..Resources::default() };
        cgroup.set_limits(&limits).expect("limits");
        let read = |file: &str| std::fs::read_to_string(dir.join(file)).expect("read");
        assert_eq!((read("memory.swap.max").as_str(), read("pids.max").as_str()), ("0ax", "7ax"));
        let cpu = Resources { nano_cpus: 1, ..Resources::default() };
        assert!(matches!(cgroup.set_limits(&cpu), Err(CgroupError::Controller("cpu"))));
    }
}
