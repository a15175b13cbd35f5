//! Scheduled backups: where they go, what a service asks for, and how each repository is doing. Feature level 3.

use super::{Meta, Schedule, ServiceSpec};
use crate::{RepositoryId, Sensitive, TargetId, VolumeId, WallTime};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The image that has the command `restic`, unless a target names another.
pub const RESTIC_IMAGE: &str =
    "restic/restic:0.18.1@sha256:39d9072fb5651c80d75c7a811612eb60b4c06b32ffe87c2e9f3c7222e1797e76";

/// A place for backups. It has one restic repository for the cluster, and one for each volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupTarget {
    pub id: TargetId,
    pub meta: Meta,
    pub name: String,
    pub access: TargetAccess,
    /// For the cluster's state and images: a cron expression in UTC.
    pub schedule: String,
    pub keep: Retention,
    /// Nothing is written to it. A restore sets this, because the original cluster may still be running.
    pub paused: bool,
    /// For the volumes of stacks that have no policy of their own; it names no volume. At most one target has it. Feature
    /// level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_policy: Option<BackupPolicy>,
    /// A change of the passphrase has not ended, so an earlier one may still open repositories. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_old_keys: bool,
}

/// All that a node needs to read and write a target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetAccess {
    /// `s3:URL`, or an absolute path that every node has.
    pub address: String,
    pub passphrase: Sensitive<String>,
    /// Newest first. They open the repositories that a change of the passphrase has not reached. Feature level 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier_passphrases: Vec<Sensitive<String>>,
    pub access_key: String,
    pub secret_key: Sensitive<String>,
    /// Of temporary keys. Feature level 4.
    #[serde(default)]
    pub session_token: Sensitive<String>,
    pub region: String,
    /// PEM. Empty: the image's CAs.
    pub ca: String,
    /// Empty: [`RESTIC_IMAGE`].
    pub image: String,
}

/// How many snapshots stay: the last ones, and the last one of each period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub last: u32,
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
    pub yearly: u32,
}

/// How a backup gets a consistent copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupMode {
    /// Copies the files while their containers are frozen.
    #[default]
    Freeze,
    /// Stores the output of a command.
    Command,
    /// Reads the files while they may change.
    Live,
}

/// A service's request to back up one of its volumes. Changing it restarts no task. An empty command is not run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPolicy {
    /// The name in the service's mount, which may be a template.
    pub volume: String,
    pub target: String,
    pub schedule: String,
    /// Of both schedules. Empty means UTC.
    pub timezone: String,
    pub keep: Retention,
    pub mode: BackupMode,
    /// These three run in a task's container.
    pub command: Vec<String>,
    pub before: Vec<String>,
    pub after: Vec<String>,
    pub max_freeze: Duration,
    /// Of one backup or verification.
    pub timeout: Duration,
    /// Runs in a new container of the service's image, on a restored copy.
    pub verify: Vec<String>,
    pub verify_schedule: String,
}

/// The work on one repository so far.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    pub id: RepositoryId,
    pub meta: Meta,
    pub target: String,
    /// Empty for the cluster's repository.
    pub volume: String,
    pub backup: Attempts,
    pub retention: Attempts,
    pub check: Attempts,
    pub verification: Attempts,
    /// The store's log index when the last good backup started.
    pub index: u64,
    /// The ID of the last good backup, and for how long that froze containers.
    pub snapshot: String,
    pub frozen: Duration,
    /// Feature level 4.
    #[serde(default)]
    pub content: RepositoryContent,
    /// Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<LogArchive>,
}

/// How far the log of the volume's PostgreSQL server is archived.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogArchive {
    /// Of the volume's copy.
    pub lineage: u64,
    /// Names one sequence of the log in one repository. Empty until a round has succeeded.
    pub history: String,
    /// The offsets between which it has no gap.
    pub start: u64,
    pub end: u64,
    /// When the last good round began.
    pub until: Option<WallTime>,
    /// A backup has been made since `start`, so that there is something to replay the log on.
    pub has_base: bool,
    /// Of the rounds since the last good one.
    pub failures: u32,
    pub error: String,
    /// Why the server's log cannot be archived. That is no failure.
    pub obstacle: String,
}

