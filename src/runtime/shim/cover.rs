//! Mounts a file read-only over one that a running container sees.
//!
//! The kernel drops such a mount when the covered file is replaced or removed from outside the container.

use super::late::{clone_mount, move_mount, set_attributes};
use nix::sched::{CloneFlags, setns, unshare};
use std::fs::File;
use std::io;

/// Runs `work` on a thread of its own, which may change its mount namespace. `work` gets a function that mounts its
/// first argument over its second, a file that was opened below the root of the process `pid`.
pub(crate) fn in_process(
    pid: i32,
    work: impl FnOnce(&dyn Fn(&File, &File) -> io::Result<()>) -> io::Result<()> + Send,
) -> io::Result<()> {
    let run = move || {
        unshare(CloneFlags::CLONE_FS)?;
        let own = File::open("/proc/thread-self/ns/mnt")?;
        let theirs = File::open(format!("/proc/{pid}/ns/mnt"))?;
        work(&|source, covered| {
            let mount = File::from(clone_mount(source)?);
            let attributes = libc::MOUNT_ATTR_RDONLY | libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NODEV;
            set_attributes(&mount, 0, attributes, libc::MS_PRIVATE)?;
            setns(&theirs, CloneFlags::CLONE_NEWNS)?;
            let moved = move_mount(&mount, covered);
            setns(&own, CloneFlags::CLONE_NEWNS)?;
            moved
        })
    };
    std::thread::scope(|scope| scope.spawn(run).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
