//! The responses of the routes for stacks.

use crate::warnings::Warnings;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use ts_rs::TS;

/// The response to a deploy or a rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Deployed {
    /// The revision that the stack has now.
    pub revision: u64,
    /// The revision that it brings back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restores: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// In the order in which they were decided.
    pub objects: Vec<DeployedObject>,
    /// The manager's time.
    pub time: String,
    /// The version of the state that it was decided on, for the `since` of the stack's progress.
    pub since: u64,
    /// The stack has services that are not among the objects.
    pub is_partial: bool,
    /// Taken before the deploy changed anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<crate::backups::TakenCheckpoint>,
    /// The volumes that get a copy of another stack's data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub filled: Vec<String>,
    /// The service whose data is converted before anything starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgraded: Option<String>,
    #[serde(flatten)]
    pub warnings: Warnings,
}

/// The response to `POST /stacks/{name}/trial`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StartedTrial {
    /// `None` if the deploy would run no migration.
    pub name: Option<String>,
    /// As [`Deployed::since`].
    pub since: u64,
    #[serde(flatten)]
    pub warnings: Warnings,
}

/// The response to `POST /trials/{name}/renew`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Trial {
    pub migrations: Vec<TriedMigration>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TriedMigration {
    /// Its name in the trial.
    pub service: String,
    /// Its name in the compose files.
    pub key: String,
    /// In nanoseconds, once it has completed.
    pub took: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeployedObject {
    pub action: Action,
    pub kind: ObjectKind,
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "lowercase")]
#[ts(rename = "ObjectAction")]
pub enum Action {
    Create,
    Update,
    Keep,
    Remove,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ObjectKind {
    Service,
    Network,
    Secret,
    Config,
}

impl ObjectKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Service => "service",
            Self::Network => "network",
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }
}

/// An entry of `Stacks` in `GET /swarm/status`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StackStatus {
    pub name: String,
    #[serde(flatten)]
    pub status: swarm_model::status::Status,
}

/// An entry of `GET /stacks/{id}/volumes`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct StackVolume {
    pub name: String,
    /// Nodes report that with a delay.
    pub has_data: bool,
}

/// The response to `GET /stacks/{id}`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct StackRecord {
    #[serde(rename = "ID")]
    pub id: String,
    pub version: ObjectVersion,
    pub created_at: String,
    pub updated_at: String,
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub expires_at: Option<String>,
    /// Newest first.
    pub revisions: Vec<Revision>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase")]
pub struct ObjectVersion {
    pub index: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "PascalCase", default)]
#[ts(rename = "RevisionHeader")]
pub struct Revision {
    pub revision: u64,
    pub written_at: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub author: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub caller: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// It was not deployed as a whole.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub found: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub restores: Option<u64>,
    /// `None` if it was deployed below feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub outcome: Option<swarm_model::model::Outcome>,
    /// It is the cluster's own rollback.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_automatic: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[ts(optional)]
    pub failure: Option<swarm_model::progress::Finding>,
    /// The cluster has the compose file that belongs to it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_file: bool,
    /// `None` with `brief`.
    #[serde(flatten)]
    #[ts(skip)]
    pub objects: Option<RevisionObjects>,
}

/// Each has a `Name`. Services are specs of the Engine API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RevisionObjects {
    pub services: Vec<Value>,
    #[serde(default)]
    pub networks: Vec<Value>,
    #[serde(default)]
    pub secrets: Vec<Value>,
    #[serde(default)]
    pub configs: Vec<Value>,
}
