//! The receiving side of a pass: patches a staged copy in place until it equals what the stream describes.
//!
//! The stream is untrusted. Every name must be a single path component and is resolved without following symlinks, so
//! nothing outside the staging directory can be read or written. No other process writes to that directory.

use super::content;
use super::error::{Result, TransferError, at, malformed, printable};
use super::format::{
    CHUNK_BYTES, Chunk, Entry, Header, Record, STREAM_MAGIC, digest, read_bytes, read_frame, read_magic,
};
use super::index::{Index, IndexedFile};
use super::inode::{Attributes, Inode, Special};
use super::walk::{DEPTH_MAX, join};
use crate::image::layer::in_root::{create_file, hard_link};
use crate::image::tree::{self, children, os};
use nix::sys::stat::{Mode, SFlag, mkdirat};
use nix::unistd::syncfs;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering};

/// Changed inodes that are synced one by one. Beyond this one `syncfs` is faster, although it also waits for the dirty
/// data of everything else on the file system.
const FSYNCS_MAX: usize = 64;

/// The result of a complete pass. The copy is on disk.
#[derive(Debug)]
pub(super) struct Applied {
    pub index: Index,
    pub data_bytes: u64,
    /// Entries that were created, modified or deleted.
    pub changes: u64,
}

pub(super) fn read_header(input: &mut impl Read) -> Result<Header> {
    read_magic(input, STREAM_MAGIC)?;
    match read_record(input)? {
        Record::Header(header) => Ok(header),
        _ => malformed("the header is missing"),
    }
}

/// As [`apply_pass`], for a stream that ends with its pass.
pub(super) fn apply(
    mut input: impl Read,
    header: &Header,
    root: &OwnedFd,
    base: Index,
    progress: &AtomicU64,
) -> Result<Applied> {
    let applied = apply_pass(&mut input, header, root, base, progress)?;
    super::format::read_end(&mut input).map(|()| applied)
}

/// Applies the rest of a pass to `root`, which `base` describes. Adds the data bytes to `progress` as they arrive.
pub(super) fn apply_pass(
    input: impl Read,
    header: &Header,
    root: &OwnedFd,
    base: Index,
    progress: &AtomicU64,
) -> Result<Applied> {
    let applied = Applied { index: Index::default(), data_bytes: 0, changes: 0 };
    let buffer = vec![0; CHUNK_BYTES];
    let listing = if base.since.is_some() { Listing::Changes } else { Listing::Whole };
    let mut receiver = Receiver { input, root, base, applied, unsynced: Some(Vec::new()), progress, buffer };
    receiver.directory(&Inode::open(root, b".").map_err(at(b""))?, b"", &header.root, listing, 0)?;
    if !matches!(read_record(&mut receiver.input)?, Record::Done) {
        return malformed("records follow the root directory");
    }

    match &receiver.unsynced {
        Some(files) => files.iter().try_for_each(File::sync_all).map_err(at(b""))?,
        None => syncfs(root).map_err(at(b""))?,
    }
    Ok(receiver.applied)
}

fn read_record(input: &mut impl Read) -> Result<Record> {
    match read_frame(input)? {
        Record::Abort(message) => Err(TransferError::Source { message: printable(message.as_bytes()) }),
        record => Ok(record),
    }
}

fn check_name(name: &[u8]) -> Result<()> {
    match matches!(name, b"" | b"." | b"..") || name.contains(&b'/') || name.contains(&0) {
        true => malformed("a name is not a single path component"),
        false => Ok(()),
    }
}

/// Which entries of a directory the stream has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listing {
    Whole,
    Changes,
}

struct Receiver<'a, R> {
    input: R,
    root: &'a OwnedFd,
    /// Files are moved from here to the new index as the stream lists them.
    base: Index,
    applied: Applied,
    /// `None` once the whole file system has to be synced.
    unsynced: Option<Vec<File>>,
    progress: &'a AtomicU64,
    buffer: Vec<u8>,
}

