//! What a service's container asks of its host, and its hooks.

use super::{Refusal, invalid};
use crate::model::*;

/// What the kernel takes as `cpu.shares` (docs.kernel.org, sched-design-CFS).
const CPU_SHARES: std::ops::RangeInclusive<u64> = 2..=262_144;
const SWAPPINESS_MAX: u32 = 100;
/// Commands of one kind of hook: they run one after the other, and a task waits for all.
const HOOKS_MAX: usize = 100;

/// Devices and namespaces of the host. `at` is the place of both in the API.
pub fn host_access(at: &str, container: &ContainerSpec) -> Result<(), Refusal> {
    let access = &container.host;
    for (index, device) in access.devices.iter().enumerate() {
        let place = format!("{at}.Devices[{index}]");
        if device.is_described() {
            let is_alone = device.target.is_empty() && device.permissions.is_empty();
            if !(is_described_name(&device.path) && is_alone) {
                return invalid(format!(
                    "{place}: \"{}\" must be a device path such as /dev/fuse, or a CDI device name such as \
                     nvidia.com/gpu=0 with no other fields",
                    device.path
                ));
            }
            continue;
        }
        if !(device.target.is_empty() || device.target.starts_with('/')) {
            return invalid(format!("{place}: device paths must be absolute, such as /dev/fuse"));
        }
        if !is_access(&device.permissions) {
            return invalid(format!(
                "{place}.CgroupPermissions: \"{}\" must be a combination of r, w and m",
                device.permissions
            ));
        }
    }
    if let Some(rule) = access.device_rules.iter().find(|rule| !is_device_rule(rule)) {
        return invalid(format!(
            "{at}.DeviceCgroupRules: invalid device cgroup format \"{rule}\", write it as \"c 189:* rmw\""
        ));
    }
    if access.uts == Namespace::Host && !(container.hostname.is_empty() && container.domainname.is_empty()) {
        return invalid(format!("{at}.UTSMode: conflicting options: hostname and the UTS mode"));
    }
    super::userns::userns(at, container)
}

pub(super) fn host(container: &ContainerSpec) -> Result<(), Refusal> {
    host_access("Swarm.Host", container)?;
    for (kind, hooks) in [("PostStart", &container.post_start), ("PreStop", &container.pre_stop)] {
        if hooks.len() > HOOKS_MAX {
            return invalid(format!("Swarm.{kind}: {} commands given, at most {HOOKS_MAX} are allowed", hooks.len()));
        }
        if let Some(index) = hooks.iter().position(|hook| hook.command.iter().all(String::is_empty)) {
            return invalid(format!("Swarm.{kind}[{index}].Command: is required"));
        }
    }
    Ok(())
}

/// Swap, and which processors.
pub(super) fn resources(resources: &ResourceRequirements) -> Result<(), Refusal> {
    let place = "TaskTemplate.Resources";
    match resources.swap_bytes {
        Some(swap) if swap < -1 => {
            return invalid(format!("{place}.SwapBytes: must be at least 0, or -1 for no limit"));
        }
        Some(_) if resources.limit_memory_bytes == 0 => {
            return invalid(format!("{place}.SwapBytes: memory swap provided, but no memory-limit was set"));
        }
        Some(_) | None => {}
    }
    if resources.swappiness.is_some_and(|value| value > SWAPPINESS_MAX) {
        return invalid(format!("{place}.MemorySwappiness: must be 0 to {SWAPPINESS_MAX}"));
    }
    if resources.cpu_shares != 0 && !CPU_SHARES.contains(&resources.cpu_shares) {
        return invalid(format!("Swarm.Host.CpuShares: must be {} to {}", CPU_SHARES.start(), CPU_SHARES.end()));
    }
    for (name, set) in [("CpusetCpus", &resources.cpuset_cpus), ("CpusetMems", &resources.cpuset_mems)] {
        if !set.is_empty() && !set.split(',').all(is_range) {
            return invalid(format!("Swarm.Host.{name}: \"{set}\" is not a list such as 0-3,8"));
        }
    }
    Ok(())
}

