//! Checkpoints: a stack's revision together with local copies of its volumes. Feature level 5.

use crate::{NodeId, WallTime};
use serde::{Deserialize, Serialize};
use ts_rs::TS;

/// A state that a stack can return to, with its code and its data.
///
/// The copies are in the trash of their nodes, which may delete them. Only the nodes know which are left.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// 1 for the stack's first.
    pub number: u64,
    pub reason: CheckpointReason,
    pub time: WallTime,
    /// The store's log index from just before the copies were made.
    pub index: u64,
    /// The revision that ran on the data.
    pub revision: u64,
    /// The revision whose deploy has taken it.
    pub release: Option<u64>,
    /// The services that had completed, such as migrations. They do not run again on this data.
    pub completed: Vec<String>,
    pub volumes: Vec<CheckpointVolume>,
    /// That of the stack at the time.
    pub data_origin: Option<super::DataOrigin>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub enum CheckpointReason {
    /// A deploy was about to run a migration, or to give a database another image.
    Release,
    /// It has the data that a restore or an undo has replaced.
    Restore,
    /// A user has asked for it.
    Request,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointVolume {
    pub name: String,
    pub node: NodeId,
    /// The ID of the copy in that node's trash.
    pub copy: String,
    /// 0 if it was not measured.
    pub size_bytes: u64,
}

impl Checkpoint {
    pub fn volume(&self, name: &str) -> Option<&CheckpointVolume> {
        self.volumes.iter().find(|volume| volume.name == name)
    }
}
