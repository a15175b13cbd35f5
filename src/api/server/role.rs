//! Rejects cluster requests on a node that is not an active manager.

use super::error::ApiError;
use crate::backend::{SwarmState, SwarmStatus};

pub const NOT_IN_SWARM: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.";
const WORKER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.";
pub const LOCKED: &str = "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it.";

/// Whether this node can answer for the cluster; otherwise the words Docker has for why not.
pub fn require_manager(status: &SwarmStatus) -> Result<(), ApiError> {
    match status.state {
        SwarmState::Active if status.manager => Ok(()),
        // It is to be a manager, and can not at the moment.
        SwarmState::Active if !status.error.is_empty() => Err(ApiError::unavailable(&status.error)),
        SwarmState::Active => Err(ApiError::unavailable(WORKER)),
        SwarmState::Locked => Err(ApiError::unavailable(LOCKED)),
        SwarmState::Pending | SwarmState::Error if !status.error.is_empty() => {
            Err(ApiError::unavailable(format!("{NOT_IN_SWARM} ({})", status.error)))
        }
        SwarmState::Inactive | SwarmState::Pending | SwarmState::Error => Err(ApiError::unavailable(NOT_IN_SWARM)),
    }
}
