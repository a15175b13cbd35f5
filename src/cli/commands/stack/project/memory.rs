//! What the client remembers of a project between commands: JSON files in `~/.swarm/projects/NAME`.

use crate::error::{CliError, Result};
use crate::platform;
use serde::Serialize;
use serde::de::DeserializeOwned;
use sha2::{Digest as _, Sha256};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Stands for any text in a path.
pub fn file_name_of(text: impl AsRef<[u8]>) -> String {
    hex::encode(&Sha256::digest(text)[..8])
}

/// `None` if the user has no home directory.
pub fn directory(project: &str, kind: &str) -> Option<PathBuf> {
    Some(platform::home()?.join(".swarm").join("projects").join(project).join(kind))
}

/// The file in that directory for a daemon's address.
pub fn file(project: &str, kind: &str, address: &str) -> Result<PathBuf> {
    let missing = || {
        CliError::usage(format!("{} is not set, and this command keeps a file in ~/.swarm", platform::HOME_VARIABLE))
    };
    Ok(directory(project, kind).ok_or_else(missing)?.join(format!("{}.json", file_name_of(address))))
}

pub fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    match std::fs::read(path).and_then(|json| Ok(serde_json::from_slice(&json)?)) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        other => other.map(Some).map_err(|error| CliError::file("read", path, &error)),
    }
}

/// Atomic and durable.
pub fn write(path: &Path, value: &impl Serialize) -> Result<()> {
    let write = || {
        path.parent().map_or(Ok(()), platform::create_private_directory)?;
        pki::write_private_file(path, &serde_json::to_vec_pretty(value)?)
    };
    write().map_err(|error| CliError::file("write", path, &error))
}
