//! The sending side of a pass that has only what a [journal](super::journal) lists.

use super::content::BLOCK_BYTES;
use super::error::{Result, at};
use super::format::{Chunk, Entry, Record, STREAM_MAGIC, digest, write_bytes, write_frame};
use super::index::DataReader;
use super::inode::Inode;
use super::journal::Changes;
use super::send::{Pass, write_end, write_entry};
use super::walk::{Selected, Step, walk_selected};
use std::io::Write;
use std::ops::Range;

impl Pass<'_> {
    /// As [`Self::send`], for a receiver that lacks only `changes`.
    pub fn send_changes(
        &self,
        changes: &Changes,
        out: &mut impl Write,
        confirm: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        write_bytes(out, STREAM_MAGIC)?;
        let mut buffer = vec![0; BLOCK_BYTES];
        let sent = walk_selected(self.root, &changes.entries, |path, selected| match selected {
            Selected::Directory(root) if path.is_empty() => self.step(out, path, Step::Enter(root), &mut buffer),
            Selected::Directory(directory) => {
                write_entry(out, path, Entry::ChangedDirectory(directory.attributes().map_err(at(path))?))
            }
            Selected::File(file) => {
                send_patch(out, path, file, changes.ranges.get(path).map_or(&[], Vec::as_slice), &mut buffer)
            }
            Selected::Missing => write_entry(out, path, Entry::Removed),
            Selected::Whole(step) => self.step(out, path, step, &mut buffer),
        });
        write_end(out, sent.and_then(|()| confirm()))
    }
}

fn send_patch(
    out: &mut impl Write,
    path: &[u8],
    inode: &Inode,
    ranges: &[Range<u64>],
    buffer: &mut [u8],
) -> Result<()> {
    let file = inode.reader().map_err(at(path))?;
    let size = inode.size();
    write_entry(out, path, Entry::Patch { attributes: inode.attributes().map_err(at(path))?, size })?;
    let mut reader = DataReader::new(&file, path);
    for range in ranges.iter().map(|range| range.start..range.end.min(size)) {
        let mut position = range.start;
        reader.read(range.clone(), buffer, |offset, bytes| {
            send_hole(out, position..offset)?;
            position = offset + bytes.len() as u64;
            write_frame(out, &Record::Data(Chunk { offset, length: bytes.len() as u32, digest: digest(bytes) }))?;
            write_bytes(out, bytes)
        })?;
        send_hole(out, position..range.end)?;
    }
    write_frame(out, &Record::End)
}

fn send_hole(out: &mut impl Write, hole: Range<u64>) -> Result<()> {
    if hole.is_empty() { Ok(()) } else { write_frame(out, &Record::Hole(hole)) }
}
