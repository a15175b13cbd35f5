//! A tar archive of a container's files, unpacked on this host.
//!
//! What a container sends is not to be trusted: nothing is written outside the destination, whatever names and links
//! the archive has (`tar::Entry::unpack_in`).

use super::destination::Put;
use crate::error::{CliError, Result};
use crate::platform::from_slashed;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use std::io::{Read, Write};
use std::path::{Component, Path, PathBuf};
use swarm_model::error::chain;
use tar::EntryType;
use tokio_util::io::{StreamReader, SyncIoBridge};

/// Unpacks what is called `from` in the archive as `put` says.
pub async fn unpack(archive: BoxStream<'static, std::io::Result<Bytes>>, from: String, put: Put) -> Result<()> {
    let archive = SyncIoBridge::new(StreamReader::new(archive));
    let folder = from_slashed(&put.folder);
    let work = move || if from == put.name { extract(archive, &folder) } else { renamed(archive, &from, &put) };
    let done = tokio::task::spawn_blocking(work).await;
    let done = done.map_err(|error| CliError::usage(format!("the copy was interrupted: {error}")))?;
    done.map_err(|error| CliError::usage(chain(&error)))
}

/// Gives the archive's first entry, and all below it, another name on the way.
fn renamed(archive: impl Read + Send, from: &str, put: &Put) -> std::io::Result<()> {
    let (reader, writer) = std::io::pipe()?;
    std::thread::scope(|scope| {
        let renaming = scope.spawn(move || rename(archive, from, &put.name, writer));
        let extracted = extract(reader, &from_slashed(&put.folder));
        let renamed = renaming
            .join()
            .unwrap_or_else(|_| Err(std::io::Error::other("internal error while renaming the archive's entries")));
        // Where unpacking failed, renaming only lost its reader.
        extracted.and(renamed)
    })
}

fn rename(archive: impl Read, from: &str, to: &str, writer: impl Write) -> std::io::Result<()> {
    let mut out = tar::Builder::new(writer);
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        let mut header = entry.header().clone();
        header.set_size(entry.size());
        let path = under(&entry.path()?, from, to);
        match entry.link_name()?.map(|link| link.into_owned()) {
            Some(link) if entry.header().entry_type().is_hard_link() => {
                out.append_link(&mut header, path, under(&link, from, to))?;
            }
            Some(link) => out.append_link(&mut header, path, link)?,
            None => out.append_data(&mut header, path, &mut entry)?,
        }
    }
    out.into_inner()?.flush()
}

/// `a/b` as `c/b` when `a` is to be called `c`.
fn under(path: &Path, from: &str, to: &str) -> PathBuf {
    let plain: PathBuf = path.components().filter(|part| matches!(part, Component::Normal(_))).collect();
    let below = if matches!(from, "." | "/") { Ok(plain.as_path()) } else { plain.strip_prefix(from) };
    match below {
        Ok(below) if below.as_os_str().is_empty() => PathBuf::from(to),
        Ok(below) => Path::new(to).join(below),
        Err(_) => plain,
    }
}

/// As `tar x`: directories last, so that one which may not be written gets what is in it.
fn extract(archive: impl Read, folder: &Path) -> std::io::Result<()> {
    let mut archive = tar::Archive::new(archive);
    archive.set_preserve_permissions(true);
    archive.set_preserve_mtime(true);
    let mut folders = Vec::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        match entry.header().entry_type() {
            EntryType::Directory => folders.push(entry),
            EntryType::Char | EntryType::Block | EntryType::Fifo => {
                eprintln!("skipping {}: it is a device or a named pipe", entry.path()?.display());
            }
            _ => _ = entry.unpack_in(folder)?,
        }
    }
    folders.sort_by(|a, b| b.path_bytes().cmp(&a.path_bytes()));
    for mut entry in folders {
        entry.unpack_in(folder)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn archive(entries: &[(&str, &str)]) -> Vec<u8> {
        let mut tar = tar::Builder::new(Vec::new());
        for (path, text) in entries {
            let mut header = tar::Header::new_gnu();
            header.set_mode(if path.ends_with('/') { 0o755 } else { 0o640 });
            header.set_entry_type(if path.ends_with('/') { EntryType::Directory } else { EntryType::Regular });
            header.set_size(text.len() as u64);
            tar.append_data(&mut header, path, text.as_bytes()).expect("it fits");
        }
        tar.into_inner().expect("it is in memory")
    }

    #[test]
    fn a_tree_gets_the_name_of_its_destination() {
        let folder = tempfile::tempdir().expect("a folder");
        let put = Put { folder: folder.path().display().to_string(), name: "new".to_owned() };
        let archive = archive(&[("old/", ""), ("old/old", "x"), ("old/sub/", ""), ("old/sub/y", "y")]);
        renamed(archive.as_slice(), "old", &put).expect("it is unpacked");
        let read = |path: &str| std::fs::read_to_string(folder.path().join(path)).ok();
        assert_eq!((read("new/old"), read("new/sub/y"), read("old/old")), (Some("x".into()), Some("y".into()), None));
    }

    #[test]
    fn what_is_in_a_directory_goes_below_the_destination() {
        assert_eq!(under(Path::new("./a/b"), ".", "new"), Path::new("new/a/b"));
        assert_eq!(under(Path::new("./"), ".", "new"), Path::new("new"));
        assert_eq!(under(Path::new("/etc/x"), "/", "new"), Path::new("new/etc/x"));
        assert_eq!(under(Path::new("ab/a"), "a", "new"), Path::new("ab/a"));
    }

    #[test]
    fn nothing_leaves_the_destination() {
        let folder = tempfile::tempdir().expect("a folder");
        let inside = folder.path().join("in");
        std::fs::create_dir(&inside).expect("the folder is new");
        let mut tar = tar::Builder::new(Vec::new());
        let mut link = tar::Header::new_gnu();
        link.set_entry_type(EntryType::Symlink);
        link.set_size(0);
        tar.append_link(&mut link, "out", "..").expect("it fits");
        let mut header = tar::Header::new_gnu();
        header.set_size(1);
        header.set_mode(0o644);
        tar.append_data(&mut header, "out/evil", &b"x"[..]).expect("it fits");
        let archive = tar.into_inner().expect("it is in memory");
        assert!(extract(archive.as_slice(), &inside).is_err(), "a link out of it is not followed");
        assert!(!folder.path().join("evil").exists());
    }
}
