//! The bodies of the routes for standby volumes.

use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use swarm_model::WallTime;
use swarm_model::units::rough_duration;
use ts_rs::TS;

/// Volumes that are copied and promoted as one: an entry of `GET /standbys`, and the response to a promotion.
#[derive(Clone, Debug, Serialize, Deserialize, TS)]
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
    /// Only in the response to a promotion: [`Self::promotion_effects`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<String>,
    /// Only in the response to a promotion: about completed services whose changes the copy may lack.
    #[serde(flatten)]
    pub warnings: Warnings,
}

impl StandbyGroup {
    /// The sentences that a user must read before a promotion. `is_host_off`: the user vouches that nothing runs there.
    pub fn promotion_effects(&self, is_host_off: bool) -> Vec<String> {
        let Some(copy) = &self.copy else { return Vec::new() };
        let (source, target) = (&self.node, &copy.node);
        let (lossless, others): (Vec<&str>, Vec<&str>) =
            self.volumes.iter().map(String::as_str).partition(|name| self.lossless.iter().any(|it| it == name));
        let mut effects = Vec::new();
        if !lossless.is_empty() {
            effects.push(format!("The standby of {} on {target} has every commit.", lossless.join(", ")));
        }
        if !others.is_empty() {
            let names = others.join(", ");
            let age = rough_duration(Duration::from_millis(copy.age_ms));
            let copied = WallTime(copy.time).rfc3339();
            effects.push(format!(
                "The standby of {names} on {target} is {age} old. The writes since {copied} are given up."
            ));
        }
        effects.push(format!("The data on {source} is kept as a separate copy."));

        let awaits_lease = self.lease_wait_ms > 0 && !is_host_off;
        if awaits_lease {
            effects.push(format!(
                "The promotion waits until the lease of the tasks on {source} has passed, {} after its loss. If that host is \
                 switched off, --host-is-off ends the wait.",
                rough_duration(Duration::from_millis(self.lease_wait_ms))
            ));
        }
        // With automatic promotion, every writer has a lease.
        if self.may_have_writers && !(awaits_lease && self.is_automatic) {
            effects.push(format!(
                "If {source} is only cut off, its tasks may still be running there. Make sure that it is switched off."
            ));
        }
        if !self.misfit.is_empty() {
            effects.push(format!(
                "The service stays down after the promotion, because {}. \"swarm volume move\" then takes it elsewhere.",
                self.misfit
            ));
        }
        effects
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, TS)]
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