/// `vendor.com/class`, and `=name` (CDI's SPEC.md, "Kind" and "CDI Devices").
fn is_described_name(name: &str) -> bool {
    let word = |text: &str, extra: &[u8]| super::name_pattern_holds(text, extra, 253);
    let (kind, device) = name.split_once('=').unwrap_or((name, "-"));
    let kind = kind.split_once('/').is_some_and(|(vendor, class)| word(vendor, b"-.") && word(class, b"-_."));
    kind && (device == "-" || word(device, b"-_.:"))
}

fn is_access(text: &str) -> bool {
    text.bytes().all(|b| b"rwm".contains(&b))
}

/// `c 189:* rmw` (docs.kernel.org, cgroup-v1/devices).
fn is_device_rule(text: &str) -> bool {
    let number = |text: &str| text == "*" || text.parse::<u32>().is_ok();
    let parts: Vec<&str> = text.split(' ').collect();
    let [kind, numbers, access] = parts[..] else { return false };
    let numbers = numbers.split_once(':').is_some_and(|(major, minor)| number(major) && number(minor));
    matches!(kind, "a" | "b" | "c") && numbers && !access.is_empty() && is_access(access)
}

/// `3` or `0-3`.
fn is_range(text: &str) -> bool {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    matches!((first.parse::<u32>(), last.parse::<u32>()), (Ok(first), Ok(last)) if first <= last)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(container: &ContainerSpec) -> String {
        host(container).expect_err("refused").to_string()
    }

    #[test]
    fn devices_and_rules_are_checked_with_their_place() {
        let device = |path: &str, permissions: &str| Device {
            path: path.into(),
            target: String::new(),
            permissions: permissions.into(),
        };
        let with = |devices, rules: &[&str]| {
            let device_rules = rules.iter().map(|rule| (*rule).to_owned()).collect();
            ContainerSpec { host: HostAccess { devices, device_rules, ..HostAccess::default() }, ..Default::default() }
        };
        host(&with(vec![device("/dev/fuse", "rw"), device("/dev/kvm", "")], &["c 189:* rmw", "a *:* r"])).unwrap();
        host(&with(vec![device("nvidia.com/gpu=GPU-1", ""), device("nvidia.com/gpu", "")], &[])).unwrap();
        for wrong in ["fuse", "", "a/b=", "a/b/c=d", "=x"] {
            assert!(said(&with(vec![device(wrong, "")], &[])).starts_with("Swarm.Host.Devices[0]: "), "{wrong}");
        }
        assert!(said(&with(vec![device("nvidia.com/gpu=0", "rw")], &[])).contains("with no other fields"));
        assert!(said(&with(vec![device("/dev/fuse", "rx")], &[])).contains("CgroupPermissions: \"rx\""));
        for wrong in ["c 1:x r", "d 1:1 r", "c 1:1", "c 1:1 ", "c 1 rw"] {
            assert!(said(&with(Vec::new(), &[wrong])).contains(wrong), "{wrong}");
        }
    }

    #[test]
    fn a_host_s_name_is_not_changed_by_its_container() {
        let access = HostAccess { uts: Namespace::Host, ..HostAccess::default() };
        let spec = ContainerSpec { hostname: "web".into(), host: access, ..Default::default() };
        assert!(said(&spec).contains("hostname and the UTS mode"));
    }

    #[test]
    fn swap_needs_a_memory_limit_and_processors_a_list() {
        let of = |change: fn(&mut ResourceRequirements)| {
            let mut wanted = ResourceRequirements { limit_memory_bytes: 64 << 20, ..Default::default() };
            change(&mut wanted);
            resources(&wanted).err().map(|refusal| refusal.to_string())
        };
        assert_eq!(of(|wanted| wanted.swap_bytes = Some(0)), None);
        assert_eq!(of(|wanted| wanted.cpuset_cpus = "0-3,8".into()), None);
        assert!(of(|wanted| (wanted.swap_bytes, wanted.limit_memory_bytes) = (Some(1), 0)).is_some());
        assert!(of(|wanted| wanted.swap_bytes = Some(-2)).is_some());
        assert!(of(|wanted| wanted.swappiness = Some(101)).is_some());
        assert!(of(|wanted| wanted.cpu_shares = 1).is_some());
        for wrong in ["3-1", "a", "1,", "-1"] {
            let wanted = ResourceRequirements { cpuset_cpus: wrong.into(), ..Default::default() };
            assert!(resources(&wanted).is_err(), "{wrong}");
        }
    }
}
