//! Rejects cluster requests on a node that is not an active manager.

use super::error::ApiError;
use crate::backend::{Cluster, SwarmState, SwarmStatus};
use api_types::ErrorCode;
use std::time::Duration;
use swarm_core::store::View;

/// How long [`recent_view`] waits for a quorum. Prometheus gives a scrape 10 s.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);

pub const NOT_IN_SWARM: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.";
const WORKER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.";
pub const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it.";

pub fn not_in_swarm() -> ApiError {
    ApiError::unavailable(NOT_IN_SWARM).coded(ErrorCode::NotInSwarm)
}

pub fn locked() -> ApiError {
    ApiError::unavailable(LOCKED).coded(ErrorCode::Locked)
}

/// Whether this node can answer for the cluster; otherwise the words Docker has for why not.
pub fn require_manager(status: &SwarmStatus) -> Result<(), ApiError> {
    match status.state {
        SwarmState::Active if status.manager => Ok(()),
        // It is to be a manager, and can not at the moment.
        SwarmState::Active if !status.error.is_empty() => Err(ApiError::unavailable(&status.error)),
        SwarmState::Active => Err(ApiError::unavailable(WORKER).coded(ErrorCode::Worker)),
        SwarmState::Locked => Err(locked()),
        SwarmState::Pending | SwarmState::Error if !status.error.is_empty() => {
            Err(ApiError::unavailable(format!("{NOT_IN_SWARM} ({})", status.error)).coded(ErrorCode::NotInSwarm))
        }
        SwarmState::Inactive | SwarmState::Pending | SwarmState::Error => Err(not_in_swarm()),
    }
}

/// A linearizable view and `true` if a quorum responds soon, or else this manager's own replica and `false`.
pub async fn recent_view(cluster: &dyn Cluster) -> Result<(View, bool), ApiError> {
    let status = cluster.status();
    require_manager(&status)?;
    if status.leader.is_some()
        && let Ok(Ok(view)) = tokio::time::timeout(QUORUM_TIMEOUT, cluster.read()).await
    {
        return Ok((view, true));
    }
    Ok((cluster.known().ok_or_else(|| ApiError::unavailable(WORKER).coded(ErrorCode::Worker))?, false))
}
