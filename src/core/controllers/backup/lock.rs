//! Decides when the locks on a repository belong to a restic that is dead.
//!
//! restic itself waits 30 minutes, during which a host that died in a prune would stop the volume's backups. Removing the
//! lock of a live restic can damage the repository, so a lock counts as dead only if all of this holds:
//!
//! - One of this cluster's nodes took it. The leader gives each repository one request at a time.
//! - It has not been renewed since a request was last interrupted. A clone of the cluster has the same ID.
//! - The node has waited [`WAIT`] for it, which no restic outlives its request by.

use crate::{ClusterId, WallTime};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The shim stops a restic whose daemon has not renewed its lease for this long.
pub const LEASE: Duration = Duration::from_secs(30);
/// More than the lease, or the time in which a node notices that its leader is gone, plus the time to stop restic.
pub const WAIT: Duration = Duration::from_secs(60);

/// The cluster on whose behalf restic takes a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    pub cluster: ClusterId,
    /// When the leader last lost track of a request, or else when it began to lead.
    pub interrupted: WallTime,
}

/// One of restic's lock files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lock {
    pub hostname: String,
    pub renewed: WallTime,
}

impl Owner {
    /// The start of restic's host name, which is the only part of a lock that its caller can choose.
    pub fn host_prefix(self) -> String {
        format!("swarm-{}-", self.cluster)
    }

    /// Whether `locks` may be removed after [`WAIT`]. restic can remove only all of them.
    pub fn may_remove(self, locks: &[Lock]) -> bool {
        let is_dead = |lock: &Lock| lock.hostname.starts_with(&self.host_prefix()) && lock.renewed <= self.interrupted;
        !locks.is_empty() && locks.iter().all(is_dead)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_clusters_own_locks_from_before_an_interruption_are_removed() {
        let owner = |cluster| Owner { cluster: ClusterId(cluster), interrupted: WallTime(100) };
        let lock = |hostname: String, renewed| Lock { hostname, renewed: WallTime(renewed) };
        let dead = lock(owner(1).host_prefix() + "a1", 100);
        assert!(owner(1).may_remove(&[dead.clone(), dead.clone()]) && !owner(1).may_remove(&[]));
        for live in [lock(dead.hostname.clone(), 101), lock(owner(2).host_prefix() + "a1", 0), lock("laptop".into(), 0)]
        {
            assert!(!owner(1).may_remove(&[dead.clone(), live.clone()]), "{live:?}");
        }
    }
}
