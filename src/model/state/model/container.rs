//! What runs in a task: the container part of a service's specification (API `TaskSpec.ContainerSpec`).

use super::{Hook, HostAccess, Labels, Probe, PullPolicy, Seccomp};
use crate::{ConfigId, SecretId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Time between the stop signal and SIGKILL when nothing is said (API default 10 s).
pub const STOP_GRACE_DEFAULT: Duration = Duration::from_secs(10);
/// Beyond its grace period a task gets this long to stop: a node that cannot kill a process for a minute is broken, not
/// slow.
const STOP_SLACK: Duration = Duration::from_secs(60);

/// What stands for the address of the node, as a container on it reaches it.
pub const HOST_GATEWAY: &str = "host-gateway";

/// Where programs look for the socket of a host's Docker.
pub fn is_docker_socket(path: &str) -> bool {
    matches!(clean_path(path).as_str(), "/var/run/docker.sock" | "/run/docker.sock")
}

/// Whether a mount source names the API socket that shows only its own node's containers. The name is the same on every
/// node, wherever the daemon's run directory is, so that a stack file can use it.
pub fn is_node_socket(path: &str) -> bool {
    matches!(clean_path(path).as_str(), "/run/swarm/node.sock" | "/var/run/swarm/node.sock")
}

/// The shortest absolute path that names the same place without looking at the disk: `.`, `..` and needless slashes
/// resolved. What two paths are compared by.
pub fn clean_path(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// How a path comes into a container (API `Mount`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MountSource {
    /// A path of the host.
    Bind { path: String, propagation: String, create: bool },
    /// A named volume of the node, or an anonymous one when the name is empty.
    Volume {
        name: String,
        driver: String,
        driver_options: BTreeMap<String, String>,
        labels: Labels,
        no_copy: bool,
        subpath: String,
    },
    /// Memory. Sizes in bytes, 0 is unlimited; mode as in chmod.
    Tmpfs { size_bytes: u64, mode: u32, options: Vec<String> },
}

impl MountSource {
    /// As the spec has it, so it may be a template. `None` for an anonymous volume too.
    pub fn volume_name(&self) -> Option<&str> {
        match self {
            Self::Volume { name, .. } if !name.is_empty() => Some(name),
            Self::Volume { .. } | Self::Bind { .. } | Self::Tmpfs { .. } => None,
        }
    }

    pub fn has_driver_options(&self) -> bool {
        matches!(self, Self::Volume { driver_options, .. } if !driver_options.is_empty())
    }

    /// A named volume with the default driver and no options.
    pub fn volume(name: &str) -> Self {
        Self::Volume {
            name: name.to_owned(),
            driver: String::new(),
            driver_options: BTreeMap::new(),
            labels: Labels::new(),
            no_copy: false,
            subpath: String::new(),
        }
    }
}

/// API `Mount`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// Absolute path in the container.
    pub target: String,
    pub source: MountSource,
    pub read_only: bool,
}

/// API `HealthConfig`. `test` empty: as in the image; `["NONE"]`: off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthConfig {
    pub test: Vec<String>,
    pub interval: Option<Duration>,
    pub timeout: Option<Duration>,
    pub retries: Option<u32>,
    pub start_period: Option<Duration>,
    pub start_interval: Option<Duration>,
}

/// Where a secret or config appears in the container (API `SecretReference.File`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileTarget {
    /// Relative names are below `/run/secrets` for secrets and `/` for configs.
    pub name: String,
    pub uid: String,
    pub gid: String,
    pub mode: u32,
}

/// API `SecretReference`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretReference {
    pub id: SecretId,
    pub name: String,
    pub file: FileTarget,
    /// Which content. 0 in what a user asks: the newest; in a stored spec it is filled in.
    pub version: u64,
}

/// API `ConfigReference`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigReference {
    pub id: ConfigId,
    pub name: String,
    pub file: FileTarget,
    /// Which content. 0 in what a user asks: the newest; in a stored spec it is filled in.
    pub version: u64,
}

/// API `Ulimit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    pub name: String,
    pub soft: i64,
    pub hard: i64,
}

/// API `DNSConfig`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DnsConfig {
    pub nameservers: Vec<IpAddr>,
    pub search: Vec<String>,
    pub options: Vec<String>,
}

/// The name that turns AppArmor off for a container.
pub const APPARMOR_UNCONFINED: &str = "unconfined";

