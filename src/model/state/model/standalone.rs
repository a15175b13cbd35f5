//! A container of one node that belongs to no service (`docker run`).

use super::{ContainerSpec, InterfaceConfig, LogDriver, PortConfig, ResourceRequirements};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// When a container is started again (API `RestartPolicy.Name` of a container).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestartWhen {
    #[default]
    Never,
    /// It ended with another code than 0.
    OnFailure,
    Always,
    /// Always, but not with the daemon when a user had stopped it.
    UnlessStopped,
}

impl RestartWhen {
    /// The API's word.
    pub fn as_str(self) -> &'static str {
        match self {
            RestartWhen::Never => "no",
            RestartWhen::OnFailure => "on-failure",
            RestartWhen::Always => "always",
            RestartWhen::UnlessStopped => "unless-stopped",
        }
    }
}

/// API `RestartPolicy` of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerRestart {
    pub when: RestartWhen,
    /// Most restarts one after the other on failure; 0 is without end.
    pub retries_max: u32,
}

/// A network that a container is to be on: of its host, or of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkWish {
    /// Name or id.
    pub network: String,
    /// Further names of the container there.
    pub aliases: Vec<String>,
    /// Its address there; `None`: any.
    pub address: Option<IpAddr>,
    /// The same of IPv6.
    pub address6: Option<IpAddr>,
    pub interface: InterfaceConfig,
}

/// A port that leads to a container from one of several of the host, whichever is free at its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortRange {
    /// With the first.
    pub port: PortConfig,
    pub last: u16,
}

/// Devices by what they can do, or by the names their vendors give them (API `DeviceRequest`).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeviceRequest {
    /// Empty, `nvidia` or `cdi`.
    pub driver: String,
    /// -1 is all.
    pub count: i64,
    pub ids: Vec<String>,
    /// All of one of these lists.
    pub capabilities: Vec<Vec<String>>,
}

/// What a container may use, in the kernel's own terms: API `Resources` has it, and no service. Zero is as others have it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KernelLimits {
    /// Microseconds of CPU time in each period; -1 is without limit.
    pub cpu_quota_us: i64,
    pub cpu_period_us: u64,
    /// Share of the disks beside other containers, 10 to 1000.
    pub block_weight: u16,
    pub block_rates: Vec<BlockRate>,
}

/// How much may go from or to a disk (API `ThrottleDevice`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockRate {
    /// On the host, such as `/dev/sda`.
    pub path: String,
    pub of: RateOf,
    pub per_second: u64,
}

/// What a rate counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RateOf {
    ReadBytes,
    WriteBytes,
    Reads,
    Writes,
}

impl RateOf {
    /// Each with its field of API `Resources`.
    pub const FIELDS: [(&str, RateOf); 4] = [
        ("BlkioDeviceReadBps", RateOf::ReadBytes),
        ("BlkioDeviceWriteBps", RateOf::WriteBytes),
        ("BlkioDeviceReadIOps", RateOf::Reads),
        ("BlkioDeviceWriteIOps", RateOf::Writes),
    ];
}

/// All that limits a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerLimits {
    pub resources: ResourceRequirements,
    pub kernel: KernelLimits,
}

/// What a container is asked to be (API `ContainerConfig` and `HostConfig`). Kept in a file as JSON: a field that is
/// missing there has its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StandaloneSpec {
    pub container: ContainerSpec,
    pub resources: ResourceRequirements,
    pub log_driver: Option<LogDriver>,
    pub device_requests: Vec<DeviceRequest>,
    pub kernel_limits: KernelLimits,
    /// API `CgroupParent` as it was given: see [`crate::standalone::cgroup`].
    pub cgroup_parent: String,
    /// The security option `writable-cgroups`. `None`: writable if the container is privileged.
    pub writable_cgroups: Option<bool>,
    /// API `NetworkMode`: `default`, `bridge`, `host`, `none`, `container:ID`, or the network that it was made on.
    pub network_mode: String,
    /// Containers whose PID and IPC namespaces it is in, by id; empty: those that `container.host` says.
    pub pid_of: String,
    pub ipc_of: String,
    /// Containers whose volumes it has, too: `ID[:ro]`.
    pub volumes_from: Vec<String>,
    /// Legacy links on the network `bridge`: `ID:ALIAS`. See [`crate::standalone::links`].
    pub links: Vec<String>,
    /// In the order of its links: none on `host`, `none` and the network of another container, and when it was taken off all.
    pub networks: Vec<NetworkWish>,
    /// Ports of the host that lead to it; a `published_port` of 0 asks for a free one at each start.
    pub ports: Vec<PortConfig>,
    pub port_ranges: Vec<PortRange>,
    /// `80/tcp`, beside the image's.
    pub exposed: Vec<String>,
    /// Every exposed port is published at a free one.
    pub publish_all: bool,
    pub restart: ContainerRestart,
    /// It is removed when it ends, with its volumes that have no name.
    pub auto_remove: bool,
    /// Streams that who made it meant to attach to; only shown.
    pub attached: [bool; 3],
    /// Its input ends with the first client's.
    pub stdin_once: bool,
    /// Mounts in the form of `-v`, as they were given; only shown.
    pub binds: Vec<String>,
    /// Paths that a volume was asked for with `Volumes`, as they were given; only shown.
    pub declared: Vec<String>,
    /// Fields of the API's `HostConfig` as they were given, where what they became is written otherwise; only shown.
    pub as_given: BTreeMap<String, serde_json::Value>,
    /// Rows and columns of the terminal at its start; 0 leaves the kernel's.
    pub terminal: [u16; 2],
}

impl StandaloneSpec {
    /// The container whose network it shares.
    pub fn network_of(&self) -> Option<&str> {
        self.network_mode.strip_prefix("container:")
    }

    pub fn limits(&self) -> ContainerLimits {
        ContainerLimits { resources: self.resources.clone(), kernel: self.kernel_limits.clone() }
    }
}
