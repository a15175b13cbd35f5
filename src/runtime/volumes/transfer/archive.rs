//! A volume as a POSIX (pax) tar archive, and back.

use super::error::{Result, TransferError, at, printable};
use super::format::{CHUNK_BYTES, write_bytes};
use super::inode::{Attributes, Inode, Special, Time};
use super::walk::{Step, split, walk};
use crate::image::layer::decompress;
use crate::image::layer::in_root::{InRoot, create_file, hard_link, make_node};
use crate::image::layer::tar_stream::{Entry, Kind, TarStream};
use crate::image::tree;
use nix::sys::stat::{SFlag, major, minor};
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use tar::{EntryType, Header};

const BLOCK_BYTES: usize = 512;
/// The name and link fields of a ustar header.
const NAME_BYTES: usize = 100;
static ZEROS: [u8; CHUNK_BYTES] = [0; CHUNK_BYTES];

/// Writes everything below `root`. Holes are written as zeros. After an error the archive has no end marker.
pub(super) fn export(root: &OwnedFd, out: &mut impl Write) -> Result<()> {
    let mut buffer = vec![0; CHUNK_BYTES];
    walk(root, |path, step| {
        let mut header = Header::new_ustar();
        header.set_size(0);
        let (kind, inode, link) = match &step {
            Step::Leave => return Ok(()),
            Step::Enter(dir) => (EntryType::Directory, *dir, Vec::new()),
            // Some tools apply a link's owner and mode to the file.
            Step::HardLink(inode, first) => (EntryType::Link, *inode, [b"./", *first].concat()),
            Step::File(file) => {
                header.set_size(file.size());
                (EntryType::Regular, *file, Vec::new())
            }
            Step::Special(inode, special) => {
                header.set_device_major(major(inode.stat.st_rdev) as u32).map_err(at(path))?;
                header.set_device_minor(minor(inode.stat.st_rdev) as u32).map_err(at(path))?;
                match special {
                    Special::Symlink(target) => (EntryType::Symlink, *inode, target.clone()),
                    Special::CharDevice(_) => (EntryType::Char, *inode, Vec::new()),
                    Special::BlockDevice(_) => (EntryType::Block, *inode, Vec::new()),
                    Special::Fifo => (EntryType::Fifo, *inode, Vec::new()),
                }
            }
        };
        header.set_entry_type(kind);
        let attributes = inode.attributes().map_err(at(path))?;
        write_header(out, header, path, &link, &attributes)?;
        if let Step::File(file) = step { write_content(out, file, path, &mut buffer) } else { Ok(()) }
    })?;
    write_bytes(out, &ZEROS[..2 * BLOCK_BYTES])
}

fn write_header(
    out: &mut impl Write,
    mut header: Header,
    path: &[u8],
    link: &[u8],
    attributes: &Attributes,
) -> Result<()> {
    let slash: &[u8] = if header.entry_type().is_dir() && !path.is_empty() { b"/" } else { b"" };
    let name = [b"./", path, slash].concat();
    let mut pax = Vec::new();
    let old = header.as_old_mut();
    for (key, field, value) in [("path", &mut old.name, &name[..]), ("linkpath", &mut old.linkname, link)] {
        let length = value.len().min(NAME_BYTES);
        field[..length].copy_from_slice(&value[..length]);
        if length < value.len() {
            pax_record(&mut pax, key.as_bytes(), value);
        }
    }
    header.set_mode(attributes.mode);
    header.set_uid(attributes.uid.into());
    header.set_gid(attributes.gid.into());
    header.set_mtime(attributes.mtime.0.max(0).cast_unsigned());
    header.set_cksum();

    pax_record(&mut pax, b"mtime", pax_time(attributes.mtime).as_bytes());
    for (key, value) in &attributes.xattrs {
        if key.contains(&b'=') {
            return Err(at(path)(io::Error::other("tar cannot store an extended attribute with = in its name")));
        }
        pax_record(&mut pax, &[b"SCHILY.xattr.", &key[..]].concat(), value);
    }

    let mut extended = Header::new_ustar();
    extended.set_entry_type(EntryType::XHeader);
    extended.set_path("PaxHeader").map_err(at(path))?;
    extended.set_size(pax.len() as u64);
    extended.set_cksum();
    pax.resize(pax.len().next_multiple_of(BLOCK_BYTES), 0);
    write_bytes(out, extended.as_bytes())?;
    write_bytes(out, &pax)?;
    write_bytes(out, header.as_bytes())
}

/// Appends `LENGTH key=value\n`, where the length counts its own digits.
fn pax_record(pax: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    let rest = key.len() + value.len() + 3;
    let digits = |number: usize| number.ilog10() as usize + 1;
    let length = rest + digits(rest + digits(rest));
    pax.extend([length.to_string().as_bytes(), b" ", key, b"=", value, b"\n"].concat());
}

fn pax_time((seconds, nanos): Time) -> String {
    match seconds < 0 && nanos > 0 {
        true => format!("-{}.{:09}", -(seconds + 1), 1_000_000_000 - nanos),
        false => format!("{seconds}.{nanos:09}"),
    }
}

/// Writes exactly the size in the header: a file that shrinks meanwhile is padded with zeros.
fn write_content(out: &mut impl Write, inode: &Inode, path: &[u8], buffer: &mut [u8]) -> Result<()> {
    let mut file = inode.reader().map_err(at(path))?.take(inode.size());
    let mut left = inode.size().next_multiple_of(BLOCK_BYTES as u64);
    while left > 0 {
        let bytes = match file.read(buffer).map_err(at(path))? {
            0 => {
                file.set_limit(0);
                &ZEROS[..left.min(CHUNK_BYTES as u64) as usize]
            }
            length => &buffer[..length],
        };
        write_bytes(out, bytes)?;
        left -= bytes.len() as u64;
    }
    Ok(())
}

