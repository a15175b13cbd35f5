//! Finds what has changed between two clones of a file from their extent maps, without reading them.
//!
//! A file system with reflinks never overwrites a block that a clone shares. So where two successive clones have the same
//! block at the same offset, they have the same data. The older clone must still exist when the newer one is made, or its
//! blocks could have been used again.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;

const EXTENTS_PER_CALL: usize = 512;

// From linux/fiemap.h.
const LAST: u32 = 0x1;
const UNWRITTEN: u32 = 0x800;
const MERGED: u32 = 0x1000;
const SHARED: u32 = 0x2000;

#[repr(C)]
#[derive(Default)]
struct Header {
    start: u64,
    length: u64,
    flags: u32,
    mapped_extents: u32,
    extent_count: u32,
    reserved: u32,
}

#[repr(C)]
#[derive(Clone, Copy, Default)]
struct RawExtent {
    logical: u64,
    physical: u64,
    length: u64,
    reserved64: [u64; 2],
    flags: u32,
    reserved: [u32; 3],
}

#[repr(C)]
struct Request {
    header: Header,
    extents: [RawExtent; EXTENTS_PER_CALL],
}

nix::ioctl_readwrite!(fiemap, b'f', 11, Header);

/// A range of a file that has data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    start: u64,
    end: u64,
    /// Its address on the disk minus `start`. `None` if the address does not identify the data, as when that is compressed
    /// or inline.
    shift: Option<u64>,
}

/// In ascending order.
pub(super) fn read(file: &File) -> io::Result<Vec<Extent>> {
    let mut all = Vec::new();
    let mut request =
        Box::new(Request { header: Header::default(), extents: [RawExtent::default(); EXTENTS_PER_CALL] });
    let mut start = 0;
    loop {
        request.header =
            Header { start, length: u64::MAX - start, extent_count: EXTENTS_PER_CALL as u32, ..Header::default() };
        // SAFETY: the header is followed by room for as many extents as it says.
        unsafe { fiemap(file.as_raw_fd(), (&raw mut *request).cast()) }?;
        let found = &request.extents[..(request.header.mapped_extents as usize).min(EXTENTS_PER_CALL)];
        // An unwritten extent reads as a hole does.
        all.extend(found.iter().filter(|raw| raw.flags & UNWRITTEN == 0).map(|raw| Extent {
            start: raw.logical,
            end: raw.logical + raw.length,
            shift: (raw.flags & !(LAST | MERGED | SHARED) == 0).then(|| raw.physical.wrapping_sub(raw.logical)),
        }));
        match found.last().filter(|last| last.flags & LAST == 0) {
            Some(last) => start = last.logical + last.length,
            None => return Ok(all),
        }
    }
}

/// The ranges in which the two clones may differ.
pub(super) fn differences(old: &[Extent], new: &[Extent]) -> Vec<Range<u64>> {
    let mut borders: Vec<u64> = old.iter().chain(new).flat_map(|extent| [extent.start, extent.end]).collect();
    borders.sort_unstable();
    borders.dedup();
    let at = |extents: &[Extent], offset: u64| {
        let next = extents.get(extents.partition_point(|extent| extent.end <= offset));
        next.filter(|extent| extent.start <= offset).map(|extent| extent.shift)
    };
    let differs = |range: &Range<u64>| {
        let before = at(old, range.start);
        before != at(new, range.start) || before == Some(None)
    };
    borders.array_windows().map(|&[start, end]| start..end).filter(differs).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_blocks_with_the_same_address_and_holes_are_equal() {
        let extent = |start, end, shift| Extent { start, end, shift };
        let old = [extent(0, 40, Some(100)), extent(50, 60, None), extent(70, 80, Some(5))];
        let new = [
            extent(0, 10, Some(100)),
            extent(10, 20, Some(900)),
            extent(20, 40, Some(100)),
            extent(50, 60, None),
            extent(90, 95, Some(5)),
        ];
        assert_eq!(differences(&old, &new), [10..20, 50..60, 70..80, 90..95]);
    }
}
