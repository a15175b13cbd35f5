//! Brings the content of one copied file up to date, and says which ranges have changed.
//!
//! Where the file system has reflinks, the file is cloned and nothing is read. Elsewhere the source is read once, and its
//! blocks are compared with the fingerprints of the last copy. The copy itself is never read.

use super::error::{Result, at};
use super::extents::{self, Extent};
use super::index::DataReader;
use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::mman::{MapFlags, ProtFlags, mmap, munmap};
use ring::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use std::fs::File;
use std::io;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

/// A database changes scattered pages, so this is a quarter of a move's chunk.
pub(super) const BLOCK_BYTES: usize = 32 << 10;
/// A new file goes to the disk in pieces of this size while it is copied, so that a later sync has little left to wait for.
const WRITE_BEHIND_BYTES: u64 = 8 << 20;
/// The whole of any file.
pub(super) const EVERYTHING: Range<u64> = 0..u64::MAX;

/// Is called before each step that takes space. Its error ends the update.
pub(super) type SpaceCheck<'a> = &'a dyn Fn() -> io::Result<()>;

/// For a copy whose space its caller has checked.
pub(super) const UNCHECKED: SpaceCheck<'static> = &|| Ok(());

/// What is known of a copy's content.
pub(super) enum Content {
    /// It is a clone, with this extent map if that was read.
    Cloned(Option<Vec<Extent>>),
    /// In ascending order. The rest of the file is holes.
    Blocks(Vec<Block>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Block {
    offset: u64,
    length: u32,
    fingerprint: [u8; 16],
}

impl Block {
    fn range(&self) -> Range<u64> {
        self.offset..self.offset + u64::from(self.length)
    }
}

/// GMAC, because a freeze lasts as long as this takes, and it is several times as fast as SHA-256. The key and the results
/// never leave the process, so nobody can construct a collision, and the nonce need not vary.
fn fingerprint(bytes: &[u8]) -> io::Result<[u8; 16]> {
    static KEY: LazyLock<Option<LessSafeKey>> =
        LazyLock::new(|| UnboundKey::new(&AES_128_GCM, &rand::random::<[u8; 16]>()).ok().map(LessSafeKey::new));
    let nonce = Nonce::assume_unique_for_key([0; 12]);
    let tag = KEY.as_ref().and_then(|key| key.seal_in_place_separate_tag(nonce, Aad::from(bytes), &mut []).ok());
    tag.and_then(|tag| tag.as_ref().try_into().ok()).ok_or_else(|| io::Error::other("cannot fingerprint a block"))
}

/// One update of one file.
pub(super) struct FileCopy<'a> {
    pub path: &'a [u8],
    pub from: &'a File,
    pub size: u64,
    pub to: &'a File,
    pub old_size: u64,
    pub check_space: SpaceCheck<'a>,
}

impl FileCopy<'_> {
    /// Updates the copy, whose content was `old`. For a clone, [`compare_clone`] finds the rest of the changed ranges.
    pub fn update(&self, old: Option<Content>) -> Result<(Content, Vec<Range<u64>>)> {
        // A standby may still have data where the file has shrunk, and must not keep that when the file grows again.
        let mut changed = Vec::from_iter(Some(self.size..self.old_size).filter(|cut| !cut.is_empty()));
        let old_blocks = match old {
            Some(Content::Blocks(blocks)) => blocks,
            old => {
                let has_shrunk = self.old_size > self.size;
                if has_shrunk {
                    self.to.set_len(0).map_err(at(self.path))?;
                }
                if reflink(self.from, self.to) {
                    let map = if let Some(Content::Cloned(map)) = old.filter(|_| !has_shrunk) { map } else { None };
                    return Ok((Content::Cloned(map), changed));
                }
                if self.old_size > 0 {
                    self.to.set_len(0).map_err(at(self.path))?;
                    changed.push(EVERYTHING);
                }
                Vec::new()
            }
        };
        self.to.set_len(self.size).map_err(at(self.path))?;
        Ok((Content::Blocks(self.rewrite(&old_blocks, &mut changed)?), changed))
    }

