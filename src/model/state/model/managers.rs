//! Settings of elected managers; see `swarm_core::managers`.

use super::ClusterSpec;
use crate::warning::{Warning, WarningCode};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Longer than a reboot.
const LOST_AFTER_DEFAULT: Duration = Duration::from_secs(5 * 60);
/// Longer than one round of a crash loop.
const STABLE_AFTER_DEFAULT: Duration = Duration::from_secs(2 * 60);

/// How many managers the cluster keeps by itself (extension: `SwarmSpec.Swarm.Managers`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerPolicy {
    /// An odd number of voters; 0 leaves roles to the operator.
    pub count: u32,
    pub lost_after: Option<Duration>,
    pub stable_after: Option<Duration>,
}

impl ManagerPolicy {
    pub fn is_on(&self) -> bool {
        self.count > 0
    }

    /// How long a manager must stay unreachable before it is replaced.
    pub fn lost_after(&self) -> Duration {
        self.lost_after.unwrap_or(LOST_AFTER_DEFAULT)
    }

    /// How long a node must stay ready before it can be promoted.
    pub fn stable_after(&self) -> Duration {
        self.stable_after.unwrap_or(STABLE_AFTER_DEFAULT)
    }
}

/// What elected managers cannot do in a cluster with these settings.
pub fn autolock_warning(spec: &ClusterSpec) -> Option<Warning> {
    let message = "autolock limits elected managers: a manager that restarts stays locked until \"swarm unlock\" is run on it, \
        even after it was replaced, and nothing is repaired while half of the managers are locked. Eligible workers \
        are not locked: whoever has the disk of one can be elected and get every secret";
    (spec.autolock && spec.managers.is_on()).then(|| WarningCode::HostSetup.with(message))
}
