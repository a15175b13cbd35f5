//! What a container is made of, as the caller of this crate says it.
//!
//! Names and defaults are those of the Docker Engine API's `HostConfig` and `ContainerConfig`. Image defaults
//! (entrypoint, command, environment, user) are resolved by the caller. The whole value is kept beside the
//! container's log, so it may grow fields, each with a default, but never change the meaning of one.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::userns::{IdMap, IdRange};

/// A container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerSpec {
    /// Directory that becomes `/`; mounted and unmounted by the caller.
    pub rootfs: PathBuf,
    pub process: ProcessSpec,
    pub hostname: String,
    pub domainname: String,
    pub network: Network,
    pub namespaces_of_host: HostNamespaces,
    pub joined: JoinedNamespaces,
    /// `None` is the host's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub userns: Option<UserNamespace>,
    /// In the order in which they are mounted.
    pub mounts: Vec<Mount>,
    pub resources: Resources,
    /// Docker's `--cgroup-parent`; empty is the daemon's.
    pub cgroup_parent: String,
    /// Whether its own cgroups are mounted read-write. `None`: if it is privileged.
    pub writable_cgroups: Option<bool>,
    /// Names with or without `CAP_`, or `ALL`.
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    pub privileged: bool,
    pub seccomp: Seccomp,
    /// Unless it is empty, this profile in Docker's JSON format replaces the default, also for privileged processes.
    pub seccomp_profile: String,
    /// As [`crate::apparmor::choose`] returns it. Empty is none.
    pub apparmor_profile: String,
    pub no_new_privileges: bool,
    pub read_only_rootfs: bool,
    /// Run a reaper as process 1 that forwards signals (`docker run --init`).
    pub init: bool,
    /// Keep standard input open for attach.
    pub open_stdin: bool,
    pub sysctls: BTreeMap<String, String>,
    pub ulimits: Vec<Ulimit>,
    /// -1000..=1000.
    pub oom_score_adj: i32,
    /// Name or number of the signal that asks the program to end; empty is SIGTERM.
    pub stop_signal: String,
    /// Bytes of `/dev/shm`; 0 is Docker's 64 MiB.
    pub shm_size: u64,
    /// There is no `/dev/shm`.
    pub no_shm: bool,
    pub devices: Vec<Device>,
    /// What may be opened beyond `devices`, if a node turns up: `c 189:* rmw` (Docker's `--device-cgroup-rule`).
    pub device_rules: Vec<String>,
    /// In this order.
    pub hooks: Vec<RuntimeHook>,
    pub labels: BTreeMap<String, String>,
    /// The caller's own notes, kept with the container; nothing here reads them.
    pub annotations: BTreeMap<String, String>,
    /// `None` is Docker's list.
    pub masked_paths: Option<Vec<String>>,
    /// `None` is Docker's list.
    pub readonly_paths: Option<Vec<String>>,
    pub log: LogLimits,
    /// `None` is the built-in one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runtime: Option<OciRuntime>,
    /// Variables whose values the shim reads from these files for each process, so that they are not stored with the spec.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub secret_env: BTreeMap<String, PathBuf>,
}

impl Default for ContainerSpec {
    fn default() -> Self {
        Self {
            rootfs: PathBuf::new(),
            process: ProcessSpec::default(),
            hostname: String::new(),
            domainname: String::new(),
            network: Network::New,
            namespaces_of_host: HostNamespaces::default(),
            joined: JoinedNamespaces::default(),
            userns: None,
            mounts: Vec::new(),
            resources: Resources::default(),
            cgroup_parent: String::new(),
            writable_cgroups: None,
            cap_add: Vec::new(),
            cap_drop: Vec::new(),
            privileged: false,
            seccomp: Seccomp::Default,
            seccomp_profile: String::new(),
            apparmor_profile: String::new(),
            no_new_privileges: false,
            read_only_rootfs: false,
            init: false,
            open_stdin: false,
            sysctls: BTreeMap::new(),
            ulimits: Vec::new(),
            oom_score_adj: 0,
            stop_signal: String::new(),
            shm_size: 0,
            no_shm: false,
            devices: Vec::new(),
            device_rules: Vec::new(),
            hooks: Vec::new(),
            labels: BTreeMap::new(),
            annotations: BTreeMap::new(),
            masked_paths: None,
            readonly_paths: None,
            log: LogLimits::default(),
            runtime: None,
            secret_env: BTreeMap::new(),
        }
    }
}

