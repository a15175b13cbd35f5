//! Atomic file replacement, reads that tell a missing file from an unreadable one, and threads and locks for slow files.
#![forbid(unsafe_code)]

mod threads;

pub use threads::{NameLocks, on_own_thread};

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// File mode: only the owner may read and write.
pub const PRIVATE: u32 = 0o600;
/// File mode: whatever the umask allows, as with [`File::create`].
pub const DEFAULT_MODE: u32 = 0o666;

/// What [`replace`] flushes to disk, which decides what a power failure can leave behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fsync {
    /// Nothing: the file may be damaged or missing. A crash of the process alone still leaves the old or the new file.
    Never,
    /// The content, before the rename: the file is the old or the new one.
    File,
    /// The content and the directory: the file is the new one.
    FileAndDirectory,
}

/// Writes `contents` to `temporary`, which has `mode` from the start, and renames it to `path`.
///
/// Both must be in one directory. A leftover `temporary` is replaced, so concurrent writers each need their own.
/// If the write or the rename fails, `path` is unchanged and `temporary` is removed.
pub fn replace(path: &Path, temporary: &Path, contents: &[u8], mode: u32, fsync: Fsync) -> io::Result<()> {
    match fs::remove_file(temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let mut file = with_mode(mode).write(true).create_new(true).open(temporary)?;
    let written = file.write_all(contents).and_then(|()| if fsync == Fsync::Never { Ok(()) } else { file.sync_all() });
    drop(file);
    if let Err(error) = written.and_then(|()| fs::rename(temporary, path)) {
        let _ = fs::remove_file(temporary);
        return Err(error);
    }
    match path.parent() {
        Some(directory) if fsync == Fsync::FileAndDirectory => sync_directory(directory),
        Some(_) | None => Ok(()),
    }
}

/// Removes a file and flushes its directory, so that a power failure does not bring it back. A missing file is success.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| path.parent().map_or(Ok(()), sync_directory)),
    }
}

/// `None` if the path does not exist. Any other error stays one, because the content is then unknown.
pub fn if_present<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    match read {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
        read => read.map(Some),
    }
}

/// False only if `path` is known not to exist. [`Path::exists`] is also false after an I/O error.
pub fn may_exist(path: &Path) -> bool {
    !matches!(if_present(fs::metadata(path)), Ok(None))
}

#[cfg(unix)]
fn with_mode(mode: u32) -> OpenOptions {
    std::os::unix::fs::OpenOptionsExt::mode(&mut OpenOptions::new(), mode).clone()
}

/// On Windows, a file inherits the access list of its directory.
#[cfg(windows)]
fn with_mode(_: u32) -> OpenOptions {
    OpenOptions::new()
}

/// Windows cannot open a directory as a file.
fn sync_directory(directory: &Path) -> io::Result<()> {
    if cfg!(windows) { Ok(()) } else { File::open(directory)?.sync_all() }
}

/// `path` with `.new` appended: the usual name of a temporary file.
pub fn temporary_for(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    name.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_rename_leaves_the_target_and_no_temporary_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        fs::create_dir(&path).unwrap();
        assert!(replace(&path, &temporary_for(&path), b"new", PRIVATE, Fsync::File).is_err());
        assert!(path.is_dir() && !temporary_for(&path).exists());
    }
}
