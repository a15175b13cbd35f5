//! The index of a staged copy: the digests of its files' chunks. The sender uses it to leave out what is already there.
//!
//! The index lives in memory only. After a crash or a failed pass it is rebuilt from the staged files, so it cannot
//! claim data that never reached the disk.

use super::error::{Result, TransferError, at, malformed};
use super::format::{
    CHUNK_BYTES, Chunk, INDEX_MAGIC, SINCE_MAGIC, digest, read_bytes, read_frame, read_magic, write_bytes, write_frame,
};
use super::walk::{Step, walk};
use crate::pieces::Archive;
use nix::errno::Errno;
use nix::unistd::{Whence, lseek};
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::fs::File;
use std::io::{Read, Write};
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;

/// An encoded index: about 3.5 TB of data, or 6 million small files.
const INDEX_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug, Default)]
pub(super) struct Index {
    /// Identifies this state of the copy.
    pub id: u128,
    /// Regular files by path. An inode appears under one name only, so patching a file never alters another entry.
    pub files: HashMap<Vec<u8>, IndexedFile>,
    /// The copy is that of this standby round, and `files` is empty.
    pub since: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct IndexedFile {
    /// The sender's fingerprint of the source inode, if it is certain that any later write changes it.
    pub stamp: Option<u128>,
    /// In ascending order.
    pub chunks: Vec<Chunk>,
}

impl IndexedFile {
    pub fn has(&self, chunk: &Chunk) -> bool {
        self.chunks.binary_search_by_key(&chunk.offset, |known| known.offset).is_ok_and(|at| self.chunks[at] == *chunk)
    }
}

#[derive(Serialize, Deserialize)]
enum Item {
    File(Vec<u8>, Option<u128>),
    Chunk(Chunk),
    End,
}

impl Index {
    /// Reads and hashes every file below `root`.
    pub fn scan(root: &OwnedFd) -> Result<Self> {
        Self::scan_in(root, CHUNK_BYTES)
    }

    /// As [`Self::scan`], for a sender with chunks of this size.
    pub fn scan_in(root: &OwnedFd, chunk_bytes: usize) -> Result<Self> {
        let mut index = Self::default();
        let mut buffer = vec![0; chunk_bytes];
        walk(root, |path, step| {
            let Step::File(inode) = step else { return Ok(()) };
            let mut chunks = Vec::new();
            read_chunks(&inode.reader().map_err(at(path))?, inode.size(), path, &mut buffer, |chunk, _| {
                chunks.push(chunk);
                Ok(())
            })?;
            index.files.insert(path.to_vec(), IndexedFile { stamp: None, chunks });
            Ok(())
        })?;
        Ok(index)
    }

    pub fn write(&self, out: &mut impl Write) -> Result<()> {
        if let Some(round) = self.since {
            write_bytes(out, SINCE_MAGIC)?;
            return write_frame(out, &(self.id, round));
        }
        write_bytes(out, INDEX_MAGIC)?;
        write_frame(out, &self.id)?;
        for (path, file) in &self.files {
            write_frame(out, &Item::File(path.clone(), file.stamp))?;
            file.chunks.iter().try_for_each(|chunk| write_frame(out, &Item::Chunk(*chunk)))?;
            write_frame(out, &Item::End)?;
        }
        write_frame(out, &Item::End)
    }

    /// Gives the index a new ID, which expires the streams that were computed against it, and encodes it.
    pub fn offer(&mut self) -> Result<Archive> {
        self.id = rand::random();
        let mut encoded = Vec::new();
        self.write(&mut encoded)?;
        Ok(Box::pin(futures_util::stream::iter([Ok(encoded.into())])))
    }

    pub fn read(input: impl Read) -> Result<Self> {
        let mut input = input.take(INDEX_BYTES_MAX);
        match Self::read_items(&mut input) {
            Err(TransferError::Interrupted(_)) if input.limit() == 0 => malformed("the volume's index exceeds 1 GiB"),
            result => result,
        }
    }

