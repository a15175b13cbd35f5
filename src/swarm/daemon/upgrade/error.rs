//! Why a node does not take a binary.

use api::backend::Failure;
use std::io;
use std::path::{Path, PathBuf};

/// The installed binary is unchanged after each of these.
#[derive(Debug, thiserror::Error)]
pub(super) enum UpgradeError {
    #[error(
        "it has not opted in: use \"swarm machine upgrade\", or set \"allow-upgrade\": true in its daemon.json and restart the daemon"
    )]
    NotAllowed,
    #[error("{} belongs to the package {package}: upgrade that host with \"swarm machine upgrade\"", path.display())]
    Packaged { path: PathBuf, package: String },
    #[error("it is {}, and the binary is for {offered}", std::env::consts::ARCH)]
    Architecture { offered: String },
    #[error("{} has {} MiB free, and {} MiB are needed", dir.display(), free >> 20, needed.div_ceil(1 << 20))]
    NoSpace { dir: PathBuf, free: u64, needed: u64 },
    #[error("{} is not writable ({error}): upgrade this host the way it was installed", dir.display())]
    ReadOnly { dir: PathBuf, error: io::Error },
    #[error("{} was replaced or removed after the daemon started: restart the daemon first", path.display())]
    Replaced { path: PathBuf },
    #[error("its configuration has changes that need a restart ({}): restart the daemon first", keys.join(", "))]
    Reconfigured { keys: Vec<&'static str> },
    #[error("its daemon could not restart: {reason}")]
    Configuration { reason: String },
    #[error("{} must be a directory that only the daemon's user can write to: remove it", dir.display())]
    ForeignDirectory { dir: PathBuf },
    #[error("it is being upgraded already")]
    Busy,
    #[error("the binary is not staged on this node: run \"swarm upgrade\" again")]
    NotStaged,
    #[error("the binary is not {expected} bytes long, as was announced")]
    Size { expected: u64 },
    #[error("the binary has the SHA-256 {actual}, not {expected}")]
    Checksum { expected: String, actual: String },
    #[error("the new binary failed its self-check: {reason}")]
    SelfCheck { reason: String },
    #[error("a rollback would be impossible, because the installed binary fails its self-check: {reason}")]
    NoRollback { reason: String },
    #[error("cannot get the unlock key, without which this manager would restart locked: {0}")]
    UnlockKey(Failure),
    #[error("cannot {doing} {}: {error}", path.display())]
    Io { doing: &'static str, path: PathBuf, error: io::Error },
}

impl UpgradeError {
    /// For `map_err`.
    pub(super) fn io(doing: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::Io { doing, path: path.to_owned(), error }
    }
}

impl From<UpgradeError> for Failure {
    fn from(error: UpgradeError) -> Self {
        let message = error.to_string();
        match error {
            UpgradeError::Size { .. } | UpgradeError::Checksum { .. } | UpgradeError::SelfCheck { .. } => {
                Self::Invalid(message)
            }
            UpgradeError::Io { .. } => Self::Internal(message),
            _ => Self::Conflict(message),
        }
    }
}
