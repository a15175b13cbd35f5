//! POSIX locks on whole files. The kernel names a lock's holder even if it hangs, and never names an exited process.
//!
//! A process loses its lock when it closes any descriptor of the file, so it must not call [`holder`] on that file.

use nix::fcntl::{FcntlArg, fcntl};
use nix::unistd::Pid;
use std::fs::File;
use std::io;
use std::path::Path;

/// Holds a write lock until the returned file is dropped. Fails if another process has any lock.
pub fn exclusive(path: &Path) -> io::Result<File> {
    acquire(create(path)?, libc::F_WRLCK)
}

/// Holds a read lock until the returned file is dropped. The file is read-only, so a sandboxed process may keep it.
pub fn shared(path: &Path) -> io::Result<File> {
    create(path)?;
    acquire(File::open(path)?, libc::F_RDLCK)
}

/// One of the other processes that hold a lock of either kind.
pub fn holder(path: &Path) -> Option<Pid> {
    let (file, mut lock) = (File::open(path).ok()?, whole_file(libc::F_WRLCK));
    fcntl(&file, FcntlArg::F_GETLK(&mut lock)).ok()?;
    // Other values would make kill(2) signal a whole group.
    (lock.l_pid > 0).then(|| Pid::from_raw(lock.l_pid))
}

fn create(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).open(path)
}

fn acquire(file: File, kind: libc::c_int) -> io::Result<File> {
    fcntl(&file, FcntlArg::F_SETLK(&whole_file(kind)))?;
    Ok(file)
}

fn whole_file(kind: libc::c_int) -> libc::flock {
    libc::flock { l_type: kind as _, l_whence: libc::SEEK_SET as _, l_start: 0, l_len: 0, l_pid: 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nix::sched::{CloneFlags, unshare};

    /// Locks belong to a descriptor table, so a thread with its own table sees ours as another process would.
    fn as_other_owner<T: Send>(action: impl FnOnce() -> T + Send) -> T {
        let run = || unshare(CloneFlags::CLONE_FILES).map(|()| action()).unwrap();
        std::thread::scope(|scope| scope.spawn(run).join().unwrap())
    }

    #[test]
    fn the_holder_is_named_until_it_releases_its_lock() {
        let directory = tempfile::tempdir().unwrap();
        let path = &directory.path().join("lock");
        assert_eq!(holder(path), None);
        for is_shared in [true, false] {
            let lock = if is_shared { shared(path) } else { exclusive(path) }.unwrap();
            let seen = as_other_owner(|| (holder(path), shared(path).is_ok(), exclusive(path).is_ok()));
            assert_eq!(seen, (Some(Pid::this()), is_shared, false));
            drop(lock);
            assert_eq!(as_other_owner(|| holder(path)), None);
        }
    }

    #[test]
    fn a_lock_without_a_process_id_has_no_holder() {
        let file = tempfile::NamedTempFile::new().unwrap();
        // The kernel reports -1 for these.
        fcntl(&file, FcntlArg::F_OFD_SETLK(&whole_file(libc::F_WRLCK))).unwrap();
        assert_eq!(holder(file.path()), None);
    }
}
