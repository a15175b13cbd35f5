//! The bodies of the routes for standby volumes.

use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};

/// Volumes that are copied and promoted as one: an entry of `GET /standbys`, and the response to a promotion.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StandbyGroup {
    pub volumes: Vec<String>,
    /// The node that has the volumes.
    pub node: String,
    pub copy: Option<StandbyCopy>,
    /// Those of the volumes whose standby has every commit of their database.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lossless: Vec<String>,
    /// Those that ask for that, and do not have it now.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_in_sync: Vec<String>,
    pub is_automatic: bool,
    /// A switch-over, a promotion or the cutover of a move or a restore is under way.
    pub is_moving: bool,
    /// A task on that node may still be writing to them.
    pub may_have_writers: bool,
    /// A promotion waits for their leases until this long after the loss of the node. Zero if it need not wait.
    #[serde(default)]
    pub lease_wait_ms: u64,
    /// Why the tasks would not start on the standby's node, or empty.
    pub misfit: String,
    /// Why the last round failed, or empty.
    pub error: String,
    /// What `swarm status` reports about it, or empty.
    pub problem: String,
    /// Only in the response to a promotion: about completed services whose changes the copy may lack.
    #[serde(flatten)]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StandbyCopy {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node: String,
    /// In Unix milliseconds. The copy has every write that was acknowledged before it.
    pub time: i64,
    pub age_ms: u64,
    pub frozen_ms: u64,
    pub sent_bytes: u64,
    pub size_bytes: u64,
}