    fn read_items(input: &mut impl Read) -> Result<Self> {
        let mut magic = [0; INDEX_MAGIC.len()];
        read_bytes(input, &mut magic)?;
        if magic == SINCE_MAGIC {
            let (id, round) = read_frame(input)?;
            return super::format::read_end(input).map(|()| Self { id, since: Some(round), ..Self::default() });
        }
        read_magic(&mut &magic[..], INDEX_MAGIC)?;
        let mut index = Self { id: read_frame(input)?, ..Self::default() };
        loop {
            let (path, mut file) = match read_frame(input)? {
                Item::File(path, stamp) => (path, IndexedFile { stamp, chunks: Vec::new() }),
                Item::Chunk(_) => return malformed("the index has a chunk outside a file"),
                Item::End => return super::format::read_end(input).map(|()| index),
            };
            loop {
                match read_frame(input)? {
                    Item::Chunk(chunk) => file.chunks.push(chunk),
                    Item::File(..) => return malformed("the index has a file inside a file"),
                    Item::End => break,
                }
            }
            index.files.insert(path, file);
        }
    }
}

/// Calls `visit` for each chunk of the first `size` bytes of a file, skipping holes. The file may shrink meanwhile.
/// Chunks have the size of `buffer`.
pub(super) fn read_chunks(
    file: &File,
    size: u64,
    path: &[u8],
    buffer: &mut [u8],
    mut visit: impl FnMut(Chunk, &[u8]) -> Result<()>,
) -> Result<()> {
    DataReader::new(file, path).read(0..size, buffer, |offset, bytes| {
        visit(Chunk { offset, length: bytes.len() as u32, digest: digest(bytes) }, bytes)
    })
}

/// Reads ranges of one file in ascending order, skipping holes.
pub(super) struct DataReader<'a> {
    file: &'a File,
    path: &'a [u8],
    /// The last run of data that was found. The search for its end visits each of its extents, and a busy database has
    /// about as many extents as changed ranges, so it must not be repeated for each range.
    run: Range<u64>,
}

impl<'a> DataReader<'a> {
    pub fn new(file: &'a File, path: &'a [u8]) -> Self {
        Self { file, path, run: 0..0 }
    }

    /// As [`read_chunks`], for a range, and with each chunk's offset in place of its digest.
    pub fn read(
        &mut self,
        range: Range<u64>,
        buffer: &mut [u8],
        mut visit: impl FnMut(u64, &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut offset = range.start;
        while offset < range.end {
            if offset >= self.run.end {
                let Some(start) = self.seek(offset, Whence::SeekData)? else { return Ok(()) };
                let Some(end) = self.seek(start, Whence::SeekHole)? else { return Ok(()) };
                self.run = start..end;
            }
            offset = offset.max(self.run.start);
            let hole = self.run.end.min(range.end);
            while offset < hole {
                let end = hole.min((offset + 1).next_multiple_of(buffer.len() as u64));
                let length =
                    self.file.read_at(&mut buffer[..(end - offset) as usize], offset).map_err(at(self.path))?;
                if length == 0 {
                    return Ok(());
                }
                visit(offset, &buffer[..length])?;
                offset += length as u64;
            }
        }
        Ok(())
    }

    /// `None` at the end of the file.
    fn seek(&self, from: u64, whence: Whence) -> Result<Option<u64>> {
        match lseek(self.file, from.cast_signed(), whence) {
            Ok(found) => Ok(Some(found.cast_unsigned())),
            Err(Errno::ENXIO) => Ok(None),
            Err(error) => Err(at(self.path)(error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::TryStreamExt as _;

    #[test]
    fn ranges_within_one_run_of_data_share_the_search_for_its_end() {
        const MIB: u64 = 1 << 20;
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&[1; MIB as usize], MIB).unwrap();
        file.write_all_at(&[2; MIB as usize], 3 * MIB).unwrap();
        let mut reader = DataReader::new(&file, b"file");
        let mut read = |range: Range<u64>| {
            let mut found = Vec::new();
            let note = |offset, bytes: &[u8]| {
                found.push((offset, bytes.len(), bytes[0]));
                Ok(())
            };
            reader.read(range, &mut [0; 64], note).unwrap();
            found
        };
        assert_eq!(read(0..10), []);
        // A seek would move the file's position.
        lseek(&file, 7, Whence::SeekSet).unwrap();
        assert_eq!(read(MIB - 5..MIB + 5), [(MIB, 5, 1)]);
        assert_eq!(read(MIB + 64..MIB + 72), [(MIB + 64, 8, 1)]);
        assert_eq!(lseek(&file, 0, Whence::SeekCur).unwrap(), 7);
        assert_eq!(read(2 * MIB - 2..3 * MIB + 3), [(2 * MIB - 2, 2, 1), (3 * MIB, 3, 2)]);
        assert_eq!(read(4 * MIB..5 * MIB), []);
    }

    #[tokio::test]
    async fn an_index_is_read_to_the_end_of_its_stream() {
        let bytes = Index::default().offer().unwrap().try_collect::<Vec<_>>().await.unwrap().concat();
        Index::read(&bytes[..]).unwrap();
        assert!(Index::read(bytes.chain(&b"x"[..])).is_err());
    }
}
