//! Depth-first walk of a volume that may change meanwhile, in byte order of the names. It follows no symlink.

use super::error::{Result, at};
use super::inode::{Inode, Special};
use crate::image::tree::children;
use nix::sys::stat::SFlag;
use std::collections::HashMap;
use std::io;
use std::os::fd::OwnedFd;

/// Nesting of directories. Each level holds a descriptor and a stack frame.
pub(super) const DEPTH_MAX: usize = 200;

/// What the walk found at a path. Sockets are skipped: they mean nothing without their process.
pub(super) enum Step<'a> {
    Enter(&'a Inode),
    Leave,
    File(&'a Inode),
    Special(&'a Inode, Special),
    /// Another name of the inode that was visited at this path.
    HardLink(&'a Inode, &'a [u8]),
}

/// Calls `visit` for the root, whose path is empty, and for everything below it.
pub(super) fn walk(root: &OwnedFd, visit: impl FnMut(&[u8], Step<'_>) -> Result<()>) -> Result<()> {
    let root = Inode::open(root, b".").map_err(at(b""))?;
    Walk { visit, first_names: HashMap::new() }.directory(&root, b"", 0)
}

struct Walk<F> {
    visit: F,
    /// Of inodes with several names.
    first_names: HashMap<(u64, u64), Vec<u8>>,
}

impl<F: FnMut(&[u8], Step<'_>) -> Result<()>> Walk<F> {
    fn directory(&mut self, dir: &Inode, path: &[u8], depth: usize) -> Result<()> {
        if depth > DEPTH_MAX {
            return Err(at(path)(io::Error::other(format!("directories are nested more than {DEPTH_MAX} deep"))));
        }
        (self.visit)(path, Step::Enter(dir))?;
        let mut names = children(&dir.fd).map_err(at(path))?;
        names.sort_unstable();
        for name in names {
            let path = join(path, &name);
            match Inode::find(&dir.fd, &name).map_err(at(&path))? {
                Some(inode) if inode.kind() == SFlag::S_IFDIR => self.directory(&inode, &path, depth + 1)?,
                Some(inode) if inode.kind() != SFlag::S_IFSOCK => self.leaf(&inode, &path)?,
                Some(_) | None => {}
            }
        }
        (self.visit)(path, Step::Leave)
    }

    fn leaf(&mut self, inode: &Inode, path: &[u8]) -> Result<()> {
        if inode.stat.st_nlink > 1 {
            if let Some(first) = self.first_names.get(&inode.identity()) {
                return (self.visit)(path, Step::HardLink(inode, first));
            }
            self.first_names.insert(inode.identity(), path.to_vec());
        }
        match inode.special().map_err(at(path))? {
            Some(special) => (self.visit)(path, Step::Special(inode, special)),
            None => (self.visit)(path, Step::File(inode)),
        }
    }
}

pub(super) fn join(dir: &[u8], name: &[u8]) -> Vec<u8> {
    if dir.is_empty() { name.to_vec() } else { [dir, b"/", name].concat() }
}

/// The parent's path and the last component.
pub(super) fn split(path: &[u8]) -> (&[u8], &[u8]) {
    path.iter().rposition(|byte| *byte == b'/').map_or((&[], path), |slash| (&path[..slash], &path[slash + 1..]))
}
