//! This host as a whole.

use super::{AccessLogQuery, Answer, Failure, LocalEvent, NodeCounters, NodeSample, RouteMinute};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::ServiceId;
use swarm_core::model::Channel;
use swarm_core::monitor::{CheckResult, DiskCheck, Observation, RouteCheck};
use swarm_core::notify::Message;

/// What `/info`, `/version` and the like tell of this host and daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostInfo {
    pub hostname: String,
    /// Stable id of this daemon, also without a swarm.
    pub daemon_id: String,
    /// Version of our binary.
    pub version: String,
    /// Revision it was built from; empty when unknown.
    pub revision: String,
    pub kernel_version: String,
    /// As `PRETTY_NAME` of /etc/os-release.
    pub operating_system: String,
    pub os_version: String,
    /// As `uname -m`.
    pub machine: String,
    /// As in OCI image indexes (`amd64`).
    pub architecture: String,
    pub cpus: i64,
    pub memory_bytes: i64,
    pub data_dir: String,
    /// `overlayfs` and the like.
    pub storage_driver: String,
    /// The other OCI runtimes, with their paths.
    pub runtimes: Vec<(String, String)>,
    /// `cgroupfs` or `systemd`.
    pub cgroup_driver: String,
    /// 1 or 2.
    pub cgroup_version: u8,
    /// Whether disks can be shared by weight.
    pub block_weights: bool,
    /// The kernel has no memory controller, so memory limits have no effect.
    pub lacks_memory_controller: bool,
    /// The host does not forward IPv4 packets.
    pub forwarding_is_off: bool,
    /// Security options as dockerd words them: `name=seccomp,profile=builtin`.
    pub security_options: Vec<String>,
    pub labels: BTreeMap<String, String>,
    /// Hosts, and subnets in CIDR notation.
    pub insecure_registries: Vec<String>,
    pub registry_mirrors: Vec<String>,
    /// The default for containers. Its options may contain credentials.
    pub log_driver: swarm_core::model::LogDriver,
    pub warnings: Vec<String>,
}

/// Bytes that images use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LayerUsage {
    /// All layers, each counted once.
    pub layers_bytes: i64,
    /// The part of them that belongs to images with containers.
    pub used_layers_bytes: i64,
}

/// The host and its daemon.
pub trait Host: Send + Sync + 'static {
    /// This host and daemon.
    fn info(&self) -> Answer<'_, HostInfo>;

    /// [`HostInfo::cgroup_version`] alone.
    fn cgroup_version(&self) -> Answer<'_, u8> {
        Box::pin(async { Ok(self.info().await?.cgroup_version) })
    }

    /// The space that images take.
    fn layer_usage(&self) -> Answer<'_, LayerUsage>;

    /// The bytes in each of these volumes that is on this host's disk. It visits all their files.
    fn volume_bytes(&self, names: BTreeSet<String>) -> Answer<'_, BTreeMap<String, i64>>;

    /// Reads the usage of this host and its running containers.
    fn sample(&self) -> Answer<'_, NodeSample>;

    /// Reads the counters of this node's data plane, within a few seconds.
    fn node_counters(&self) -> BoxFuture<'_, NodeCounters>;

    /// This host's part of what the leader polls. It first deletes the logs that it keeps for the services in `forget`.
    fn observe(&self, forget: Vec<ServiceId>) -> BoxFuture<'_, Observation> {
        drop(forget);
        Box::pin(std::future::ready(Observation::default()))
    }

    /// The last results of the test writes. It does no I/O.
    fn disk_checks(&self) -> Vec<DiskCheck> {
        Vec::new()
    }

    /// Requests a route's check through this node's proxy.
    fn check_route(&self, check: RouteCheck) -> Answer<'_, CheckResult> {
        drop(check);
        Box::pin(std::future::ready(Err(Failure::NotImplemented("checking routes"))))
    }

    /// Whether this node's proxy runs and has its ports.
    fn serves_routes(&self) -> bool {
        false
    }

    /// The requests that this node's proxy has finished in each minute from `since` on, by the minute's number.
    fn route_minutes(&self, since: i64) -> Answer<'_, BTreeMap<i64, Vec<RouteMinute>>>;

    /// The newest entries of this node's access log that match, newest first.
    fn access_log(&self, query: AccessLogQuery) -> Answer<'_, Vec<serde_json::Value>> {
        drop(query);
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    /// Checks the syntax of the channel's addresses and key.
    fn check_channel(&self, channel: &Channel) -> Result<(), Failure> {
        let _ = channel;
        Ok(())
    }

    /// Sends a notification from this host. The error names no address.
    fn notify(&self, message: Message) -> Answer<'_, ()> {
        drop(message);
        Box::pin(std::future::ready(Err(Failure::NotImplemented("sending notifications"))))
    }

    /// Events of images, volumes and containers from now on.
    fn events(&self) -> BoxStream<'static, LocalEvent>;
}
