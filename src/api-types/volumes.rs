//! The responses of the routes under `/cluster-volumes` and `/trash`.

use crate::backups::{Snapshot, Transfer};
use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use swarm_model::model::CopyState;
use swarm_model::volume_files::FileKind;
use ts_rs::TS;

/// The response to `GET /cluster-volumes`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
pub struct ClusterVolumes {
    pub volumes: Vec<ClusterVolume>,
    /// The tasks that stay with a host directory, each with the ID of that node.
    pub host_directory_tasks: BTreeMap<String, String>,
    /// By node ID, with `copies=1`. A node that did not respond is absent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub free_bytes: BTreeMap<String, u64>,
    #[serde(flatten)]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
pub struct ClusterVolume {
    pub name: String,
    /// The node that holds it. Empty if it has no record.
    #[serde(rename = "NodeID", default, skip_serializing_if = "String::is_empty")]
    pub node_id: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// The IDs of the tasks that it keeps on that node.
    pub tasks: Vec<String>,
    #[serde(rename = "Move")]
    pub moving: Option<Move>,
    /// Why its last move has failed.
    pub error: String,
    pub standby_node: Option<String>,
    /// In a list: its node is drained, and the cluster is about to move it to its standby's node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_switch_over: bool,
    /// The record has outlived its data.
    pub removed: bool,
    pub generation: Option<u64>,
    /// With `copies=1`, the current one first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<NodeCopy>,
}

/// A move, a restore or a promotion that is under way.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
#[ts(rename = "VolumeMove")]
pub struct Move {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node: String,
    pub phase: Phase,
    /// The snapshot that is being restored.
    pub snapshot: Option<String>,
    pub is_promotion: bool,
    /// The target has the volume's standby, and gets only what that lacks.
    pub is_switch_over: bool,
    /// Of a restore, if one volume was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub progress: Option<Transfer>,
    /// What the target has received, or -1 if it is unreachable, if one volume was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub copied_bytes: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
#[ts(rename = "MovePhase")]
pub enum Phase {
    #[default]
    Copy,
    Cutover,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct NodeCopy {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node: String,
    pub state: CopyState,
    /// It rises when a task starts on the copy.
    pub generation: Option<u64>,
    /// Negative if unknown.
    pub size: i64,
    pub users: Vec<String>,
    /// The ID of the import that filled it, until a container is given the volume.
    pub unused_import: Option<String>,
}

/// The response to `POST /cluster-volumes/{name}/move` and `POST /stacks/{name}/move`.
#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct StartedMove {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node: String,
    pub volumes: Vec<MovedVolume>,
    /// The services that stop for the last pass.
    #[serde(default)]
    pub restarts: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct MovedVolume {
    pub name: String,
    pub size: u64,
}

/// An entry of the response to `POST /cluster-volumes/restore` and `POST /trash/undelete`.
#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct StartedRestore {
    pub name: String,
    /// The restore that also runs migrations again, if one is needed.
    pub restore: Option<u64>,
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node: String,
    pub snapshot: Snapshot,
    /// `snapshot` stands for an entry of the trash.
    #[serde(default)]
    pub is_from_trash: bool,
    /// The database's log is replayed on the snapshot, and the time is that of the result.
    #[serde(default)]
    pub is_replayed: bool,
    /// The ID that the replaced copy gets in the trash.
    pub kept_as: Option<String>,
    /// The node that keeps the previous copy.
    pub kept_on: Option<String>,
    /// The first entry has those of the whole request.
    #[serde(flatten)]
    pub warnings: Warnings,
}

/// The response to `GET /trash`.
#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Trash {
    /// Oldest first.
    pub entries: Vec<TrashEntry>,
    #[serde(flatten)]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct TrashEntry {
    #[serde(rename = "ID")]
    pub id: String,
    pub volume: String,
    pub node: String,
    pub reason: swarm_model::trash::Reason,
    /// Both in RFC 3339.
    pub time: String,
    /// `None` for data that was given up.
    pub expires: Option<String>,
    pub size: u64,
}

/// The response to `GET /cluster-volumes/{name}/files`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeFiles {
    #[serde(flatten)]
    pub source: SavedCopy,
    /// Of that copy.
    pub time: String,
    /// Of the path that was asked for.
    pub kind: FileKind,
    /// The content of a directory by name, or else the file itself.
    pub files: Vec<VolumeFile>,
    pub is_truncated: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SavedCopy {
    Checkpoint(u64),
    Snapshot(String),
}

impl std::fmt::Display for SavedCopy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Checkpoint(number) => write!(f, "checkpoint {number}"),
            Self::Snapshot(id) => write!(f, "snapshot {id:.8}"),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeFile {
    pub name: String,
    pub kind: FileKind,
    pub size: u64,
    pub modified: String,
}
