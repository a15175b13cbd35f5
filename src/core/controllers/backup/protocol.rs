//! What a manager asks of the node that runs restic. These types are sent between nodes as JSON.

use super::lock::Owner;
use super::snapshot::Snapshot;
use super::writer::Ancestry;
use crate::database::log::{StreamName, StreamStatus, Support};
use crate::database::{Recipe, Versions};
use crate::model::{BackupPolicy, CurrentCopy, Retention, Service, TargetAccess, Task, Volume};
use crate::store::View;
use crate::volume_move::{NeededImage, Pass};
use crate::{ClusterId, NodeId, TaskId, WallTime};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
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
    /// Set for the repository of the log of the volume's database. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_log: bool,
    /// Set for a command that locks the repository. Without it, no dead lock is removed before its time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
}

impl Location {
    /// `volume` is empty for the cluster's repository.
    pub fn of_volume(access: &TargetAccess, volume: &str) -> Self {
        Self { access: access.clone(), volume: volume.to_owned(), stack: String::new(), is_log: false, owner: None }
    }

    pub fn of_log(access: &TargetAccess, volume: &str) -> Self {
        Self { is_log: true, ..Self::of_volume(access, volume) }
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
            (volume, _) if self.is_log => format!("logs/{volume}"),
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
    /// Feature level 5, down to `Receive`.
    Inspect(Box<Inspect>),
    Convert(Box<Convert>),
    Archive(Box<Archive>),
    /// The server no longer keeps its log for the archive.
    ReleaseLog(Box<Database>),
    Stream(Box<Stream>),
    Receive(Box<Receive>),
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

/// A PostgreSQL server on its volume.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Database {
    pub volume: String,
    /// The copy that the node must have.
    pub current: CurrentCopy,
    pub server: Server,
    /// `None` if the server does not run.
    pub task: Option<TaskId>,
}

impl Database {
    pub fn of(view: &View, service: &Service, record: &Volume) -> Option<Self> {
        let mut tasks = view.tasks_of_volume(record.id).filter(|task| task.service == service.id);
        let task = tasks.find(|task| super::is_running(task) && task.node == Some(record.node));
        let server = task.map_or_else(
            || Server::of(service),
            |task| Server { image: crate::volume_move::plan::needed_image(task), task: Task::clone(task) },
        );
        Some(Self {
            volume: record.name.clone(),
            current: record.current.clone()?,
            server,
            task: task.map(|task| task.id),
        })
    }
}

/// One round of the archive: stores the log that is new, and lets the server remove it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Archive {
    pub database: Database,
    pub location: Location,
    pub tags: Vec<String>,
    /// Only its snapshots expire.
    pub own: Ancestry,
    /// A snapshot is made even if the log has nothing new, to show that it is complete up to now.
    pub is_forced: bool,
}

/// What the last snapshot of a log has. The fields are as in [`crate::model::LogArchive`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archived {
    pub history: String,
    pub start: u64,
    pub end: u64,
}

/// On the database's node: ends the streams before this one, and has the server keep its log for this one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Stream {
    pub database: Database,
    pub name: StreamName,
    /// `None` for a stream that is detached.
    pub receiver: Option<NodeId>,
    /// Commits are to wait for the receiver, from when it is connected.
    pub waits: bool,
}

/// On the standby's node: keeps the receiver of a stream running.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Receive {
    pub volume: String,
    pub name: StreamName,
    pub image: NeededImage,
    pub from: NodeId,
    /// Of that node. The executor fills them in.
    pub addresses: Vec<SocketAddr>,
    /// Nothing relies on what it has received so far.
    pub is_new: bool,
    /// The standby's copy has the log up to here.
    pub copied_offset: u64,
}

/// Takes a restored database to a later time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Replay {
    pub until: WallTime,
    pub server: Server,
    /// The name that the server knows the volume by.
    pub volume: String,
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
    /// Feature level 5.
    #[serde(default)]
    pub replay: Option<Replay>,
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
    Archived(Support<Archived>),
    Streamed(Support<StreamStatus>),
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
