//! A container of one node that belongs to no service, on networks of the cluster (`docker run --network`).

use super::{Meta, NetworkTarget, TaskAttachment};
use crate::{NodeId, TaskId};
use serde::{Deserialize, Serialize};

/// The stored attachment. Its node makes and removes it; the allocator gives it its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    /// What its node knows the container by; no task has it.
    pub id: TaskId,
    pub meta: Meta,
    pub node: NodeId,
    /// The container's name, by which others on these networks find it.
    pub name: String,
    /// In the order of its links.
    pub networks: Vec<NetworkTarget>,
    /// Those it has yet: when networks are added it keeps the others.
    pub addresses: Vec<TaskAttachment>,
    /// Why it has none.
    pub pending_reason: String,
}

impl Attachment {
    /// Whether an address is still to be given.
    pub fn waits(&self) -> bool {
        self.addresses.len() < self.networks.len()
    }
}
