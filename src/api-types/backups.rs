//! The bodies of the routes for backups and restores.

use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};
use swarm_model::model::{CheckpointReason, RestoreScope, RestoreStep, Retention};
use swarm_model::status::Status;
use ts_rs::TS;

/// An entry of `GET /backups`: one repository, and how it is doing.
#[derive(Clone, Debug, Default, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
pub struct Backup {
    pub target: String,
    /// Empty for the cluster's state.
    pub volume: String,
    pub service: Option<String>,
    pub mode: Option<String>,
    pub paused: bool,
    pub snapshot: String,
    /// In nanoseconds.
    pub frozen: i64,
    pub backup: Attempts,
    /// `None` if it is not verified.
    pub verification: Option<Attempts>,
    pub retention: Attempts,
    pub check: Attempts,
    /// For PostgreSQL: the time up to which its log is archived, or else why it is not archived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub log_until: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub log_obstacle: Option<String>,
    pub problem: String,
    pub status: Status,
    /// With `progress=1`, while a node is at work on a request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub progress: Option<Transfer>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
pub struct Attempts {
    pub last_success: Option<String>,
    pub last_attempt: Option<String>,
    pub next: Option<String>,
    pub error: String,
    /// The number of the last request, and that of the last one which an attempt has served.
    pub requested: u64,
    pub served: u64,
}

/// How far a node is with a backup, a verification or a restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
pub struct Transfer {
    pub phase: String,
    pub done_bytes: u64,
    pub total_bytes: u64,
}

/// An entry of the response to a request for backups or verifications.
#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Requested {
    pub target: String,
    pub volume: String,
    /// See [`Attempts::requested`].
    pub request: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Snapshot {
    #[serde(rename = "ID")]
    pub id: String,
    pub time: String,
    pub size: u64,
    pub cluster: Option<String>,
    /// `cluster`, `dump` or `files`.
    pub content: String,
}

/// An entry of `GET /backups/missing`.
#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Unprotected {
    pub stack: String,
    pub service: String,
    /// A volume's name, or a path on a host.
    pub name: String,
    pub is_host_directory: bool,
}

/// The response to `GET /stacks/{name}/backup`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StackBackup {
    /// Whether a target backs up the volumes that have no policy, unless the stack is a preview.
    pub has_default_target: bool,
    /// The stack whose data it has a copy of. It then has no backups and no standbys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_from: Option<String>,
}

/// An entry of `GET /stacks/{name}/snapshots`: a complete backup of the stack, or a checkpoint.
#[derive(Clone, Debug, Default, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct StackSnapshot {
    #[serde(rename = "ID")]
    pub id: String,
    /// RFC 3339, as all times here.
    pub time: String,
    /// Of the volume with the oldest data. A volume that was not due keeps its snapshot from an earlier backup.
    #[serde(default)]
    pub oldest_time: String,
    pub size: u64,
    pub revision: u64,
    /// Of that volume too.
    #[serde(default)]
    pub oldest_revision: u64,
    pub target: String,
    pub cluster: String,
    /// Whether a restore takes it without naming its cluster.
    pub is_own: bool,
    pub volumes: Vec<String>,
    /// Those of them whose snapshot has been deleted. A restore passes over such a backup.
    pub missing: Vec<String>,
    /// Its databases can be restored to any second up to this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub log_until: Option<String>,
    /// Set for a checkpoint, whose number is the ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub checkpoint: Option<CheckpointReason>,
    /// The volumes of a checkpoint whose node does not respond.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreachable: Vec<String>,
}

/// The response to `POST /stacks/{name}/checkpoint`, and a part of that to a deploy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TakenCheckpoint {
    pub number: u64,
    pub volumes: Vec<String>,
    /// The longest time for which a node has frozen containers, in nanoseconds.
    pub frozen: u64,
}

/// An entry of `GET /backup-targets`. It has neither the passphrase nor the keys.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Target {
    pub name: String,
    pub address: String,
    pub region: String,
    pub image: String,
    pub schedule: String,
    pub keep: Keep,
    pub paused: bool,
    #[serde(default)]
    pub default: bool,
}

