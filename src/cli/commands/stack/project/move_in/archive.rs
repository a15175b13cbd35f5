//! Follows a tar archive from Docker chunk by chunk, lists its entries, and gives them the owners that a container saw.

use super::owners::Owners;
use std::io;
use tar::{EntryType, Header};

const BLOCK_BYTES: usize = 512;
/// Of the extended (pax) header of one entry.
const RECORDS_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub path: Vec<u8>,
    pub is_directory: bool,
    /// The user and the group as Docker sent them, and the mode.
    pub permissions: (u64, u64, u32),
}

#[derive(Default)]
enum Next {
    #[default]
    Header,
    /// The records of this extended header, which has this size.
    Records(Box<Header>, usize),
    /// This many bytes, with their padding.
    Content(u64),
    End,
}

/// The fields that an extended header overrides in the next entry.
#[derive(Default)]
struct Overrides {
    path: Option<Vec<u8>>,
    size: Option<u64>,
    uid: Option<u64>,
    gid: Option<u64>,
}

#[derive(Default)]
pub struct Rewriter {
    owners: Owners,
    next: Next,
    /// The part of a header or of its records that has arrived.
    pending: Vec<u8>,
    overrides: Overrides,
}

impl Rewriter {
    pub fn new(owners: Owners) -> Self {
        Self { owners, ..Self::default() }
    }

    /// Whether the archive's end marker has arrived.
    pub fn is_complete(&self) -> bool {
        matches!(self.next, Next::End)
    }

    /// Returns the next bytes of the rewritten archive, and calls `visit` for each entry that begins in them.
    pub fn push(&mut self, mut chunk: &[u8], mut visit: impl FnMut(Entry)) -> io::Result<Vec<u8>> {
        let mut output = Vec::with_capacity(chunk.len());
        while !chunk.is_empty() {
            let needed = match &self.next {
                Next::Header => BLOCK_BYTES - self.pending.len(),
                Next::Records(_, size) => size.next_multiple_of(BLOCK_BYTES) - self.pending.len(),
                Next::Content(left) => usize::try_from(*left).unwrap_or(usize::MAX),
                Next::End => usize::MAX,
            };
            let (part, rest) = chunk.split_at(needed.min(chunk.len()));
            chunk = rest;
            match self.next {
                Next::Header | Next::Records(..) => self.pending.extend_from_slice(part),
                Next::Content(_) | Next::End => output.extend_from_slice(part),
            }
            self.next = match std::mem::take(&mut self.next) {
                Next::Content(left) => content(left - part.len() as u64),
                Next::Header if part.len() == needed => self.header(&mut output, &mut visit)?,
                Next::Records(header, size) if part.len() == needed => self.records(*header, size, &mut output)?,
                unfinished => unfinished,
            };
        }
        Ok(output)
    }

    fn header(&mut self, output: &mut Vec<u8>, visit: &mut impl FnMut(Entry)) -> io::Result<Next> {
        let block = std::mem::take(&mut self.pending);
        if block.iter().all(|byte| *byte == 0) {
            output.extend(block);
            return Ok(Next::End);
        }
        let mut header = Header::from_byte_slice(&block).clone();
        if header.entry_type() == EntryType::XHeader {
            let size = Some(header.entry_size()?).filter(|size| *size <= RECORDS_BYTES_MAX).ok_or_else(malformed)?;
            return Ok(Next::Records(Box::new(header), size as usize));
        }
        let overrides = std::mem::take(&mut self.overrides);
        let uid = overrides.uid.map_or_else(|| header.uid(), Ok)?;
        let gid = overrides.gid.map_or_else(|| header.gid(), Ok)?;
        let size = overrides.size.map_or_else(|| header.entry_size(), Ok)?;
        visit(Entry {
            path: overrides.path.unwrap_or_else(|| header.path_bytes().into_owned()),
            is_directory: header.entry_type().is_dir(),
            permissions: (uid, gid, header.mode()?),
        });
        header.set_uid(self.owners.users.inside(uid));
        header.set_gid(self.owners.groups.inside(gid));
        header.set_cksum();
        output.extend_from_slice(header.as_bytes());
        size.checked_next_multiple_of(BLOCK_BYTES as u64).map(content).ok_or_else(malformed)
    }

