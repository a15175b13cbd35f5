//! Samples the host from `/proc`. What cannot be read is left empty.

use crate::backend::containers::stats::network;
use api::backend::{BlockStats, FilesystemSample, HeapSample, HostSample, ProcessSample};
use runtime::container::network_devices;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// `USER_HZ`, the unit of times in `/proc` on every supported architecture.
const TICKS_PER_SECOND: f64 = 100.0;
/// The unit of `/proc/diskstats`, whatever the device's sector size.
const SECTOR_BYTES: u64 = 512;
/// A CPU time that falls by more than this has been reset, as when the CPU was offline.
const CPU_RESET_SECONDS: f64 = 3.0;

/// The CPU times that were last reported. The kernel's idle and iowait times can step back a little (proc_stat(5)), which
/// Prometheus would take for a reset, and so for the whole uptime spent in one interval.
#[derive(Default)]
pub struct CpuTimes(Mutex<BTreeMap<u32, [f64; 8]>>);

impl CpuTimes {
    pub fn keep_from_falling(&self, cpus: &mut BTreeMap<u32, [f64; 8]>) {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (cpu, times) in cpus {
            for (now, before) in times.iter_mut().zip(last.get(cpu).into_iter().flatten()) {
                if before - *now <= CPU_RESET_SECONDS {
                    *now = now.max(*before);
                }
            }
            last.insert(*cpu, *times);
        }
    }
}

/// Blocks.
pub fn read(data_dir: &Path) -> HostSample {
    let text = |file: &str| std::fs::read_to_string(Path::new("/proc").join(file)).unwrap_or_default();
    let (stat, disks) = (text("stat"), text("diskstats"));
    let boot_time_s = stat.lines().find_map(|line| line.strip_prefix("btime ")?.parse().ok()).unwrap_or(0);
    let is_port = |name: &str| Path::new("/sys/class/net").join(name).join("master").exists();
    let networks = network_devices(&text("net/dev")).into_iter();
    let networks = networks.filter(|(name, _)| !is_container_link(name) && !is_port(name));
    let disks: Vec<_> = disks.lines().filter_map(disk).collect();
    let is_physical = |name: &str| Path::new("/sys/block").join(name).join("device").exists();
    let physical = disks.iter().filter(|(name, _)| is_physical(name));
    HostSample {
        cpus: stat.lines().filter_map(cpu).collect(),
        load: numbers(text("loadavg").split(' ')),
        boot_time_s,
        memory: sizes(&text("meminfo")),
        filesystem: filesystem(data_dir),
        networks: networks.map(|(name, device)| (name, network(device))).collect(),
        device_names: disks.iter().map(|(name, disk)| ((disk.major, disk.minor), name.clone())).collect(),
        disks: physical.map(|(name, disk)| (name.clone(), (disk.read_bytes, disk.write_bytes))).collect(),
        pressure: super::pressure(runtime::cgroup::Pressure::of_host()),
        process: process(&text("self/stat"), &text("self/status"), boot_time_s),
    }
}

/// The first `N` words; 0 for one that is missing or is not a number.
fn numbers<'a, const N: usize>(mut words: impl Iterator<Item = &'a str>) -> [f64; N] {
    std::array::from_fn(|_| words.next().and_then(|word| word.parse().ok()).unwrap_or(0.0))
}

/// A line of proc_stat(5) for one CPU.
fn cpu(line: &str) -> Option<(u32, [f64; 8])> {
    let (number, times) = line.strip_prefix("cpu")?.split_once(' ')?;
    Some((number.parse().ok()?, numbers(times.split_whitespace()).map(|ticks| ticks / TICKS_PER_SECOND)))
}

/// The lines such as `MemTotal: 16 kB`, in bytes.
fn sizes(text: &str) -> BTreeMap<String, u64> {
    let size = |line: &str| {
        let (name, kib) = line.strip_suffix(" kB")?.split_once(':')?;
        Some((name.to_owned(), kib.trim().parse::<u64>().ok()?.saturating_mul(1024)))
    };
    text.lines().filter_map(size).collect()
}

