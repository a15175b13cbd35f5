//! The kernel's side: new user namespaces, and ID-mapped mounts (mount_setattr(2)).

use std::ffi::{CString, c_int, c_void};
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use super::{Error, IdMap, IdRange, Pool, RANGE_SIZE, failed};
use crate::image::layer::overlay::Overlay;

/// The stack of the child in [`Namespaces::create`], with room for a signal handler.
const STACK_BYTES: usize = 64 << 10;

/// A new user namespace, and the network namespace of the process that created it. No process is in them.
struct Namespaces {
    user: OwnedFd,
    network: OwnedFd,
}

impl Namespaces {
    /// A multi-threaded process cannot unshare a user namespace. So a child that shares our memory and descriptors opens
    /// its own namespaces and exits, and the maps are written before it is reaped. No crash can leave it running.
    fn create(range: IdRange, more: c_int) -> io::Result<Self> {
        extern "C" fn child(fds: *mut c_void) -> c_int {
            let opened = [c"/proc/self/ns/user", c"/proc/self/ns/net"].map(|path| {
                let flags = libc::O_RDONLY | libc::O_CLOEXEC;
                // SAFETY: the path is a constant. The raw call takes no lock of the C library.
                match unsafe { libc::syscall(libc::SYS_openat, libc::AT_FDCWD, path.as_ptr(), flags) } {
                    -1 => -Errno::last_raw(),
                    fd => fd as c_int,
                }
            });
            // SAFETY: it points to the array of the parent thread, which is suspended until we exit.
            unsafe { fds.cast::<[c_int; 2]>().write(opened) };
            0
        }
        let mut fds = [-libc::EINTR; 2];
        let mut stack = vec![0u128; STACK_BYTES / size_of::<u128>()];
        // Without an exit signal, so that no other waiter of this process reaps the child.
        let flags = libc::CLONE_NEWUSER | more | libc::CLONE_VM | libc::CLONE_VFORK | libc::CLONE_FILES;
        // SAFETY: the stack is aligned, and it and `fds` outlive the child, for which CLONE_VFORK waits.
        let pid = unsafe { libc::clone(child, stack.as_mut_ptr_range().end.cast(), flags, (&raw mut fds).cast()) };
        let pid = Errno::result(pid)?;
        let [user, network] = fds.map(|fd| match fd {
            // SAFETY: the child opened this descriptor in our table, for us alone.
            0.. => Ok(unsafe { OwnedFd::from_raw_fd(fd) }),
            errno => Err(io::Error::from_raw_os_error(-errno)),
        });
        let map = format!("0 {} {RANGE_SIZE}", range.first);
        let written =
            ["uid_map", "gid_map"].iter().try_for_each(|it| std::fs::write(format!("/proc/{pid}/{it}"), &map));
        // SAFETY: reaps our own child; no status is asked for.
        while unsafe { libc::waitpid(pid, std::ptr::null_mut(), libc::__WCLONE) } < 0 && Errno::last() == Errno::EINTR {
        }
        written?;
        Ok(Self { user: user?, network: network? })
    }
}

/// A new network namespace, owned by a new user namespace with this range. A container that is given it runs in both.
pub fn network_namespace(range: IdRange) -> Result<OwnedFd, Error> {
    Namespaces::create(range, libc::CLONE_NEWNET).map(|created| created.network).map_err(Error::Create)
}

/// A new user namespace with this range.
pub(crate) fn user_namespace(range: IdRange) -> Result<OwnedFd, Error> {
    Namespaces::create(range, 0).map(|created| created.user).map_err(Error::Create)
}

