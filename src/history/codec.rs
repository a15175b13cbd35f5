//! The encoding of the history's files: a version, and values as bincode in zstd frames with checksums.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, Read as _, Write as _};
use std::path::Path;

/// The last byte is the format version.
pub const MAGIC: &[u8] = b"swarm-history\x05";
/// Of one value. Files also come from other nodes.
const DECODED_BYTES_MAX: usize = 64 << 20;

pub fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    let plain = bincode::serde::encode_to_vec(value, bincode::config::standard()).map_err(io::Error::other)?;
    let mut encoder = zstd::Encoder::new(Vec::new(), zstd::DEFAULT_COMPRESSION_LEVEL)?;
    encoder.include_checksum(true)?;
    encoder.set_pledged_src_size(Some(plain.len() as u64))?;
    encoder.write_all(&plain)?;
    encoder.finish()
}

/// Decodes the frame at the start of `bytes`, and returns what follows it.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<(T, &[u8])> {
    let mut decoder = zstd::Decoder::with_buffer(bytes)?.single_frame();
    let mut plain = Vec::new();
    decoder.by_ref().take(DECODED_BYTES_MAX as u64).read_to_end(&mut plain).map_err(damaged)?;
    let config = bincode::config::standard().with_limit::<DECODED_BYTES_MAX>();
    let (value, _) = bincode::serde::decode_from_slice(&plain, config).map_err(damaged)?;
    Ok((value, decoder.finish()))
}

/// The content of a file after its version.
pub fn content(file: &[u8]) -> io::Result<&[u8]> {
    file.strip_prefix(MAGIC).ok_or_else(|| damaged("it is not a history file of this release"))
}

pub fn damaged(cause: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}

/// Replaces the file `number` in `dir`.
pub fn write(dir: &Path, number: i64, file: &[u8]) -> io::Result<()> {
    let path = dir.join(number.to_string());
    // One name for all, so that crashes leave at most one temporary file.
    fsutil::replace(&path, &dir.join("new"), file, fsutil::PRIVATE, fsutil::Fsync::File)
}

/// The numbers that name the files in `dir`, which is created if it is missing.
pub fn list(dir: &Path) -> io::Result<Vec<i64>> {
    std::fs::create_dir_all(dir)?;
    let mut numbers = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        numbers.extend(entry?.file_name().to_str().and_then(|name| name.parse::<i64>().ok()));
    }
    Ok(numbers)
}
