//! The shared memory of another container, for one that is in its IPC namespace: what the processes of one share is also
//! in `/dev/shm`.
//!
//! It is a mount of the other's alone. So it is copied there, in its mount namespace, and held without a place until
//! the helper that makes the new container mounts it (see `within`).

use std::fs::File;
use std::io;
use std::os::fd::{FromRawFd, OwnedFd};
use std::path::Path;

use nix::sched::{CloneFlags, setns};
use nix::unistd::fchdir;

use super::oci::SpecError;
use super::within::Held;
use crate::spec::{ContainerSpec, Mount, MountKind, Propagation};

const SHARED: &str = "/dev/shm";

/// Makes the other's shared memory one of the mounts; nothing where the container is in no other's IPC namespace, or
/// mounts something of its own there.
pub(super) fn hold(spec: &mut ContainerSpec, run_dir: &Path) -> Result<Option<Held>, SpecError> {
    let Some(pid) = spec.joined.ipc.filter(|_| spec.mounts.iter().all(|mount| mount.target != Path::new(SHARED)))
    else {
        return Ok(None);
    };
    let failed = |why: io::Error| SpecError::Joined { pid, why };
    let tree = in_mounts_of(pid, copy).map_err(failed)?;
    let place = run_dir.join("joined-shm");
    std::fs::create_dir(&place).map_err(failed)?;
    let kind = MountKind::Bind { source: place.clone(), propagation: Propagation::Rprivate };
    spec.mounts.insert(0, Mount { target: SHARED.into(), kind, read_only: false });
    Ok(Some(Held { tree, place }))
}

/// Does something in the mount namespace of another process, and comes back to the same directory. For a process of one
/// thread.
fn in_mounts_of<T>(pid: i32, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let (own, directory) = (File::open("/proc/self/ns/mnt")?, File::open(".")?);
    setns(File::open(format!("/proc/{pid}/ns/mnt"))?, CloneFlags::CLONE_NEWNS)?;
    let done = work();
    setns(own, CloneFlags::CLONE_NEWNS)?;
    fchdir(&directory)?;
    done
}

fn copy() -> io::Result<OwnedFd> {
    // What is there may be a link by now, which then is copied itself and no directory.
    let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | libc::AT_SYMLINK_NOFOLLOW as u32;
    // SAFETY: the path is a constant that ends with a NUL.
    let fd = unsafe { libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, c"/dev/shm".as_ptr(), flags) };
    if fd < 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the kernel returned this new descriptor to us alone.
    let tree = File::from(unsafe { OwnedFd::from_raw_fd(fd as i32) });
    match tree.metadata()?.is_dir() {
        true => Ok(tree.into()),
        false => Err(io::Error::other("its /dev/shm is not a directory")),
    }
}
