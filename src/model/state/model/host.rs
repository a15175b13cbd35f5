//! What a container is given of its host, and when commands of its own run in it: what docker has for a container
//! (API `HostConfig`) or a compose file, and the API not for a service.

use serde::{Deserialize, Serialize};

/// Devices and namespaces of the host. [`Default`] is a container on its own, as docker makes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostAccess {
    pub devices: Vec<Device>,
    /// What may be opened beyond `devices`, if a node for it turns up in the container: `c 189:* rmw` (API
    /// `DeviceCgroupRules`).
    pub device_rules: Vec<String>,
    pub pid: Namespace,
    pub ipc: IpcMode,
    pub uts: Namespace,
    /// `None`: as docker has it, the host's with cgroup v1 and one of its own with v2.
    pub cgroup: Option<Namespace>,
    /// Nothing below `/proc` and `/sys` is hidden or read-only (`systempaths=unconfined`).
    pub unmasked: bool,
    #[serde(default, skip_serializing_if = "UsernsMode::is_host")]
    pub userns: UsernsMode,
    /// It is in the PID namespace of the task whose network it shares. Feature level 3.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shares_pid: bool,
    /// Likewise for IPC.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shares_ipc: bool,
    /// It may create cgroups below its own, as systemd does. Feature level 4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writable_cgroups: bool,
}

/// API `HostConfig.UsernsMode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum UsernsMode {
    /// The container's root is the host's.
    #[default]
    Host,
    /// A user namespace of its own, with host IDs that its node allocates.
    Auto,
}

impl UsernsMode {
    /// As the API and compose files spell them, the default first.
    pub const NAMES: [(&str, Self); 3] = [("", Self::Host), ("host", Self::Host), ("auto", Self::Auto)];

    pub fn is_host(&self) -> bool {
        *self == Self::Host
    }
}

/// The generic resource whose units are GPUs, where a number of them is asked for.
pub const GPU_RESOURCE: &str = "gpu";

/// What else a GPU may be asked for: all that its vendor describes is given anyway.
const GPU_PARTS: [&str; 7] = ["compat32", "compute", "display", "graphics", "ngx", "utility", "video"];

/// Whether a GPU can do this (API `DeviceRequest.Capabilities`).
pub fn is_gpu_capability(word: &str) -> bool {
    let word = word.strip_prefix("nvidia-").unwrap_or(word);
    matches!(word, "gpu" | "nvidia") || GPU_PARTS.contains(&word)
}

/// API `DeviceMapping`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Device {
    /// On the host: a device, or a directory, for all devices in it. Without a slash at its beginning it is one that its
    /// vendor describes there (Container Device Interface): `nvidia.com/gpu=0`, or `nvidia.com/gpu` for those units of
    /// the generic resource `gpu` that the task was given.
    pub path: String,
    /// In the container; empty: the same.
    pub target: String,
    /// Of `rwm`: read, write, make a node; empty: all.
    pub permissions: String,
}

impl Device {
    /// Whether it is one that its vendor describes.
    pub fn is_described(&self) -> bool {
        !self.path.starts_with('/')
    }
}

/// Whose namespace a container is in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Namespace {
    /// One of its own.
    #[default]
    Private,
    Host,
}

/// API `HostConfig.IpcMode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum IpcMode {
    #[default]
    Private,
    /// Others may join it.
    Shareable,
    /// Private, and without `/dev/shm`.
    None,
    Host,
}

/// The system call filter (API `Privileges.Seccomp`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Seccomp {
    /// Docker's.
    #[default]
    Default,
    Unconfined,
}

/// When a node asks the registry for an image (compose `pull_policy`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PullPolicy {
    /// When it does not have it, or the registry says that the tag has moved.
    #[default]
    Missing,
    /// For every task, even if it has one of that name.
    Always,
    Never,
}

/// A command that runs in the container beside its own (compose `post_start`, `pre_stop`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hook {
    pub command: Vec<String>,
    /// Empty: the container's.
    pub user: String,
    pub privileged: bool,
    /// Empty: the container's.
    pub dir: String,
    /// Beside the container's.
    pub env: Vec<String>,
}
