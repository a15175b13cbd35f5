//! Files that hold keys: written whole or not at all, readable by root only.

use fsutil::Fsync;
use std::io;
use std::path::Path;

/// Mode of files that hold private keys: owner reads and writes, nobody else anything.
pub const IDENTITY_FILE_MODE: u32 = 0o600;

/// Replaces `path` by `contents`: a crash leaves the old or the new file, never a part.
///
/// Writes a temporary file beside it (`<name>.new`, mode 0600 from its first moment), syncs it,
/// renames it and syncs the directory.
pub fn write_private_file(path: &Path, contents: &[u8]) -> io::Result<()> {
    replace(path, contents, Fsync::FileAndDirectory)
}

/// As [`write_private_file`], without waiting for the disk: after a crash of the machine (not of the process) the
/// file may be damaged or missing. For what can be had again.
pub fn write_private_file_soon(path: &Path, contents: &[u8]) -> io::Result<()> {
    replace(path, contents, Fsync::Never)
}

fn replace(path: &Path, contents: &[u8], fsync: Fsync) -> io::Result<()> {
    if path.file_name().is_none() {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a file path"));
    }
    fsutil::replace(path, &fsutil::temporary_for(path), contents, IDENTITY_FILE_MODE, fsync)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_private_file_is_replaced_whole_and_closed_to_others() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("identity.pem");
        std::fs::write(directory.path().join("identity.pem.new"), "left by a crash").unwrap();
        for contents in ["one", "two"] {
            write_private_file(&path, contents.as_bytes()).unwrap();
            assert_eq!(std::fs::read_to_string(&path).unwrap(), contents);
            let mode = std::fs::metadata(&path).unwrap().permissions().mode();
            assert_eq!(mode & 0o777, IDENTITY_FILE_MODE);
        }
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