    /// Drops the records of the owners, which the entry's own header then gets.
    fn records(&mut self, mut header: Header, size: usize, output: &mut Vec<u8>) -> io::Result<Next> {
        let all = std::mem::take(&mut self.pending);
        let mut rest = &all[..size];
        let mut kept = Vec::new();
        while !rest.is_empty() {
            // Each is `LENGTH key=value\n`, and a value may have any byte.
            let (length, _) = split_at_byte(rest, b' ')?;
            let length = usize::try_from(number(length)?).map_err(|_| malformed())?;
            let (record, after) = rest.split_at_checked(length).ok_or_else(malformed)?;
            let (_, assignment) = split_at_byte(record.strip_suffix(b"\n").ok_or_else(malformed)?, b' ')?;
            let (key, value) = split_at_byte(assignment, b'=')?;
            match key {
                b"path" => self.overrides.path = Some(value.to_vec()),
                b"size" => self.overrides.size = Some(number(value)?),
                b"uid" => self.overrides.uid = Some(number(value)?),
                b"gid" => self.overrides.gid = Some(number(value)?),
                _ => {}
            }
            if !matches!(key, b"uid" | b"gid") {
                kept.extend_from_slice(record);
            }
            rest = after;
        }
        if !kept.is_empty() {
            header.set_size(kept.len() as u64);
            header.set_cksum();
            kept.resize(kept.len().next_multiple_of(BLOCK_BYTES), 0);
            output.extend_from_slice(header.as_bytes());
            output.extend(kept);
        }
        Ok(Next::Header)
    }
}

fn content(bytes: u64) -> Next {
    if bytes == 0 { Next::Header } else { Next::Content(bytes) }
}

fn split_at_byte(bytes: &[u8], separator: u8) -> io::Result<(&[u8], &[u8])> {
    let position = bytes.iter().position(|byte| *byte == separator).ok_or_else(malformed)?;
    Ok((&bytes[..position], &bytes[position + 1..]))
}

fn number(digits: &[u8]) -> io::Result<u64> {
    std::str::from_utf8(digits).ok().and_then(|text| text.parse().ok()).ok_or_else(malformed)
}

fn malformed() -> io::Error {
    io::Error::other("Docker's archive has a malformed header")
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::owners::IdMap;
    use super::*;
    use std::io::Read as _;

    /// As Docker writes it. Each entry has its path, its owner and its mode. A path that ends in a slash is a directory.
    pub fn archive_of(entries: &[(&str, u64, u32)]) -> Vec<u8> {
        let mut builder = tar::Builder::new(Vec::new());
        for (path, owner, mode) in entries {
            let digits = owner.to_string();
            let is_large = *owner > 0o777_7777;
            let mut records = vec![("path", path.as_bytes())];
            if is_large {
                records.extend([("uid", digits.as_bytes()), ("gid", digits.as_bytes())]);
            }
            builder.append_pax_extensions(records).unwrap();
            let content = if path.ends_with('/') { "" } else { path };
            let mut header = Header::new_ustar();
            header.set_entry_type(if content.is_empty() { EntryType::Directory } else { EntryType::Regular });
            header.set_uid(if is_large { 0 } else { *owner });
            header.set_gid(if is_large { 0 } else { *owner });
            header.set_mode(*mode);
            header.set_size(content.len() as u64);
            header.set_cksum();
            builder.append(&header, content.as_bytes()).unwrap();
        }
        builder.into_inner().unwrap()
    }

    #[test]
    fn files_get_the_owners_that_the_container_saw_however_the_archive_is_cut() {
        let users = IdMap::parse("0 200000 65536\n65536 5000000 1000\n").unwrap();
        let groups = IdMap::parse("0 201000 10\n").unwrap();
        let archive = archive_of(&[("app", 201_000, 0o600), ("large", 5_000_001, 0o600), ("host", 7, 0o644)]);
        for chunk_bytes in [1, 500, 512, archive.len()] {
            let mut rewriter = Rewriter::new(Owners { users: users.clone(), groups: groups.clone() });
            let chunks = archive.chunks(chunk_bytes).map(|chunk| rewriter.push(chunk, drop).unwrap());
            let rewritten: Vec<u8> = chunks.flatten().collect();
            assert!(rewriter.is_complete());
            let mut found = Vec::new();
            for entry in tar::Archive::new(&rewritten[..]).entries().unwrap() {
                let mut entry = entry.unwrap();
                let mut content = String::new();
                entry.read_to_string(&mut content).unwrap();
                assert_eq!(entry.path_bytes(), content.as_bytes());
                found.push(format!("{content} {}:{}", entry.header().uid().unwrap(), entry.header().gid().unwrap()));
            }
            assert_eq!(found, ["app 1000:0", "large 65537:5000001", "host 7:7"], "{chunk_bytes}");
        }
    }
}
