//! Shadow copies, `.transfer/shadow/NAME`, from which a backup or a standby is sent while the volume's containers run on.
//!
//! An update copies the files whose [stamp](super::send) has changed: by a reflink where the file system has them, and
//! otherwise by rewriting the blocks that differ. Nothing is synced. The stamps are in memory, so after a restart every
//! file is copied again.

use super::error::{Result, TransferError, at};
use super::index::Index;
use super::inode::{Attributes, Inode};
use super::send::{Pass, SETTLE, has_settled, stamp, track_mapped_writes};
use super::walk::{Step, split, walk};
use super::{Transfers, entries, lock, staging, standby, stream};
use crate::image::layer::in_root::{create_file, hard_link, open_host_dir};
use crate::image::tree::{self, children, os};
use crate::pieces::Archive;
use crate::volumes::watch::Watch;
use crate::volumes::{DATA, failed};
use nix::errno::Errno;
use nix::sys::stat::{Mode, SFlag, mkdirat};
use nix::unistd::{Whence, lseek};
use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const BLOCK_BYTES: usize = 64 << 10;
/// A new file goes to the disk in pieces of this size while it is copied, so that a later sync has little left to wait for.
const WRITE_BEHIND_BYTES: u64 = 8 << 20;

/// The regular files of a shadow copy by the digest of their path, each with its source's stamp if that can be trusted.
pub(super) type Stamps = HashMap<u128, Option<u128>>;

/// A shadow copy that is not being updated.
pub(super) struct Shadow {
    stamps: Stamps,
    /// The standby round whose freeze it shows.
    round: Option<u64>,
}

/// Is called before each step that takes space. Its error ends the update.
pub(super) type SpaceCheck<'a> = &'a dyn Fn() -> io::Result<()>;

/// For a copy whose space its caller has checked.
pub(super) const UNCHECKED: SpaceCheck<'static> = &|| Ok(());

/// Makes the directory `root` equal to `source`, where `old` describes it.
pub(super) fn mirror(source: &OwnedFd, root: &OwnedFd, old: Stamps, check_space: SpaceCheck<'_>) -> Result<Stamps> {
    let mut update = Update { root, check_space, directories: Vec::new(), old, new: Stamps::new() };
    walk(source, |path, step| update.step(path, step).map_err(at(path)))?;
    Ok(update.new)
}

/// Tells whether a container has been given the volume since this was created.
pub struct NewUsers(Watch);

impl NewUsers {
    pub fn exist(&self) -> bool {
        self.0.was_used()
    }
}

impl Transfers {
    /// The directory with the shadow copy's files.
    pub fn shadow_path(&self, name: &str) -> PathBuf {
        self.shadows_dir().join(name).join(DATA)
    }

    pub fn watch_users(&self, name: &str) -> NewUsers {
        NewUsers(self.volumes.watches.watch(name))
    }

    /// Whether a shadow copy shares its blocks with the volume.
    pub fn has_reflinks(&self) -> Result<bool> {
        let scratch = self.scratch()?;
        let create =
            |name: &str| File::options().read(true).write(true).create_new(true).open(scratch.path().join(name));
        let trial = create("from").and_then(|from| Ok(reflink(&from, &create("to")?)));
        Ok(trial.map_err(failed("write", scratch.path()))?)
    }

    /// Makes the shadow copy equal to the volume. It is exact only if nothing writes to the volume meanwhile.
    pub fn update_shadow(&self, name: &str) -> Result<()> {
        let old = lock(&self.shadows).remove(name).map(|shadow| shadow.stamps).unwrap_or_default();
        let stamps = self.mirror_volume(name, &self.shadows_dir().join(name), old, UNCHECKED)?;
        lock(&self.shadows).insert(name.to_owned(), Shadow { stamps, round: None });
        Ok(())
    }

    /// As [`mirror`], from a volume to the data directory in `dir`.
    pub(super) fn mirror_volume(
        &self,
        name: &str,
        dir: &Path,
        old: Stamps,
        check_space: SpaceCheck<'_>,
    ) -> Result<Stamps> {
        let (volume, source) = self.open_source(name)?;
        let stamps = mirror(&source, &staging::open_data(dir)?, old, check_space)?;
        // A volume that is removed meanwhile would look like one whose files were all deleted.
        if self.volumes.read(name)? != volume {
            return Err(crate::volumes::VolumeError::NotFound(name.to_owned()).into());
        }
        Ok(stamps)
    }

