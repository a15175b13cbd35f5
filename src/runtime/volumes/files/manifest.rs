//! The manifest, `files.json`: what was last put into a volume, and whether the volume still has only that.

use super::super::{Result, Volumes, failed};
use super::Source;
use fsutil::Fsync;
use nix::sys::stat::FileStat;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use swarm_model::model::FILES_DEPTH_MAX;

pub(super) const MANIFEST: &str = "files.json";
/// Python writes it beside every module that it imports. It is no reason to bind a task to a node.
pub(super) const CACHE: &str = "__pycache__";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Content {
    Directory,
    /// With its SHA-256.
    File(String),
    Link(String),
    /// A device, a socket or a pipe.
    Other,
}

impl Content {
    /// What tells one version of a file or a link from another.
    pub fn version(&self) -> Option<&str> {
        match self {
            Self::File(version) | Self::Link(version) => Some(version),
            Self::Directory | Self::Other => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    pub content: Content,
    pub mode: u32,
    /// Size and modification time when it was put there.
    pub stat: (u64, i64, i64),
    /// It is a file with the content and the mode that it has in [`Manifest::base`], or a directory that has an entry for
    /// each name that it has there.
    #[serde(default)]
    pub is_of_base: bool,
}

impl Entry {
    /// One that no file in the volume matches by its size and time.
    pub fn unwritten(content: Content, mode: u32) -> Self {
        Self { content, mode, stat: Default::default(), is_of_base: false }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The container whose version the volume has.
    pub holder: String,
    /// Of the files: the first user other than root, which needs no ownership, that has mounted them.
    pub owner: (u32, u32),
    pub entries: BTreeMap<String, Entry>,
    /// See [`crate::volumes::shipped::names_in`]. Empty if an earlier release wrote it.
    #[serde(default)]
    pub names: String,
    /// The first of [`Source::layers`].
    #[serde(default)]
    pub base: Option<PathBuf>,
}

impl Manifest {
    /// With [`Entry::is_of_base`] meaning the base of this source.
    pub fn against(mut self: Arc<Self>, source: &Source) -> Arc<Self> {
        if self.base.as_ref() != source.layers.first() {
            Arc::make_mut(&mut self).entries.values_mut().for_each(|entry| entry.is_of_base = false);
        }
        self
    }
}

pub(super) fn stat(meta: &Metadata) -> (u64, i64, i64) {
    (meta.len(), meta.mtime(), meta.mtime_nsec())
}

/// As [`stat`].
pub(super) fn stat_of(found: &FileStat) -> (u64, i64, i64) {
    (found.st_size.unsigned_abs(), found.st_mtime, found.st_mtime_nsec)
}

/// The parsed manifests, by volume. Every scan needs them, and one of 20,000 files has 3 MB.
#[derive(Debug, Default)]
pub(in crate::volumes) struct Manifests(Mutex<BTreeMap<String, (FileVersion, Arc<Manifest>)>>);

/// Differs once the file was replaced, as by a restore that exchanges the volume's whole directory.
#[derive(Debug, PartialEq, Eq)]
struct FileVersion {
    inode: u64,
    stat: (u64, i64, i64),
}

impl FileVersion {
    fn of(path: &Path) -> io::Result<Self> {
        fs::metadata(path).map(|meta| Self { inode: meta.ino(), stat: stat(&meta) })
    }
}

impl Manifests {
    /// Forgets those of all other volumes.
    pub fn retain(&self, volumes: &BTreeSet<String>) {
        self.lock().retain(|volume, _| volumes.contains(volume));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, (FileVersion, Arc<Manifest>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read(&self, volume: &str, path: &Path) -> io::Result<Arc<Manifest>> {
        let version = FileVersion::of(path)?;
        if let Some((_, manifest)) = self.lock().get(volume).filter(|(known, _)| *known == version) {
            return Ok(Arc::clone(manifest));
        }
        let manifest: Arc<Manifest> = serde_json::from_slice(&fs::read(path)?)?;
        self.lock().insert(volume.to_owned(), (version, Arc::clone(&manifest)));
        Ok(manifest)
    }

    fn write(&self, volume: &str, path: &Path, manifest: Manifest) -> io::Result<()> {
        let json = serde_json::to_vec(&manifest)?;
        fsutil::replace(path, &fsutil::temporary_for(path), &json, fsutil::DEFAULT_MODE, Fsync::FileAndDirectory)?;
        let version = FileVersion::of(path)?;
        self.lock().insert(volume.to_owned(), (version, Arc::new(manifest)));
        Ok(())
    }
}

impl Volumes {
    /// Without one, as after a move or a restore, the files that equal the project's are adopted.
    pub(super) fn manifest(&self, name: &str) -> Result<Option<Arc<Manifest>>> {
        let path = self.dir.join(name).join(MANIFEST);
        fsutil::if_present(self.manifests.read(name, &path))
            .map_err(failed("read the list of uploaded files (renaming it is safe)", &path))
    }

    pub(super) fn write_manifest(&self, name: &str, manifest: Manifest) -> Result<()> {
        let path = self.dir.join(name).join(MANIFEST);
        self.manifests.write(name, &path, manifest).map_err(failed("write", &path))
    }
}

/// Whether a container has written nothing in the directory with this key.
pub(super) fn has_only(
    directory: &Path,
    key: &str,
    entries: &BTreeMap<String, Entry>,
    depth: usize,
) -> io::Result<bool> {
    Ok(find_written(directory, key, entries, depth, &mut 0)?.is_none())
}

/// The key of something that a container has written. Adds the number of `entries` that it passes to `present`.
pub(super) fn find_written(
    directory: &Path,
    key: &str,
    entries: &BTreeMap<String, Entry>,
    depth: usize,
    present: &mut usize,
) -> io::Result<Option<String>> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let (meta, key) = (entry.metadata()?, format!("{key}/{}", entry.file_name().to_string_lossy()));
        let known = entries.get(&key);
        let written = match meta.is_dir() {
            true if entry.file_name() == OsStr::new(CACHE) => continue,
            true if depth < FILES_DEPTH_MAX => find_written(&entry.path(), &key, entries, depth + 1, present)?,
            true => Some(key),
            false => is_written_file(&meta, known).then_some(key),
        };
        if written.is_some() {
            return Ok(written);
        }
        *present += usize::from(known.is_some());
    }
    Ok(None)
}

/// An empty file may be a mount point.
pub(super) fn is_written_file(meta: &Metadata, known: Option<&Entry>) -> bool {
    !meta.is_dir() && meta.len() > 0 && known.is_none_or(|known| known.stat != stat(meta))
}