/// The user namespace that owns a namespace (ioctl_ns(2)).
pub(crate) fn owner_of(namespace: &impl AsRawFd) -> io::Result<OwnedFd> {
    // SAFETY: NS_GET_USERNS takes no argument.
    let fd = Errno::result(unsafe { libc::ioctl(namespace.as_raw_fd(), libc::NS_GET_USERNS) })?;
    // SAFETY: the kernel returned this new descriptor to us alone.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

pub(crate) fn descriptor_path(fd: &impl AsRawFd) -> PathBuf {
    format!("/proc/self/fd/{}", fd.as_raw_fd()).into()
}

/// Moves this thread to a mount namespace of its own, which receives the host's mounts and passes none back.
pub(crate) fn isolate_mounts() -> Result<(), Error> {
    let slave = |()| mount(None::<&str>, "/", None::<&str>, MsFlags::MS_SLAVE | MsFlags::MS_REC, None::<&str>);
    unshare(CloneFlags::CLONE_NEWNS).and_then(slave).map_err(failed("create a mount namespace"))
}

/// A detached copy of what is mounted at a path.
pub(crate) struct Tree {
    fd: OwnedFd,
    source: PathBuf,
}

impl Tree {
    pub(crate) fn copy(source: &Path, recursive: bool) -> Result<Self, Error> {
        let recursive = if recursive { libc::AT_RECURSIVE as u32 } else { 0 };
        let flags = libc::OPEN_TREE_CLONE | libc::OPEN_TREE_CLOEXEC | recursive;
        let path = c_path(source)?;
        // SAFETY: the path outlives the call.
        let fd = Errno::result(unsafe { libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, path.as_ptr(), flags) });
        let fd = fd.map_err(failed(format!("copy the mount of {}", source.display())))?;
        // SAFETY: the kernel returned this new descriptor to us alone.
        Ok(Self { fd: unsafe { OwnedFd::from_raw_fd(fd as c_int) }, source: source.to_owned() })
    }

    /// Makes the IDs on disk appear as that namespace's.
    pub(crate) fn map_ids(&self, user_namespace: &OwnedFd) -> Result<(), Error> {
        let mapped = self.set(libc::MOUNT_ATTR_IDMAP, user_namespace.as_raw_fd() as u64);
        mapped.map_err(|cause| Error::IdMap { path: self.source.clone(), cause: cause.into() })
    }

    pub(crate) fn make_read_only(&self) -> Result<(), Error> {
        self.set(libc::MOUNT_ATTR_RDONLY, 0).map_err(failed(format!("mount {} read-only", self.source.display())))
    }

    fn set(&self, attr_set: u64, userns_fd: u64) -> nix::Result<()> {
        let attributes = libc::mount_attr { attr_set, attr_clr: 0, propagation: 0, userns_fd };
        let (fd, flags, size) =
            (self.fd.as_raw_fd(), libc::AT_EMPTY_PATH | libc::AT_RECURSIVE, size_of_val(&attributes));
        // SAFETY: the attributes outlive the call and their true size is given; the empty path names the descriptor.
        let set =
            unsafe { libc::syscall(libc::SYS_mount_setattr, fd, c"".as_ptr(), flags, &raw const attributes, size) };
        Errno::result(set).map(drop)
    }

    pub(crate) fn is_dir(&self) -> bool {
        descriptor_path(&self.fd).is_dir()
    }

    pub(crate) fn attach(&self, target: &Path) -> Result<(), Error> {
        let (fd, path) = (self.fd.as_raw_fd(), c_path(target)?);
        let flags = libc::MOVE_MOUNT_F_EMPTY_PATH | libc::MOVE_MOUNT_T_SYMLINKS;
        // SAFETY: both paths outlive the call; the empty one names the descriptor.
        let moved =
            unsafe { libc::syscall(libc::SYS_move_mount, fd, c"".as_ptr(), libc::AT_FDCWD, path.as_ptr(), flags) };
        Errno::result(moved).map(drop).map_err(failed(format!("mount {}", self.source.display())))
    }
}

fn c_path(path: &Path) -> Result<CString, Error> {
    CString::new(path.as_os_str().as_encoded_bytes()).map_err(failed(format!("use the path {}", path.display())))
}

/// Creates a detached overlay whose layers, the upper one included, are ID-mapped. All are below `store`, and so is
/// `scratch`, an empty directory.
///
/// Before Linux 6.15 layers must be attached mounts. They are attached in the mount namespace of a short-lived thread, so
/// the host never has a mount of the store that a crash could leave behind.
pub(crate) fn mapped_overlay(
    overlay: &Overlay<'_>,
    store: &Path,
    scratch: &Path,
    range: IdRange,
) -> Result<Tree, Error> {
    let work = || {
        let user = user_namespace(range)?;
        isolate_mounts()?;
        let mapped = Tree::copy(store, false)?;
        mapped.map_ids(&user)?;
        mapped.attach(store)?;
        // overlayfs writes to the upper layer with the credentials of whoever mounted it.
        IdMap(Some(range)).as_root(|| overlay.mount(scratch)).map_err(|error| Error::Overlay(error.one_line()))?;
        Tree::copy(scratch, false)
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("userns-mount".into()).spawn_scoped(scope, work);
        thread.map_err(failed("start a thread"))?.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Tries what a container needs in `dir`, an empty directory that the caller removes. Leaves nothing mounted.
pub fn check_support(dir: &Path) -> Result<(), Error> {
    let parts = ["lower", "upper", "work", "merged"].map(|name| dir.join(name));
    parts.iter().try_for_each(std::fs::create_dir).map_err(failed(format!("write to {}", dir.display())))?;
    let [lower, upper, work, merged] = &parts;
    let overlay = Overlay { lower: std::slice::from_ref(lower), upper, work, kept: false };
    mapped_overlay(&overlay, dir, merged, Pool::default().choose("", &[])?).map(drop)
}