    /// Whether the next update copies only what has changed.
    pub fn has_shadow(&self, name: &str) -> bool {
        lock(&self.shadows).contains_key(name)
    }

    /// Notes that the shadow copy is exact, and belongs to a standby's round until its next update.
    pub fn assign_shadow(&self, name: &str, round: u64) {
        if let Some(shadow) = lock(&self.shadows).get_mut(name) {
            shadow.round = Some(round);
        }
    }

    /// On the source of a standby: what differs between the round's shadow copy and `index`. The stream fails if a backup
    /// or another round updates the shadow copy meanwhile.
    pub fn send_shadow(self: &Arc<Self>, name: &str, round: u64, index: impl io::Read) -> Result<Archive> {
        let index = Index::read(io::BufReader::new(index))?;
        self.check_round(name, round)?;
        let (volume, path, this) = (self.volumes.read(name)?, self.shadow_path(name), Arc::clone(self));
        let root = open_host_dir(&path).map_err(failed("open", &path))?;
        stream(move |out| {
            let pass = Pass { volume: &volume, root: &root, index: &index, last: false, settle: SETTLE };
            pass.send_in(standby::CHUNK_BYTES, out, || this.check_round(&volume.name, round))
        })
    }

    fn check_round(&self, name: &str, round: u64) -> Result<()> {
        let is_assigned = lock(&self.shadows).get(name).is_some_and(|shadow| shadow.round == Some(round));
        if is_assigned { Ok(()) } else { Err(TransferError::Superseded) }
    }

    /// Deletes the shadow copies of all volumes but `wanted`, and of those that a backup is using.
    pub(super) fn discard_shadows_except(&self, wanted: &BTreeSet<String>) {
        let pinned = lock(&self.pinned_shadows);
        for path in entries(&self.shadows_dir()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if !wanted.contains(&name) && !pinned.contains(&name) {
                lock(&self.shadows).remove(&name);
                self.volumes.discard(&path);
            }
        }
    }

    /// While it is pinned, the shadow copy is not discarded.
    pub fn pin_shadow(&self, name: &str, is_pinned: bool) {
        let mut pinned = lock(&self.pinned_shadows);
        if is_pinned {
            pinned.insert(name.to_owned())
        } else {
            pinned.remove(name)
        };
    }

    fn shadows_dir(&self) -> PathBuf {
        self.volumes.transfer_dir().join("shadow")
    }
}

struct Update<'a> {
    root: &'a OwnedFd,
    check_space: SpaceCheck<'a>,
    /// From the root down to the walk's position.
    directories: Vec<Directory>,
    old: Stamps,
    new: Stamps,
}

struct Directory {
    inode: Inode,
    attributes: Attributes,
    /// Entries that the walk has not come to. Those that are left at the end are deleted.
    unvisited: BTreeSet<Vec<u8>>,
}

