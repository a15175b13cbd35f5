//! A cluster's settings, at init as at update.

use super::{Refusal, invalid, labels};
use crate::model::{ClusterSpec, ManagerPolicy};
use std::time::Duration;

/// Shortest life of a node certificate (as swarmkit's; the API's text gives none).
const CERT_EXPIRY_MIN: Duration = Duration::from_secs(3600);
/// Shortest period of heartbeats: below it, sessions cost more than they tell.
const HEARTBEAT_MIN: Duration = Duration::from_millis(100);
/// Longest period of heartbeats: beyond it, a lost node is noticed too late to be of use.
const HEARTBEAT_MAX: Duration = Duration::from_secs(60);
/// Fewest entries between snapshots.
const SNAPSHOT_INTERVAL_MIN: u64 = 1;
/// More elected managers slow every write down, and three failures at once are rare enough.
const MANAGERS_MAX: u32 = 7;
/// Shortest waits of elected managers: longer than it takes to notice a failure and to elect a leader.
const MANAGER_WAIT_MIN: Duration = Duration::from_secs(3);

pub fn cluster(spec: &ClusterSpec) -> Result<(), Refusal> {
    labels("Labels", &spec.labels)?;
    super::acme::settings(&spec.acme)?;
    super::route_options::settings(&spec.proxy)?;
    managers(&spec.managers)?;
    if spec.node_cert_expiry < CERT_EXPIRY_MIN {
        return invalid("CAConfig.NodeCertExpiry: minimum certificate expiry time is: 1h0m0s");
    }
    if spec.heartbeat_period < HEARTBEAT_MIN || spec.heartbeat_period > HEARTBEAT_MAX {
        return invalid("Dispatcher.HeartbeatPeriod: must be 100ms to 60s");
    }
    if spec.snapshot_interval < SNAPSHOT_INTERVAL_MIN {
        return invalid(format!("Raft.SnapshotInterval: must be at least {SNAPSHOT_INTERVAL_MIN}"));
    }
    Ok(())
}

fn managers(policy: &ManagerPolicy) -> Result<(), Refusal> {
    let count = policy.count;
    if policy.is_on() && (count.is_multiple_of(2) || count > MANAGERS_MAX) {
        return Err(Refusal::Invalid(format!(
            "Swarm.Managers.Count: {count} is not allowed: use 1, 3, 5 or 7, or 0 to choose managers by hand"
        )));
    }
    for (name, wait) in [("LostAfter", policy.lost_after()), ("StableAfter", policy.stable_after())] {
        if wait < MANAGER_WAIT_MIN {
            return Err(Refusal::Invalid(format!("Swarm.Managers.{name}: must be at least {MANAGER_WAIT_MIN:?}")));
        }
    }
    Ok(())
}
