//! The kinds of hazards: their codes, details, messages and remedies.

use super::{Code, Data};
use crate::database::{Engine, Fit, POSTGRESQL_DEFAULT, POSTGRESQL_PARENT, Version};
use crate::guard::Exposure;
use crate::model::{Guard, GuardKind};
use std::fmt;

/// What would go wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Harm {
    /// The mount at `target` would no longer have `data`. `from` is the service that had it, if that is another.
    DataLeftBehind {
        target: String,
        data: Data,
        from: Option<String>,
    },
    /// A task would be replaced, and its anonymous volume deleted. `engine` is that of the database in it.
    AnonymousDataLeftBehind {
        target: String,
        engine: Option<Engine>,
    },
    /// A stack without services would start on empty volumes, and not mount this one of its own.
    VolumeLeftBehind {
        volume: String,
    },
    /// A new stack would be deployed from the project that `stack` runs.
    StackLeftBehind {
        stack: String,
    },
    /// The server would look for its data in another part of `data`, or outside it. `target` is where that is mounted now.
    DatabaseMoved {
        engine: Engine,
        data: Data,
        target: String,
    },
    /// `image` cannot open the service's `data`. `key` is the service's name in its file.
    DatabaseVersion {
        data: Version,
        image: String,
        fit: Fit,
        key: String,
    },
    /// `image` is PostgreSQL 18 or later, and the volume is mounted where earlier versions had their data.
    DataDirectoryNotMounted {
        image: String,
    },
    /// Further replicas would each get an empty volume.
    DatabaseSplit {
        engine: Engine,
    },
    /// A volume with data would get driver options.
    VolumeRedefined {
        volume: String,
    },
    /// The stack that had this name has another now.
    StackRenamed {
        to: String,
    },
    /// The stack has data of its own, and would get a copy of that of `from`.
    DataReplaced {
        from: String,
    },
    DataShared {
        data: Data,
        stack: String,
    },
    FileMissing {
        path: String,
    },
    OtherVariableFiles {
        last: Vec<String>,
        now: Vec<String>,
    },
    GuardRemoved(Guard),
    /// A backup would end while the cluster's level is too low to store `x-backup: false`, which the file may have.
    BackupEndedBeforeUpgrade(Guard),
    /// `through` is the address or the port that would be open.
    GuardBypassed {
        guard: Guard,
        through: String,
    },
    HostPathUnclear {
        path: String,
        doubt: PathDoubt,
    },
    LocalOverride {
        path: String,
    },
    NetworkOpen {
        network: String,
    },
    /// A deploy would change data of which it has no copy.
    CheckpointFailed {
        why: String,
    },
    /// An undo would take the volume back to the node `from`, and leave its present data outside any checkpoint on `to`.
    MovedSinceCheckpoint {
        volume: String,
        from: String,
        to: String,
    },
    /// An undo would leave a database as it is.
    NotInCheckpoint {
        data: Data,
    },
    OtherProject,
    PortExposed {
        port: u16,
        exposure: Exposure,
    },
    /// The label would protect the route under Traefik.
    RouteOpen {
        route: String,
        label: String,
    },
    /// `other` is the service of the second server; `None` if that is a replica.
    SecondServer {
        engine: Engine,
        data: Data,
        other: Option<String>,
    },
    SecretReverted {
        secret: String,
    },
    /// A database with data would get another value of this variable, which only a new database reads.
    DatabasePassword {
        variable: &'static str,
    },
    /// The migration of this revision, which an undo has taken back, would run again.
    MigrationUndone {
        revision: u64,
    },
    /// As `SecretReverted`, by an undo, whose data may need the earlier value.
    SecretOfCheckpoint {
        secret: String,
    },
    /// A volume's backups would fall back to the default retention, which is shorter.
    RetentionRemoved {
        volume: String,
    },
    /// `file` is the env file that had them.
    VariableMissing {
        names: Vec<String>,
        file: Option<String>,
    },
    VolumeMissing {
        volume: String,
    },
}

/// Why a service might run on a node that lacks the data of its host path. Each has the names of nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PathDoubt {
    Unanswered(String),
    SeveralCopies(String),
    ApartFromOtherPath(String),
    ApartFromService { path_on: String, service_on: String },
}