    /// Writes the blocks that differ from `old`. Holes stay holes.
    fn rewrite(&self, old: &[Block], changed: &mut Vec<Range<u64>>) -> Result<Vec<Block>> {
        let mut blocks: Vec<Block> = Vec::with_capacity(old.len());
        let mut buffer = vec![0; BLOCK_BYTES.min(self.size.next_power_of_two() as usize)];
        let mut position = 0;
        let mut flushed = 0;
        DataReader::new(self.from, self.path).read(0..self.size, &mut buffer, |offset, bytes| {
            let block =
                Block { offset, length: bytes.len() as u32, fingerprint: fingerprint(bytes).map_err(at(self.path))? };
            self.punch(old, position..offset, changed)?;
            let before = overlapping(old, block.range());
            let is_hole_already = || before.is_empty() && *bytes == ZEROS[..bytes.len()];
            if before != [block] && !is_hole_already() {
                (self.check_space)().and_then(|()| self.to.write_all_at(bytes, offset)).map_err(at(self.path))?;
                changed.push(block.range());
            }
            position = block.range().end;
            blocks.push(block);
            if old.is_empty() && position - flushed >= WRITE_BEHIND_BYTES {
                start_writeback(self.to, flushed);
                flushed = position;
            }
            Ok(())
        })?;
        self.punch(old, position..self.size, changed)?;
        Ok(blocks)
    }

    /// Deallocates `hole` if the copy has data there.
    fn punch(&self, old: &[Block], hole: Range<u64>, changed: &mut Vec<Range<u64>>) -> Result<()> {
        if !hole.is_empty() && !overlapping(old, hole.clone()).is_empty() {
            punch_hole(self.to, hole.clone()).map_err(at(self.path))?;
            changed.push(hole);
        }
        Ok(())
    }
}

static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

fn overlapping(blocks: &[Block], range: Range<u64>) -> &[Block] {
    let later = &blocks[blocks.partition_point(|block| block.range().end <= range.start)..];
    &later[..later.partition_point(|block| block.offset < range.end)]
}

/// The ranges in which `clone` differs from the one whose extent map is `map`. It then is that of `clone`.
pub(super) fn compare_clone(clone: &File, map: &mut Option<Vec<Extent>>) -> Vec<Range<u64>> {
    let old = std::mem::replace(map, extents::read(clone).ok());
    old.zip(map.as_ref()).map_or(vec![EVERYTHING], |(old, new)| extents::differences(&old, new))
}

pub(super) fn punch_hole(file: &File, hole: Range<u64>) -> nix::Result<()> {
    let mode = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    fallocate(file, mode, hole.start.cast_signed(), (hole.end - hole.start).cast_signed())
}

/// Makes `to`, which is not longer, share the blocks of `from`. Waits for direct I/O that is in flight.
pub(super) fn reflink(from: &File, to: &File) -> bool {
    // SAFETY: both descriptors are open, and FICLONE takes no pointer.
    unsafe { libc::ioctl(to.as_raw_fd(), libc::FICLONE, from.as_raw_fd()) == 0 }
}

/// Has the kernel bring the file's blocks into the page cache, so that a freeze does not wait for the disk. It is only a hint.
pub(super) fn prefetch(file: &File, blocks: &[Block]) {
    const WINDOW_BLOCKS: usize = 2048;
    let runs = blocks.chunk_by(|one, next| one.range().end == next.offset).flat_map(|run| run.chunks(WINDOW_BLOCKS));
    for (first, last) in runs.filter_map(|run| run.first().zip(run.last())) {
        // No page is larger than this.
        let start = first.offset & !0xffff;
        let Some(length) = NonZeroUsize::new((last.range().end - start) as usize) else { continue };
        // SAFETY: the mapping is new, nothing reads it, and it is removed again. A file that shrinks only fails the call.
        unsafe {
            let Ok(address) = mmap(None, length, ProtFlags::PROT_READ, MapFlags::MAP_SHARED, file, start.cast_signed())
            else {
                return;
            };
            libc::madvise(address.as_ptr(), length.get(), libc::MADV_POPULATE_READ);
            let _ = munmap(address, length.get());
        }
    }
}

/// From `offset` to the end of the file. It does not wait, and a later sync reports any error.
fn start_writeback(file: &File, offset: u64) {
    // SAFETY: the descriptor is open, and the call takes no pointer.
    unsafe { libc::sync_file_range(file.as_raw_fd(), offset.cast_signed(), 0, libc::SYNC_FILE_RANGE_WRITE) };
}
