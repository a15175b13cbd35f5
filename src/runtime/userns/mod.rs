//! User namespaces (`userns_mode: auto`): ranges of host IDs, and the translation between them and a container's IDs.
//!
//! Files on disk always carry the container's IDs. ID-mapped mounts shift them into the container's range, so the daemon
//! sees host IDs in a mounted root file system and translates them with an [`IdMap`].

pub(crate) mod kernel;
mod pool;

pub use kernel::{check_support, network_namespace};
pub use pool::{Pool, PoolError, reserved_on_host};

use std::io;
use std::path::PathBuf;

use nix::unistd::{Gid, Uid, setfsgid, setfsuid};
use serde::{Deserialize, Serialize};

use crate::caps::CapSet;

/// User IDs, and group IDs, of one container.
pub const RANGE_SIZE: u32 = 65_536;

const CAPABILITY: &[u8] = b"security.capability";
const ACLS: [&[u8]; 2] = [b"system.posix_acl_access", b"system.posix_acl_default"];
/// Bytes of `vfs_cap_data` (linux/capability.h). Revision 3 appends the ID of the namespace's root.
const CAPABILITY_V2_BYTES: usize = 20;
/// The entries that name a user or a group (linux/posix_acl.h).
const ACL_TAGS_WITH_ID: [u16; 2] = [0x02, 0x08];

/// Why a container cannot have a user namespace. It is never run without one instead.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "cannot create a user namespace: {0}; the kernel needs CONFIG_USER_NS and a sysctl user.max_user_namespaces above 0"
    )]
    Create(io::Error),
    #[error(
        "cannot create an ID-mapped mount of {path}: {cause}; userns_mode auto needs it on a file system that supports \
         them, such as ext4, XFS or Btrfs (NFS does not)"
    )]
    IdMap { path: PathBuf, cause: io::Error },
    #[error("cannot mount overlayfs on ID-mapped layers: {0}; userns_mode auto needs Linux 5.19 or later")]
    Overlay(String),
    #[error(
        "no free ID range in the user namespace pool {0}: remove stopped containers, or change userns-pool in the \
         daemon's configuration"
    )]
    Exhausted(Pool),
    #[error("ID {0} does not exist in the container's user namespace: with userns_mode auto, use 0 to 65535")]
    Unmapped(u32),
    #[error(
        "sysctl {0} does not exist in a user namespace on this kernel: remove it or userns_mode auto, or use a newer kernel"
    )]
    Sysctl(String),
    #[error("cannot {action}: {cause}")]
    Io { action: String, cause: io::Error },
}

pub(crate) fn failed<E: Into<io::Error>>(action: impl Into<String>) -> impl FnOnce(E) -> Error {
    move |cause| Error::Io { action: action.into(), cause: cause.into() }
}

/// The host IDs of one container, both user and group. Its root is `first`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdRange {
    pub first: u32,
}

/// Translates between a container's IDs and the host's. Without a range they are the same.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IdMap(pub Option<IdRange>);

impl IdMap {
    pub fn to_host(self, id: u32) -> Result<u32, Error> {
        match self.0 {
            None => Ok(id),
            Some(range) if id < RANGE_SIZE => Ok(range.first + id),
            Some(_) => Err(Error::Unmapped(id)),
        }
    }

    /// An ID outside the range, as in a bind mount, is returned unchanged.
    pub fn to_container(self, id: u32) -> u32 {
        self.0.and_then(|range| id.checked_sub(range.first)).filter(|id| *id < RANGE_SIZE).unwrap_or(id)
    }

    /// Translates the IDs in an extended attribute: those of ACL entries, and the root that a file capability is for.
    pub(crate) fn attribute_to_host(self, name: &[u8], value: &[u8]) -> Result<Vec<u8>, Error> {
        self.attribute(name, value, |id| self.to_host(id))
    }

    pub(crate) fn attribute_to_container(self, name: &[u8], value: &[u8]) -> Vec<u8> {
        let Ok(value) = self.attribute(name, value, |id| Ok::<_, std::convert::Infallible>(self.to_container(id)));
        value
    }