impl Harm {
    pub fn code(&self) -> Code {
        match self {
            Self::DataLeftBehind { .. }
            | Self::AnonymousDataLeftBehind { .. }
            | Self::VolumeLeftBehind { .. }
            | Self::DatabaseMoved { .. }
            | Self::DatabaseSplit { .. }
            | Self::VolumeRedefined { .. }
            | Self::StackRenamed { .. }
            | Self::StackLeftBehind { .. } => Code::DataLeftBehind,
            Self::DatabaseVersion { .. } | Self::DataDirectoryNotMounted { .. } => Code::DatabaseVersion,
            Self::DatabasePassword { .. } => Code::DatabasePassword,
            Self::DataReplaced { .. } => Code::DataReplaced,
            Self::DataShared { .. } => Code::DataShared,
            Self::FileMissing { .. } | Self::OtherVariableFiles { .. } => Code::FileMissing,
            Self::GuardRemoved(_)
            | Self::BackupEndedBeforeUpgrade(_)
            | Self::GuardBypassed { .. }
            | Self::RetentionRemoved { .. } => Code::GuardRemoved,
            Self::HostPathUnclear { .. } => Code::HostPathUnclear,
            Self::LocalOverride { .. } => Code::LocalOverride,
            Self::MigrationUndone { .. } => Code::MigrationUndone,
            Self::NetworkOpen { .. } => Code::NetworkOpen,
            Self::CheckpointFailed { .. } | Self::MovedSinceCheckpoint { .. } | Self::NotInCheckpoint { .. } => {
                Code::NoCheckpoint
            }
            Self::OtherProject => Code::OtherProject,
            Self::PortExposed { .. } => Code::PortExposed,
            Self::RouteOpen { .. } => Code::RouteOpen,
            Self::SecondServer { .. } => Code::SecondServer,
            Self::SecretReverted { .. } | Self::SecretOfCheckpoint { .. } => Code::SecretReverted,
            Self::VariableMissing { .. } => Code::VariableMissing,
            Self::VolumeMissing { .. } => Code::VolumeMissing,
        }
    }