impl LogArchive {
    pub fn is_continued_by(&self, later: &Self) -> bool {
        (&self.history, self.start) == (&later.history, later.start)
    }
}

/// What the last good backup found, and what was alarming about it or an earlier one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepositoryContent {
    /// restic's ID of the repository.
    pub id: String,
    /// When a backup last found another ID.
    pub recreated: Option<WallTime>,
    /// Of the copy that was backed up.
    pub lineage: u64,
    pub size_bytes: u64,
    pub shrink: Option<Shrink>,
}

/// The last good backup before a volume lost most of its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shrink {
    pub noticed: WallTime,
    pub snapshot: String,
    pub size_bytes: u64,
}

/// A kind of work on a repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Duty {
    Backup,
    /// Removes the snapshots that are not kept.
    Retention,
    Verification,
    /// Checks the repository's structure.
    Check,
}

/// The attempts at one [`Duty`] that have ended. Times are those of their starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempts {
    /// The number of users' requests, and of those that were made before the last attempt started.
    pub requested: u64,
    pub served: u64,
    pub last: Option<WallTime>,
    pub succeeded: Option<WallTime>,
    /// Since the last success.
    pub failures: u32,
    pub error: String,
}

/// What a move restores in place of copying its source.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RestoreSource {
    pub target: String,
    /// The volume that was backed up.
    pub volume: String,
    pub snapshot: String,
    /// The data is the standby on the move's target, and there is no backup target or snapshot. Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<super::Promotion>,
    /// The data is in the trash of the move's target, and `snapshot` is its ID there. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_in_trash: bool,
    /// The data is the volume's own, converted for a [new version](super::DataUpgrade) of its database. Feature level 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_upgrade: bool,
    /// The database's archived log is replayed on the snapshot up to this time. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay_until: Option<WallTime>,
}

impl TargetId {
    pub fn of(name: &str) -> Self {
        Self(VolumeId::of(name).0)
    }
}

impl RepositoryId {
    /// `volume` is empty for the cluster's repository.
    pub fn of(target: &str, volume: &str) -> Self {
        Self(VolumeId::of(&format!("{target}/{volume}")).0)
    }
}

impl BackupTarget {
    /// With the default schedule and retention.
    pub fn new(name: &str, access: TargetAccess) -> Self {
        Self {
            id: TargetId::of(name),
            meta: Meta::default(),
            name: name.to_owned(),
            access,
            schedule: "@hourly".to_owned(),
            keep: Retention::default(),
            paused: false,
            default_policy: None,
            has_old_keys: false,
        }
    }

    /// Makes it the target of the volumes that name none, or ends that.
    pub fn set_default(&mut self, is_default: bool) {
        self.default_policy = is_default.then(|| BackupPolicy::new("", &self.name));
    }
}

impl TargetAccess {
    pub fn is_directory(&self) -> bool {
        self.address.starts_with('/')
    }

    pub fn image(&self) -> &str {
        if self.image.is_empty() { RESTIC_IMAGE } else { &self.image }
    }
}

impl Default for Retention {
    fn default() -> Self {
        Self { last: 3, hourly: 24, daily: 14, weekly: 8, ..Self::NONE }
    }
}

impl Retention {
    pub const NONE: Self = Self { last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };
    /// Nothing is ever deleted, as a bucket may require.
    pub const ALL: Self = Self { last: u32::MAX, ..Self::NONE };
    /// In stack files and in restic's flags.
    pub const NAMES: [&str; 6] = ["last", "hourly", "daily", "weekly", "monthly", "yearly"];

    /// Each count with its name.
    pub fn counts(self) -> impl Iterator<Item = (&'static str, u32)> {
        Self::NAMES.into_iter().zip([self.last, self.hourly, self.daily, self.weekly, self.monthly, self.yearly])
    }

