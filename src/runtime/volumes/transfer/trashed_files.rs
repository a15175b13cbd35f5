//! Lists and reads single files of the trash's entries. A container has made their links, so none leads out of the entry.

use super::error::{Result, TransferError, at, printable};
use super::inode::Inode;
use super::{Transfers, archive, stream};
use crate::image::layer::in_root::{InRoot, open_host_dir};
use crate::image::tree::children;
use crate::pieces::Archive;
use crate::volumes::failed;
use crate::volumes::trash::Trashed;
use nix::fcntl::OFlag;
use nix::sys::stat::SFlag;
use std::io;
use swarm_model::WallTime;
use swarm_model::volume_files::{FILES_MAX, FileInfo, FileKind, Listing};

impl Transfers {
    /// `path` is [clean](swarm_model::model::clean_path).
    pub fn list_trashed(&self, id: &str, path: &str) -> Result<Listing> {
        let found = find(&*self.volumes.pin(id)?, path)?;
        if kind_of(&found) != FileKind::Directory {
            let name = path.rsplit('/').next().unwrap_or_default();
            return Ok(Listing::new(kind_of(&found), vec![describe(name.as_bytes(), &found)]));
        }
        let names = children(&found.fd).map_err(at(path.as_bytes()))?;
        let child = |name: &Vec<u8>| Ok(describe(name, &Inode::open(&found.fd, name).map_err(at(name))?));
        let files = names.iter().take(FILES_MAX + 1).map(child).collect::<Result<_>>()?;
        Ok(Listing::new(FileKind::Directory, files))
    }

    /// The content of a regular file, or a directory as a tar archive. The entry is not deleted meanwhile.
    pub fn read_trashed(&self, id: &str, path: &str) -> Result<Archive> {
        let entry = self.volumes.pin(id)?;
        let found = find(&entry, path)?;
        let path = path.as_bytes().to_vec();
        stream(move |out| {
            let _entry = entry;
            match kind_of(&found) {
                FileKind::Directory => archive::export(&found.fd, out),
                FileKind::File => {
                    found.reader().and_then(|mut file| io::copy(&mut file, out)).map(drop).map_err(at(&path))
                }
                FileKind::Symlink | FileKind::Other => Err(at(&path)(io::ErrorKind::InvalidInput)),
            }
        })
    }
}

fn find(entry: &Trashed, path: &str) -> Result<Inode> {
    let data = entry.data();
    let root = open_host_dir(&data).and_then(InRoot::new).map_err(failed("open", &data))?;
    let (parent, name) = path.rsplit_once('/').unwrap_or_default();
    let name = if name.is_empty() { "." } else { name };
    let parent = root.open(parent.as_bytes(), OFlag::O_PATH | OFlag::O_DIRECTORY);
    parent.and_then(|parent| Inode::open(&parent, name.as_bytes())).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => {
            TransferError::NoSuchFile { path: printable(path.as_bytes()) }
        }
        _ => at(path.as_bytes())(error),
    })
}

fn kind_of(inode: &Inode) -> FileKind {
    match inode.kind() {
        SFlag::S_IFREG => FileKind::File,
        SFlag::S_IFDIR => FileKind::Directory,
        SFlag::S_IFLNK => FileKind::Symlink,
        _ => FileKind::Other,
    }
}

fn describe(name: &[u8], inode: &Inode) -> FileInfo {
    let kind = kind_of(inode);
    FileInfo {
        name: String::from_utf8_lossy(name).into_owned(),
        kind,
        size_bytes: if kind == FileKind::File { inode.size() } else { 0 },
        modified: WallTime(inode.stat.st_mtime.saturating_mul(1000)),
    }
}
