//! The content of one node's volumes: archives, and the passes of a move.

use super::{Answer, Archive, Upload};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::Sensitive;

/// A node's copy of a volume. This and the following types are also sent between nodes, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeCopy {
    /// A directory on the node's disk, as opposed to a file system mounted with driver options.
    pub plain: bool,
    /// Zero unless sizes were requested.
    pub size_bytes: u64,
    /// A container that has not exited mounts it.
    pub in_use: bool,
    /// The names of such containers that belong to no task.
    pub standalone_users: Vec<String>,
}

/// The named volumes of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    pub copies: BTreeMap<String, VolumeCopy>,
    /// Bytes received of each volume that is being moved to the node.
    pub staged: BTreeMap<String, u64>,
    pub free_bytes: u64,
}

/// What the store expects of a node's volumes. Workers have no store, so the leader tells them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Expected {
    /// Must not be pruned.
    pub reserved: BTreeSet<String>,
    /// Being moved to the node. Staged copies of all others are deleted.
    pub incoming: BTreeSet<String>,
}

/// The image of a task that will follow its volume to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NeededImage {
    pub name: String,
    /// It may be pulled if it is missing.
    pub pull: bool,
    /// As in `X-Registry-Auth`.
    pub auth: Option<Sensitive<String>>,
    /// As in [`swarm_core::distribution::Need`].
    #[serde(default)]
    pub stack: String,
    #[serde(default)]
    pub restricted: bool,
}

/// A move, as its target needs to know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// Differs between any two moves.
    pub move_id: String,
    /// The store lists the target's volume of this name as a stale copy.
    pub replace: bool,
}

/// The result of a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pass {
    pub data_bytes: u64,
    /// Entries that were created, modified or deleted.
    pub changes: u64,
    /// For [`VolumeData::install`]; empty unless this was a last pass.
    pub ticket: String,
}

/// The volumes of one node. Only after `Unavailable` can the same request succeed without an operator's help.
pub trait VolumeData: Send + Sync + 'static {
    /// The volume `only`, or all. Computing `sizes` walks the volumes.
    fn inventory<'a>(&'a self, only: Option<&'a str>, sizes: bool) -> Answer<'a, Inventory>;

    /// Replaces what was expected before.
    fn expect(&self, expected: Expected) -> Answer<'_, ()>;

    /// On the target: makes sure that the node has the image, so that it is not pulled while the tasks are stopped.
    fn fetch_image(&self, image: NeededImage) -> Answer<'_, ()>;

    /// The volume as a tar archive.
    fn export<'a>(&'a self, name: &'a str) -> Answer<'a, Archive>;

    /// Creates the volume from a tar archive, or fills an empty one that is not in use. All or nothing.
    fn import<'a>(&'a self, name: &'a str, archive: Upload) -> Answer<'a, ()>;

    /// On the target: the index of its staged copy. `None` if this move has already installed the volume.
    fn begin_pass<'a>(&'a self, name: &'a str, arrival: &'a Arrival) -> Answer<'a, Option<Archive>>;

    /// On the source: what differs from the index. A `last` pass fails if any container uses the volume during it.
    fn send<'a>(&'a self, name: &'a str, index: Upload, last: bool) -> Answer<'a, Archive>;

    /// On the target: applies the difference to the staged copy.
    fn receive<'a>(&'a self, name: &'a str, stream: Upload) -> Answer<'a, Pass>;

    /// On the target: makes the staged copy the volume. The ticket expires when another pass begins, or when a
    /// container is given the volume that would be replaced.
    fn install<'a>(&'a self, name: &'a str, arrival: &'a Arrival, ticket: &'a str) -> Answer<'a, ()>;
}
