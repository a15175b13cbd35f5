//! The copies of volumes on the nodes' disks: the stamp that each carries, and what the store knows of them.
//!
//! Copies of the same data share a *lineage*, and their *generation* orders them. A task's start raises it by two and a
//! move by one, so a copy that a cancelled move delivered never ties with a source that was used again.

use super::Meta;
use crate::{DiskId, NodeId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A node reports at most this many volumes.
pub const COPIES_MAX: usize = 4096;

/// What a node has, by volume name.
pub type Copies = BTreeMap<String, HeldCopy>;

/// What a node has found in one pass over its volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VolumeScan {
    pub copies: Copies,
    /// The volumes that it could not read. They are not absent, and may have data.
    pub unreadable: Vec<String>,
    /// `None` from an earlier release, and while it can be neither read nor written.
    pub disk: Option<DiskId>,
}

impl From<Copies> for VolumeScan {
    fn from(copies: Copies) -> Self {
        Self { copies, ..Self::default() }
    }
}

/// The identity and age of one copy. It is stored beside the data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyStamp {
    /// Random, and never 0.
    pub lineage: u64,
    /// The lineage that this one replaced when it was adopted, or 0.
    pub parent: u64,
    /// 0 until a task starts with it.
    pub generation: u64,
    pub origin: CopyOrigin,
    /// Set once a move has delivered the data to another node.
    pub handover: Option<Handover>,
    /// The data is that of a snapshot, and no task has started with it. Format version 4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_restored: bool,
}

/// Where the content of a copy came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyOrigin {
    /// It was created for a task that has not started, so it has at most the image's files.
    Image,
    /// It may have been written on this node.
    Local,
    /// A move delivered it, and no task has started with it since.
    Move,
}

/// The move that made a copy an old one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handover {
    pub move_id: String,
    pub to: NodeId,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyContent {
    Data,
    Empty,
    /// A user removed the volume. Its stamp is kept, which tells this from a lost directory.
    Removed,
}

/// One node's copy of a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldCopy {
    pub stamp: CopyStamp,
    pub content: CopyContent,
    /// Set by the store: the copy was released, lost to an adoption, or is a clone. It never attracts a task.
    #[serde(default)]
    pub disowned: bool,
}

/// The stored report of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    pub node: NodeId,
    pub meta: Meta,
    /// The store has gone back in time, and the node has not reported since.
    pub is_outdated: bool,
    pub copies: Copies,
    /// Set by the store: the stack that first used each copy, by the volume's name. It outlives the stack.
    #[serde(default)]
    pub owners: BTreeMap<String, String>,
    /// Set by the store: the removed services that left data in a host directory here. Feature level 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed_services: Vec<String>,
    /// A clone of a host has the same one. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<DiskId>,
    /// The volumes that the node could not read. `copies` has what was last known of them. Feature level 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreadable: Vec<String>,
}

impl Disk {
    /// A report without volumes.
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            meta: Meta::default(),
            is_outdated: false,
            copies: Copies::new(),
            owners: BTreeMap::new(),
            removed_services: Vec::new(),
            id: None,
            unreadable: Vec::new(),
        }
    }
}

/// The copy that a volume's record stands for. A task carries it to its node, which checks it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CurrentCopy {
    pub lineage: u64,
    pub parent: u64,
    /// The highest that is known. The disk may be ahead.
    pub generation: u64,
    /// The lineage that an adopted copy keeps on disk until its next use, or 0.
    pub adopted: u64,
    /// The latest moves that were cancelled at their cutover. Their handovers are void.
    pub cancelled: Vec<String>,
    /// Its node's last report showed no data in it. Unlike the report, this outlives the node. Feature level 4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_empty: bool,
}

/// Why a node's copy is not the current one. The text continues "volume NAME on NODE".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CopyMismatch {
    #[error("is missing")]
    Missing,
    #[error("is not the copy that the cluster recorded")]
    Unrelated,
    #[error("is older than recorded (generation {found}, recorded {recorded})")]
    Older { found: u64, recorded: u64 },
    #[error("is an old copy that a move left behind")]
    HandedOver { to: NodeId },
}

impl CopyStamp {
    /// The stamp of a new volume.
    pub fn new(random: u64, origin: CopyOrigin) -> Self {
        Self { lineage: random.max(1), parent: 0, generation: 0, origin, handover: None, is_restored: false }
    }

    /// The stamp of the copy that a move of this one delivers.
    #[must_use]
    pub fn delivered(&self) -> Self {
        Self { generation: self.generation.saturating_add(1), origin: CopyOrigin::Move, handover: None, ..*self }
    }

    /// Whether this copy is a later state of the same data than `other`.
    pub fn supersedes(&self, other: &Self) -> bool {
        self.parent == other.lineage || self.lineage == other.lineage && self.generation > other.generation
    }

