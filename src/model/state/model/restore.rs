//! A restore of stacks from their backups, as far as it has got. Format version 4.

use super::{Checkpoint, RestoreSource};
use crate::{NodeId, ServiceId, WallTime};
use serde::{Deserialize, Serialize};
use ts_rs::TS;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub enum RestoreScope {
    /// All volumes of one stack.
    #[default]
    Stack,
    /// The volumes and cluster images that no node has.
    Lost,
    /// As `Lost`, after the cluster's state was restored. It waits for every stack, and resumes the backups.
    Cluster,
    /// Volumes that a user has named.
    Volumes,
}

/// Whether the containers of a copy or a drill can connect to the outside. They have the original's secrets and queues,
/// so they would repeat its payments and mails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outbound {
    Blocked,
    Allowed,
}

impl Outbound {
    pub fn allowed_if(is_allowed: bool) -> Self {
        if is_allowed { Self::Allowed } else { Self::Blocked }
    }
}

/// What a user has asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreOrder {
    pub scope: RestoreScope,
    pub stack: String,
    /// The new stack that gets the data, if the original is to be left alone.
    pub copy: String,
    /// Empty: each volume's own.
    pub target: String,
    pub at: Option<WallTime>,
    /// The cluster whose backups are taken. Empty: this one.
    pub from: String,
    /// The number of the stack's checkpoint that is taken in place of a backup. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<u64>,
    /// It is part of a deploy of `copy`, and gives that the present data of `stack`. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_fill: bool,
    /// `stack` itself gets the name `copy`, with its present data. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rename: bool,
    /// It is part of a deploy of `stack`, and makes its [`StackRestore::upgrade`]. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_upgrade: bool,
}

impl RestoreOrder {
    /// Whether the run is a step of its stack's own release.
    pub fn is_part_of_deploy(&self) -> bool {
        self.is_fill || self.is_upgrade
    }
}

/// The conversion of a database's data for the image that a deploy gives it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataUpgrade {
    pub service: String,
    /// The stack's revision from before that deploy, which has the old image.
    pub revision: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRun {
    pub id: u64,
    pub order: RestoreOrder,
    pub started: WallTime,
    pub ended: Option<WallTime>,
    /// Until then it has no images and no stacks.
    pub is_planned: bool,
    /// Both in the order in which they are fetched.
    pub images: Vec<ImageRestore>,
    pub stacks: Vec<StackRestore>,
    pub warnings: Vec<String>,
    /// Those that concern no single stack.
    pub errors: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageRestore {
    pub name: String,
    pub id: String,
    pub target: String,
    pub snapshot: String,
    /// It is back, or has failed.
    pub has_ended: bool,
}

/// In order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub enum RestoreStep {
    #[default]
    Queued,
    /// The services still run on their present data.
    Downloading,
    Stopping,
    Installing,
    Starting,
    Done,
    Failed,
}

/// The part of a run for one stack, or for one service that has no stack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackRestore {
    pub name: String,
    pub step: RestoreStep,
    pub volumes: Vec<VolumeRestore>,
    /// The IDs of the run's images that its services need.
    pub images: Vec<String>,
    /// The services that have no task while `is_holding`. They then start as after a first deploy.
    pub held: Vec<ServiceId>,
    /// The names of those among them that had completed, and run again because the data is older.
    pub reruns: Vec<String>,
    pub is_holding: bool,
    /// Its volumes may be from different times, so a failure leaves the services stopped.
    pub is_incomplete: bool,
    /// The checkpoint that the stack returns to, with its code. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<Checkpoint>,
    /// The checkpoint that the replaced copies become. It is recorded when the step `Installing` begins. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<Checkpoint>,
    /// Who has asked for the return to `checkpoint`, for the revision that it writes. Feature level 5.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub caller: String,
    /// Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<DataUpgrade>,
    pub errors: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRestore {
    pub name: String,
    pub node: NodeId,
    pub source: RestoreSource,
    /// Of the snapshot.
    pub time: WallTime,
    pub size_bytes: u64,
    /// Of the restored copy. Set when its download starts, as are the next two.
    pub lineage: u64,
    /// The ID that the replaced copy gets in the trash; empty if `node` has none.
    pub kept_as: String,
    /// Another node that has the present copy, and keeps it.
    pub kept_on: Option<NodeId>,
    pub is_downloaded: bool,
}

impl RestoreStep {
    pub fn has_ended(self) -> bool {
        self >= Self::Done
    }
}

impl RestoreScope {
    /// Whether it only restores what is gone, so that a volume that fails need not keep the others back.
    pub fn is_recovery(self) -> bool {
        matches!(self, Self::Lost | Self::Cluster)
    }
}
