//! The load that nodes report to the autoscaler.

use crate::{ServiceId, TaskId};
use std::collections::BTreeSet;
use std::time::Duration;

/// What one task used on average in the time `over` before it was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskLoad {
    pub task: TaskId,
    pub over: Duration,
    /// Billionths of a core.
    pub nano_cpus: u64,
    /// Without page cache that can be given back at once.
    pub memory_bytes: u64,
}

/// Requests to the routes of a service and new connections to its published ports, on one node within `over`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceLoad {
    pub service: ServiceId,
    pub over: Duration,
    pub connections: u64,
    /// Requests and WebSockets that were open at the start or at the end of that time.
    pub active: u64,
}

/// What a node tells.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loads {
    pub tasks: Vec<TaskLoad>,
    pub services: Vec<ServiceLoad>,
    /// The [`Sampling::round`] that the node knew before it read its counters.
    pub round: u64,
    /// Services for which its proxy holds a request.
    pub wake: Vec<ServiceId>,
}

/// Of which services nodes are to tell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sampling {
    /// What their tasks use.
    pub services: BTreeSet<ServiceId>,
    /// And of these how many connections come in.
    pub counted: BTreeSet<ServiceId>,
    /// Those of `counted` that have routes: their requests count too.
    pub routed: BTreeSet<ServiceId>,
    /// When this changes, nodes report at once.
    pub round: u64,
}