impl ContainerSpec {
    /// Between its IDs and the host's.
    pub fn id_map(&self) -> IdMap {
        IdMap(self.userns.as_ref().map(|userns| userns.range))
    }

    /// Whether the mount is ID-mapped.
    pub(crate) fn is_mapped(&self, mount: &Mount) -> bool {
        self.userns.as_ref().is_some_and(|userns| userns.volumes.contains(&mount.target))
    }
}

/// A program with the command line of runc.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OciRuntime {
    pub path: PathBuf,
    /// They go before the subcommand.
    pub args: Vec<String>,
}

/// A container's own user namespace. Its `rootfs` must be mounted with this range, and a [`Network::Path`] must come from
/// [`crate::userns::network_namespace`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserNamespace {
    pub range: IdRange,
    /// The targets of the mounts to ID-map. The files of the others keep the host's owners.
    pub volumes: Vec<PathBuf>,
}

/// A process: the container's first one, or one that joins it.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ProcessSpec {
    /// Program and arguments; a program without a slash is looked up in the `PATH` of `env`.
    pub args: Vec<String>,
    /// `NAME=value`, in this order. `PATH` and `HOME` are added when missing. May hold secrets.
    pub env: Vec<String>,
    /// Empty is `/`. A missing directory is made for the first process, as Docker does.
    pub cwd: String,
    /// `name`, `name:group`, `uid` or `uid:gid`, looked up in the container's `/etc/passwd` and `/etc/group`.
    pub user: String,
    /// Names or numbers, beside those `/etc/group` gives the user.
    pub additional_groups: Vec<String>,
    pub tty: bool,
    /// Rows and columns of the terminal at its start; 0 leaves the kernel's.
    pub tty_rows: u16,
    pub tty_columns: u16,
    /// Only for exec: all capabilities, and neither the default system call filter nor the default AppArmor profile.
    pub privileged: bool,
    /// Only for exec: kill it, with its process group, when its [`crate::container::ExecHandle`] is dropped or the
    /// daemon goes. For checks, which nobody would ever end otherwise.
    pub ends_with_caller: bool,
}

impl fmt::Debug for ProcessSpec {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.env.iter().map(|entry| entry.split('=').next().unwrap_or("")).collect();
        out.debug_struct("ProcessSpec")
            .field("args", &self.args)
            .field("env_names", &names)
            .field("cwd", &self.cwd)
            .field("user", &self.user)
            .field("tty", &self.tty)
            .finish_non_exhaustive()
    }
}

/// The network namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Network {
    /// A namespace of its own, with nothing but a loopback device that is down.
    New,
    /// The host's.
    Host,
    /// A namespace that exists, such as `/run/netns/x`.
    Path(PathBuf),
}

/// Which namespaces are the host's, rather than of the container's own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostNamespaces {
    pub pid: bool,
    /// With it come the host's `/dev/shm` and `/dev/mqueue`.
    pub ipc: bool,
    pub uts: bool,
    /// `None` is Docker's default: the host's with cgroup v1, one of its own with v2.
    pub cgroup: Option<bool>,
}

/// Which namespaces are another container's. They last as long as the first process of their own container (pid) or any
/// process that is in them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct JoinedNamespaces {
    /// That of `network`: its settings are the other's.
    pub network: bool,
    /// Those of this process, as the host numbers it.
    pub pid: Option<i32>,
    /// With it comes the other's `/dev/shm`.
    pub ipc: Option<i32>,
}

/// Something mounted into the container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Absolute path inside the container; made when missing.
    pub target: PathBuf,
    pub kind: MountKind,
    pub read_only: bool,
}

/// Where a mount's content comes from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MountKind {
    /// A file or directory of the host, volumes included. It must exist.
    Bind { source: PathBuf, propagation: Propagation },
    /// A file or directory within a directory that containers write to, such as a volume's: nothing they put there leads
    /// out of it. It must exist.
    Within { directory: PathBuf, path: PathBuf },
    /// Memory. `size` in bytes (`None`: half of the machine's memory), `mode` as in chmod (`None`: that of the
    /// directory it covers, else 1777).
    Tmpfs { size: Option<u64>, mode: Option<u32>, options: Vec<String> },
}

