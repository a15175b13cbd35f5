//! What a node reports when the leader polls it. It travels as JSON, so new fields need defaults.

use crate::{NodeId, ServiceId, TaskId, WallTime};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

/// Readings and counters, without any judgement. A counter starts again at 0 with the process that keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Observation {
    /// The requests that this node's proxy has finished. `None` if it did not respond.
    pub routes: Option<BTreeMap<ServiceId, Traffic>>,
    /// The same for each route of a service.
    pub by_route: BTreeMap<ServiceId, BTreeMap<String, Traffic>>,
    /// The tasks to which its proxy sends only trial requests, because they fail while their siblings succeed.
    pub ejected: Vec<TaskId>,
    /// Of the services whose canaries are being analysed.
    pub canaries: BTreeMap<ServiceId, crate::canary::Sample>,
    /// Processes that the kernel has killed in containers that still run.
    pub oom_kills: BTreeMap<TaskId, u64>,
    pub log_lines_lost: u64,
    /// Log drivers whose last delivery failed.
    pub failing_log_drivers: Vec<String>,
    /// Other nodes that gossip takes for alive.
    pub gossip_alive: usize,
    /// Peers of the overlay that do not respond to probes.
    pub silent_peers: Vec<NodeId>,
    /// The node's network thread did not respond, so what this says of peers and name servers means nothing.
    pub is_network_unknown: bool,
    pub name_servers: crate::fabric::NameServers,
    pub has_lost_default_route: bool,
    /// The HTTP ports of the few nodes that this one tries. One that has never been open to it is left out, because a
    /// firewall may be meant to keep the nodes from it.
    pub entries: BTreeMap<NodeId, Entry>,
    /// Those of the host's interfaces.
    pub addresses: BTreeSet<IpAddr>,
    pub lacks_memory_controller: bool,
    pub faults: Vec<Fault>,
    /// The IDs of the containers whose shim does not respond.
    pub silent_shims: BTreeSet<String>,
    /// A task is left out if its sockets could not be listed.
    pub listeners: BTreeMap<TaskId, super::Listeners>,
    pub disks: Vec<super::DiskCheck>,
    /// By volume, of the moves and restores to this node.
    pub received_bytes: BTreeMap<String, u64>,
    /// When its certificate becomes valid, and when it expires.
    pub certificate: Option<(WallTime, WallTime)>,
    /// The services for which it keeps logs of removed tasks.
    pub kept_logs: Vec<ServiceId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    pub requests: u64,
    /// With a status of 5xx, or cut short.
    pub errors: u64,
    /// The client waited for a response and gave up.
    pub unanswered: u64,
    /// By the client's fault, so they are neither failures nor successes.
    pub rejected: u64,
}

/// Whether a node's HTTP port accepts connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    Open,
    /// It was open at this address earlier.
    Closed(SocketAddr),
}

/// A lasting failure of a part of the daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    pub code: String,
    pub message: String,
    pub remedy: String,
}
