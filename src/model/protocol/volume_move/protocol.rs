//! The messages about volumes that the leader and a node exchange.

use super::project_data::Retentions;
use crate::model::{CopyContent, CopyStamp, HeldCopy};
use crate::store::View;
use crate::trash::Disposal;
use crate::{ClusterId, NodeId, Sensitive, WallTime};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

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
    /// `None` from earlier releases, and for a volume that is not plain.
    pub held: Option<HeldCopy>,
    /// See [`super::project_data`].
    pub is_project_data: bool,
    /// The ID of the import that filled it, until a container is given the volume.
    pub unused_import: Option<String>,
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
    /// Backed up from a shadow copy. Those of all others are deleted.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub shadows: BTreeSet<String>,
    /// Protected even after they have left the list. Nodes of earlier releases ignore it.
    #[serde(skip_serializing_if = "Retentions::is_empty")]
    pub project_data: Retentions,
    /// The volumes of expired previews, which the node removes. From feature level 5.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub expired: BTreeMap<String, ExpiredCopy>,
    /// From feature level 3.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<ListVersion>,
}

/// A node's copy of a volume whose preview has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiredCopy {
    pub lineage: u64,
    pub generation: u64,
    pub disposal: Disposal,
}

impl ExpiredCopy {
    /// The list may arrive after the stack has been deployed again. Each start of a task raises the generation.
    pub fn applies_to(&self, found: &CopyStamp) -> bool {
        (found.lineage, found.generation) == (self.lineage, self.generation)
    }
}

/// The state of the store that an [`Expected`] was read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListVersion {
    pub cluster: ClusterId,
    /// See [`crate::model::Cluster::rewound`]. It orders lists before the index does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rewound: Option<WallTime>,
    /// Zero for a list that releases nothing.
    pub index: u64,
}

impl ListVersion {
    /// Whether both are of one cluster, and this is the earlier one.
    pub fn precedes(self, other: Self) -> bool {
        self.cluster == other.cluster && (self.rewound, self.index) < (other.rewound, other.index)
    }
}

impl Expected {
    /// Sets the version.
    #[must_use]
    pub fn read_from(self, view: &View) -> Self {
        let index = view.index();
        let version =
            view.cluster().map(|cluster| ListVersion { cluster: cluster.id, rewound: cluster.rewound(), index });
        Self { version, ..self }
    }

    /// Like [`Self::read_from`]. If the node has not reported since a recovery, the store may not know of its newest copies,
    /// so the list gets a version that releases nothing.
    #[must_use]
    pub fn read_for(self, view: &View, node: NodeId) -> Self {
        let mut list = self.read_from(view);
        if let Some(version) = list.version.as_mut().filter(|_| view.disk(node).is_some_and(|disk| disk.is_outdated)) {
            version.index = 0;
        }
        list
    }
}

/// The image of a task that will follow its volume to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NeededImage {
    pub name: String,
    /// It may be pulled if it is missing.
    pub pull: bool,
    /// As in `X-Registry-Auth`.
    pub auth: Option<Sensitive<String>>,
    /// As in [`crate::distribution::Need`].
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
    /// For the installed copy. `None` until the source is at rest, and for a record without a current copy.
    #[serde(default)]
    pub stamp: Option<CopyStamp>,
    /// For a restore: any existing copy is replaced, and gets this ID in the trash. A node of 0.4.0 keeps it as a volume of
    /// this name.
    #[serde(default)]
    pub keep_as: Option<String>,
}

impl Arrival {
    /// Whether the move may overwrite the target's `existing` copy.
    pub fn may_replace(&self, existing: Option<&HeldCopy>) -> bool {
        let is_newer = existing.zip(self.stamp.as_ref()).is_some_and(|(copy, new)| copy.stamp.supersedes(new));
        self.keep_as.is_some()
            || !is_newer && (self.replace || existing.is_some_and(|copy| copy.content != CopyContent::Data))
    }
}

/// Marks the source of a move as an old copy, so that no task starts on it even if the store forgets the move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The source's stamp with its handover.
    pub stamp: CopyStamp,
    /// The lineage that the copy has on disk until then.
    pub lineage: u64,
}

impl Seal {
    /// Whether the copy with this stamp is the one that was moved. One that a task has used since is not.
    pub fn applies_to(&self, found: &CopyStamp) -> bool {
        [self.lineage, self.stamp.lineage].contains(&found.lineage) && found.generation == self.stamp.generation
    }
}

/// The result of a pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pass {
    pub data_bytes: u64,
    /// Entries that were created, modified or deleted.
    pub changes: u64,
    /// For the install request; empty unless this was a last pass.
    pub ticket: String,
}
