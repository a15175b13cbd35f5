//! Gathers facts about this host, without judging them. Blocking. Trials run in namespaces of their own and leave
//! nothing behind.

use crate::daemon::DAEMON_UNIT;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::statfs;
use runtime::cgroup::Hierarchy;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// What the runtime calls without a fallback.
const SYSTEM_CALLS: [(&str, libc::c_long); 5] = [
    ("mount_setattr", libc::SYS_mount_setattr),
    ("open_tree", libc::SYS_open_tree),
    ("move_mount", libc::SYS_move_mount),
    ("openat2", libc::SYS_openat2),
    ("seccomp", libc::SYS_seccomp),
];

/// The outcome of trying something that needs root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trial {
    Passed,
    Failed(String),
    /// With the reason.
    NotRun(String),
}

impl Trial {
    pub fn as_root(work: impl FnOnce() -> Self + Send) -> Self {
        if !is_root() {
            return Self::NotRun("it needs root".to_owned());
        }
        // A thread of its own, because it enters new namespaces.
        let ended = std::thread::scope(|scope| scope.spawn(work).join());
        ended.unwrap_or_else(|_| Self::NotRun("the check panicked".to_owned()))
    }

    pub fn of(result: Result<(), String>) -> Self {
        result.map_or_else(Self::Failed, |()| Self::Passed)
    }
}

fn is_root() -> bool {
    nix::unistd::geteuid().is_root()
}

fn read(path: impl AsRef<Path>) -> Option<String> {
    fs::read_to_string(path).ok().map(|text| text.trim().to_owned())
}

fn output(program: &str, args: &[&str]) -> Option<String> {
    let output = Command::new(program).args(args).stdin(Stdio::null()).output().ok()?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

pub struct Kernel {
    pub release: String,
    pub missing_calls: Vec<&'static str>,
    /// The C library's version, if it is glibc.
    pub glibc: Option<String>,
}

pub fn kernel() -> Kernel {
    let is_missing = |number| {
        let invalid: libc::c_long = -1;
        // SAFETY: every argument is an invalid descriptor, address, size or set of flags, so the call only fails.
        let result = unsafe { libc::syscall(number, invalid, invalid, invalid, invalid, invalid) };
        // For root, EPERM comes from a system call filter or missing capabilities.
        result < 0 && (Errno::last() == Errno::ENOSYS || (Errno::last() == Errno::EPERM && is_root()))
    };
    #[cfg(target_env = "gnu")]
    // SAFETY: glibc returns a static, terminated string.
    let glibc = Some(unsafe { std::ffi::CStr::from_ptr(libc::gnu_get_libc_version()) }.to_string_lossy().into_owned());
    #[cfg(not(target_env = "gnu"))]
    let glibc = None;
    Kernel {
        release: read("/proc/sys/kernel/osrelease").unwrap_or_default(),
        missing_calls: SYSTEM_CALLS.iter().filter(|(_, number)| is_missing(*number)).map(|(name, _)| *name).collect(),
        glibc,
    }
}

/// Creates the namespaces of a container and a veth pair in them, and opens the TUN driver.
pub fn namespaces() -> Trial {
    let veth = async {
        let (connection, handle, _) = rtnetlink::new_connection()?;
        tokio::spawn(connection);
        handle.link().add(rtnetlink::LinkVeth::new("a", "b").build()).execute().await.map_err(io::Error::other)
    };
    let work = || {
        let kinds = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWIPC | CloneFlags::CLONE_NEWUTS;
        unshare(kinds).map_err(|error| format!("cannot create namespaces: {}", error.desc()))?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let created = runtime.and_then(|runtime| runtime.block_on(veth));
        created.map_err(|error| format!("cannot create a veth pair: {error}"))?;
        let tun = fs::File::options().read(true).write(true).open("/dev/net/tun");
        tun.map(drop).map_err(|error| format!("cannot open /dev/net/tun: {error}"))
    };
    Trial::as_root(|| Trial::of(work()))
}

pub struct Cgroups {
    pub version: u8,
    pub controllers: Vec<String>,
    pub read_only: bool,
}

/// `None`: no hierarchy is mounted.
pub fn cgroups() -> Option<Cgroups> {
    let read_only = |path: &Path| nix::unistd::access(path, nix::unistd::AccessFlags::W_OK) == Err(Errno::EROFS);
    Some(match Hierarchy::detect().ok()? {
        Hierarchy::V1 { mounts, .. } => Cgroups {
            version: 1,
            read_only: mounts.iter().any(|mount| read_only(&mount.path)),
            controllers: mounts.into_iter().flat_map(|mount| mount.controllers).collect(),
        },
        Hierarchy::V2 { root } => {
            let listed = read(root.join("cgroup.controllers")).unwrap_or_default();
            let controllers = listed.split_whitespace().map(str::to_owned).collect();
            Cgroups { version: 2, controllers, read_only: read_only(&root) }
        }
    })
}

pub struct Nft {
    /// As `nft --version` prints it; `None`: it cannot be run.
    pub version: Option<String>,
    pub rules: Trial,
}

pub fn nft() -> Nft {
    Nft {
        version: output("nft", &["--version"]),
        rules: Trial::as_root(|| Trial::of(overlay::preflight::check_rules().map_err(|error| overlay::chain(&error)))),
    }
}

pub fn firewalls() -> Result<Vec<overlay::preflight::Firewall>, String> {
    if !is_root() {
        return Err("it needs root".to_owned());
    }
    overlay::preflight::firewalls().map_err(|error| overlay::chain(&error))
}

/// The data directory, or where it would be created.
pub fn existing(data_dir: &Path) -> PathBuf {
    let path = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    path.ancestors().find(|path| path.exists()).unwrap_or(&path).to_owned()
}

pub struct Storage {
    pub file_system: &'static str,
    pub overlay: Trial,
}

pub fn storage(data_dir: &Path) -> Storage {
    let dir = existing(data_dir);
    // The magic numbers of statfs(2).
    let file_system = match statfs::statfs(&dir).map(|found| found.filesystem_type().0 as u32) {
        Ok(0xef53) => "ext4",
        Ok(0x5846_5342) => "XFS",
        Ok(0x9123_683e) => "Btrfs",
        Ok(0x2fc1_2fc1) => "ZFS",
        Ok(0x0102_1994) => "tmpfs",
        Ok(0x6969) => "NFS",
        Ok(0x794c_7630) => "overlayfs",
        Ok(0x6573_5546) => "FUSE",
        Ok(_) | Err(_) => "another file system",
    };
    let overlay = Trial::as_root(|| {
        let private = unshare(CloneFlags::CLONE_NEWNS)
            .and_then(|()| mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>));
        match private {
            Ok(()) => Trial::of(in_scratch(&dir, mount_overlay)),
            Err(error) => Trial::NotRun(format!("cannot create a private mount namespace: {}", error.desc())),
        }
    });
    Storage { file_system, overlay }
}

