//! Reads the file of `swarm upgrade`: a binary, or a release tarball that contains one.

use crate::error::{CliError, Result};
use crate::units::binary_size;
use api_types::records::{BINARY_BYTES_MAX, BinaryOffer};
use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use std::io::{self, Read};
use std::path::Path;

const GZIP_MAGIC: &[u8] = b"\x1f\x8b";

pub fn parse_checksum(text: &str) -> std::result::Result<String, &'static str> {
    let digits = text.trim().trim_start_matches("sha256:");
    let is_valid = digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid.then(|| digits.to_ascii_lowercase()).ok_or("must be 64 hexadecimal digits")
}

/// The binary and its description. `expected` is the checksum of the file, which is read only once.
pub fn read(path: &Path, expected: Option<&str>) -> Result<(BinaryOffer, Bytes)> {
    let failed = |error| CliError::file("read", path, &error);
    let mut content = std::fs::File::open(path).and_then(read_within_limit).map_err(failed)?;
    let mut sha256 = checksum(&content);
    if let Some(expected) = expected.filter(|expected| *expected != sha256) {
        let message = format!("{} has the SHA-256 {sha256}, not {expected}", path.display());
        return Err(CliError::hinted(message, "download it again"));
    }
    if content.starts_with(GZIP_MAGIC) {
        content = extract(&content).map_err(failed)?;
        sha256 = checksum(&content);
    }
    let Some(architecture) = architecture(&content) else {
        let message = format!("{} is not a Linux executable for x86-64 or arm64", path.display());
        return Err(CliError::hinted(message, "pass the swarm binary or a release tarball, not a .deb or .rpm"));
    };
    Ok((BinaryOffer { sha256, size: content.len() as u64, architecture: architecture.to_owned() }, content.into()))
}

fn checksum(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

fn read_within_limit(file: impl Read) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    if file.take(BINARY_BYTES_MAX + 1).read_to_end(&mut content)? as u64 > BINARY_BYTES_MAX {
        let limit = binary_size(BINARY_BYTES_MAX.cast_signed());
        return Err(io::Error::other(format!("it is larger than {limit}; use a release build, or strip its symbols")));
    }
    Ok(content)
}

fn extract(tarball: &[u8]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(tarball));
    let mut binary = None;
    for entry in archive.entries()? {
        let entry = entry?;
        if entry.header().entry_type().is_file() && entry.path()?.ends_with("bin/swarm") {
            binary = Some(read_within_limit(entry)?);
            break;
        }
    }
    // gzip's own checksum is at the end.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    binary.ok_or_else(|| io::Error::other("it is not a release tarball: it has no bin/swarm"))
}

/// As `uname -m`, from the header of a 64-bit little-endian executable (elf(5)).
fn architecture(content: &[u8]) -> Option<&'static str> {
    match (content.get(..6)?, content.get(18..20)?) {
        (b"\x7fELF\x02\x01", [62, 0]) => Some("x86_64"),
        (b"\x7fELF\x02\x01", [183, 0]) => Some("aarch64"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ARM: &[u8] = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x03\0\xb7\0 and so on";

    fn read_bytes(content: &[u8], expected: Option<&str>) -> std::result::Result<(BinaryOffer, Bytes), String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), content).unwrap();
        read(file.path(), expected).map_err(|error| error.to_string())
    }

    fn tarball(name: &str) -> Vec<u8> {
        let mut tar = tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast()));
        let mut header = tar::Header::new_gnu();
        header.set_size(ARM.len() as u64);
        tar.append_data(&mut header, name, ARM).unwrap();
        tar.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn a_tarball_offers_its_binary_and_is_verified_as_it_was_published() {
        let offer = BinaryOffer { sha256: checksum(ARM), size: ARM.len() as u64, architecture: "aarch64".to_owned() };
        for file in [ARM.to_vec(), tarball("swarm-1.0.0/bin/swarm")] {
            let published = parse_checksum(&format!("sha256:{}\r\n", checksum(&file).to_uppercase())).unwrap();
            assert_eq!(read_bytes(&file, Some(&published)), Ok((offer.clone(), ARM.into())));
            assert!(read_bytes(&file, Some(&checksum(b"other"))).unwrap_err().contains("has the SHA-256"));
        }
        assert!(parse_checksum("").is_err() && parse_checksum(&offer.sha256[1..]).is_err());
    }

    #[test]
    fn other_files_are_rejected() {
        for other in [&b""[..], &ARM[..19], b"#!/bin/sh\necho this is a script\n"] {
            assert!(read_bytes(other, None).unwrap_err().contains("not a Linux executable"));
        }
        assert!(read_bytes(&tarball("bin/other"), None).unwrap_err().contains("no bin/swarm"));
        let whole = tarball("bin/swarm");
        assert!(read_bytes(&whole[..whole.len() - 4], None).unwrap_err().contains("cannot read"));
        assert!(read("/dev/zero".as_ref(), None).unwrap_err().to_string().contains("larger than 256MiB"));
    }
}
