//! The bodies of the routes for standby volumes.

use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};
use swarm_core::WallTime;
use swarm_core::standby::{Group, promotion, status};
use swarm_core::store::View;

/// Volumes that are copied and promoted as one: an entry of `GET /standbys`, and the response to a promotion.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StandbyGroup {
    pub volumes: Vec<String>,
    /// The node that has the volumes.
    pub node: String,
    pub copy: Option<StandbyCopy>,
    pub is_automatic: bool,
    /// A move, a restore or a promotion is under way, and no round runs meanwhile.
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

impl StandbyGroup {
    pub fn of(view: &View, group: &Group, now: WallTime) -> Self {
        let copy = group.copy(view).map(|copy| StandbyCopy {
            node_id: copy.node.to_string(),
            node: view.node_name(copy.node),
            time: copy.time.0,
            age_ms: now.since(copy.time).as_millis() as u64,
            frozen_ms: copy.cost.frozen.as_millis() as u64,
            sent_bytes: copy.cost.sent_bytes,
            size_bytes: copy.cost.size_bytes,
        });
        let failed = group.records(view).filter_map(|record| record.standby.as_ref()).find(|it| it.failures > 0);
        Self {
            volumes: group.names.clone(),
            node: view.node_name(group.node),
            copy,
            is_automatic: group.policy.auto_promote_within.is_some(),
            is_moving: group.records(view).any(|record| record.moving.is_some()),
            may_have_writers: group
                .names
                .iter()
                .any(|name| swarm_core::volume::live_writers(view, name).next().is_some()),
            lease_wait_ms: promotion::lease_wait(view, group).map_or(0, |wait| wait.as_millis() as u64),
            misfit: group.misfit(view).unwrap_or_default(),
            error: failed.map(|standby| standby.error.clone()).unwrap_or_default(),
            problem: status::problem(view, group, now).map(|problem| problem.message).unwrap_or_default(),
            warnings: Warnings::default(),
        }
    }
}
