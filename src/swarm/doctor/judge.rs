//! Judges the facts about this host. Pure. A failure means that containers cannot run, or soon will not.

use super::facts::{Boot, Cgroups, Disk, Kernel, Nft, Security, Storage, Trial};
use super::report::{Check, Topic};
use ipnet::IpNet;
use overlay::preflight::{Firewall, HostRoute};
use std::path::Path;

const MIB: u64 = 1 << 20;
/// Free space and inodes below which the disk check fails, and below which it warns.
const DISK_FAILS: (u64, u64) = (100 * MIB, 1000);
const DISK_WARNS: (u64, u64) = (2048 * MIB, 50_000);
/// The kernel's default with 1 GiB to 4 GiB of memory.
const CONNTRACK_MIN: u64 = 65_536;
const CONNTRACK_PERCENT_WARNS: u64 = 80;

pub fn kernel(kernel: &Kernel) -> Check {
    let (topic, release) = (Topic("kernel"), &kernel.release);
    if !kernel.missing_calls.is_empty() {
        return topic.failed(
            format!("Linux {release} lacks or denies the system calls {}", kernel.missing_calls.join(", ")),
            "use Linux 5.12 or later; inside a container, run it privileged",
        );
    }
    let glibc = kernel.glibc.as_ref().map(|version| format!(", glibc {version}")).unwrap_or_default();
    topic.ok(format!("Linux {release}{glibc}"))
}

pub fn namespaces(trial: &Trial) -> Check {
    let topic = Topic("namespaces");
    match trial {
        Trial::Passed => topic.ok("namespaces, veth and TUN are available"),
        Trial::NotRun(reason) => topic.skipped(reason),
        Trial::Failed(error) => topic.failed(
            error,
            "run \"modprobe -a veth tun\" (Ubuntu may need linux-modules-extra; after a kernel upgrade, reboot); \
             inside a container, run it privileged",
        ),
    }
}

pub fn cgroups(cgroups: Option<&Cgroups>) -> Vec<Check> {
    let topic = Topic("cgroups");
    let Some(Cgroups { version, controllers, read_only }) = cgroups else {
        return vec![topic.failed("no cgroup file system is mounted", "run \"mount -t cgroup2 none /sys/fs/cgroup\"")];
    };
    if *read_only {
        let remedy = "mount it read-write; inside a container, run it privileged";
        return vec![topic.failed("/sys/fs/cgroup is read-only", remedy)];
    }
    let needed = [
        ("memory", "memory limits"),
        ("cpu", "CPU limits"),
        ("pids", "process limits"),
        ("devices", "device restrictions"),
        ("freezer", "pausing and committing containers"),
    ];
    // In v2 the last two are not controllers.
    let needed = needed.into_iter().take(if *version == 2 { 3 } else { 5 });
    let missing = needed.filter(|(name, _)| !controllers.iter().any(|have| have == name)).map(|(name, feature)| {
        let remedy = match name {
            "memory" => "add cgroup_enable=memory to the kernel command line and reboot (Raspberry Pi: \
                         /boot/firmware/cmdline.txt)"
                .to_owned(),
            _ => format!("enable it in the kernel, and remove cgroup_disable={name} from the kernel command line"),
        };
        topic.warning(format!("the {name} controller is missing, so {feature} will not work"), remedy)
    });
    or_ok(missing.collect(), topic.ok(format!("cgroup v{version}")))
}

pub fn or_ok(problems: Vec<Check>, ok: Check) -> Vec<Check> {
    if problems.is_empty() { vec![ok] } else { problems }
}

pub fn nft(nft: &Nft) -> Check {
    let topic = Topic("nftables");
    match (&nft.version, &nft.rules) {
        // Without root, /usr/sbin is often not in PATH.
        (_, Trial::NotRun(reason)) => topic.skipped(reason),
        (None, _) => topic.failed("the command nft was not found", "install the package nftables"),
        (Some(version), Trial::Passed) => topic.ok(format!("{version} accepts the rules")),
        (Some(version), Trial::Failed(error)) => topic.failed(
            format!("{version} rejects the rules: {error}"),
            "install nftables 1.0.6 or later, and a kernel with nf_tables, NAT and conntrack",
        ),
    }
}

