//! Synchronizes project files into a directory that containers may write to, without overwriting what they wrote.
//!
//! A volume's manifest records what was last put there. An entry is replaced or removed only if it still has that content,
//! has the mark of a shipped file, or is empty while the project has changed it. Containers run meanwhile, so every path
//! is resolved from an open directory and no link is followed.
//! A database that a container has written is data, and the project's version was only its seed, so it is no conflict.
//! Everything but the async methods blocks.

mod changes;
mod databases;
mod manifest;
mod pass;
mod pin;
mod shared;
mod unwritten;

pub(super) use manifest::Manifests;
pub use pin::Reader;
pub use shared::{Share, SharedCopies};
pub(super) use unwritten::Trackers;

use super::{DATA, Result, Volumes, check, failed, shipped};
use changes::Changes;
use manifest::{Content, Entry, Manifest, has_only};
use pass::{Deleted, Pass};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// One version of a project's files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// In an image's layer, or in a mount of its layers. It never changes.
    pub directory: PathBuf,
    /// The same directory in each layer: the base, and then the changes to it. Empty if an earlier release has noted it.
    #[serde(default)]
    pub layers: Vec<PathBuf>,
    /// The user and group that new entries get, unless they have their own in `directory`.
    pub owner: (u32, u32),
    /// Takes the place of `owner` if that is root. It is the checkout's, which an entrypoint may switch to.
    #[serde(default)]
    pub unprivileged_owner: (u32, u32),
    /// A file is mounted by itself, so it must keep its inode.
    pub in_place: bool,
}

impl Source {
    /// The same for all containers that have these files.
    pub fn version(&self) -> &Path {
        self.layers.last().unwrap_or(&self.directory)
    }

    fn add_changes(&self, changes: &mut Changes) -> io::Result<()> {
        self.layers.iter().skip(1).try_for_each(|layer| changes.add(layer, 0))
    }

    /// Where it may differ from its base layer.
    fn changes(&self) -> io::Result<Changes> {
        let mut changes = Changes { is_replaced: self.layers.is_empty(), ..Changes::default() };
        self.add_changes(&mut changes).map(|()| changes)
    }
}

/// The user and group that `user` means in the container at `rootfs`. An unknown user fails the container's start.
pub fn owner(rootfs: &Path, user: &str) -> (u32, u32) {
    crate::shim::user::resolve(rootfs, user, &[]).map_or((0, 0), |user| (user.uid, user.gid))
}

fn path_of(file: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()))
}

/// An entry of a directory, held open without following it.
struct Found {
    handle: File,
    meta: Metadata,
}

impl Found {
    fn at(path: &Path) -> io::Result<Option<Self>> {
        match File::options().read(true).custom_flags(libc::O_PATH | libc::O_NOFOLLOW).open(path) {
            Ok(handle) => Ok(Some(Self { meta: handle.metadata()?, handle })),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn path(&self) -> PathBuf {
        path_of(&self.handle)
    }

    /// `name` is the path that it was found at.
    fn content(&self, name: &Path) -> io::Result<Content> {
        Ok(if self.meta.is_dir() {
            Content::Directory
        } else if self.meta.is_symlink() {
            Content::Link(fs::read_link(name)?.to_string_lossy().into_owned())
        } else if self.meta.is_file() {
            let mut hasher = digest_io::IoWrapper(Sha256::new());
            io::copy(&mut File::open(self.path())?, &mut hasher)?;
            Content::File(hex::encode(hasher.0.finalize()))
        } else {
            Content::Other
        })
    }

    /// As the runtime creates it for a mount point.
    fn is_empty_file(&self) -> bool {
        self.meta.is_file() && self.meta.len() == 0
    }
}

/// Makes `target`, which must not exist, a copy of the source. It does not outlast a power cut.
pub fn copy(source: &Source, target: &Path) -> io::Result<()> {
    Pass::of_copy(source, &BTreeMap::new()).run(target)
}

/// Creates `path` in a [`copy`] that no container has seen yet, unless something is there or a link is on the way.
pub fn mount_point(copy: &Path, path: &Path, is_file: bool) -> io::Result<()> {
    let mut at = copy.to_owned();
    for (index, part) in path.iter().enumerate() {
        at.push(part);
        match fs::symlink_metadata(&at) {
            Ok(meta) if meta.is_dir() => {}
            Ok(_) => break,
            Err(_) if is_file && index + 1 == path.iter().count() => drop(File::create_new(&at)?),
            Err(_) => fs::create_dir(&at)?,
        }
    }
    Ok(())
}

/// When a volume takes a container's version of the files.
#[derive(Clone, Debug)]
pub enum Occasion {
    /// Only if it is empty: the container may wait for long, and others use the volume meanwhile.
    Prepare,
    Start,
    /// Only if it still has the version of this other container, which has ended.
    After(String),
}

impl Volumes {
    /// Brings the volume to the version of the container `holder`. Returns the paths, with a leading slash, that keep a
    /// container's changes although the project has another version.
    pub async fn sync_files(&self, name: &str, source: Source, holder: &str, when: Occasion) -> Result<Vec<String>> {
        check(name)?;
        let (dir, holder) = (self.dir.join(name), holder.to_owned());
        self.locked(name, move |this, name| {
            let data = dir.join(DATA);
            let old = this.manifest(name)?.unwrap_or_default().against(&source);
            let writes = match &when {
                Occasion::Prepare => fs::read_dir(&data).is_ok_and(|mut entries| entries.next().is_none()),
                Occasion::Start => true,
                Occasion::After(ended) if *ended == old.holder => true,
                Occasion::After(_) => return Ok(Vec::new()),
            };
            let (new, conflicts) = Default::default();
            let source = if old.owner.0 == 0 { source } else { Source { owner: old.owner, ..source } };
            let changes_owner = writes && source.owner.0 != old.owner.0;
            let source_names = || shipped::names_in(&source.directory).map_err(failed("read", &source.directory));
            let recorded = shipped::recorded(&data).map_err(failed("read the attributes of", &data))?;
            let deleted = match &recorded {
                // A container cannot delete the file that it mounts, and could not start without it.
                _ if source.in_place => Deleted::None,
                Some(recorded) if *recorded == old.names => Deleted::InManifest,
                Some(recorded) if *recorded == source_names()? => Deleted::All,
                Some(_) | None => Deleted::None,
            };
            if writes && recorded.is_some() {
                shipped::forget(&data).map_err(failed("change the attributes of", &data))?;
            }
            let mut pass = Pass {
                source: &source,
                changes: source.changes().map_err(failed("read", source.version()))?,
                writes,
                old: &old.entries,
                new,
                conflicts,
                is_durable: true,
                changes_owner,
                deleted,
                has_arrived: recorded.is_some() && old.entries.is_empty(),
            };
            pass.run(&data).map_err(failed("copy the project's files into", &data))?;
            if writes {
                let base = source.layers.first().cloned();
                let names = source_names()?;
                let new = Manifest { holder, owner: source.owner, entries: pass.new, names: names.clone(), base };
                this.write_manifest(name, new)?;
                shipped::record(&data, &names);
            }
            Ok(pass.conflicts)
        })
        .await
    }
}

#[cfg(test)]
#[path = "files_tests.rs"]
mod tests;
