//! The sending side of a pass: lists the whole volume and sends the chunks that the receiver's index lacks.
//!
//! # Change detection
//! A file is skipped without being read only if its *stamp* (inode number, size, owner, mode, mtime and ctime) equals
//! the one in the index. So a stamp is issued only when every later write is certain to change it:
//! - The ctime is older than [`SETTLE`]. Timestamps are coarse, and a second write in the same tick leaves them equal.
//! - The file's dirty pages are written back before it is read. A store through a shared mapping updates the ctime only
//!   when it faults, and writeback is what write-protects the page again.
//! - The file system is known to update the ctime on such a fault. tmpfs, for one, does not.
//!
//! A file without a stamp is read and hashed again in the next pass.

use super::error::{Result, at};
use super::format::{CHUNK_BYTES, Entry, Header, Record, STREAM_MAGIC, digest, write_bytes, write_frame};
use super::index::{Index, read_chunks};
use super::inode::Inode;
use super::walk::{Step, split, walk};
use crate::volumes::Volume;
use nix::sys::statfs::{BTRFS_SUPER_MAGIC, EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, fstatfs};
use std::fs::File;
use std::io::Write;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How old a ctime must be to be trusted: well above the coarsest timestamps (1 s on ext4 with small inodes).
pub(super) const SETTLE: Duration = Duration::from_secs(3);

/// Ties stamps to this process. A host that lost power can come back with old data under the same timestamps.
static SALT: LazyLock<u128> = LazyLock::new(rand::random);

/// One pass over a volume.
pub(super) struct Pass<'a> {
    pub volume: &'a Volume,
    pub root: &'a OwnedFd,
    pub index: &'a Index,
    pub last: bool,
    pub settle: Duration,
}

impl Pass<'_> {
    /// Writes the stream. `confirm` runs after the last read and can still fail the pass. A failure on this side is
    /// reported in the stream, so an error is returned only if the stream itself broke.
    pub fn send(&self, out: &mut impl Write, confirm: impl FnOnce() -> Result<()>) -> Result<()> {
        self.send_in(CHUNK_BYTES, out, confirm)
    }

    /// As [`Self::send`], in chunks of at most [`CHUNK_BYTES`].
    pub fn send_in(
        &self,
        chunk_bytes: usize,
        out: &mut impl Write,
        confirm: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        write_bytes(out, STREAM_MAGIC)?;
        let mut buffer = vec![0; chunk_bytes];
        let sent = walk(self.root, |path, step| self.step(out, path, step, &mut buffer)).and_then(|()| confirm());
        write_end(out, sent)
    }

    pub(super) fn step(&self, out: &mut impl Write, path: &[u8], step: Step<'_>, buffer: &mut [u8]) -> Result<()> {
        let entry = match step {
            Step::Enter(root) if path.is_empty() => {
                let header = Header {
                    base: self.index.id,
                    last: self.last,
                    labels: self.volume.labels.clone(),
                    created_at: self.volume.created_at.clone(),
                    root: root.attributes().map_err(at(path))?,
                };
                return write_frame(out, &Record::Header(header));
            }
            Step::Enter(dir) => Entry::Directory(dir.attributes().map_err(at(path))?),
            Step::Leave => return write_frame(out, &Record::End),
            Step::File(inode) => return self.file(out, path, inode, buffer),
            Step::Special(inode, special) => Entry::Special(special, inode.attributes().map_err(at(path))?),
            Step::HardLink(_, first) => Entry::HardLink(first.to_vec()),
        };
        write_entry(out, path, entry)
    }

    fn file(&self, out: &mut impl Write, path: &[u8], inode: &Inode, buffer: &mut [u8]) -> Result<()> {
        let (known, stamp) = (self.index.files.get(path), stamp(inode));
        if known.is_some_and(|known| known.stamp == Some(stamp)) {
            return write_entry(out, path, Entry::Unchanged);
        }
        let file = inode.reader().map_err(at(path))?;
        // No pass follows the last one, so it does not wait for writeback.
        let stamp = (!self.last && has_settled(inode, self.settle) && track_mapped_writes(&file)).then_some(stamp);
        let attributes = inode.attributes().map_err(at(path))?;
        write_entry(out, path, Entry::File { attributes, size: inode.size(), stamp })?;
        read_chunks(&file, inode.size(), path, buffer, |chunk, bytes| {
            if known.is_some_and(|known| known.has(&chunk)) {
                return write_frame(out, &Record::Same(chunk));
            }
            write_frame(out, &Record::Data(chunk))?;
            write_bytes(out, bytes)
        })?;
        write_frame(out, &Record::End)
    }
}

pub(super) fn write_end(out: &mut impl Write, sent: Result<()>) -> Result<()> {
    write_frame(out, &sent.map_or_else(|error| Record::Abort(error.one_line()), |()| Record::Done))
}

pub(super) fn write_entry(out: &mut impl Write, path: &[u8], entry: Entry) -> Result<()> {
    write_frame(out, &Record::Entry(split(path).1.to_vec(), entry))
}

pub(super) fn has_settled(inode: &Inode, settle: Duration) -> bool {
    let ctime = Duration::new(inode.stat.st_ctime.cast_unsigned(), inode.stat.st_ctime_nsec as u32);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.checked_sub(ctime).is_some_and(|age| age >= settle)
}

pub(super) fn stamp(inode: &Inode) -> u128 {
    let stat = &inode.stat;
    let identity = (*SALT, stat.st_dev, stat.st_ino, stat.st_size, stat.st_mode, stat.st_uid, stat.st_gid);
    let times = (stat.st_mtime, stat.st_mtime_nsec, stat.st_ctime, stat.st_ctime_nsec);
    digest(format!("{identity:?}{times:?}").as_bytes())
}

/// Makes the next store through any shared mapping of the file update its ctime. False if that is not possible.
pub(super) fn track_mapped_writes(file: &File) -> bool {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    stamps_mapped_writes(file)
        // SAFETY: the descriptor is open, and the call takes no pointers.
        && unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) } == 0
}

/// Whether the file system updates the ctime when a store through a mapping faults.
pub(super) fn stamps_mapped_writes(file: impl AsFd) -> bool {
    let known = [EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC];
    fstatfs(file).is_ok_and(|found| known.contains(&found.filesystem_type()))
}