/// How many backups of each period are kept.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Keep {
    #[serde(skip_serializing_if = "is_zero")]
    last: u32,
    #[serde(skip_serializing_if = "is_zero")]
    hourly: u32,
    #[serde(skip_serializing_if = "is_zero")]
    daily: u32,
    #[serde(skip_serializing_if = "is_zero")]
    weekly: u32,
    #[serde(skip_serializing_if = "is_zero")]
    monthly: u32,
    #[serde(skip_serializing_if = "is_zero")]
    yearly: u32,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl From<Retention> for Keep {
    fn from(Retention { last, hourly, daily, weekly, monthly, yearly }: Retention) -> Self {
        Self { last, hourly, daily, weekly, monthly, yearly }
    }
}

impl From<Keep> for Retention {
    fn from(Keep { last, hourly, daily, weekly, monthly, yearly }: Keep) -> Self {
        Self { last, hourly, daily, weekly, monthly, yearly }
    }
}

/// The body of the requests that create, update or read a target. What is `None` stays as it is.
#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct TargetSettings {
    pub address: Option<String>,
    pub passphrase: Option<String>,
    pub access_key: Option<String>,
    pub secret_key: Option<String>,
    pub session_token: Option<String>,
    pub region: Option<String>,
    #[serde(rename = "CA")]
    pub ca: Option<String>,
    pub image: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep: Option<Keep>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default: Option<bool>,
}

/// The response to `POST /swarm/restore`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RestoredCluster {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// The names of the nodes that are rejoining, that do not respond, and that the backup does not have.
    pub survivors: Vec<String>,
    pub unreachable: Vec<String>,
    pub unknown: Vec<String>,
    /// The containers that are newer than the backup.
    pub adopted_tasks: usize,
    pub discarded_tasks: usize,
}

/// The body of `POST /backup-targets/{name}/passphrase`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub struct PassphraseChange {
    pub passphrase: String,
}

/// The body of `POST /restores` and `POST /restores/plan`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct RestoreRequest {
    pub scope: RestoreScope,
    pub stack: String,
    #[serde(rename = "As")]
    pub copy: String,
    /// The stack itself gets the name `copy`, with its present data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rename: bool,
    /// The copy's containers may connect to the outside.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_outbound: bool,
    pub target: String,
    pub at: String,
    pub from_cluster: String,
    /// The number of a checkpoint to take in place of a backup. The stack then gets its revision too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub checkpoint: Option<u64>,
    /// Only for a plan: take the checkpoint of `swarm undo`, whose number the response has. A start that is sent twice would
    /// otherwise undo itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_checkpoint: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct Restore {
    #[serde(rename = "ID")]
    pub id: u64,
    pub request: RestoreRequest,
    pub state: RestoreState,
    pub started: String,
    pub images: Vec<RestoredImage>,
    pub stacks: Vec<RestoredStack>,
    #[serde(flatten)]
    pub warnings: Warnings,
    /// Those of its stacks too.
    pub errors: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub enum RestoreState {
    Planning,
    Running,
    /// The data is back and the services run.
    Succeeded,
    Failed,
}

#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct RestoredImage {
    pub name: String,
    pub has_ended: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct RestoredStack {
    pub name: String,
    pub step: RestoreStep,
    pub volumes: Vec<RestoredVolume>,
    /// The services that are stopped and started again.
    pub restarts: Vec<String>,
    /// The services that a user has stopped, and that stay so.
    #[serde(default)]
    pub stopped: Vec<String>,
    /// The completed services that run again.
    pub reruns: Vec<String>,
    /// While it is starting: each service that does not run yet, with the reason.
    pub waiting: Vec<String>,
    /// Its services stay stopped until the restore is cancelled or repeated.
    pub is_left_stopped: bool,
    /// The revision that a checkpoint brings back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub revision: Option<u64>,
    /// The number of the checkpoint that has the replaced data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub kept_as: Option<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct RestoredVolume {
    pub name: String,
    pub node: String,
    pub snapshot: String,
    pub time: String,
    pub size: u64,
    /// Known only from `GET /restores/{id}`.
    pub downloaded: u64,
    pub is_installed: bool,
    /// `snapshot` is the ID of an entry of the trash.
    #[serde(default)]
    pub is_from_trash: bool,
    /// The database's log is replayed on the snapshot, and the time is that of the result.
    #[serde(default)]
    pub is_replayed: bool,
    /// The ID that the replaced copy gets in the trash, or empty.
    pub kept_as: String,
    /// The node that keeps the previous copy, or empty.
    pub kept_on: String,
}
