//! What a manager asks of the node that runs restic. These types are sent between nodes as JSON.

use super::lock::Owner;
use super::snapshot::Snapshot;
use crate::database::{Recipe, Versions};
use crate::model::{BackupPolicy, CurrentCopy, Retention, Service, TargetAccess, Task};
use crate::volume_move::{NeededImage, Pass};
use crate::{ClusterId, TaskId, WallTime};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A repository.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    pub access: TargetAccess,
    /// Empty for the cluster's repository.
    pub volume: String,
    /// Set for the repository of a stack's manifests, which only the node that needs it opens.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// Set for a command that locks the repository. Without it, no dead lock is removed before its time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
}

impl Location {
    /// `volume` is empty for the cluster's repository.
    pub fn of_volume(access: &TargetAccess, volume: &str) -> Self {
        Self { access: access.clone(), volume: volume.to_owned(), stack: String::new(), owner: None }
    }

    pub fn of_manifests(access: &TargetAccess, stack: &str) -> Self {
        Self { stack: stack.to_owned(), ..Self::of_volume(access, "") }
    }

    /// Below the target's address.
    pub fn path(&self) -> String {
        match (self.volume.as_str(), self.stack.as_str()) {
            ("", "") => "cluster".to_owned(),
            // A stack's name is a label, which may be any text.
            ("", stack) => {
                let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
                let encode =
                    |byte: u8| if is_plain(byte) { char::from(byte).to_string() } else { format!(".{byte:02x}") };
                format!("stacks/{}", stack.bytes().map(encode).collect::<String>())
            }
            (volume, _) => format!("volumes/{volume}"),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// Opens the cluster's repository, or creates it. The bucket or directory must exist.
    Connect(TargetAccess),
    List(Location),
    Save(Box<Save>),
    /// Removes those of the cluster's snapshots that are not kept.
    Forget {
        location: Location,
        cluster: ClusterId,
        keep: Retention,
        /// See [`crate::model::Cluster::epochs`].
        #[serde(default)]
        epochs: Vec<WallTime>,
        /// The IDs of the snapshots that manifests name, which stay.
        #[serde(default)]
        named: Vec<String>,
    },
    /// Removes the snapshots with these IDs.
    Remove(Location, Vec<String>),
    Check(Location),
    /// Gives the repository a key for the passphrase, if only an earlier one opens it. Feature level 5.
    AddKey(Location),
    /// As `AddKey`, and removes all other keys. Feature level 5.
    ReplaceKeys(Location),
    Verify(Box<Verify>),
    Stage(Box<Stage>),
    /// Feature level 5, as is the next.
    Inspect(Box<Inspect>),
    Convert(Box<Convert>),
    /// Of the operation that is under way for this volume.
    Progress(String),
}

/// Backs up volumes. With the mode `freeze` they are all copied at one instant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Save {
    pub access: TargetAccess,
    pub cluster: ClusterId,
    /// Each with the copy that the node must have.
    pub volumes: Vec<(String, CurrentCopy)>,
    pub policy: BackupPolicy,
    /// Whose container runs the commands; `None` if no task is up.
    pub task: Option<TaskId>,
    /// See [`super::snapshot::SCHEDULED`].
    #[serde(default)]
    pub is_scheduled: bool,
    /// Further tags of each volume's snapshot.
    #[serde(default)]
    pub tags: Vec<Vec<String>>,
    /// The policies of the other volumes, whose `before` and `after` run too, each with its task.
    #[serde(default)]
    pub companions: Vec<(BackupPolicy, Option<TaskId>)>,
    /// See [`Location::owner`].
    #[serde(default)]
    pub owner: Option<Owner>,
}

/// Restores the last good snapshot to a scratch directory, and runs a command on it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Verify {
    pub location: Location,
    pub snapshot: String,
    pub policy: BackupPolicy,
    /// Gives the command its user, environment, limits and mount point.
    pub task: Task,
    pub image: NeededImage,
    /// The command is that of the database's recipe, which needs an official image. Feature level 5.
    #[serde(default)]
    pub is_recipe: bool,
}

/// One version of a database service, as a helper container needs to know it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Server {
    /// It is never stored.
    pub task: Task,
    pub image: NeededImage,
}

impl Server {
    pub fn of(service: &Service) -> Self {
        let task = Task {
            service_name: service.spec.name.clone(),
            service_labels: service.spec.labels.clone(),
            restricted_image: service.token_images.contains(&service.spec.task.container.image),
            ..Task::new(TaskId(0), service.id, 1, service.task_spec().into())
        };
        Self { image: crate::volume_move::plan::needed_image(&task), task }
    }
}

/// Reads the versions of an image and of the data that it is to open.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Inspect {
    pub recipe: Recipe,
    pub server: Server,
    /// The image that the service has now.
    pub previous: Option<NeededImage>,
    /// Each with the copy that the node must have.
    pub volumes: Vec<(String, CurrentCopy)>,
}

/// Converts a copy of a volume that nothing uses, and stages it for the move `move_id`, unless that is done. It is a move's pass.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Convert {
    pub recipe: Recipe,
    pub old: Server,
    pub new: Server,
    pub name: String,
    pub current: CurrentCopy,
    pub move_id: String,
}

/// Restores a snapshot as the staged copy of the move `move_id`, unless that is done. It is a move's pass.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Stage {
    pub location: Location,
    pub snapshot: String,
    pub name: String,
    pub move_id: String,
    /// The database that is to run on the restored data, and so must be able to open it. Feature level 5.
    #[serde(default)]
    pub database: Option<(Recipe, Server)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    Done,
    /// Oldest first. A repository that does not exist has none.
    Snapshots(Vec<Snapshot>),
    Saved(Saved),
    /// `None` if the move has already installed the volume.
    Staged(Option<Pass>),
    Progress(Option<Progress>),
    /// `None` if either version is unknown.
    Inspected(Option<Versions>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// In the order of the request's volumes.
    pub snapshots: Vec<String>,
    pub frozen: Duration,
    /// The same snapshots in full. Empty from a node of an earlier release.
    #[serde(default)]
    pub details: Vec<Snapshot>,
    /// restic's IDs of their repositories, likewise.
    #[serde(default)]
    pub repositories: Vec<String>,
    /// Of a verification: why the recipe does not apply, so that it has neither passed nor failed.
    #[serde(default)]
    pub unverifiable: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Such as `uploading`.
    pub phase: String,
    /// Both are 0 while unknown.
    pub done_bytes: u64,
    pub total_bytes: u64,
}
