//! Filling an empty volume with what the image has at its place in the container.
//!
//! The volume's directory stays the one it is: a container that mounts it already would keep a directory that is gone.
//! So the copy is made beside it and, when complete, its entries are moved in one by one. A crash leaves either an
//! empty volume or a complete copy, whose name says that the moving was cut short.

use super::{DATA, copy};
use crate::userns::IdMap;
use nix::errno::Errno;
use nix::fcntl::{RenameFlags, renameat2};
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

/// A larger tree is synced with its whole file system.
const SYNC_FILES_MAX: usize = 64;
/// A copy that is being made.
const COPY: &str = "_copy";
/// A complete copy whose entries are being moved.
const COPIED: &str = "_copied";

/// Fills `_data` of the volume at `dir` from `target` in `rootfs`, with owners, modes and attributes, unless it has
/// content or the image has no directory there. That a web server has mounted it first must not keep it empty.
pub(super) fn fill(
    dir: &Path,
    rootfs: &Path,
    target: &Path,
    ids: IdMap,
    in_use: impl FnOnce(&Path) -> bool,
) -> io::Result<()> {
    let (data, copied) = (dir.join(DATA), dir.join(COPIED));
    if !copied.try_exists()? {
        if fs::read_dir(&data)?.next().is_some() {
            return Ok(());
        }
        let Some(source) = copy::source(rootfs, target, ids)? else { return Ok(()) };
        let copy = dir.join(COPY);
        match fs::remove_dir_all(&copy) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        copy::tree(&source, &copy)?;
        // A running container may have written to it meanwhile, or have just made the empty directory its own.
        let only_changes_owner = fs::read_dir(&copy)?.next().is_none() && fs::metadata(&data)?.uid() != 0;
        if fs::read_dir(&data)?.next().is_some() || only_changes_owner && in_use(&data) {
            return fs::remove_dir_all(&copy);
        }
        // Before the rename, which says that the copy is complete.
        sync_tree(&copy)?;
        fs::rename(&copy, &copied)?;
    } else if in_use(&data) {
        return Ok(());
    }
    move_in(&copied, &data)
}

/// As [`fill`], of a volume with a file system of its own at `data`: nothing can be moved there from beside it, so a copy
/// that is cut short stays in part. One that is read-only or `in_use` is left as it is.
pub(super) fn fill_mounted(
    data: &Path,
    rootfs: &Path,
    target: &Path,
    ids: IdMap,
    in_use: impl FnOnce(&Path) -> bool,
) -> io::Result<()> {
    if fs::read_dir(data)?.next().is_some() {
        return Ok(());
    }
    let Some(source) = copy::source(rootfs, target, ids)? else { return Ok(()) };
    if in_use(data) {
        return Ok(());
    }
    match copy::contents(&source, data) {
        Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => Ok(()),
        done => done.and_then(|()| sync_tree(data)),
    }
}

/// What is there already stays: a container uses the volume, or did after a move that was cut short.
fn move_in(copied: &Path, data: &Path) -> io::Result<()> {
    for entry in fs::read_dir(copied)? {
        let entry = entry?;
        let place = data.join(entry.file_name());
        match renameat2(
            nix::fcntl::AT_FDCWD,
            &entry.path(),
            nix::fcntl::AT_FDCWD,
            &place,
            RenameFlags::RENAME_NOREPLACE,
        ) {
            // The file system does not know the flag.
            Err(Errno::EINVAL) if fs::symlink_metadata(&place).is_err() => fs::rename(entry.path(), place)?,
            Ok(()) | Err(Errno::EEXIST | Errno::EINVAL) => {}
            Err(error) => return Err(error.into()),
        }
    }
    copy::attributes(copied, data, &fs::symlink_metadata(copied)?, IdMap(None))?;
    fs::File::open(data)?.sync_all()?;
    fs::remove_dir_all(copied)
}

