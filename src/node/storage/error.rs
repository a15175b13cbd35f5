//! What can go wrong with the database, and what to do about it.

use std::io;
use std::path::{Path, PathBuf};
use swarm_core::consensus::REPLACE_MANAGER;

/// No variant leaves a half-written batch behind: a batch is in the database whole or not at all.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// Open: nothing was changed.
    #[error("there is no Raft database at {}", path.display())]
    Missing { path: PathBuf },
    /// Create: nothing was changed.
    #[error("a Raft database already exists at {}", path.display())]
    Exists { path: PathBuf },
    #[error("the Raft database {} is in use by another process", path.display())]
    InUse { path: PathBuf },
    #[error("{} is not a swarm Raft database", path.display())]
    Foreign { path: PathBuf },
    #[error("the Raft database {} has format {found:?}; this version supports {known:?}", path.display())]
    Format { path: PathBuf, found: String, known: &'static str },
    #[error("the Raft database {} was encrypted with a different key", path.display())]
    WrongKey { path: PathBuf },
    /// A value was changed or lost after it was written.
    #[error("the Raft database {} is damaged ({what}); {REPLACE_MANAGER}", path.display())]
    Damaged { path: PathBuf, what: String },
    /// The batch was not written.
    #[error("the disk that holds {} is full; free some space there", path.display())]
    DiskFull { path: PathBuf },
    /// The batch was not written, or may not have reached the disk.
    #[error("the Raft database {} cannot be {action}", path.display())]
    Io {
        path: PathBuf,
        action: &'static str,
        #[source]
        source: io::Error,
    },
    /// The batch was not written.
    #[error("the Raft database {} cannot be {action}", path.display())]
    Database {
        path: PathBuf,
        action: &'static str,
        #[source]
        source: Box<redb::Error>,
    },
    /// The random source or the cipher of the system failed; nothing was written.
    #[error("cannot encrypt a value: the system's random number generator or cipher failed")]
    Seal,
}

impl StorageError {
    pub(super) fn io(path: &Path, action: &'static str, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull { path },
            io::ErrorKind::NotFound if action == "opened" => Self::Missing { path },
            _ => Self::Io { path, action, source },
        }
    }

    pub(super) fn redb(path: &Path, action: &'static str, source: impl Into<redb::Error>) -> Self {
        match source.into() {
            redb::Error::Io(source) => Self::io(path, action, source),
            redb::Error::DatabaseAlreadyOpen => Self::InUse { path: path.to_owned() },
            redb::Error::Corrupted(what) => Self::Damaged { path: path.to_owned(), what },
            source => Self::Database { path: path.to_owned(), action, source: Box::new(source) },
        }
    }

    pub(super) fn damaged(path: &Path, what: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_owned(), what: what.into() }
    }
}