/// API `TaskSpec.ContainerSpec`. As there, `command` replaces the image's entrypoint and `args` its command.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerSpec {
    pub image: String,
    pub labels: Labels,
    pub command: Vec<String>,
    pub args: Vec<String>,
    pub hostname: String,
    /// Beyond the API.
    pub domainname: String,
    /// `KEY=value`; `KEY` alone removes the image's.
    pub env: Vec<String>,
    pub dir: String,
    pub user: String,
    pub groups: Vec<String>,
    pub tty: bool,
    pub open_stdin: bool,
    pub read_only: bool,
    pub mounts: Vec<Mount>,
    /// Name or number; empty: the image's, else SIGTERM.
    pub stop_signal: String,
    pub stop_grace_period: Option<Duration>,
    pub health_check: Option<HealthConfig>,
    /// Lines of /etc/hosts in the API's form: `IP host [alias...]`. In place of an address, [`HOST_GATEWAY`].
    pub hosts: Vec<String>,
    pub dns: DnsConfig,
    pub secrets: Vec<SecretReference>,
    pub configs: Vec<ConfigReference>,
    /// A reaper as process 1.
    pub init: Option<bool>,
    pub sysctls: BTreeMap<String, String>,
    pub cap_add: Vec<String>,
    pub cap_drop: Vec<String>,
    pub ulimits: Vec<Ulimit>,
    pub oom_score_adj: i32,
    /// API `Privileges.NoNewPrivileges`.
    pub no_new_privileges: bool,
    pub seccomp: Seccomp,
    /// A profile in Docker's JSON format ([`crate::seccomp`]) that replaces the default one, unless it is empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub seccomp_profile: String,
    /// The name of a profile that is loaded on the host, or [`APPARMOR_UNCONFINED`]. Empty: the default profile.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub apparmor_profile: String,
    /// Beyond the API: all devices and capabilities, no filters.
    pub privileged: bool,
    /// Beyond the API: bytes of /dev/shm, 0 is the default of 64 MiB.
    pub shm_size_bytes: u64,
    /// Beyond the API.
    pub host: HostAccess,
    /// Beyond the API: one after the other, once the program runs. One that fails ends the task.
    pub post_start: Vec<Hook>,
    /// Beyond the API: one after the other, before the stop signal. Their time is of the grace period.
    pub pre_stop: Vec<Hook>,
    /// Beyond the API.
    pub pull_policy: PullPolicy,
    /// Beyond the API: whether the task takes traffic.
    pub readiness: Option<Probe>,
    /// Extension: each names the tasks that pass its probe. Sorted by name. Feature level 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<super::EndpointProbe>,
    /// Beyond the API: whether the task is to be replaced.
    pub liveness: Option<Probe>,
    /// Extension: files of the project. Feature level 3.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub files: Vec<super::FilesMount>,
    /// Extension: data stays as under Compose. Each slot keeps the volumes that the image declares, and a single replica
    /// that writes to a host directory is bound to its node. Feature level 3. From level 4, a slot also keeps its hostname.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keep_data: bool,
    /// Extension: the name of an OCI runtime of the node; empty is the built-in one. Feature level 3.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub runtime: String,
    /// Extension: run in order before each start. Feature level 3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pre_start: Vec<super::InitContainer>,
    /// Extension: variables that get the content of one of `secrets`, each with the name of that secret's file. Feature level 4.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secret_env: BTreeMap<String, String>,
    /// Credentials for the registry, base64 of the API's `AuthConfig`; never shown.
    pub pull_auth: Option<crate::Sensitive<String>>,
}

impl ContainerSpec {
    /// Whether it may change the interfaces, routes and firewall of its network namespace.
    pub fn may_change_network(&self) -> bool {
        let is_enough =
            |added: &String| ["NET_ADMIN", "ALL"].iter().any(|name| added.to_ascii_uppercase().ends_with(name));
        self.privileged || self.cap_add.iter().any(is_enough)
    }

    /// The grace period with its default.
    pub fn stop_grace(&self) -> Duration {
        self.stop_grace_period.unwrap_or(STOP_GRACE_DEFAULT)
    }

    /// How long to reckon with a task that was told to stop.
    pub fn stop_patience(&self) -> Duration {
        self.stop_grace() + STOP_SLACK
    }
}
