//! Records on a volume's directory which names have been put there, so that a missing file can be taken for one that a
//! container has deleted. The manifest alone cannot tell: it stays behind in a move, and a restore may bring back a
//! version that never had the file. Without the record, every missing file is put there again.

use sha2::{Digest, Sha256};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Containers can neither see nor copy a trusted attribute.
const ATTRIBUTE: &str = "trusted.swarm.shipped";

/// A digest of the names below `directory`.
pub(super) fn names_in(directory: &Path) -> io::Result<String> {
    let (mut hasher, mut left) = (Sha256::new(), vec![directory.to_owned()]);
    while let Some(path) = left.pop() {
        hasher.update(path.strip_prefix(directory).unwrap_or(&path).as_os_str().as_bytes());
        hasher.update([0]);
        if fs::symlink_metadata(&path)?.is_dir() {
            let mut entries = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
            entries.sort();
            left.extend(entries);
        }
    }
    Ok(format!("{:x}", hasher.finalize()))
}

pub(super) fn recorded(data: &Path) -> io::Result<Option<String>> {
    match xattr::get_deref(data, ATTRIBUTE) {
        Err(error) if error.raw_os_error() == Some(libc::ENOTSUP) => Ok(None),
        value => Ok(value?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned())),
    }
}

/// Called before files are removed, which after a crash would pass for a container's deletions.
pub(super) fn forget(data: &Path) -> io::Result<()> {
    xattr::remove_deref(data, ATTRIBUTE)?;
    File::open(data)?.sync_all()
}

pub(super) fn record(data: &Path, names: &str) {
    if let Err(error) = xattr::set_deref(data, ATTRIBUTE, names.as_bytes()).and_then(|()| File::open(data)?.sync_all())
    {
        tracing::warn!(path = %data.display(), %error, "project files that a container deletes here will come back");
    }
}