pub fn storage(data_dir: &Path, storage: &Storage) -> Check {
    let topic = Topic("storage");
    let location = format!("{} is on {}", data_dir.display(), storage.file_system);
    let relocate = "put the data directory on ext4, XFS or Btrfs (\"data-root\" in /etc/swarm/daemon.json)";
    match &storage.overlay {
        Trial::Failed(error) => topic.failed(
            format!("{location}: {error}"),
            format!("{relocate}; it must be writable, and \"modprobe overlay\" must succeed"),
        ),
        _ if storage.file_system == "tmpfs" => {
            topic.warning(format!("{location}: a reboot erases this node's identity and volumes"), relocate)
        }
        Trial::NotRun(reason) => topic.skipped(reason),
        Trial::Passed => topic.ok(format!("{location}, and overlayfs works there")),
    }
}

pub fn disk(data_dir: &Path, disk: &nix::Result<Disk>) -> Check {
    let topic = Topic("disk");
    let disk = match disk {
        Ok(disk) => disk,
        Err(error) => return topic.skipped(error),
    };
    let inodes = disk.free_inodes.map(|inodes| format!(" and {inodes} inodes")).unwrap_or_default();
    let message = format!("{} MiB{inodes} free for {}", disk.free_bytes / MIB, data_dir.display());
    let below = |(bytes, inodes)| disk.free_bytes < bytes || disk.free_inodes.is_some_and(|free| free < inodes);
    let remedy = "enlarge the file system, or see \"swarm system df\"; \"swarm system prune\" deletes stopped containers \
                  with their files, and untagged images";
    match (below(DISK_FAILS), below(DISK_WARNS)) {
        (true, _) => topic.failed(message, remedy),
        (false, true) => topic.warning(message, remedy),
        (false, false) => topic.ok(message),
    }
}

pub fn clock(synchronised: nix::Result<bool>) -> Check {
    let topic = Topic("clock");
    match synchronised {
        Ok(true) => topic.ok("synchronised"),
        Ok(false) => topic.warning(
            "not synchronised; nodes reject each other's certificates once clocks differ by an hour",
            "run \"timedatectl set-ntp true\", or install chrony",
        ),
        Err(error) => topic.skipped(error),
    }
}

pub fn conntrack(table: Option<(u64, u64)>) -> Check {
    let topic = Topic("conntrack");
    let Some((used, max)) = table else { return topic.skipped("nf_conntrack is not loaded yet") };
    let message = format!("{used} of {max} entries in use in the host's namespace");
    let raised = max.saturating_mul(2).max(4 * CONNTRACK_MIN);
    let remedy = format!("set net.netfilter.nf_conntrack_max={raised} with sysctl and in /etc/sysctl.d");
    match max {
        0 => topic.ok(format!("{used} entries in use, without a limit")),
        _ if used >= max => topic.failed(format!("{message}: new connections are dropped"), remedy),
        _ if max < CONNTRACK_MIN || used * 100 >= max * CONNTRACK_PERCENT_WARNS => {
            topic.warning(format!("{message}; a full table drops new connections"), remedy)
        }
        _ => topic.ok(message),
    }
}

/// `ports_tested`: the port check shows whether a firewall blocks the cluster's ports.
pub fn firewalls(found: &Result<Vec<Firewall>, String>, ports_tested: bool) -> Vec<Check> {
    let topic = Topic("firewall");
    let found = match found {
        Ok(found) => found,
        Err(error) => return vec![topic.skipped(error)],
    };
    let closed = |firewall: &Firewall, commands: &str| {
        let message = format!("{firewall} is active, and blocks other nodes unless the cluster's UDP ports are open");
        topic.warning(message, format!("with the default ports: {commands}"))
    };
    let checks = found.iter().map(|firewall| match firewall {
        Firewall::ReadOnly { table } => topic.warning(
            format!("the nftables table {table} belongs to another process and may drop containers' packets"),
            "accept forwarded packets from and to the interfaces \"sw*\" in that firewall",
        ),
        Firewall::Firewalld if !ports_tested => {
            closed(firewall, "firewall-cmd --permanent --add-port={2377,7946,4789}/udp && firewall-cmd --reload")
        }
        Firewall::Ufw if !ports_tested => closed(firewall, "ufw allow 2377,7946,4789/udp"),
        Firewall::Firewalld | Firewall::Ufw | Firewall::Docker => topic.ok(format!("{firewall} is active")),
    });
    or_ok(checks.collect(), topic.ok("no firewall manager found"))
}

