//! Finds the file system of a path from the mount table alone, so that one which hangs cannot block the caller.

use crate::shim::propagation::unescaped;
use std::io;
use std::path::{Path, PathBuf};

/// Types that keep no user's data across a reboot.
const VOLATILE: [&str; 22] = [
    "autofs",
    "binfmt_misc",
    "bpf",
    "cgroup",
    "cgroup2",
    "configfs",
    "debugfs",
    "devpts",
    "devtmpfs",
    "efivarfs",
    "fusectl",
    "hugetlbfs",
    "mqueue",
    "nsfs",
    "proc",
    "pstore",
    "ramfs",
    "securityfs",
    "selinuxfs",
    "sysfs",
    "tmpfs",
    "tracefs",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSystem {
    /// `MAJOR:MINOR`, the same for all mounts of one file system.
    pub device: String,
    pub mount_point: PathBuf,
    /// It is persistent, and was mounted for writing. That stays true if the kernel stops writes after an error.
    pub holds_data: bool,
}

/// The mounts of this process.
#[derive(Debug)]
pub struct MountTable(Vec<FileSystem>);

impl MountTable {
    pub fn read() -> io::Result<Self> {
        Ok(Self::parse(&String::from_utf8_lossy(&std::fs::read("/proc/self/mountinfo")?)))
    }

    /// See proc_pid_mountinfo(5).
    fn parse(text: &str) -> Self {
        let mount = |line: &str| {
            let (mount, source) = line.split_once(" - ")?;
            let [_, _, device, _, point, options, ..] = mount.split(' ').collect::<Vec<_>>()[..] else { return None };
            let holds_data = options.starts_with("rw") && !VOLATILE.contains(&source.split(' ').next()?);
            Some(FileSystem { device: device.to_owned(), mount_point: unescaped(point).into(), holds_data })
        };
        Self(text.lines().filter_map(mount).collect())
    }

    /// Symbolic links in `path` are not followed.
    pub fn find(&self, path: &Path) -> Option<&FileSystem> {
        self.0.iter().filter(|it| path.starts_with(&it.mount_point)).max_by_key(|it| it.mount_point.as_os_str().len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_failed_holds_data_and_one_that_was_mounted_read_only_does_not() {
        let table = MountTable::parse(
            "1 0 8:1 / / ro - ext4 /dev/sda ro\n2 1 8:2 / /my\\040db rw shared:2 - ext4 /dev/sdb ro\n\
             3 1 0:6 / /run rw - tmpfs tmpfs rw\n4 1 0:7 / /dev/hugepages rw - hugetlbfs none rw\n",
        );
        let found =
            ["/my db2", "/my db/x", "/run/x", "/dev/hugepages"].map(|path| table.find(Path::new(path)).unwrap());
        assert_eq!(
            found.map(|it| (it.device.as_str(), it.holds_data)),
            [("8:1", false), ("8:2", true), ("0:6", false), ("0:7", false)]
        );
    }
}