    fn attribute<E>(self, name: &[u8], value: &[u8], map: impl Fn(u32) -> Result<u32, E>) -> Result<Vec<u8>, E> {
        let mut value = value.to_vec();
        if self.0.is_none() {
            return Ok(value);
        }
        if name == CAPABILITY && value.len() >= CAPABILITY_V2_BYTES {
            let root = map(value.split_off(CAPABILITY_V2_BYTES).try_into().map_or(0, u32::from_le_bytes))?;
            // The revision is the high byte of the first word.
            value[3] = if root == 0 { 2 } else { 3 };
            if root != 0 {
                value.extend(root.to_le_bytes());
            }
        } else if ACLS.contains(&name) {
            // After a version: tag (2 bytes), permissions (2), ID (4).
            for entry in value.get_mut(4..).unwrap_or_default().as_chunks_mut::<8>().0 {
                if ACL_TAGS_WITH_ID.contains(&u16::from_le_bytes([entry[0], entry[1]])) {
                    let id = map(u32::from_le_bytes([entry[4], entry[5], entry[6], entry[7]]))?;
                    entry[4..].copy_from_slice(&id.to_le_bytes());
                }
            }
        }
        Ok(value)
    }

    /// Gives a file that was created for the container to the host IDs of its present owner and group. Keeps its mode.
    pub fn shift_owner(self, path: &std::path::Path) -> Result<(), Error> {
        use std::os::unix::fs::MetadataExt;
        if self.0.is_none() {
            return Ok(());
        }
        let failed = || failed(format!("change the owner of {}", path.display()));
        let old = std::fs::metadata(path).map_err(failed())?;
        let (uid, gid) = (self.to_host(self.to_container(old.uid()))?, self.to_host(self.to_container(old.gid()))?);
        let changed = std::os::unix::fs::chown(path, Some(uid), Some(gid));
        changed.and_then(|()| std::fs::set_permissions(path, old.permissions())).map_err(failed())
    }

    /// Runs `work` with this thread creating files as the container's root. The host's root cannot create any in an
    /// ID-mapped mount (EOVERFLOW). Capabilities are kept.
    pub fn as_root<T>(self, work: impl FnOnce() -> T) -> T {
        struct Restore(Uid, Gid);
        impl Drop for Restore {
            fn drop(&mut self) {
                setfsuid(self.0);
                setfsgid(self.1);
            }
        }
        let _restore = self.0.map(|range| {
            let restore = Restore(setfsuid(Uid::from_raw(range.first)), setfsgid(Gid::from_raw(range.first)));
            // setfsuid(2) clears the capabilities for files. If they cannot be raised again, `work` reports EACCES.
            let _ = CapSet::raise_permitted();
            restore
        });
        work()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: u32 = 0x7800_0000;
    const MAP: IdMap = IdMap(Some(IdRange { first: FIRST }));

    #[test]
    fn ids_are_shifted_within_the_range_only() {
        assert_eq!([0, 65_535].map(|id| MAP.to_host(id).unwrap()), [FIRST, FIRST + 65_535]);
        assert!(matches!(MAP.to_host(65_536), Err(Error::Unmapped(65_536))));
        let outside = [FIRST - 1, FIRST + 65_536, 0];
        assert_eq!(outside.map(|id| MAP.to_container(id)), outside);
        assert_eq!(MAP.to_container(FIRST + 999), 999);
        assert_eq!(IdMap(None).to_host(1 << 20).unwrap(), 1 << 20);
    }

    #[test]
    fn attributes_with_ids_are_translated_both_ways() {
        let words = |words: &[u32]| words.iter().flat_map(|word| word.to_le_bytes()).collect::<Vec<u8>>();
        let acl = |user, group| words(&[2, 0x0006_0001, u32::MAX, 0x0004_0002, user, 0x0004_0008, group]);
        for (name, inside, outside) in [
            (CAPABILITY, words(&[0x0200_0001, 1 << 10, 0, 0, 0]), words(&[0x0300_0001, 1 << 10, 0, 0, 0, FIRST])),
            (ACLS[0], acl(33, 4), acl(FIRST + 33, FIRST + 4)),
            (ACLS[1], vec![2], vec![2]),
            (b"user.other", acl(33, 4), acl(33, 4)),
        ] {
            assert_eq!(MAP.attribute_to_host(name, &inside).unwrap(), outside);
            assert_eq!(MAP.attribute_to_container(name, &outside), inside);
        }
        assert!(MAP.attribute_to_host(ACLS[0], &acl(70_000, 4)).is_err());
    }
}