impl Update<'_> {
    fn step(&mut self, path: &[u8], step: Step<'_>) -> io::Result<()> {
        let name = if path.is_empty() { b"." } else { split(path).1 };
        if matches!(step, Step::Leave) {
            let Some(Directory { inode, attributes, unvisited }) = self.directories.pop() else { return Ok(()) };
            unvisited.iter().try_for_each(|name| tree::remove(&inode.fd, name))?;
            return Inode::open(&inode.fd, b".")?.set_attributes(&attributes).map(drop);
        }
        let parent = self.directories.last_mut().map_or(self.root, |directory| {
            directory.unvisited.remove(name);
            &directory.inode.fd
        });
        let found = Inode::find(parent, name)?;
        match step {
            Step::Leave => {}
            Step::Enter(source) => {
                if found.is_none_or(|found| found.kind() != SFlag::S_IFDIR) {
                    tree::remove(parent, name)?;
                    mkdirat(parent, os(name), Mode::S_IRWXU)?;
                }
                let inode = Inode::open(parent, name)?;
                let unvisited = children(&inode.fd)?.into_iter().collect();
                self.directories.push(Directory { inode, attributes: source.attributes()?, unvisited });
            }
            Step::File(source) => {
                let key = super::format::digest(path);
                // Any other entry may be a hard link to a file that has another content.
                let known = self.old.remove(&key).filter(|_| found.is_some_and(|it| it.kind() == SFlag::S_IFREG));
                let stamp = match known {
                    Some(Some(known)) if known == stamp(source) => Some(known),
                    _ => copy_file(source, parent, name, known.is_some(), self.check_space)?,
                };
                self.new.insert(key, stamp);
            }
            Step::Special(source, special) => {
                let is_same = |found: &Inode| {
                    found.stat.st_nlink == 1 && found.special().is_ok_and(|it| it.as_ref() == Some(&special))
                };
                if !found.as_ref().is_some_and(is_same) {
                    tree::remove(parent, name)?;
                    special.create(parent, name)?;
                }
                Inode::open(parent, name)?.set_attributes(&source.attributes()?)?;
            }
            Step::HardLink(_, first) => {
                let (directory, first_name) = split(first);
                let mut components = directory.split(|byte| *byte == b'/').filter(|name| !name.is_empty());
                let directory =
                    components.try_fold(self.root.try_clone()?, |at, name| tree::open_child_dir(&at, name))?;
                if found.map(|found| found.identity()) != Some(Inode::open(&directory, first_name)?.identity()) {
                    tree::remove(parent, name)?;
                    hard_link(&directory, first_name, parent, name)?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the source's stamp if every later write will change it.
fn copy_file(
    source: &Inode,
    parent: &OwnedFd,
    name: &[u8],
    exists: bool,
    check_space: SpaceCheck<'_>,
) -> io::Result<Option<u128>> {
    check_space()?;
    let from = source.reader()?;
    let stamp = (has_settled(source, SETTLE) && track_mapped_writes(&from)).then(|| stamp(source));
    if !exists {
        tree::remove(parent, name)?;
        create_file(parent, name)?;
    }
    let copy = Inode::open(parent, name)?;
    let to = copy.writer()?;
    if copy.size() > source.size() {
        to.set_len(0)?;
    }
    if !reflink(&from, &to) {
        if to.metadata()?.len() != source.size() {
            to.set_len(source.size())?;
        }
        let old = exists.then(|| copy.reader()).transpose()?;
        rewrite(&from, old.as_ref(), &to, source.size(), check_space)?;
    }
    Inode::open(parent, name)?.set_attributes(&source.attributes()?)?;
    Ok(stamp)
}

/// Makes `to`, which is not longer, share the blocks of `from`. Waits for direct I/O that is in flight.
fn reflink(from: &File, to: &File) -> bool {
    // SAFETY: both descriptors are open, and FICLONE takes no pointer.
    unsafe { libc::ioctl(to.as_raw_fd(), libc::FICLONE, from.as_raw_fd()) == 0 }
}

/// Writes the blocks in which `from` differs from `old`, which is `to` opened for reading, or `None` for a new file. Holes stay
/// holes.
fn rewrite(from: &File, old: Option<&File>, to: &File, size: u64, check_space: SpaceCheck<'_>) -> io::Result<()> {
    let next_data = |file: &File, offset: u64| match lseek(file, offset.cast_signed(), Whence::SeekData) {
        Err(Errno::ENXIO) => Ok(size),
        found => found.map(i64::cast_unsigned),
    };
    let (mut wanted, mut present, mut offset) = (vec![0; BLOCK_BYTES], vec![0; BLOCK_BYTES], 0);
    let mut flushed = 0;
    loop {
        offset = next_data(from, offset)?.min(old.map_or(Ok(size), |old| next_data(old, offset))?);
        let length = usize::try_from(size.saturating_sub(offset)).unwrap_or(usize::MAX).min(BLOCK_BYTES);
        // The source may have shrunk, and its stamp has then changed.
        let length = from.read_at(&mut wanted[..length], offset)?;
        if length == 0 {
            return Ok(());
        }
        if let Some(old) = old {
            old.read_exact_at(&mut present[..length], offset)?;
        }
        if wanted[..length] != present[..length] {
            check_space()?;
            to.write_all_at(&wanted[..length], offset)?;
        }
        offset += length as u64;
        if old.is_none() && offset - flushed >= WRITE_BEHIND_BYTES {
            start_writeback(to, flushed);
            flushed = offset;
        }
    }
}

/// From `offset` to the end of the file. It does not wait, and a later sync reports any error.
fn start_writeback(file: &File, offset: u64) {
    // SAFETY: the descriptor is open, and the call takes no pointer.
    unsafe { libc::sync_file_range(file.as_raw_fd(), offset.cast_signed(), 0, libc::SYNC_FILE_RANGE_WRITE) };
}
