//! Records on a volume's directory which names have been put there, so that a missing file can be taken for one that a
//! container has deleted. The manifest alone cannot tell: it stays behind in a move, and a restore may bring back a
//! version that never had the file. Without the record, every missing file is put there again.
//!
//! Each directory also records the [`Versions`] of its files, which tell after a move or a restore whether the project has
//! changed a file that a container has changed.

use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Containers can neither see nor copy a trusted attribute.
const ATTRIBUTE: &str = "trusted.swarm.shipped";
const VERSIONS: &str = "trusted.swarm.versions";
/// Of one directory. This takes half of the block that ext4 has for all its attributes, wherever the volume goes.
const VERSIONS_MAX: usize = 256;

type Fingerprint = [u8; 4];

fn fingerprint(text: &str) -> Fingerprint {
    let hash = Sha256::digest(text);
    [hash[0], hash[1], hash[2], hash[3]]
}

/// Which version of each file in a directory was last put there. It is an attribute of the directory, because many
/// programs replace a file in order to change it.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Versions(BTreeMap<Fingerprint, Fingerprint>);

impl Versions {
    pub fn read(directory: &Path) -> io::Result<Self> {
        let bytes = attribute(directory, VERSIONS)?.unwrap_or_default();
        let (pairs, _) = bytes.as_chunks::<4>().0.as_chunks::<2>();
        Ok(Self(pairs.iter().map(|[path, version]| (*path, *version)).collect()))
    }

    pub fn has(&self, path: &str, version: &str) -> bool {
        self.0.get(&fingerprint(path)) == Some(&fingerprint(version))
    }

    /// Records these paths in place of all others. One without a version keeps the one that it had.
    pub fn update<'a>(&self, directory: &Path, files: impl Iterator<Item = (&'a str, Option<&'a str>)>) {
        let record = |(path, version): (&str, Option<&str>)| {
            let path = fingerprint(path);
            Some((path, version.map(fingerprint).or(self.0.get(&path).copied())?))
        };
        let new = Self(files.filter_map(record).take(VERSIONS_MAX).collect());
        let bytes: Vec<u8> = new.0.iter().flat_map(|(path, version)| [*path, *version]).flatten().collect();
        if new != *self && xattr::set_deref(directory, VERSIONS, &bytes).is_err() {
            // Without a record a conflict is reported in doubt, but an outdated one could hide it.
            let _ = xattr::remove_deref(directory, VERSIONS);
        }
    }
}

fn attribute(directory: &Path, name: &str) -> io::Result<Option<Vec<u8>>> {
    match xattr::get_deref(directory, name) {
        Err(error) if error.raw_os_error() == Some(libc::ENOTSUP) => Ok(None),
        value => value,
    }
}

/// A digest of the names below `directory`.
pub(super) fn names_in(directory: &Path) -> io::Result<String> {
    let mut hasher = Sha256::new();
    let mut left = vec![(OsString::new(), fs::symlink_metadata(directory)?.is_dir())];
    while let Some((relative, is_directory)) = left.pop() {
        hasher.update(relative.as_bytes());
        hasher.update([0]);
        if is_directory {
            let below = |entry: &fs::DirEntry| Path::new(&relative).join(entry.file_name()).into_os_string();
            let read = |entry: fs::DirEntry| Ok((below(&entry), entry.file_type()?.is_dir()));
            let entries = fs::read_dir(directory.join(&relative))?;
            let mut entries = entries.map(|entry| read(entry?)).collect::<io::Result<Vec<_>>>()?;
            entries.sort_unstable();
            left.extend(entries);
        }
    }
    Ok(hex::encode(hasher.finalize()))
}

pub(super) fn recorded(data: &Path) -> io::Result<Option<String>> {
    Ok(attribute(data, ATTRIBUTE)?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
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
