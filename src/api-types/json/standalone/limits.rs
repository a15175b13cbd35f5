//! What a container may use: API `Resources`.

use super::Read;
use crate::error::ApiError;
use crate::json::object::Object;
use swarm_model::model::*;

/// Least memory a container may be limited to, in bytes (as Docker).
const MEMORY_BYTES_MIN: i64 = 6 << 20;

fn limit(host: &mut Object, name: &str, old: i64) -> Read<i64> {
    Ok(host.opt_i64(name)?.filter(|value| *value != 0).unwrap_or(old))
}

/// What the kernel takes, in microseconds, and as Docker words it.
const CPU_PERIOD_US: std::ops::RangeInclusive<u64> = 1_000..=1_000_000;
const CPU_QUOTA_US_MIN: i64 = 1_000;
const BLOCK_WEIGHT: std::ops::RangeInclusive<u16> = 10..=1_000;

/// API `Resources`; what is absent or 0 is as in `old`.
pub fn read_limits(host: &mut Object, old: &ContainerLimits) -> Read<ContainerLimits> {
    let resources = read_resources(host, &old.resources)?;
    let kernel = read_kernel_limits(host, &old.kernel)?;
    for (asked, name) in [(kernel.cpu_period_us != 0, "Period"), (kernel.cpu_quota_us != 0, "Quota")] {
        if resources.limit_nano_cpus > 0 && asked {
            let words = format!("Conflicting options: Nano CPUs and CPU {name} cannot both be set.");
            return Err(ApiError::bad(words));
        }
    }
    Ok(ContainerLimits { resources, kernel })
}

fn read_kernel_limits(host: &mut Object, old: &KernelLimits) -> Read<KernelLimits> {
    let limits = KernelLimits {
        cpu_quota_us: limit(host, "CpuQuota", old.cpu_quota_us)?,
        cpu_period_us: Some(host.u64("CpuPeriod")?).filter(|period| *period != 0).unwrap_or(old.cpu_period_us),
        block_weight: match host.number("BlkioWeight", "10 to 1000")? {
            0 => old.block_weight,
            weight => weight,
        },
        block_rates: read_rates(host)?.unwrap_or_else(|| old.block_rates.clone()),
    };
    if limits.cpu_period_us != 0 && !CPU_PERIOD_US.contains(&limits.cpu_period_us) {
        let words = "CPU cfs period can not be less than 1ms (i.e. 1000) or larger than 1s (i.e. 1000000)";
        return Err(ApiError::bad(words));
    }
    if (1..CPU_QUOTA_US_MIN).contains(&limits.cpu_quota_us) {
        return Err(ApiError::bad("CPU cfs quota can not be less than 1ms (i.e. 1000)"));
    }
    if limits.block_weight != 0 && !BLOCK_WEIGHT.contains(&limits.block_weight) {
        return Err(ApiError::bad("Range of blkio weight is from 10 to 1000"));
    }
    Ok(limits)
}

/// `None` when there are none.
fn read_rates(host: &mut Object) -> Read<Option<Vec<BlockRate>>> {
    let mut rates = Vec::new();
    for (field, of) in RateOf::FIELDS {
        for mut rate in host.objects(field)? {
            let (place, path) = (rate.path("Path"), rate.string("Path")?);
            if !path.starts_with('/') {
                return Err(ApiError::bad(format!("{place}: must be a path such as /dev/sda, got \"{path}\"")));
            }
            rates.push(BlockRate { path, of, per_second: rate.u64("Rate")? });
            rate.finish()?;
        }
    }
    Ok(Some(rates).filter(|rates| !rates.is_empty()))
}

fn read_resources(host: &mut Object, old: &ResourceRequirements) -> Read<ResourceRequirements> {
    let or = |given: String, old: &String| if given.is_empty() { old.clone() } else { given };
    let memory_bytes = limit(host, "Memory", old.limit_memory_bytes)?;
    let resources = ResourceRequirements {
        limit_nano_cpus: limit(host, "NanoCpus", old.limit_nano_cpus)?,
        limit_memory_bytes: memory_bytes,
        limit_pids: limit(host, "PidsLimit", old.limit_pids)?,
        reservations: Resources {
            memory_bytes: limit(host, "MemoryReservation", old.reservations.memory_bytes)?,
            ..old.reservations.clone()
        },
        swap_bytes: match host.i64("MemorySwap")? {
            0 => old.swap_bytes,
            -1 => Some(-1),
            total if memory_bytes > 0 && total >= memory_bytes => Some(total - memory_bytes),
            _ => {
                let words = "Minimum memoryswap limit should be larger than memory limit, see usage";
                return Err(ApiError::bad(words));
            }
        },
        swappiness: match host.opt_i64("MemorySwappiness")? {
            None | Some(-1) => old.swappiness,
            Some(value) => match u32::try_from(value).ok().filter(|value| *value <= 100) {
                Some(value) => Some(value),
                None => {
                    let words = format!("Invalid value: {value}, valid memory swappiness range is 0-100");
                    return Err(ApiError::bad(words));
                }
            },
        },
        cpu_shares: Some(host.u64("CpuShares")?).filter(|shares| *shares != 0).unwrap_or(old.cpu_shares),
        cpuset_cpus: or(host.string("CpusetCpus")?, &old.cpuset_cpus),
        cpuset_mems: or(host.string("CpusetMems")?, &old.cpuset_mems),
    };
    let ResourceRequirements { limit_nano_cpus: cpus, limit_memory_bytes: memory, reservations, .. } = &resources;
    if *cpus < 0 || *memory < 0 || reservations.memory_bytes < 0 {
        return Err(ApiError::bad("memory and CPU limits cannot be negative"));
    }
    if (1..MEMORY_BYTES_MIN).contains(memory) {
        return Err(ApiError::bad("Minimum memory limit allowed is 6MB"));
    }
    if *memory > 0 && reservations.memory_bytes > *memory {
        let words = "Minimum memory limit can not be less than memory reservation limit, see usage";
        return Err(ApiError::bad(words));
    }
    Ok(resources)
}