impl MountKind {
    /// The path on the host, for people and comparisons.
    pub fn source(&self) -> Option<PathBuf> {
        match self {
            Self::Bind { source, .. } => Some(source.clone()),
            Self::Within { directory, path } => Some(directory.join(path)),
            Self::Tmpfs { .. } => None,
        }
    }
}

/// Whether mounts made later inside a bind mount show on the other side (mount_namespaces(7)).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Propagation {
    /// On neither side. The default.
    #[default]
    Rprivate,
    /// The host's show in the container.
    Rslave,
    /// Both ways. The source must be on a shared mount.
    Rshared,
}

impl Propagation {
    /// The word of mount(8).
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Rprivate => "rprivate",
            Self::Rslave => "rslave",
            Self::Rshared => "rshared",
        }
    }
}

/// Limits; zero and empty are "no limit".
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Resources {
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    /// Relative weight, 2..=262144; Docker's default is 1024.
    pub cpu_shares: u64,
    /// Bytes.
    pub memory: u64,
    /// Bytes of memory and swap together; 0 is twice `memory`, -1 is unlimited.
    pub memory_swap: i64,
    /// Bytes kept from reclaim while there is enough.
    pub memory_reservation: u64,
    /// 0 to 100; `None` is the host's. Only cgroup v1 has it.
    pub swappiness: Option<u32>,
    /// Processes and threads; 0 or negative is unlimited.
    pub pids_limit: i64,
    /// Processors to run on, `0-3,8`.
    pub cpuset_cpus: String,
    /// Memory nodes to use, in the same form.
    pub cpuset_mems: String,
    /// Microseconds of CPU time in each period, where `nano_cpus` is not given; -1 is unlimited, too.
    pub cpu_quota_us: i64,
    /// 0 is Docker's 100 ms.
    pub cpu_period_us: u64,
    /// Share of the disks beside other containers, 10..=1000. Nothing where the host's scheduler knows no shares.
    pub block_weight: u16,
    pub block_rates: Vec<BlockRate>,
}

/// How much may go from or to a block device.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockRate {
    pub major: u32,
    pub minor: u32,
    pub of: RateOf,
    pub per_second: u64,
}

/// What is counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RateOf {
    ReadBytes,
    WriteBytes,
    Reads,
    Writes,
}

/// The system call filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Seccomp {
    /// Docker's default profile.
    #[default]
    Default,
    /// None (`seccomp=unconfined`).
    Unconfined,
}

/// A resource limit of the process (getrlimit(2)); `name` without `RLIMIT_`, such as `nofile`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    pub name: String,
    /// -1 is unlimited.
    pub soft: i64,
    pub hard: i64,
}

/// A device of the host.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Device {
    pub host_path: PathBuf,
    pub container_path: PathBuf,
    /// Subset of `rwm`; empty is all.
    pub permissions: String,
    /// Of the node in the container; `None`: as on the host.
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
}

/// A program of the host that is run while a container is made (OCI runtime specification, "POSIX-platform Hooks").
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuntimeHook {
    pub stage: HookStage,
    pub path: PathBuf,
    /// With the program's own name.
    pub args: Vec<String>,
    pub env: Vec<String>,
    pub timeout_s: Option<i64>,
}

/// When.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum HookStage {
    Prestart,
    CreateRuntime,
    CreateContainer,
    StartContainer,
}

/// How much log is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LogLimits {
    /// Bytes of one file.
    pub max_size: u64,
    /// Files, the current one included; at least 1.
    pub max_files: u32,
    /// Nothing is kept, and there is no file.
    pub off: bool,
    /// Entries are numbered, so that a [`LogCursor`](crate::container::LogCursor) can read them.
    pub numbered: bool,
}

impl Default for LogLimits {
    /// 3 files of 10 MiB: what Docker's documentation recommends in place of its unbounded default.
    fn default() -> Self {
        Self { max_size: 10 << 20, max_files: 3, off: false, numbered: false }
    }
}
