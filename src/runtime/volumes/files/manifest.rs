//! The manifest, `files.json`: what was last put into a volume, and whether the volume still has only that.

use super::super::{DATA, Result, failed};
use super::Source;
use fsutil::Fsync;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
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
    /// It is a file with the content and the mode that it has in [`Manifest::base`].
    #[serde(default)]
    pub is_of_base: bool,
}

impl Entry {
    /// One that no file in the volume matches by its size and time.
    pub fn unwritten(content: Content, mode: u32) -> Self {
        Self { content, mode, stat: Default::default(), is_of_base: false }
    }
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    pub fn against(mut self, source: &Source) -> Self {
        if self.base.as_ref() != source.layers.first() {
            self.entries.values_mut().for_each(|entry| entry.is_of_base = false);
        }
        self
    }
}

pub(super) fn stat(meta: &Metadata) -> (u64, i64, i64) {
    (meta.len(), meta.mtime(), meta.mtime_nsec())
}

/// Without one, as after a move or a restore, the files that equal the project's are adopted.
pub(super) fn read(volume: &Path) -> Result<Option<Manifest>> {
    let path = volume.join(MANIFEST);
    let read = fs::read(&path).and_then(|json| Ok(serde_json::from_slice(&json)?));
    fsutil::if_present(read).map_err(failed("read the list of uploaded files (renaming it is safe)", &path))
}

pub(super) fn write(volume: &Path, manifest: &Manifest) -> Result<()> {
    let path = volume.join(MANIFEST);
    let temporary = fsutil::temporary_for(&path);
    let write =
        |json: Vec<u8>| fsutil::replace(&path, &temporary, &json, fsutil::DEFAULT_MODE, Fsync::FileAndDirectory);
    serde_json::to_vec(manifest).map_err(io::Error::from).and_then(write).map_err(failed("write", &path))
}

/// Whether the volume in this directory has project files and no container has written or deleted anything.
pub(in crate::volumes) fn is_unwritten(volume: &Path) -> bool {
    let Ok(Some(Manifest { entries, .. })) = read(volume) else { return false };
    let is_walked = |key: &&String| !key.is_empty() && !key.split('/').any(|name| name == CACHE);
    let mut present = 0;
    has_only(&volume.join(DATA), "", &entries, 0, &mut present).unwrap_or(false)
        && present >= entries.keys().filter(is_walked).count()
}

/// Adds the number of `entries` that it finds to `present`.
pub(super) fn has_only(
    directory: &Path,
    key: &str,
    entries: &BTreeMap<String, Entry>,
    depth: usize,
    present: &mut usize,
) -> io::Result<bool> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let (meta, key) = (entry.metadata()?, format!("{key}/{}", entry.file_name().to_string_lossy()));
        let is_unwritten = match meta.is_dir() {
            true if entry.file_name() == OsStr::new(CACHE) => continue,
            true => depth < FILES_DEPTH_MAX && has_only(&entry.path(), &key, entries, depth + 1, present)?,
            false => meta.len() == 0 || entries.get(&key).is_some_and(|known| known.stat == stat(&meta)),
        };
        if !is_unwritten {
            return Ok(false);
        }
        *present += usize::from(entries.contains_key(&key));
    }
    Ok(true)
}