/// Unpacks a plain or compressed archive into `root`, a new directory that no other process writes to. Symlinks in the
/// archive resolve inside `root`. Long runs of zeros become holes.
pub(super) fn import(archive: impl Read, root: OwnedFd) -> Result<()> {
    let root = InRoot::new(root).map_err(at(b""))?;
    let mut tar = TarStream::new(NoEof(decompress(archive).map_err(invalid)?));
    let mut buffer = Vec::with_capacity(CHUNK_BYTES);
    while let Some(entry) = tar.next_entry().map_err(|error| invalid(error.reason()))? {
        let path = clean(&entry.path)?;
        let (dir, name) = split(&path);
        let parent = root.open_or_make_dir(dir).and_then(|dir| Inode::open(&dir, b"."));
        let parent = parent.map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => invalid(error.to_string()),
            _ => at(&path)(error),
        })?;
        match entry.kind {
            Kind::Directory if path.is_empty() => {
                parent.set_attributes(&attributes(&entry)).map_err(at(&path))?;
                continue;
            }
            _ if path.is_empty() => return Err(invalid("its root is not a directory")),
            Kind::File => {
                let file = tree::remove(&parent.fd, name).and_then(|()| create_file(&parent.fd, name));
                read_content(&mut tar, &file.map_err(at(&path))?, &path, &mut buffer)?;
            }
            Kind::HardLink => link(&root, &parent.fd, name, &clean(&entry.link)?).map_err(at(&path))?,
            Kind::Directory | Kind::Symlink | Kind::CharDevice | Kind::BlockDevice | Kind::Fifo => {
                create_node(&parent.fd, name, &entry).map_err(at(&path))?;
            }
        }
        if entry.kind != Kind::HardLink {
            let inode = Inode::open(&parent.fd, name);
            inode.and_then(|inode| inode.set_attributes(&attributes(&entry))).map_err(at(&path))?;
        }
        // Creating the entry changed the times that the archive gave its directory.
        let stat = &parent.stat;
        let restored = parent.set_times((stat.st_atime, stat.st_atime_nsec), (stat.st_mtime, stat.st_mtime_nsec));
        restored.map_err(at(dir))?;
    }
    // The checksum of a compressed archive is at its very end.
    io::copy(&mut tar.source().0, &mut io::sink()).map(drop).map_err(invalid)
}

fn invalid(reason: impl ToString) -> TransferError {
    TransferError::Archive { reason: printable(reason.to_string().as_bytes()) }
}

/// Turns the end of the input into an error: an archive without its end marker is truncated.
struct NoEof<R>(R);

impl<R: Read> Read for NoEof<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if !buffer.is_empty() => Err(io::Error::other("it is truncated")),
            length => Ok(length),
        }
    }
}

/// The path without `.` and empty components. `..` is rejected.
fn clean(path: &[u8]) -> Result<Vec<u8>> {
    let components: Vec<&[u8]> = path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b".")).collect();
    match components.contains(&&b".."[..]) {
        true => Err(invalid(format!("the path {} contains \"..\"", printable(path)))),
        false => Ok(components.join(&b'/')),
    }
}

fn attributes(entry: &Entry) -> Attributes {
    let time = (entry.mtime_s, entry.mtime_ns);
    let xattrs = entry.xattrs.iter().cloned().collect();
    Attributes { mode: entry.mode, uid: entry.uid, gid: entry.gid, atime: time, mtime: time, xattrs }
}

fn create_node(parent: &OwnedFd, name: &[u8], entry: &Entry) -> io::Result<()> {
    if entry.kind == Kind::Directory && Inode::find(parent, name)?.is_some_and(|found| found.kind() == SFlag::S_IFDIR) {
        return Ok(());
    }
    tree::remove(parent, name)?;
    make_node(parent, name, entry)
}

fn link(root: &InRoot, parent: &OwnedFd, name: &[u8], first: &[u8]) -> io::Result<()> {
    let (dir, first_name) = split(first);
    let first_parent = root.open_dir(dir)?;
    let wanted = Inode::open(&first_parent, first_name)?.identity();
    if Inode::find(parent, name)?.is_some_and(|found| found.identity() == wanted) {
        return Ok(());
    }
    tree::remove(parent, name)?;
    hard_link(&first_parent, first_name, parent, name)
}

fn read_content(content: &mut impl Read, file: &File, path: &[u8], buffer: &mut Vec<u8>) -> Result<()> {
    let mut offset = 0;
    loop {
        buffer.clear();
        let length = content.by_ref().take(CHUNK_BYTES as u64).read_to_end(buffer).map_err(invalid)?;
        if length == 0 {
            return file.set_len(offset).map_err(at(path));
        }
        if buffer[..] != ZEROS[..] {
            file.write_all_at(buffer, offset).map_err(at(path))?;
        }
        offset += length as u64;
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_hard_link_has_the_attributes_of_its_file() {
        let (directory, mut archive) = (tempfile::tempdir().unwrap(), Vec::new());
        std::fs::write(directory.path().join("a"), "text").unwrap();
        std::fs::hard_link(directory.path().join("a"), directory.path().join("b")).unwrap();
        super::export(&std::fs::File::open(&directory).unwrap().into(), &mut archive).unwrap();
        let mut archive = tar::Archive::new(&archive[..]);
        let headers = Vec::from_iter(archive.entries().unwrap().map(|entry| entry.unwrap().header().clone()));
        let attributes = |it: &tar::Header| (it.mode().unwrap(), it.uid().unwrap(), it.mtime().unwrap());
        assert!(headers[2].entry_type().is_hard_link());
        assert_eq!(attributes(&headers[2]), attributes(&headers[1]));
    }
}