    /// The stamp to write before a task starts on the copy `found`; `None` if it stays. `current` is what the task was
    /// assigned with. A task without it is not bound to this copy, and changes only one that no task has used.
    pub fn at_start(found: Option<&Self>, current: Option<&CurrentCopy>) -> Result<Option<Self>, CopyMismatch> {
        let stamp = match current {
            Some(current) => Some(current.check(found)?),
            None => found.filter(|stamp| stamp.generation == 0 && stamp.handover.is_none()).cloned(),
        };
        let used = |stamp: Self| Self {
            generation: stamp.generation.saturating_add(2),
            origin: CopyOrigin::Local,
            is_restored: false,
            ..stamp
        };
        Ok(stamp.map(used))
    }
}

impl CurrentCopy {
    /// Stands for the copy with this stamp.
    pub fn of(stamp: &CopyStamp) -> Self {
        Self { lineage: stamp.lineage, parent: stamp.parent, generation: stamp.generation, ..Self::default() }
    }

    /// Stands for the copy with this stamp under a new lineage, so that no other copy can overtake it. It takes the place
    /// of the lineage `replaced`, and `index` is the store's log index.
    pub fn adopting(stamp: &CopyStamp, replaced: u64, index: u64) -> Self {
        let lineage = (stamp.lineage ^ index).wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(29).max(1);
        Self { lineage, parent: replaced, generation: stamp.generation, adopted: stamp.lineage, ..Self::default() }
    }

    /// Accepts the copy `found` as the current one, and returns the stamp that it then has.
    pub fn check(&self, found: Option<&CopyStamp>) -> Result<CopyStamp, CopyMismatch> {
        let found = found.ok_or(CopyMismatch::Missing)?;
        let is_descendant = found.parent == self.lineage;
        if !is_descendant && found.lineage != self.lineage && found.lineage != self.adopted {
            return Err(CopyMismatch::Unrelated);
        }
        if !is_descendant && found.generation < self.generation {
            return Err(CopyMismatch::Older { found: found.generation, recorded: self.generation });
        }
        match &found.handover {
            _ if found.lineage == self.adopted => {
                Ok(CopyStamp { lineage: self.lineage, parent: self.parent, handover: None, ..*found })
            }
            Some(handover) if !self.cancelled.contains(&handover.move_id) => {
                Err(CopyMismatch::HandedOver { to: handover.to })
            }
            Some(_) | None => Ok(CopyStamp { handover: None, ..*found }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(generation: u64) -> CopyStamp {
        CopyStamp { generation, ..CopyStamp::new(7, CopyOrigin::Local) }
    }

    fn handed_over(generation: u64) -> CopyStamp {
        CopyStamp { handover: Some(Handover { move_id: "m".to_owned(), to: NodeId(2) }), ..stamp(generation) }
    }

    #[test]
    fn a_task_starts_only_on_the_recorded_copy_or_a_later_state_of_it() {
        let current = CurrentCopy::of(&stamp(4));
        let start = |found: Option<CopyStamp>| CopyStamp::at_start(found.as_ref(), Some(&current));
        assert_eq!(start(Some(stamp(4))), Ok(Some(stamp(6))));
        assert_eq!(start(Some(stamp(8))), Ok(Some(stamp(10))));
        assert_eq!(start(None), Err(CopyMismatch::Missing));
        assert_eq!(start(Some(stamp(2))), Err(CopyMismatch::Older { found: 2, recorded: 4 }));
        assert_eq!(start(Some(CopyStamp { lineage: 8, ..stamp(9) })), Err(CopyMismatch::Unrelated));
        assert_eq!(start(Some(handed_over(4))), Err(CopyMismatch::HandedOver { to: NodeId(2) }));
    }

    #[test]
    fn the_source_of_a_cancelled_move_overtakes_the_delivered_copy() {
        let current = CurrentCopy { cancelled: vec!["m".to_owned()], ..CurrentCopy::of(&stamp(4)) };
        let resumed = CopyStamp::at_start(Some(&handed_over(4)), Some(&current)).unwrap().unwrap();
        assert!(resumed.handover.is_none() && resumed.supersedes(&stamp(4).delivered()));
    }

    #[test]
    fn an_adopted_old_copy_supersedes_the_newer_one() {
        let current = CurrentCopy::adopting(&handed_over(4), 7, 100);
        let used = CopyStamp::at_start(Some(&handed_over(4)), Some(&current)).unwrap().unwrap();
        assert!(used.supersedes(&stamp(9)) && !stamp(9).supersedes(&used));
        assert_eq!(CurrentCopy::of(&used).check(Some(&stamp(9))), Err(CopyMismatch::Unrelated));
    }

    #[test]
    fn an_unbound_task_marks_only_the_first_use() {
        let created = CopyStamp::new(7, CopyOrigin::Image);
        assert_eq!(CopyStamp::at_start(Some(&created), None), Ok(Some(stamp(2))));
        for kept in [stamp(2), handed_over(0), stamp(0).delivered()] {
            assert_eq!(CopyStamp::at_start(Some(&kept), None), Ok(None));
        }
    }
}
