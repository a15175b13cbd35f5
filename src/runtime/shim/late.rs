//! Mounts that are finished inside the container, after libcontainer and before the command.
//!
//! libcontainer creates the nodes and links of `/dev` after all mounts. It fails where one exists, and would write into a
//! directory of the host that is mounted there. So such mounts wait in a staging directory and are moved afterwards.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use crate::rootfs;
use crate::shim::open;
use crate::spec::Propagation;

const STAGING: &str = "/dev/.staging";
/// These stay the container's own under a bind mount of `/dev`, because libcontainer takes no other terminals.
const TERMINALS: [(&str, &str); 3] =
    [("/dev/pts", "/dev/pts"), ("/dev/pts/ptmx", "/dev/ptmx"), ("/dev/console", "/dev/console")];

/// What is left to do.
#[derive(Clone, Debug, Default)]
pub(crate) struct Late {
    /// Targets of the staged mounts, outermost first.
    moves: Vec<(PathBuf, Propagation)>,
    /// Each tmpfs that becomes read-only once it has the mount points of others.
    pub read_only: Vec<PathBuf>,
}

impl Late {
    /// Where libcontainer is to put a mount that belongs at `place`.
    pub(super) fn destination(&mut self, place: &Path, is_bind: bool, propagation: Propagation) -> PathBuf {
        let untouched = ["/dev/shm", "/dev/pts", "/dev/mqueue"].iter().any(|own| place.starts_with(own));
        let collides = if place == Path::new("/dev") { is_bind } else { !untouched || self.replaces_dev() };
        if !(place.starts_with("/dev") && collides) {
            return place.to_owned();
        }
        self.moves.push((place.to_owned(), propagation));
        staged(self.moves.len() - 1)
    }

    fn replaces_dev(&self) -> bool {
        self.moves.iter().any(|(target, _)| target == Path::new("/dev"))
    }

    pub(super) fn apply(&self) -> io::Result<()> {
        if !self.moves.is_empty() {
            self.move_staged()?;
        }
        self.read_only.iter().try_for_each(|place| set_attributes(&find(place)?, 0, libc::MOUNT_ATTR_RDONLY, 0))
    }

    fn move_staged(&self) -> io::Result<()> {
        // Nothing can be moved out of a shared mount.
        set_attributes(&find(Path::new("/dev"))?, 0, 0, libc::MS_PRIVATE)?;
        let trees = (0..self.moves.len()).map(|number| find(&staged(number))).collect::<io::Result<Vec<File>>>()?;
        for (tree, (target, propagation)) in trees.iter().zip(&self.moves) {
            self.move_one(tree, target, *propagation)
                .map_err(|error| io::Error::other(format!("{}: {error}", target.display())))?;
        }
        if self.replaces_dev() {
            return Ok(());
        }
        for place in (0..self.moves.len()).map(staged) {
            std::fs::remove_dir(&place).or_else(|_| std::fs::remove_file(&place))?;
        }
        std::fs::remove_dir(STAGING)
    }

    fn move_one(&self, tree: &File, target: &Path, propagation: Propagation) -> io::Result<()> {
        let dev = Path::new("/dev");
        match propagation {
            Propagation::Rprivate => set_attributes(tree, libc::AT_RECURSIVE, 0, libc::MS_PRIVATE)?,
            Propagation::Rslave => set_attributes(tree, libc::AT_RECURSIVE, 0, libc::MS_SLAVE)?,
            Propagation::Rshared => {}
        }
        let mut terminals = Vec::new();
        // In a shared mount they would cover the host's.
        if target == dev && propagation != Propagation::Rshared {
            for (own, place) in TERMINALS {
                if let Ok(own) = find(Path::new(own)) {
                    terminals.push((clone_mount(&own)?, place));
                }
            }
        }
        if !self.replaces_dev() && target.parent() == Some(dev) && target.is_symlink() {
            std::fs::remove_file(target)?;
        }
        move_mount(tree, &rootfs::mount_point(Path::new("/"), target, tree.metadata()?.is_dir())?)?;
        for (own, place) in terminals {
            if let Ok(place) = find(Path::new(place)) {
                move_mount(&own, &place)?;
            }
        }
        Ok(())
    }
}

fn staged(number: usize) -> PathBuf {
    Path::new(STAGING).join(number.to_string())
}

fn find(path: &Path) -> io::Result<File> {
    open::in_root(Path::new("/"), &path.to_string_lossy(), libc::O_PATH)
}

fn checked(result: libc::c_long) -> io::Result<i32> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result as i32) }
}

pub(super) fn clone_mount(mount: &File) -> io::Result<OwnedFd> {
    let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | libc::AT_EMPTY_PATH as u32;
    // SAFETY: the empty path is a constant and names the descriptor itself.
    let fd = checked(unsafe { libc::syscall(libc::SYS_open_tree, mount.as_raw_fd(), c"".as_ptr(), flags) })?;
    // SAFETY: the kernel returned this new descriptor to us alone.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

pub(super) fn move_mount(from: &impl AsRawFd, to: &impl AsRawFd) -> io::Result<()> {
    let (flags, empty) = (libc::MOVE_MOUNT_F_EMPTY_PATH | libc::MOVE_MOUNT_T_EMPTY_PATH, c"".as_ptr());
    // SAFETY: the empty paths are constants and name the descriptors themselves.
    checked(unsafe { libc::syscall(libc::SYS_move_mount, from.as_raw_fd(), empty, to.as_raw_fd(), empty, flags) })
        .map(drop)
}

pub(super) fn set_attributes(mount: &File, flags: i32, set: u64, propagation: u64) -> io::Result<()> {
    let attributes = libc::mount_attr { attr_set: set, attr_clr: 0, propagation, userns_fd: 0 };
    let (fd, flags, size) = (mount.as_raw_fd(), flags | libc::AT_EMPTY_PATH, size_of::<libc::mount_attr>());
    // SAFETY: the attributes outlive the call and their true size is given; the empty path names the descriptor.
    checked(unsafe { libc::syscall(libc::SYS_mount_setattr, fd, c"".as_ptr(), flags, &raw const attributes, size) })
        .map(drop)
}
