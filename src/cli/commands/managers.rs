//! Elected managers: the flags of `swarm init` and `swarm update`, and what other commands print about them.

use crate::json::{flag, int};
use crate::output::warnings::show;
use crate::units::parse_duration_ns;
use clap::Args;
use serde_json::Value;
use std::time::Duration;
use swarm_model::model::{ClusterSpec, ManagerPolicy, autolock_warning};
use swarm_model::units::format_duration;

/// Where a node's JSON says that it may be elected.
pub const ELIGIBLE: &str = "/Spec/Swarm/ManagerEligible";

#[derive(Debug, Args)]
pub struct ManagerArgs {
    /// Keep this many managers (1, 3, 5 or 7) by promoting eligible nodes and replacing lost managers; 0 turns it off
    #[arg(long, value_name = "N")]
    managers: Option<u32>,
    /// With --managers: how long a manager must be unreachable before it is replaced [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    manager_lost_after: Option<i64>,
    /// With --managers: how long a node must be ready before it can be promoted [default: 2m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    manager_stable_after: Option<i64>,
}

impl ManagerArgs {
    /// Paths in API `SwarmSpec`, with the values given.
    pub fn fields(&self) -> [(&'static str, Option<Value>); 3] {
        [
            ("/Swarm/Managers/Count", self.managers.map(Value::from)),
            ("/Swarm/Managers/LostAfter", self.manager_lost_after.map(Value::from)),
            ("/Swarm/Managers/StableAfter", self.manager_stable_after.map(Value::from)),
        ]
    }
}

/// How many managers a cluster with this API `SwarmSpec` elects; `None` if the operator chooses them.
pub fn count(spec: &Value) -> Option<u32> {
    u32::try_from(int(spec, "/Swarm/Managers/Count")).ok().filter(|count| *count > 0)
}

/// The policy in one line, for `swarm info`.
pub fn summary(spec: &Value) -> Option<String> {
    let wait = |path| format_duration(Duration::from_nanos(int(spec, path).unsigned_abs()));
    let (lost, stable) = (wait("/Swarm/Managers/LostAfter"), wait("/Swarm/Managers/StableAfter"));
    count(spec).map(|count| format!("{count} (lost after {lost}, stable after {stable})"))
}

/// Prints what elected managers cannot do under autolock, if both are on.
pub fn warn_of_autolock(spec: &Value, autolock: bool) {
    let autolock = autolock || flag(spec, "/EncryptionConfig/AutoLockManagers");
    let managers = ManagerPolicy { count: count(spec).unwrap_or(0), ..ManagerPolicy::default() };
    show(&autolock_warning(&ClusterSpec { autolock, managers, ..ClusterSpec::default() }));
}
