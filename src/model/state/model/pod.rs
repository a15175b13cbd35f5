//! What a pod's main task knows of its sidecars. Feature level 4.

use super::Task;
use crate::NodeId;
use serde::{Deserialize, Serialize};

/// The state of the worst sidecar of a pod.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SidecarState {
    /// Also for a task without sidecars.
    #[default]
    Up,
    /// The pod gets traffic only while no other pod of its service is up.
    Down,
    /// A readiness probe keeps all traffic away.
    Unready,
}

impl SidecarState {
    pub fn is_up(&self) -> bool {
        *self == Self::Up
    }
}

impl Task {
    /// Its container is up, and so are its sidecars.
    pub fn is_up(&self) -> bool {
        self.is_container_up() && self.sidecars.is_up()
    }

    /// Its slot, with the node for a global task. The tasks of a pod have the same.
    pub fn replica(&self) -> (u64, Option<NodeId>) {
        (self.slot, self.node.filter(|_| self.slot == 0))
    }
}
