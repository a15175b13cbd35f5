//! Wire format of the volume stream and of the index that it is computed against.
//!
//! Both start with a magic line that carries the version, followed by frames: a little-endian `u32` length and a
//! bincode value. File content follows its [`Record::Data`] frame unencoded. Any change to these types needs a new
//! version in the magic lines, unless it adds a variant that is sent only to a receiver which has asked for it.
//!
//! ```text
//! stream    = Header directory Done
//! directory = (Entry(Directory) directory | Entry(File) (Data | Same)* End | Entry(other))* End
//! ```
//!
//! A standby may name the round that it has in place of an index. Its stream then lists only what has changed since:
//!
//! ```text
//! stream  = Header changes Done
//! changes = (Entry(ChangedDirectory) changes | Entry(Patch) (Data | Hole)* End | Entry(Removed) | an entry as above)* End
//! ```

use super::error::{Result, TransferError, malformed};
use super::inode::{Attributes, Special};
use bincode::config::{Configuration, Fixint, Limit, LittleEndian};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io::{Read, Write};

pub(super) const STREAM_MAGIC: &[u8] = b"swarm-volume-stream/1\n";
pub(super) const INDEX_MAGIC: &[u8] = b"swarm-volume-index/1\n";
/// It has the length of the other, in whose place it stands.
pub(super) const SINCE_MAGIC: &[u8] = b"swarm-volume-since/1\n";

/// Files are compared in aligned chunks of this size. Smaller chunks resend less and need a larger index.
pub(super) const CHUNK_BYTES: usize = 128 << 10;
/// One frame; in effect the limit on the extended attributes of one file.
const FRAME_BYTES_MAX: usize = 1 << 20;

const ENCODING: Configuration<LittleEndian, Fixint, Limit<FRAME_BYTES_MAX>> =
    bincode::config::standard().with_fixed_int_encoding().with_limit();

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Header {
    /// The id of the index that this stream is a delta against.
    pub base: u128,
    /// No container used the source during this pass, so the copy is exact.
    pub last: bool,
    pub labels: BTreeMap<String, String>,
    pub created_at: String,
    pub root: Attributes,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Record {
    Header(Header),
    /// Every entry of a directory is listed, in ascending order. The receiver deletes all others.
    Entry(Vec<u8>, Entry),
    /// A chunk whose bytes follow. Chunks ascend, and the gaps between them are holes.
    Data(Chunk),
    /// A chunk that the receiver already has.
    Same(Chunk),
    /// Ends a file or a directory.
    End,
    /// Ends the stream; without it the stream is truncated.
    Done,
    /// The sender failed. It can replace any record.
    Abort(String),
    /// In a patch.
    Hole(std::ops::Range<u64>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Entry {
    Directory(Attributes),
    File {
        attributes: Attributes,
        size: u64,
        stamp: Option<u128>,
    },
    /// A regular file that still has the stamp in the index.
    Unchanged,
    Special(Special, Attributes),
    /// The path of an earlier entry.
    HardLink(Vec<u8>),
    /// The receiver keeps the entries that do not follow.
    ChangedDirectory(Attributes),
    /// The receiver keeps the ranges that do not follow.
    Patch {
        attributes: Attributes,
        size: u64,
    },
    Removed,
}

/// A range of a file that holds data, and the digest of that data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Chunk {
    pub offset: u64,
    pub length: u32,
    pub digest: u128,
}

/// The first 128 bits of SHA-256.
pub(super) fn digest(bytes: &[u8]) -> u128 {
    let mut half = [0; 16];
    half.copy_from_slice(&Sha256::digest(bytes)[..16]);
    u128::from_le_bytes(half)
}

pub(super) fn write_bytes(out: &mut impl Write, bytes: &[u8]) -> Result<()> {
    out.write_all(bytes).map_err(TransferError::Interrupted)
}

pub(super) fn write_frame(out: &mut impl Write, value: &impl Serialize) -> Result<()> {
    let frame = bincode::serde::encode_to_vec(value, ENCODING).ok().filter(|frame| frame.len() <= FRAME_BYTES_MAX);
    let Some(frame) = frame else { return malformed("the extended attributes of a file exceed 1 MiB") };
    write_bytes(out, &(frame.len() as u32).to_le_bytes())?;
    write_bytes(out, &frame)
}

pub(super) fn read_bytes(input: &mut impl Read, bytes: &mut [u8]) -> Result<()> {
    input.read_exact(bytes).map_err(TransferError::Interrupted)
}

pub(super) fn read_magic(input: &mut impl Read, magic: &[u8]) -> Result<()> {
    let mut found = vec![0; magic.len()];
    read_bytes(input, &mut found)?;
    if found == magic { Ok(()) } else { malformed("unknown format or version") }
}

pub(super) fn read_frame<T: DeserializeOwned>(input: &mut impl Read) -> Result<T> {
    let mut length = [0; 4];
    read_bytes(input, &mut length)?;
    let length = u32::from_le_bytes(length) as usize;
    if length > FRAME_BYTES_MAX {
        return malformed("a frame exceeds 1 MiB");
    }
    let mut frame = vec![0; length];
    read_bytes(input, &mut frame)?;
    match bincode::serde::decode_from_slice(&frame, ENCODING) {
        Ok((value, used)) if used == length => Ok(value),
        Ok(_) | Err(_) => malformed("a frame cannot be decoded"),
    }
}

/// Waits for the end of the input. A node that responds before it has read a request's body to its end closes the
/// connection, and the peer's last write then fails the whole exchange.
pub(super) fn read_end(input: &mut impl Read) -> Result<()> {
    match input.take(1).read_to_end(&mut Vec::new()).map_err(TransferError::Interrupted)? {
        0 => Ok(()),
        _ => malformed("data follows its end"),
    }
}