/// A small tree is synced file by file, because `syncfs` also waits for all that other containers have written.
fn sync_tree(root: &Path) -> io::Result<()> {
    let mut directories = vec![root.to_owned()];
    let mut files = Vec::new();
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            match entry.file_type()? {
                kind if kind.is_dir() => directories.push(entry.path()),
                kind if kind.is_file() => files.push(entry.path()),
                _ => {}
            }
        }
        files.push(directory);
        if files.len() + directories.len() > SYNC_FILES_MAX {
            return Ok(nix::unistd::syncfs(fs::File::open(root)?)?);
        }
    }
    let mut options = fs::File::options();
    options.read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    files.iter().try_for_each(|path| options.open(path)?.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use std::path::PathBuf;

    const TARGET: &str = "/srv/data";

    /// A volume's directory, a root file system with a file at the target, and what removes both.
    fn places() -> (tempfile::TempDir, PathBuf, PathBuf) {
        let dir = tempfile::tempdir().expect("temp dir");
        let (volume, rootfs) = (dir.path().join("volume"), dir.path().join("rootfs"));
        fs::create_dir_all(volume.join(DATA)).expect("mkdir");
        fs::create_dir_all(rootfs.join("srv/data/sub")).expect("mkdir");
        fs::write(rootfs.join("srv/data/sub/file"), "image").expect("write");
        fs::write(rootfs.join("srv/data/other"), "image").expect("write");
        fs::set_permissions(rootfs.join("srv/data"), fs::Permissions::from_mode(0o2750)).expect("chmod");
        (dir, volume, rootfs)
    }

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).expect("read").flatten();
        let mut names: Vec<String> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }

    #[test]
    fn who_mounts_the_empty_volume_keeps_it() {
        let (_dir, volume, rootfs) = places();
        // As a mount does, an open directory stays the same whatever its path comes to name.
        let mounted = fs::File::open(volume.join(DATA)).expect("open");
        fill(&volume, &rootfs, Path::new(TARGET), IdMap(None), |_| false).expect("fill");
        assert!(mounted.metadata().expect("metadata").nlink() > 0, "the directory was removed under its user");
        assert_eq!(names(&volume.join(DATA)), ["other", "sub"]);
        assert_eq!(mounted.metadata().expect("metadata").mode() & 0o7777, 0o2750);
        assert_eq!(names(&volume), [DATA]);
    }

    #[test]
    fn an_empty_directory_of_the_image_gives_its_owner_and_mode_only() {
        let (_dir, volume, rootfs) = places();
        let empty = rootfs.join("empty");
        fs::create_dir(&empty).expect("mkdir");
        std::os::unix::fs::chown(&empty, Some(1000), Some(1001)).expect("chown");
        let mounted = fs::File::open(volume.join(DATA)).expect("open");
        fill(&volume, &rootfs, Path::new("/empty"), IdMap(None), |_| false).expect("fill");
        let meta = mounted.metadata().expect("metadata");
        assert_eq!((meta.uid(), meta.gid()), (1000, 1001));
        assert!(meta.nlink() > 0);
    }

    #[test]
    fn a_file_system_of_its_own_is_filled_where_it_is() {
        let (_dir, volume, rootfs) = places();
        let data = volume.join(DATA);
        fill_mounted(&data, &rootfs, Path::new(TARGET), IdMap(None), |_| false).expect("fill");
        assert_eq!(names(&data), ["other", "sub"]);
        assert_eq!(fs::read_to_string(data.join("sub/file")).expect("read"), "image");
        fs::write(data.join("other"), "own").expect("write");
        fill_mounted(&data, &rootfs, Path::new(TARGET), IdMap(None), |_| false).expect("again");
        assert_eq!(fs::read_to_string(data.join("other")).expect("read"), "own");
    }

    #[test]
    fn a_volume_in_use_is_filled_but_not_taken_from_its_owner_by_an_empty_directory() {
        let (_dir, volume, rootfs) = places();
        let data = volume.join(DATA);
        fs::create_dir(rootfs.join("empty")).expect("mkdir");
        for owner in [1000, 1001] {
            std::os::unix::fs::chown(rootfs.join("empty"), Some(owner), None).expect("chown");
            fill(&volume, &rootfs, Path::new("/empty"), IdMap(None), |_| true).expect("fill");
            assert_eq!(data.metadata().expect("metadata").uid(), 1000);
        }
        fill(&volume, &rootfs, Path::new(TARGET), IdMap(None), |_| true).expect("fill");
        assert_eq!(names(&data), ["other", "sub"]);
    }

    #[test]
    fn a_move_cut_short_is_finished_and_a_copy_cut_short_made_anew() {
        let (_dir, volume, rootfs) = places();
        fs::create_dir(volume.join(COPY)).expect("mkdir");
        fs::write(volume.join(COPY).join("half"), "").expect("write");
        fill(&volume, &rootfs, Path::new(TARGET), IdMap(None), |_| false).expect("fill");
        assert_eq!(names(&volume.join(DATA)), ["other", "sub"]);
        // As if the crash came after the first of two; the other was then made by a user of the volume.
        fs::create_dir(volume.join(COPIED)).expect("mkdir");
        fs::rename(volume.join(DATA).join("sub"), volume.join(COPIED).join("sub")).expect("rename");
        fs::write(volume.join(COPIED).join("other"), "late").expect("write");
        fill(&volume, &rootfs, Path::new(TARGET), IdMap(None), |_| false).expect("fill");
        assert_eq!(names(&volume.join(DATA)), ["other", "sub"]);
        assert_eq!(fs::read_to_string(volume.join(DATA).join("other")).expect("read"), "image");
        assert_eq!(names(&volume), [DATA]);
    }
}
