//! Depth-first walk of a volume that may change meanwhile, in byte order of the names. It follows no symlink.

use super::error::{Result, at};
use super::inode::{Inode, Special};
use crate::image::tree::children;
use nix::sys::stat::SFlag;
use std::collections::{BTreeMap, HashMap};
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

/// A part of a tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Selection {
    /// The entry, with all that is below it.
    All,
    /// The entry itself, and these of its children.
    Only(BTreeMap<Vec<u8>, Selection>),
}

impl Default for Selection {
    fn default() -> Self {
        Self::Only(BTreeMap::new())
    }
}

impl Selection {
    /// Adds `part` at `path`, and so the directories that lead there.
    pub fn add(&mut self, path: &[u8], part: &Self) {
        let mut at = self;
        for name in path.split(|byte| *byte == b'/').filter(|name| !name.is_empty()) {
            let Self::Only(children) = at else { return };
            at = children.entry(name.to_vec()).or_default();
        }
        match part {
            Self::All => *at = Self::All,
            Self::Only(children) => children.iter().for_each(|(name, child)| at.add(name, child)),
        }
    }
}

/// What a walk of a [`Selection`] found at a path.
pub(super) enum Selected<'a> {
    /// It is selected with all that is below it. So is anything but a directory and a regular file.
    Whole(Step<'a>),
    /// A directory of which only some entries follow, up to [`Step::Leave`].
    Directory(&'a Inode),
    File(&'a Inode),
    Missing,
}

/// As [`walk`], for a part of the tree. It finds only the hard links within that part.
pub(super) fn walk_selected(
    root: &OwnedFd,
    selection: &Selection,
    mut visit: impl FnMut(&[u8], Selected<'_>) -> Result<()>,
) -> Result<()> {
    let root = Inode::open(root, b".").map_err(at(b""))?;
    select(Some(root), b"", selection, 0, &mut visit)
}

fn select(
    found: Option<Inode>,
    path: &[u8],
    selection: &Selection,
    depth: usize,
    visit: &mut dyn FnMut(&[u8], Selected<'_>) -> Result<()>,
) -> Result<()> {
    let Some(inode) = found.filter(|inode| inode.kind() != SFlag::S_IFSOCK) else {
        return visit(path, Selected::Missing);
    };
    match (selection, inode.kind()) {
        (Selection::Only(children), SFlag::S_IFDIR) if depth <= DEPTH_MAX => {
            visit(path, Selected::Directory(&inode))?;
            for (name, part) in children {
                let path = join(path, name);
                select(Inode::find(&inode.fd, name).map_err(at(&path))?, &path, part, depth + 1, visit)?;
            }
            visit(path, Selected::Whole(Step::Leave))
        }
        (Selection::Only(_), SFlag::S_IFREG) => visit(path, Selected::File(&inode)),
        (_, kind) => {
            let visit = |path: &[u8], step: Step<'_>| visit(path, Selected::Whole(step));
            let mut walk = Walk { visit, first_names: HashMap::new() };
            if kind == SFlag::S_IFDIR { walk.directory(&inode, path, depth) } else { walk.leaf(&inode, path) }
        }
    }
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
