//! The messages about cluster images that a manager and a node exchange, as JSON.

use super::{Disk, Policy, Stored};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What a node is to hold.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Holdings {
    /// Empty if the node is in none.
    pub cluster: String,
    /// Log index of the state that this was read from.
    pub index: u64,
    /// Image IDs.
    pub held: BTreeSet<String>,
    /// Images that were just removed from the cluster. Other holds end only some time after they were last listed.
    pub released: BTreeSet<String>,
    /// Whether the report is to have all images.
    pub inventory: bool,
}

/// A node's response to [`Holdings`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ImageReport {
    /// What it should hold and does not have.
    pub missing: Vec<String>,
    pub disk: Disk,
    pub policy: Policy,
    pub images: Vec<Stored>,
}

/// Images to remove, in this order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Garbage {
    pub images: Vec<Stored>,
    /// Stops at the node's low threshold.
    pub for_space: bool,
}