impl<R: Read> Receiver<'_, R> {
    fn directory(
        &mut self,
        dir: &Inode,
        path: &[u8],
        attributes: &Attributes,
        listing: Listing,
        depth: usize,
    ) -> Result<()> {
        if depth > DEPTH_MAX {
            return malformed("directories are nested too deep");
        }
        let changes_before = self.applied.changes;
        let mut unlisted: BTreeSet<Vec<u8>> = match listing {
            Listing::Whole => children(&dir.fd).map_err(at(path))?.into_iter().collect(),
            Listing::Changes => BTreeSet::new(),
        };
        let mut previous = Vec::new();
        loop {
            let (name, entry) = match read_record(&mut self.input)? {
                Record::Entry(name, entry) => (name, entry),
                Record::End => break,
                _ => return malformed("expected a directory entry"),
            };
            check_name(&name)?;
            if name <= previous {
                return malformed("directory entries are out of order");
            }
            unlisted.remove(&name);
            self.entry(&dir.fd, &name, &join(path, &name), entry, depth)?;
            previous = name;
        }
        for name in unlisted {
            self.remove(&dir.fd, &name).map_err(at(&join(path, &name)))?;
        }
        if dir.set_attributes(attributes).map_err(at(path))? || self.applied.changes > changes_before {
            self.sync_later(dir.reader().map_err(at(path))?);
        }
        Ok(())
    }

    fn entry(&mut self, parent: &OwnedFd, name: &[u8], path: &[u8], entry: Entry, depth: usize) -> Result<()> {
        match entry {
            Entry::Directory(attributes) => {
                let dir = self.ensure_directory(parent, name).map_err(at(path))?;
                self.directory(&dir, path, &attributes, Listing::Whole, depth + 1)
            }
            Entry::ChangedDirectory(_) | Entry::Patch { .. } | Entry::Removed if self.base.since.is_none() => {
                malformed("changes are sent to a copy that has named no round")
            }
            Entry::ChangedDirectory(attributes) => {
                let dir = existing(parent, name, path, SFlag::S_IFDIR)?;
                self.directory(&dir, path, &attributes, Listing::Changes, depth + 1)
            }
            Entry::Patch { attributes, size } => {
                self.patch(&existing(parent, name, path, SFlag::S_IFREG)?, path, &attributes, size)
            }
            Entry::Removed => self.remove(parent, name).map_err(at(path)),
            Entry::File { attributes, size, stamp } => {
                let chunks = self.file(parent, name, path, &attributes, size)?;
                self.applied.index.files.insert(path.to_vec(), IndexedFile { stamp, chunks });
                Ok(())
            }
            Entry::Unchanged => {
                let Some(file) = self.base.files.remove(path) else { return malformed("an unchanged file is unknown") };
                self.applied.index.files.insert(path.to_vec(), file);
                Ok(())
            }
            Entry::Special(special, attributes) => self.special(parent, name, &special, &attributes).map_err(at(path)),
            Entry::HardLink(first) => {
                first.split(|byte| *byte == b'/').try_for_each(check_name)?;
                self.link(parent, name, &first).map_err(at(path))
            }
        }
    }

    fn remove(&mut self, parent: &OwnedFd, name: &[u8]) -> io::Result<()> {
        self.applied.changes += 1;
        tree::remove(parent, name)
    }

    fn sync_later(&mut self, file: File) {
        match &mut self.unsynced {
            Some(files) if files.len() < FSYNCS_MAX => files.push(file),
            Some(_) | None => self.unsynced = None,
        }
    }

    fn ensure_directory(&mut self, parent: &OwnedFd, name: &[u8]) -> io::Result<Inode> {
        if let Some(dir) = Inode::find(parent, name)?.filter(|found| found.kind() == SFlag::S_IFDIR) {
            return Ok(dir);
        }
        self.remove(parent, name)?;
        mkdirat(parent, os(name), Mode::S_IRWXU)?;
        Inode::open(parent, name)
    }

    fn special(&mut self, parent: &OwnedFd, name: &[u8], special: &Special, wanted: &Attributes) -> io::Result<()> {
        let reusable = match Inode::find(parent, name)? {
            Some(found) => found.stat.st_nlink == 1 && found.special()?.as_ref() == Some(special),
            None => false,
        };
        if !reusable {
            self.remove(parent, name)?;
            special.create(parent, name)?;
        }
        if Inode::open(parent, name)?.set_attributes(wanted)? || !reusable {
            // These inodes cannot be opened for fsync.
            self.unsynced = None;
        }
        Ok(())
    }

    fn link(&mut self, parent: &OwnedFd, name: &[u8], first: &[u8]) -> io::Result<()> {
        let mut components = first.split(|byte| *byte == b'/');
        let first_name = components.next_back().unwrap_or_default();
        let first_parent = components.try_fold(self.root.try_clone()?, |dir, name| tree::open_child_dir(&dir, name))?;
        let wanted = Inode::open(&first_parent, first_name)?.identity();
        if Inode::find(parent, name)?.is_some_and(|found| found.identity() == wanted) {
            return Ok(());
        }
        self.remove(parent, name)?;
        hard_link(&first_parent, first_name, parent, name)
    }

    /// Patches the file if the index has it, and otherwise creates a new inode. Returns its chunks.
    fn file(
        &mut self,
        parent: &OwnedFd,
        name: &[u8],
        path: &[u8],
        attributes: &Attributes,
        size: u64,
    ) -> Result<Vec<Chunk>> {
        let found = Inode::find(parent, name).map_err(at(path))?.filter(|found| found.kind() == SFlag::S_IFREG);
        let (old, inode) = match self.base.files.remove(path).zip(found) {
            Some(known) => known,
            None => {
                self.remove(parent, name).and_then(|()| create_file(parent, name)).map_err(at(path))?;
                (IndexedFile::default(), Inode::open(parent, name).map_err(at(path))?)
            }
        };
        if i64::try_from(size).is_err() {
            return malformed("a file is too large");
        }
        let file = inode.writer().map_err(at(path))?;
        if inode.size() != size {
            file.set_len(size).map_err(at(path))?;
        }
        let chunks = self.content(&file, path, size, &old)?;
        if inode.set_attributes(attributes).map_err(at(path))? || chunks != old.chunks || inode.size() != size {
            self.applied.changes += 1;
            self.sync_later(file);
        }
        Ok(chunks)
    }

    fn content(&mut self, file: &File, path: &[u8], size: u64, old: &IndexedFile) -> Result<Vec<Chunk>> {
        let mut chunks = Vec::new();
        let mut position = 0;
        loop {
            let (chunk, has_data) = match read_record(&mut self.input)? {
                Record::Data(chunk) => (chunk, true),
                Record::Same(chunk) if old.has(&chunk) => (chunk, false),
                Record::End => break,
                _ => return malformed("expected a chunk of a file"),
            };
            let end = check_chunk(chunk, position..size)?;
            punch_hole(file, old, position, chunk.offset).map_err(at(path))?;
            if has_data {
                self.write_chunk(file, path, chunk)?;
            }
            chunks.push(chunk);
            position = end;
        }
        punch_hole(file, old, position, size).map_err(at(path))?;
        Ok(chunks)
    }

    fn patch(&mut self, inode: &Inode, path: &[u8], attributes: &Attributes, size: u64) -> Result<()> {
        let file = inode.writer().map_err(at(path))?;
        file.set_len(size).map_err(at(path))?;
        loop {
            match read_record(&mut self.input)? {
                Record::Data(chunk) => {
                    check_chunk(chunk, 0..size).and_then(|_| self.write_chunk(&file, path, chunk))?
                }
                Record::Hole(hole) if !hole.is_empty() && hole.end <= size => {
                    content::punch_hole(&file, hole).map_err(at(path))?;
                }
                Record::End => break,
                _ => return malformed("expected a part of a patch"),
            }
        }
        inode.set_attributes(attributes).map_err(at(path))?;
        self.applied.changes += 1;
        self.sync_later(file);
        Ok(())
    }

    /// Reads the bytes of a chunk that has been checked, and writes them.
    fn write_chunk(&mut self, file: &File, path: &[u8], chunk: Chunk) -> Result<()> {
        let bytes = &mut self.buffer[..chunk.length as usize];
        read_bytes(&mut self.input, bytes)?;
        if digest(bytes) != chunk.digest {
            return malformed("a chunk does not match its digest");
        }
        file.write_all_at(bytes, chunk.offset).map_err(at(path))?;
        self.applied.data_bytes += u64::from(chunk.length);
        self.progress.fetch_add(chunk.length.into(), Ordering::Relaxed);
        Ok(())
    }
}

/// Returns the chunk's end.
fn check_chunk(chunk: Chunk, within: Range<u64>) -> Result<u64> {
    let end = chunk.offset.saturating_add(chunk.length.into());
    let fits =
        (1..=CHUNK_BYTES).contains(&(chunk.length as usize)) && chunk.offset >= within.start && end <= within.end;
    if fits { Ok(end) } else { malformed("a chunk is out of range") }
}

/// An entry that the stream changes. If it is not there, the copy was damaged, and the next pass compares all of it.
fn existing(parent: &OwnedFd, name: &[u8], path: &[u8], kind: SFlag) -> Result<Inode> {
    Inode::find(parent, name).map_err(at(path))?.filter(|found| found.kind() == kind).ok_or(TransferError::Superseded)
}

/// Deallocates `start..end` if the file had data there.
fn punch_hole(file: &File, old: &IndexedFile, start: u64, end: u64) -> nix::Result<()> {
    let next = old.chunks.partition_point(|chunk| chunk.offset + u64::from(chunk.length) <= start);
    if start == end || old.chunks.get(next).is_none_or(|chunk| chunk.offset >= end) {
        return Ok(());
    }
    content::punch_hole(file, start..end)
}
