//! Volumes: which node holds the data of a local named volume. The data itself is never in the store.

use super::{CurrentCopy, Meta};
use crate::{DiskId, NodeId, TaskId, VolumeId, WallTime};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// Volume label of a mount. With the value [`PLACEMENT_ANY`], the volume does not influence where the task runs.
pub const LABEL_PLACEMENT: &str = "swarm.placement";
/// See [`LABEL_PLACEMENT`].
pub const PLACEMENT_ANY: &str = "any";
/// The volume binds its task, and is released by itself once its node is lost and other replicas are up.
pub const PLACEMENT_REPLACEABLE: &str = "replaceable";

/// How far a move is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MovePhase {
    /// The data is copied while the tasks run.
    Copy,
    /// The tasks are stopped, and the last changes are copied.
    Cutover,
}

/// A move of a volume to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeMove {
    pub to: NodeId,
    pub phase: MovePhase,
    pub started: WallTime,
    /// The data comes from a backup, and `to` may be the volume's own node. Feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<super::RestoreSource>,
    /// Shared by the volumes that are cut over together. It is 0 below feature level 5, where moves that start in the same
    /// millisecond between the same nodes are one move.
    #[serde(default)]
    pub id: u64,
    /// `to` has the volume's standby, so the data travels in that standby's rounds. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_switch_over: bool,
    /// A restore replaces data that was intact when it started. That data is kept, so its old copies have nothing of their own.
    /// Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replaces_intact: bool,
}

impl VolumeMove {
    /// A move that has yet to copy, and has no ID.
    pub fn new(to: NodeId, started: WallTime) -> Self {
        Self {
            to,
            phase: MovePhase::Copy,
            started,
            restore: None,
            id: 0,
            is_switch_over: false,
            replaces_intact: false,
        }
    }

    /// The name of the move in stamps and on nodes. It differs between any two moves of a volume. `from` is the source.
    pub fn tag(&self, from: NodeId) -> String {
        format!("{from}-{}", self.started.0)
    }
}

/// Why the cluster has given a copy up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GiveUpReason {
    /// A user released the volume.
    Released,
    /// A user chose another copy.
    Adoption,
    /// A snapshot took its place.
    Restore,
    /// It had only project files when its node last reported.
    Unwritten,
    /// Its node was lost, and the application has other replicas.
    Replaceable,
}

/// A copy that no longer decides where tasks run, whichever node reports its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenUpCopy {
    pub disk: DiskId,
    pub lineage: u64,
    pub reason: GiveUpReason,
}

/// The stored record of a volume. It outlives the services that mount the volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Derived from the name: see [`VolumeId::of`].
    pub id: VolumeId,
    pub meta: Meta,
    pub name: String,
    /// The node that holds the current data.
    pub node: NodeId,
    /// The service that the volume was recorded for; empty for an imported one. Outside a project, this service alone may
    /// be scaled to several replicas with a copy each: all others that mount the volume go to its node.
    pub owner: String,
    /// Nodes with a copy that a move left behind. Only these may be overwritten by another move.
    pub stale: Vec<NodeId>,
    /// Services, by name, that were found running on a separate copy. Each stays with its own copy.
    pub forks: BTreeMap<String, NodeId>,
    pub moving: Option<VolumeMove>,
    /// Why the last move was given up; empty if it was not.
    pub error: String,
    /// Once the data has been given up: the tasks that used it, which must not bind the volume again. The record then
    /// binds nothing, and is deleted with the last of these tasks and of the copies in `given_up`.
    pub released: Vec<TaskId>,
    /// Feature level 3. `None` until its node has reported the copy.
    #[serde(default)]
    pub current: Option<CurrentCopy>,
    /// The disk of the current copy. Unlike the node's report, it outlives the node. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskId>,
    /// Oldest first. An entry ends only when a user removes that copy. Feature level 4.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given_up: Vec<GivenUpCopy>,
    /// The data has been given up, whether or not `released` has tasks. Feature level 4.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_given_up: bool,
    /// When a restore last failed; `error` says why until the next move. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_failed: Option<WallTime>,
    /// Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<super::Standby>,
    /// The promotion that the current data came from. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted: Option<super::Promotion>,
    /// At feature level 4, only of a volume that has had a standby.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaced: Vec<super::ReplacedCopy>,
    /// The replicas that share it have been on its node together, and follow it from then on. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub binds_replicas: bool,
    /// A task has started with it on `node`. Until there is a `current`, only this tells a lost copy from one that was
    /// never created, because tasks do not last as long as the record. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_used: bool,
}

impl Volume {
    /// The record of a volume whose data is on `node`.
    pub fn new(name: &str, node: NodeId) -> Self {
        Self {
            id: VolumeId::of(name),
            meta: Meta::default(),
            name: name.to_owned(),
            node,
            owner: String::new(),
            stale: Vec::new(),
            forks: BTreeMap::new(),
            moving: None,
            error: String::new(),
            released: Vec::new(),
            current: None,
            disk: None,
            given_up: Vec::new(),
            is_given_up: false,
            restore_failed: None,
            standby: None,
            promoted: None,
            replaced: Vec::new(),
            binds_replicas: false,
            was_used: false,
        }
    }

    /// Whether the data has been given up.
    pub fn is_released(&self) -> bool {
        self.is_given_up || !self.released.is_empty()
    }

    /// The move under way, if it has reached the phase in which no task may use the volume.
    pub fn cutover(&self) -> Option<&VolumeMove> {
        self.moving.as_ref().filter(|moving| moving.phase == MovePhase::Cutover)
    }

    /// What is being restored in its place.
    pub fn restore(&self) -> Option<&super::RestoreSource> {
        self.moving.as_ref()?.restore.as_ref()
    }

    /// The promotion under way.
    pub fn promotion(&self) -> Option<&super::Promotion> {
        self.restore()?.standby.as_ref()
    }

    /// Whether its standby's own rounds may run. A switch-over runs them itself, and a cutover is about to change the source.
    pub fn allows_rounds(&self) -> bool {
        self.moving.as_ref().is_none_or(|moving| moving.phase == MovePhase::Copy && !moving.is_switch_over)
    }

    /// Its standby copy, unless a restore, an adoption or a move has made that useless.
    pub fn standby_copy(&self) -> Option<super::StandbyCopy> {
        let (copy, current) = (self.standby.as_ref()?.copy?, self.current.as_ref()?);
        (copy.lineage == current.lineage && copy.node != self.node).then_some(copy)
    }
}

impl VolumeId {
    /// The first 16 bytes of the name's SHA-256, so that a transaction can require that a name has no record.
    pub fn of(name: &str) -> Self {
        Self(Sha256::digest(name).iter().take(16).fold(0, |id, byte| id << 8 | u128::from(*byte)))
    }
}
