//! The fabric's own files, which a crash never leaves half written.

use crate::error::{FabricError, Result};
use fsutil::Fsync;
use std::fs;
use std::io;
use std::path::Path;

/// Writes `path`, readable by its owner only, as a whole or not at all; `durable`: also if the power
/// fails right after.
pub(crate) fn replace(path: &Path, bytes: &[u8], durable: bool) -> io::Result<()> {
    let fsync = if durable { Fsync::FileAndDirectory } else { Fsync::Never };
    fsutil::replace(path, &fsutil::temporary_for(path), bytes, fsutil::PRIVATE, fsync)
}

/// For the next daemon, not for the next boot.
pub(crate) fn save_json(path: &Path, value: &impl serde::Serialize) -> Result<()> {
    let text = serde_json::to_vec(value).map_err(io::Error::from);
    text.and_then(|text| replace(path, &text, false)).map_err(FabricError::file(path, "write it"))
}

/// What the last daemon has saved so; the default if that cannot be read.
pub(crate) fn load_json<T: serde::de::DeserializeOwned + Default>(path: &Path) -> T {
    fs::read(path).ok().and_then(|text| serde_json::from_slice(&text).ok()).unwrap_or_default()
}
