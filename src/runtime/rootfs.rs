//! What a container's root file system gets beside its image: Docker's init layer, mount points and the working
//! directory. Every path is resolved inside the root.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::fcntl::{OFlag, readlinkat};

use crate::image::layer::in_root::{self, InRoot, open_host_dir};
use crate::image::tree;
use crate::shim::open;

/// Links followed in one path, as the kernel's own limit (path_resolution(7)).
const LINKS_MAX: usize = 40;

/// Creates what Docker's init layer has. Symlinks of the image at these paths are replaced, not followed.
pub(crate) fn initialize(rootfs: &Path) -> io::Result<()> {
    let root = InRoot::new(open_host_dir(rootfs)?)?;
    for name in [&b"dev"[..], b"proc", b"sys"] {
        remove_unless(root.root(), name, &[libc::S_IFDIR])?;
        root.open_or_make_dir(name)?;
    }
    if root.open_dir(b"etc").is_err() {
        remove_unless(root.root(), b"etc", &[libc::S_IFDIR])?;
    }
    let etc = root.open_or_make_dir(b"etc")?;
    let files = ["hosts", "hostname", "resolv.conf"].map(|name| (&etc, name, 0o644));
    for (dir, name, mode) in files.into_iter().chain([(root.root(), ".dockerenv", 0o755)]) {
        if !remove_unless(dir, name.as_bytes(), &[libc::S_IFDIR, libc::S_IFREG])? {
            in_root::create_file(dir, name.as_bytes())?;
            in_root::chmod(dir, name.as_bytes(), mode)?;
        }
    }
    if !remove_unless(&etc, b"mtab", &[libc::S_IFDIR])? {
        nix::unistd::symlinkat("/proc/mounts", &etc, "mtab")?;
    }
    Ok(())
}

/// Removes `name` unless it is of one of these file types. Returns whether it exists afterwards.
fn remove_unless(dir: &OwnedFd, name: &[u8], types: &[u32]) -> io::Result<bool> {
    match in_root::stat(dir, name)? {
        Some(stat) if types.contains(&(stat.st_mode & libc::S_IFMT)) => Ok(true),
        Some(_) => tree::remove(dir, name).map(|()| false),
        None => Ok(false),
    }
}

/// Creates a directory and its missing parents with mode 0755, also behind dangling symlinks.
pub fn create_dir(rootfs: &Path, path: &Path) -> io::Result<()> {
    mount_point(rootfs, path, true).map(drop)
}

/// Opens `path` with `O_PATH`. If it is missing, it is created as a directory or an empty file.
pub(crate) fn mount_point(rootfs: &Path, path: &Path, is_dir: bool) -> io::Result<OwnedFd> {
    let root = InRoot::new(open_host_dir(rootfs)?)?;
    let path = resolve(path, |path| read_link(&lookup(rootfs, path)?));
    let path = path.ok_or_else(|| io::Error::from_raw_os_error(libc::ELOOP))?;
    let bytes = path.as_os_str().as_bytes();
    match (path.parent(), path.file_name()) {
        (Some(parent), Some(name)) if !is_dir => {
            let (parent, name) = (root.open_or_make_dir(parent.as_os_str().as_bytes())?, name.as_bytes());
            if in_root::stat(&parent, name)?.is_none() {
                in_root::create_file(&parent, name)?;
                in_root::chmod(&parent, name, 0o644)?;
            }
        }
        _ => drop(root.open_or_make_dir(bytes)?),
    }
    root.open(bytes, OFlag::O_PATH)
}

/// Opens what is at `path` below `base` with `O_PATH`; a symlink is opened itself.
pub(crate) fn lookup(base: &Path, path: &Path) -> Option<std::fs::File> {
    let relative = path.strip_prefix("/").unwrap_or(path);
    base.is_dir().then(|| open::beneath(base, relative, libc::O_PATH | libc::O_NOFOLLOW).ok())?
}

pub(crate) fn read_link(link: &std::fs::File) -> Option<PathBuf> {
    readlinkat(link, "").ok().map(PathBuf::from)
}

/// The absolute path that `path` leads to, whether it exists or not. `None`: too many symlinks.
pub(crate) fn resolve(path: &Path, link_at: impl Fn(&Path) -> Option<PathBuf>) -> Option<PathBuf> {
    let parts = |path: &Path| -> Vec<OsString> { path.iter().rev().map(OsStr::to_owned).collect() };
    let mut todo = parts(path);
    let mut found = PathBuf::from("/");
    let mut links = 0;
    while let Some(part) = todo.pop() {
        if part == ".." {
            found.pop();
        } else if part != "." {
            let next = found.join(&part);
            match link_at(&next) {
                Some(_) if links == LINKS_MAX => return None,
                Some(target) => {
                    links += 1;
                    todo.extend(parts(&target));
                }
                None => found = next,
            }
        }
    }
    Some(found)
}