    /// How to go on without the harm.
    pub fn remedy(&self) -> String {
        match self {
            Self::DataLeftBehind { target, data: Data::Volume(name), .. } => {
                format!("to keep the data, mount a volume at {target} that is declared with \"name: {name}\"")
            }
            Self::DataLeftBehind { data: Data::Path(path), .. } => {
                format!("mount {path} again, or first copy its data to the new place")
            }
            // A copy of a running server's files would not open.
            Self::AnonymousDataLeftBehind { target, engine: Some(_) } => {
                format!("dump the database first, and load the dump once a named volume is mounted at {target}")
            }
            Self::AnonymousDataLeftBehind { target, engine: None } => format!(
                "save it with \"swarm cp\", load it into a named volume with \"swarm volume import\", and mount that at {target}"
            ),
            Self::VolumeLeftBehind { volume } => {
                format!("to keep the data, mount a volume that is declared with \"name: {volume}\"")
            }
            Self::StackLeftBehind { stack } => {
                format!("to update that stack, pass -p {stack}; for a second one, name it with -p")
            }
            Self::DatabaseMoved { target, .. } => {
                format!(
                    "mount it at {target} and keep the server's data directory, or dump the database and load it again"
                )
            }
            Self::DatabasePassword { .. } => {
                "keep the deployed password, unless you have set the other one in the database with \"swarm db shell\""
                    .to_owned()
            }
            Self::MigrationUndone { .. } => "correct the migration, or take it out of your checkout".to_owned(),
            Self::DatabaseVersion { fit: Fit::NeedsUpgrade, key, .. } => {
                format!("run \"swarm deploy --upgrade-data {key}\"")
            }
            Self::DatabaseVersion { fit: Fit::NeedsStep(step), .. } => format!("deploy {step} first"),
            Self::DatabaseVersion { data, .. } => format!(
                "use an image of {data}; \"swarm undo\" takes an upgrade back, and \"swarm db dump\" exports the data for a new volume"
            ),
            Self::DataDirectoryNotMounted { .. } => format!("mount the volume at {POSTGRESQL_PARENT}"),
            Self::DatabaseSplit { .. } => "run one replica".to_owned(),
            Self::VolumeRedefined { .. } => {
                "copy its data to the new place, and declare that as a volume with another name".to_owned()
            }
            Self::StackRenamed { to } => format!("deploy it as {to}: write \"name: {to}\" at the top of its file"),
            Self::DataReplaced { .. } => "name the stack that is to get the copy with -p".to_owned(),
            // A name that changed for both stacks would leave the other one's data behind.
            Self::DataShared { data: Data::Volume(name), .. } => format!(
                "name it \"${{DATA_VOLUME:-{name}}}\" and set that variable for this stack, mount it with :ro, or share it \
                 with \"external: true\""
            ),
            Self::DataShared { data: Data::Path(path), .. } => format!(
                "write \"${{DATA_DIR:-{path}}}\" and set that variable for this stack, mount it with :ro, or share it with \
                 \"x-mounts: {{{path}: host}}\""
            ),
            Self::OtherVariableFiles { .. } => {
                "pass the same --env-file as before, or name another stack with -p".to_owned()
            }
            Self::GuardBypassed { through, .. } => format!("protect {through} in the same way, or leave it out"),
            Self::FileMissing { .. } => "name the files with -f, or copy the missing one here".to_owned(),
            Self::BackupEndedBeforeUpgrade(_) => {
                "keep the backup in the file; \"x-backup: false\" ends it only once every node is upgraded".to_owned()
            }
            Self::GuardRemoved(guard) => match guard.kind {
                GuardKind::Password => "add basic_auth to the route",
                GuardKind::AllowList => "add allow to the route",
                GuardKind::ForwardAuth => "add forward_auth to the route",
                GuardKind::RateLimit => "add rate_limit to the route",
                GuardKind::Backup => "add x-backup to the file",
                GuardKind::Standby => "add x-standby to the file",
            }
            .to_owned(),
            Self::HostPathUnclear { doubt: PathDoubt::ApartFromOtherPath(_), .. } => {
                "copy the paths to one host".to_owned()
            }
            Self::HostPathUnclear { .. } => "choose the host with the constraint node.hostname==NAME".to_owned(),
            Self::LocalOverride { .. } => "name the files that are meant for the cluster with -f".to_owned(),
            Self::NetworkOpen { .. } => {
                "give the network another name, so that a new, internal one is created".to_owned()
            }
            Self::CheckpointFailed { .. } => "remove that cause, or take a backup first".to_owned(),
            Self::MovedSinceCheckpoint { volume, from, .. } => {
                format!(
                    "first run \"swarm volume move {volume} {from}\", or \"swarm stack move STACK {from}\" for all volumes"
                )
            }
            Self::SecretOfCheckpoint { .. } => {
                "take what you need from a copy, with \"swarm stack restore --as\"".to_owned()
            }
            Self::NotInCheckpoint { .. } => "bring that data back yourself, while the stack is stopped".to_owned(),
            Self::OtherProject => "choose the stack with -p".to_owned(),
            Self::PortExposed { .. } => {
                "stop publishing the port, or give it an address: 127.0.0.1, or 0.0.0.0 if it is meant to be public"
                    .to_owned()
            }
            Self::RouteOpen { .. } => {
                "set basic_auth, forward_auth or allow on the route, or remove the label".to_owned()
            }
            Self::SecondServer { other: None, .. } => "run one replica".to_owned(),
            Self::SecondServer { other: Some(_), .. } => {
                "let only one of them start a server there, or mount it read-only in the other".to_owned()
            }
            Self::SecretReverted { .. } => "deploy with the secret's current value".to_owned(),
            Self::RetentionRemoved { .. } => "add keep to its x-backup".to_owned(),
            Self::VariableMissing { file: None, .. } => {
                "copy .env here or set the variables; NAME= gives an empty value".to_owned()
            }
            Self::VariableMissing { file: Some(_), .. } => {
                "copy the current file here; NAME= gives an empty value".to_owned()
            }
            Self::VolumeMissing { volume } => {
                format!("correct its name, or create it with \"swarm volume create {volume}\"")
            }
        }
    }
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DataLeftBehind { target, data, from: None } => {
                write!(f, "{target} would no longer have its data, which stays in {data}")
            }
            Self::DataLeftBehind { target, data, from: Some(from) } => {
                write!(f, "{target} would start empty, and the data that {from} has there stays in {data}")
            }
            Self::AnonymousDataLeftBehind { target, .. } => {
                write!(
                    f,
                    "{target} would start empty, and its data would be deleted with the old task's anonymous volume"
                )
            }
            Self::VolumeLeftBehind { volume } => {
                write!(f, "it would start with an empty volume, and no service would mount its data in volume {volume}")
            }
            Self::StackLeftBehind { stack } => {
                write!(f, "it would start empty beside stack {stack}, which runs this project and has its data")
            }
            Self::DatabaseMoved { engine, data, .. } => {
                write!(f, "{engine} would no longer find its data in {data}, and would start empty")
            }
            Self::DatabasePassword { variable } => {
                write!(f, "{variable} would change, but the database keeps its password, so clients could not log in")
            }
            Self::MigrationUndone { revision } => {
                write!(f, "this would run the migration of revision {revision} again, which was undone")
            }
            Self::DatabaseVersion { data, image, .. } => {
                write!(f, "it has the data of {data}, which {image} cannot open")
            }
            Self::DataDirectoryNotMounted { image } => {
                write!(f, "{image} does not keep its data in {POSTGRESQL_DEFAULT}, where the volume is mounted")
            }
            Self::DatabaseSplit { engine } => {
                write!(f, "each further replica would start an empty {engine} database, and get a part of the clients")
            }
            Self::VolumeRedefined { volume } => {
                write!(f, "volume {volume} has data, and only a new, empty one would get its driver_opts")
            }
            Self::OtherVariableFiles { last, now } => {
                write!(
                    f,
                    "the last deploy took its variables from {}, and this one from {}",
                    last.join(", "),
                    now.join(", ")
                )
            }
            Self::GuardBypassed { guard, through } => write!(f, "{through} would be open to everyone, without {guard}"),
            Self::StackRenamed { to } => {
                write!(f, "it was renamed to {to}, so it would start a second time, without its data")
            }
            Self::DataReplaced { from } => write!(
                f,
                "its own data would be replaced by a copy of that of {from}, and its backups, standbys and schedules would end"
            ),
            Self::DataShared { data, stack } => {
                write!(f, "it would write to {data}, which has the data of stack {stack}")
            }
            Self::FileMissing { path } => {
                write!(f, "the last deploy used {path}, and this one would drop its settings")
            }
            Self::GuardRemoved(guard) | Self::BackupEndedBeforeUpgrade(guard) => write!(f, "this would remove {guard}"),
            Self::HostPathUnclear { path, doubt } => match doubt {
                PathDoubt::Unanswered(node) => {
                    write!(f, "cannot tell whether {node} has {path}, which is empty or absent elsewhere")
                }
                PathDoubt::SeveralCopies(nodes) => {
                    write!(f, "{path} has data on {nodes}, and only one copy would be used")
                }
                PathDoubt::ApartFromOtherPath(nodes) => {
                    write!(f, "{path} is on {nodes}, but another of its paths is not")
                }
                PathDoubt::ApartFromService { path_on, service_on } => {
                    write!(f, "it would stay on {service_on}, although {path} is on {path_on}")
                }
            },
            Self::LocalOverride { path } => {
                write!(f, "this would deploy {path}, which is not in git and may be for development")
            }
            Self::NetworkOpen { network } => {
                write!(
                    f,
                    "network {network} exists and cannot become internal, so its containers would still reach the outside"
                )
            }
            Self::CheckpointFailed { why } => {
                write!(f, "this deploy may change its data for good, and no checkpoint could be taken: {why}")
            }
            Self::MovedSinceCheckpoint { volume, from, to } => write!(
                f,
                "volume {volume} has moved to {to} and would return to {from}, so no checkpoint could keep its present data"
            ),
            Self::SecretOfCheckpoint { secret } => {
                write!(
                    f,
                    "the checkpoint has an earlier value of secret {secret}, which you would have to change again"
                )
            }
            Self::NotInCheckpoint { data } => {
                write!(f, "{data} is not in the checkpoint, so the old code would run on the present database")
            }
            Self::OtherProject => f.write_str(
                "it was deployed from another repository or directory, so this would change another project",
            ),
            Self::PortExposed { port, exposure: Exposure::Database(engine) } => {
                write!(f, "publishing port {port} would open {engine} to other hosts")
            }
            Self::PortExposed { port, exposure: Exposure::Route(route) } => {
                write!(f, "publishing port {port} would bypass the protection of route {route}")
            }
            Self::RouteOpen { route, label } => {
                write!(f, "route {route} would be open to everyone, because the label {label:?} has no effect on it")
            }
            Self::SecondServer { engine, data, other: None } => {
                write!(f, "its replicas would run several {engine} servers on {data}, which corrupts the database")
            }
            Self::SecondServer { engine, data, other: Some(other) } => {
                write!(f, "it would run a second {engine} server on {data} beside {other}, which corrupts the database")
            }
            Self::SecretReverted { secret } => {
                write!(f, "this would bring back a value of secret {secret} that has been replaced")
            }
            Self::RetentionRemoved { volume } => {
                write!(f, "volume {volume} would keep fewer snapshots, and its next backup would delete the others")
            }
            Self::VariableMissing { names, file: None } => {
                write!(f, "these variables were set for the last deploy and are not set now: {}", names.join(", "))
            }
            Self::VariableMissing { names, file: Some(file) } => {
                write!(f, "{file} had these variables at the last deploy and lacks them now: {}", names.join(", "))
            }
            Self::VolumeMissing { volume } => {
                write!(f, "volume {volume} is declared as external, but no node has it, so it would start empty")
            }
        }
    }
}