/// A line of `/proc/diskstats`.
fn disk(line: &str) -> Option<(String, BlockStats)> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let number = |at: usize| words.get(at)?.parse::<u64>().ok();
    let disk = BlockStats {
        major: number(0)?.try_into().ok()?,
        minor: number(1)?.try_into().ok()?,
        reads: number(3)?,
        read_bytes: number(5)?.saturating_mul(SECTOR_BYTES),
        writes: number(7)?,
        write_bytes: number(9)?.saturating_mul(SECTOR_BYTES),
    };
    Some(((*words.get(2)?).to_owned(), disk))
}

/// Our links (`sw`, a tag of five characters and a dash) and Docker's. They come and go, and their traffic is counted on
/// the host's own devices too.
fn is_container_link(name: &str) -> bool {
    name.starts_with("veth") || (name.starts_with("sw") && name.as_bytes().get(7) == Some(&b'-'))
}

#[allow(clippy::useless_conversion, reason = "the types depend on the architecture")]
fn filesystem(path: &Path) -> Option<FilesystemSample> {
    let found = nix::sys::statvfs::statvfs(path).ok()?;
    let bytes = |blocks| u64::from(blocks).saturating_mul(found.fragment_size().into());
    Some(FilesystemSample {
        size_bytes: bytes(found.blocks()),
        free_bytes: bytes(found.blocks_free()),
        available_bytes: bytes(found.blocks_available()),
        files: found.files().into(),
        files_free: found.files_free().into(),
    })
}

/// From proc_pid_stat(5), whose third field follows the command's name, and proc_pid_status(5).
fn process(stat: &str, status: &str, boot_time_s: u64) -> ProcessSample {
    let fields: [f64; 20] = numbers(stat.rsplit_once(") ").map_or("", |(_, rest)| rest).split(' '));
    let seconds = |field: usize| fields[field - 3] / TICKS_PER_SECOND;
    ProcessSample {
        heap: heap(),
        cpu_seconds: seconds(14) + seconds(15),
        resident_bytes: sizes(status).get("VmRSS").copied().unwrap_or(0),
        start_time_s: boot_time_s as f64 + seconds(22),
    }
}

#[cfg(target_env = "gnu")]
fn heap() -> Option<HeapSample> {
    // SAFETY: it takes no pointer and may be called from any thread.
    let heap = unsafe { libc::mallinfo2() };
    // Large blocks have mappings of their own, outside the arenas.
    Some(HeapSample { allocated_bytes: (heap.uordblks + heap.hblkhd) as u64, free_bytes: heap.fordblks as u64 })
}

#[cfg(not(target_env = "gnu"))]
fn heap() -> Option<HeapSample> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cpu_time_falls_only_when_it_is_reset() {
        let times = CpuTimes::default();
        let reported = [500.0, 499.99, 501.0, 2.0].map(|seconds| {
            let mut cpus = BTreeMap::from([(0, [seconds; 8])]);
            times.keep_from_falling(&mut cpus);
            cpus[&0][4]
        });
        assert_eq!(reported, [500.0, 500.0, 501.0, 2.0]);
    }

    #[test]
    fn proc_files_are_read_in_seconds_and_bytes() {
        assert_eq!(cpu("cpu  1 2 3 4 5 6 7 8 9 10"), None);
        assert_eq!(cpu("cpu3 100 0 50 400 0 0 0 25 9 9"), Some((3, [1.0, 0.0, 0.5, 4.0, 0.0, 0.0, 0.0, 0.25])));
        assert_eq!(sizes("MemTotal:   16 kB\nHugePages_Free: 0\n"), [("MemTotal".to_owned(), 16 << 10)].into());
        let vda = BlockStats { major: 254, minor: 0, reads: 1, read_bytes: 1536, writes: 5, write_bytes: 3584 };
        assert_eq!(disk(" 254  0 vda 1 2 3 4 5 6 7 8 0 0 0"), Some(("vda".to_owned(), vda)));
        let own = process("7 (a) b) S 1 7 7 0 -1 0 0 0 0 0 150 50 9 9 20 0 4 0 300 1 1", "VmRSS:\t  2 kB\n", 1000);
        assert_eq!((own.cpu_seconds, own.resident_bytes, own.start_time_s), (2.0, 2048, 1003.0));
        assert!(is_container_link("sw1a2b3-00001") && !is_container_link("swp1") && !is_container_link("eth0"));
    }
}