/// Runs a trial in a temporary directory below `dir`.
pub fn in_scratch(dir: &Path, trial: impl FnOnce(&Path) -> Result<(), String>) -> Result<(), String> {
    let scratch = nix::unistd::mkdtemp(&dir.join(".swarm-doctor-XXXXXX"));
    let scratch = scratch.map_err(|error| format!("cannot write to {}: {}", dir.display(), error.desc()))?;
    let result = trial(&scratch);
    if let Err(error) = fs::remove_dir_all(&scratch) {
        tracing::warn!(path = %scratch.display(), %error, "failed to remove a temporary directory");
    }
    result
}

/// Mounts an overlay as for a container, and deletes a lower file in it. Changes the thread's working directory, which
/// it no longer shares after entering a mount namespace.
fn mount_overlay(dir: &Path) -> Result<(), String> {
    let prepare = || {
        std::env::set_current_dir(dir)?;
        ["lower", "upper", "work", "merged"].into_iter().try_for_each(fs::create_dir)?;
        fs::write("lower/file", "")
    };
    prepare().map_err(|error: io::Error| format!("cannot write to {}: {error}", dir.display()))?;
    let options = "lowerdir=lower,upperdir=upper,workdir=work,index=off,metacopy=off,redirect_dir=off";
    let attempt = |options: &str| mount(Some("overlay"), "merged", Some("overlay"), MsFlags::empty(), Some(options));
    // Without `volatile`, unmounting syncs the whole file system.
    let mounted = attempt(&format!("{options},volatile")).or_else(|_| attempt(options));
    mounted.map_err(|error| format!("cannot mount overlayfs: {}", error.desc()))?;
    let removed = fs::remove_file("merged/file");
    // The mount ends with the thread in any case.
    let _ = umount2("merged", MntFlags::MNT_DETACH);
    removed.map_err(|error| format!("cannot delete a file in overlayfs: {error}"))
}

pub struct Disk {
    pub free_bytes: u64,
    /// `None`: the file system has no fixed number.
    pub free_inodes: Option<u64>,
}

pub fn disk(data_dir: &Path) -> nix::Result<Disk> {
    let found = nix::sys::statvfs::statvfs(&existing(data_dir))?;
    Ok(Disk {
        free_bytes: found.blocks_available().saturating_mul(found.fragment_size()),
        free_inodes: (found.files() > 0).then(|| found.files_available()),
    })
}

/// Whether a time service disciplines the kernel's clock.
pub fn clock_is_synchronised() -> nix::Result<bool> {
    // SAFETY: timex is plain data, for which all zeroes are valid.
    let mut time: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: with no mode set, adjtimex only fills in the structure.
    Errno::result(unsafe { libc::adjtimex(&raw mut time) })?;
    // systemd's criterion. STA_UNSYNC also stays set where the service keeps the kernel from writing the RTC.
    Ok(time.maxerror < 16_000_000)
}

/// Entries in use and the limit; `None`: the module is not loaded.
pub fn conntrack() -> Option<(u64, u64)> {
    let number = |name: &str| read(format!("/proc/sys/net/netfilter/nf_conntrack_{name}"))?.parse().ok();
    number("count").zip(number("max"))
}

pub struct Security {
    pub apparmor_in_kernel: bool,
    /// Containers get the default profile.
    pub apparmor_usable: bool,
    pub selinux_enforcing: bool,
}

pub fn security() -> Security {
    Security {
        apparmor_in_kernel: runtime::apparmor::is_in_kernel(),
        apparmor_usable: runtime::apparmor::is_enabled(),
        selinux_enforcing: read("/sys/fs/selinux/enforce").is_some_and(|value| value == "1"),
    }
}

pub struct Boot {
    /// What `systemctl is-enabled` prints; `None`: systemd is not running.
    pub unit_state: Option<String>,
    /// The checks run in a daemon that the unit did not start.
    pub outside_unit: bool,
}

pub fn boot(in_daemon: bool) -> Boot {
    let systemd = Path::new("/run/systemd/system").exists();
    let own_cgroups = read("/proc/self/cgroup").unwrap_or_default();
    Boot {
        unit_state: systemd.then(|| output("systemctl", &["is-enabled", DAEMON_UNIT]).unwrap_or_default()),
        outside_unit: in_daemon && !own_cgroups.split(['/', '\n']).any(|part| part == DAEMON_UNIT),
    }
}