    /// From the counts in the order of [`Self::NAMES`].
    pub fn of([last, hourly, daily, weekly, monthly, yearly]: [u32; 6]) -> Self {
        Self { last, hourly, daily, weekly, monthly, yearly }
    }
}

impl BackupMode {
    /// In the API and in stack files.
    pub const NAMES: [(&str, Self); 3] = [("freeze", Self::Freeze), ("command", Self::Command), ("live", Self::Live)];
}

impl BackupPolicy {
    /// With the defaults.
    pub fn new(volume: &str, target: &str) -> Self {
        Self {
            volume: volume.to_owned(),
            target: target.to_owned(),
            schedule: "@daily".to_owned(),
            timezone: String::new(),
            keep: Retention::default(),
            mode: BackupMode::Freeze,
            command: Vec::new(),
            before: Vec::new(),
            after: Vec::new(),
            max_freeze: Duration::from_secs(5),
            timeout: Duration::from_secs(6 * 3600),
            verify: Vec::new(),
            verify_schedule: "@weekly".to_owned(),
        }
    }

    /// The [`Self::volume`] that stands for all the volumes that the service's image declares. Feature level 4.
    pub fn image_volumes(service: &str) -> String {
        format!("{service}.{{{{.Task.Slot}}}}-*")
    }

    pub fn is_for_image_volumes(&self) -> bool {
        self.volume.ends_with('*')
    }

    /// Whether it is for the volume that a task of the service mounts by the name `source`.
    pub fn covers(&self, service: &ServiceSpec, source: &str) -> bool {
        let is_declared =
            || service.task.container.mounts.iter().any(|mount| mount.source.volume_name() == Some(source));
        self.volume == source
            || self.volume.strip_suffix('*').is_some_and(|start| source.starts_with(start) && !is_declared())
                && !service.no_backup.iter().any(|name| name == source)
    }

    /// One of its cron expressions, in its time zone.
    pub fn schedule_of(&self, cron: &str) -> Schedule {
        Schedule { cron: cron.to_owned(), timezone: self.timezone.clone(), ..Schedule::default() }
    }
}

impl ServiceSpec {
    /// The entry of [`Self::no_backup`] that stands for all of the service's data.
    pub const ALL_DATA: &str = "*";

    /// Whether the user wants no backup of this volume or host directory, which has its name as in the mount.
    pub fn declines_backup(&self, source: &str) -> bool {
        self.no_backup.iter().any(|name| name == source || name == Self::ALL_DATA)
    }
}

impl Repository {
    pub fn new(target: &str, volume: &str) -> Self {
        Self {
            id: RepositoryId::of(target, volume),
            meta: Meta::default(),
            target: target.to_owned(),
            volume: volume.to_owned(),
            backup: Attempts::default(),
            retention: Attempts::default(),
            check: Attempts::default(),
            verification: Attempts::default(),
            index: 0,
            snapshot: String::new(),
            frozen: Duration::ZERO,
            content: RepositoryContent::default(),
            log: None,
        }
    }

    pub fn attempts(&self, duty: Duty) -> &Attempts {
        match duty {
            Duty::Backup => &self.backup,
            Duty::Retention => &self.retention,
            Duty::Verification => &self.verification,
            Duty::Check => &self.check,
        }
    }

    pub fn attempts_mut(&mut self, duty: Duty) -> &mut Attempts {
        match duty {
            Duty::Backup => &mut self.backup,
            Duty::Retention => &mut self.retention,
            Duty::Verification => &mut self.verification,
            Duty::Check => &mut self.check,
        }
    }
}

impl Duty {
    pub const ALL: [Self; 4] = [Self::Backup, Self::Retention, Self::Verification, Self::Check];

    /// In messages and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Retention => "retention",
            Self::Verification => "verification",
            Self::Check => "check",
        }
    }
}
