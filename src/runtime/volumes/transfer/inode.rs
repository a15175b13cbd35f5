//! Inodes of a volume, addressed by descriptor.
//!
//! A running container can replace any name with a symlink or a device at any moment. So a name is resolved once, as a
//! single component with `O_PATH | O_NOFOLLOW`, and every later operation goes through that descriptor.

use crate::image::tree::os;
use nix::errno::Errno;
use nix::fcntl::{OFlag, openat, readlinkat};
use nix::sys::stat::{FileStat, Mode, SFlag, UtimensatFlags, fstat, mknodat, utimensat};
use nix::sys::time::TimeSpec;
use nix::unistd::symlinkat;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::PathBuf;

/// SELinux labels belong to the host's policy, so they are neither copied nor removed.
const SELINUX_LABEL: &[u8] = b"security.selinux";

/// Seconds since 1970 and nanoseconds.
pub(super) type Time = (i64, i64);

/// The metadata that a copy preserves.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attributes {
    /// Permission, set-id and sticky bits.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub atime: Time,
    pub mtime: Time,
    /// Includes ACLs and file capabilities.
    pub xattrs: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// An inode that is neither a regular file nor a directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Special {
    Symlink(Vec<u8>),
    CharDevice(u64),
    BlockDevice(u64),
    Fifo,
}

impl Special {
    pub fn create(&self, parent: &OwnedFd, name: &[u8]) -> io::Result<()> {
        let node = |kind, device| mknodat(parent, os(name), kind, Mode::empty(), device);
        Ok(match self {
            Self::Symlink(target) => symlinkat(os(target), parent, os(name)),
            Self::CharDevice(device) => node(SFlag::S_IFCHR, *device),
            Self::BlockDevice(device) => node(SFlag::S_IFBLK, *device),
            Self::Fifo => node(SFlag::S_IFIFO, 0),
        }?)
    }
}

/// An `O_PATH` descriptor and the inode's status when it was opened.
pub(super) struct Inode {
    pub fd: OwnedFd,
    pub stat: FileStat,
}

impl Inode {
    /// Opens the entry `name`, a single path component. `None` if it does not exist.
    pub fn find(parent: &OwnedFd, name: &[u8]) -> io::Result<Option<Self>> {
        let flags = OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let fd = match openat(parent, os(name), flags, Mode::empty()) {
            Ok(fd) => fd,
            Err(Errno::ENOENT) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        Ok(Some(Self { stat: fstat(&fd)?, fd }))
    }

    /// Like [`Self::find`], for an entry that must exist.
    pub fn open(parent: &OwnedFd, name: &[u8]) -> io::Result<Self> {
        Self::find(parent, name)?.ok_or_else(|| Errno::ENOENT.into())
    }

    /// A magic link to the inode. Following it ends at the inode itself, even if that is a symlink.
    fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.fd.as_raw_fd()).into()
    }

    pub fn kind(&self) -> SFlag {
        SFlag::from_bits_truncate(self.stat.st_mode) & SFlag::S_IFMT
    }

    pub fn identity(&self) -> (u64, u64) {
        (self.stat.st_dev, self.stat.st_ino)
    }

    pub fn size(&self) -> u64 {
        u64::try_from(self.stat.st_size).unwrap_or(0)
    }

    /// Opens a regular file or directory for reading, without updating its access time.
    pub fn reader(&self) -> io::Result<File> {
        File::options().read(true).custom_flags(libc::O_NOATIME).open(self.path())
    }

    /// Opens a regular file for writing.
    pub fn writer(&self) -> io::Result<File> {
        File::options().write(true).open(self.path())
    }

    /// `None` for regular files, directories and sockets.
    pub fn special(&self) -> io::Result<Option<Special>> {
        Ok(match self.kind() {
            SFlag::S_IFLNK => Some(Special::Symlink(readlinkat(&self.fd, "")?.into_vec())),
            SFlag::S_IFCHR => Some(Special::CharDevice(self.stat.st_rdev)),
            SFlag::S_IFBLK => Some(Special::BlockDevice(self.stat.st_rdev)),
            SFlag::S_IFIFO => Some(Special::Fifo),
            _ => None,
        })
    }

    /// The current attributes.
    pub fn attributes(&self) -> io::Result<Attributes> {
        let stat = fstat(&self.fd)?;
        Ok(Attributes {
            mode: stat.st_mode & 0o7777,
            uid: stat.st_uid,
            gid: stat.st_gid,
            atime: (stat.st_atime, stat.st_atime_nsec),
            mtime: (stat.st_mtime, stat.st_mtime_nsec),
            xattrs: self.xattrs()?,
        })
    }

    fn xattrs(&self) -> io::Result<BTreeMap<Vec<u8>, Vec<u8>>> {
        let path = self.path();
        let names = match xattr::list_deref(&path) {
            Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => return Ok(BTreeMap::new()),
            names => names?,
        };
        let mut xattrs = BTreeMap::new();
        for name in names.filter(|name| name != os(SELINUX_LABEL)) {
            if let Some(value) = xattr::get_deref(&path, &name)? {
                xattrs.insert(name.into_vec(), value);
            }
        }
        Ok(xattrs)
    }

    /// Sets the attributes, unless they differ in the access time only. Returns whether anything was written.
    pub fn set_attributes(&self, wanted: &Attributes) -> io::Result<bool> {
        if (Attributes { atime: wanted.atime, ..self.attributes()? }) == *wanted {
            return Ok(false);
        }
        let path = self.path();
        // The owner comes first: changing it clears set-id bits and file capabilities.
        std::os::unix::fs::chown(&path, Some(wanted.uid), Some(wanted.gid))?;
        for name in self.xattrs()?.keys().filter(|name| !wanted.xattrs.contains_key(*name)) {
            xattr::remove_deref(&path, os(name))?;
        }
        for (name, value) in wanted.xattrs.iter().filter(|(name, _)| *name != SELINUX_LABEL) {
            xattr::set_deref(&path, os(name), value)?;
        }
        if self.kind() != SFlag::S_IFLNK {
            std::fs::set_permissions(&path, Permissions::from_mode(wanted.mode & 0o7777))?;
        }
        self.set_times(wanted.atime, wanted.mtime)?;
        Ok(true)
    }

    pub fn set_times(&self, atime: Time, mtime: Time) -> io::Result<()> {
        let [atime, mtime] = [atime, mtime].map(|(seconds, nanos)| TimeSpec::new(seconds, nanos));
        Ok(utimensat(nix::fcntl::AT_FDCWD, &self.path(), &atime, &mtime, UtimensatFlags::FollowSymlink)?)
    }
}