pub fn fault(reason: &str) -> Check {
    Topic("firewall").failed(
        format!("published ports and egress do not work: {reason}"),
        "remove that cause, which the daemon's log describes; the daemon then restores its rules by itself",
    )
}

/// For a node that has HTTP routes. Their ports are the host's own, so input rules apply to them.
pub fn routes(fault: Option<&str>, firewalls: &[Firewall]) -> Check {
    let topic = Topic("routes");
    if let Some(fault) = fault {
        return topic.warning(fault, "remove that cause; the daemon then serves the routes by itself");
    }
    let closed = firewalls.iter().find_map(|firewall| {
        let command = match firewall {
            Firewall::Firewalld => "firewall-cmd --permanent --add-port={80,443}/tcp && firewall-cmd --reload",
            Firewall::Ufw => "ufw allow 80,443/tcp",
            Firewall::Docker | Firewall::ReadOnly { .. } => return None,
        };
        let message = format!("{firewall} is active, and blocks HTTP routes unless TCP ports 80 and 443 are open");
        Some(topic.warning(message, format!("if they are not: {command}")))
    });
    closed.unwrap_or_else(|| topic.ok("the HTTP proxy is running"))
}

/// Address ranges that containers use or will use.
#[derive(Debug, Default)]
pub struct Ranges {
    pub pools: Vec<IpNet>,
    /// With the network's name.
    pub networks: Vec<(String, IpNet)>,
}

pub fn subnets(ranges: &Ranges, routes: &Result<Vec<HostRoute>, String>) -> Vec<Check> {
    let topic = Topic("subnets");
    let routes = match routes {
        Ok(routes) => routes,
        Err(error) => return vec![topic.skipped(error)],
    };
    let clash = |range: &IpNet| {
        let overlaps = |route: IpNet| range.contains(&route) || route.contains(range);
        let route = routes.iter().find(|route| overlaps(route.subnet.into()))?;
        Some(format!("overlaps this host's route to {} on {}", route.subnet, route.interface))
    };
    let networks = ranges.networks.iter().filter_map(|(name, subnet)| {
        let message =
            format!("network {name} ({subnet}) {}, which hides those hosts from its containers", clash(subnet)?);
        Some(topic.warning(message, "recreate the network with another --subnet"))
    });
    let pools = ranges.pools.iter().filter_map(|pool| {
        Some(topic.warning(
            format!("the address pool {pool} {}, so a new network may hide those hosts from containers", clash(pool)?),
            "create networks with --subnet, or the cluster with another --default-addr-pool (it cannot be changed later)",
        ))
    });
    or_ok(networks.chain(pools).collect(), topic.ok("no overlap with this host's routes"))
}

pub fn security(security: &Security) -> Check {
    let topic = Topic("security");
    match (security.apparmor_usable, security.selinux_enforcing) {
        (_, true) => topic.warning(
            "SELinux is enforcing, but containers get no labels of their own and swarm is untested with it",
            "if a container is denied access, look for the cause with \"ausearch -m avc\"",
        ),
        (true, false) => topic.ok("AppArmor is enabled"),
        (false, false) if security.apparmor_in_kernel => topic.warning(
            "the kernel has AppArmor, but no profile can be loaded, so the host's profiles attach inside containers",
            "install the package apparmor, and mount securityfs on /sys/kernel/security",
        ),
        (false, false) => topic.ok("neither AppArmor nor SELinux confines containers"),
    }
}

pub fn boot(boot: &Boot) -> Check {
    let topic = Topic("reboot");
    match boot.unit_state.as_deref() {
        None => topic.warning(
            "systemd is not running, so the daemon may not start after a reboot",
            "have your init system run \"swarm daemon\"",
        ),
        Some("" | "not-found") => topic.warning(
            "swarm.service is not installed, so the daemon will not start after a reboot",
            "install the package, or the tarball with install.sh",
        ),
        Some(_) if boot.outside_unit => topic.warning(
            "this daemon was not started by swarm.service, so nothing restarts it",
            "stop the daemon (containers keep running), then run \"systemctl enable --now swarm\"",
        ),
        Some("enabled") => topic.ok("swarm.service is enabled"),
        Some(state) => topic.warning(
            format!("swarm.service is {state}, so the daemon will not start after a reboot"),
            "run \"systemctl enable swarm\"",
        ),
    }
}
