//! Tests of transfers. They run as root, on the file system of the temporary directory.

mod archives;
mod installs;
mod passes;
mod rounds;
mod shadows;
mod standbys;
mod trash;

use super::inode::Attributes;
use super::walk::{Step, walk};
use super::*;
use futures_util::StreamExt;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt, PermissionsExt, symlink};
use std::sync::atomic::AtomicBool;

/// One host's volumes.
struct Host {
    dir: tempfile::TempDir,
    runtime: tokio::runtime::Runtime,
    volumes: Volumes,
    transfers: Arc<Transfers>,
    in_use: Arc<AtomicBool>,
}

impl Host {
    fn new() -> Self {
        Self::open(tempfile::tempdir().unwrap())
    }

    fn open(dir: tempfile::TempDir) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let volumes = runtime.block_on(Volumes::open(dir.path())).unwrap();
        let in_use = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&in_use);
        let transfers = Arc::new(Transfers::new(volumes.clone(), Box::new(move |_| flag.load(Ordering::SeqCst))));
        Self { dir, runtime, volumes, transfers, in_use }
    }

    /// As after a crash of the daemon: only the disk is left.
    fn restart(self) -> Self {
        Self::open(self.dir)
    }

    fn create(&self, name: &str) -> PathBuf {
        let labels = BTreeMap::from([("team".to_owned(), "shop".to_owned())]);
        self.runtime.block_on(self.volumes.create(name, labels, BTreeMap::new())).unwrap().mountpoint
    }

    fn data(&self, name: &str) -> PathBuf {
        self.volumes.read(name).unwrap().mountpoint
    }

    /// As when a container is created with the volume.
    fn mount(&self, name: &str) {
        self.runtime.block_on(self.volumes.hold(name, "container")).unwrap();
    }

    /// As in a freeze.
    fn update_shadow(&self, name: &str) {
        self.transfers.update_shadow(&ShadowId::shared(name), CopyStage::Frozen, 0).unwrap();
    }

    fn collect(&self, stream: Archive) -> Vec<u8> {
        let pieces: Vec<_> = self.runtime.block_on(stream.map(|piece| piece.unwrap()).collect());
        pieces.concat()
    }
}

/// Everything that a copy must preserve, by path.
fn describe(dir: &Path) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let attributes = |inode: &inode::Inode| Attributes { atime: (0, 0), ..inode.attributes().unwrap() };
    walk(&open_host_dir(dir).unwrap(), |path, step| {
        let text = match step {
            Step::Leave => return Ok(()),
            Step::Enter(dir) => format!("directory {:?}", attributes(dir)),
            Step::File(file) => {
                let content = fs::read(dir.join(crate::image::tree::os(path))).unwrap();
                format!("file {} {:x} {:?}", content.len(), format::digest(&content), attributes(file))
            }
            Step::Special(inode, special) => format!("{special:?} {:?}", attributes(inode)),
            Step::HardLink(_, first) => format!("link to {}", first.escape_ascii()),
        };
        found.insert(path.escape_ascii().to_string(), text);
        Ok(())
    })
    .unwrap();
    found
}

/// Fills a directory with one of everything. The symlink `escape` points to `outside`.
fn fill(dir: &Path, outside: &Path) {
    use nix::sys::stat::{Mode, SFlag, makedev, mknod};
    let long = dir.join("d".repeat(120));
    fs::create_dir_all(&long).unwrap();
    fs::write(long.join(crate::image::tree::os(b"caf\xe9\n")), "not UTF-8").unwrap();
    fs::write(dir.join("empty"), "").unwrap();
    fs::write(dir.join("program"), "#!/bin/sh").unwrap();
    std::os::unix::fs::chown(dir.join("program"), Some(3_000_000), Some(70)).unwrap();
    fs::set_permissions(dir.join("program"), fs::Permissions::from_mode(0o4711)).unwrap();
    // Version 2 of a capability set, with CAP_NET_BIND_SERVICE.
    let capability = [1, 0, 0, 2, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    xattr::set(dir.join("program"), "security.capability", &capability).unwrap();
    xattr::set(&long, "trusted.overlay.opaque", b"y").unwrap();
    xattr::set(dir.join("empty"), "user.note", b"a\n\0b").unwrap();
    fs::hard_link(dir.join("program"), long.join("same")).unwrap();
    symlink(outside, dir.join("escape")).unwrap();
    std::os::unix::fs::lchown(dir.join("escape"), Some(12), Some(13)).unwrap();
    mknod(&dir.join("null"), SFlag::S_IFCHR, Mode::S_IRUSR, makedev(1, 3)).unwrap();
    mknod(&dir.join("pipe"), SFlag::S_IFIFO, Mode::S_IRWXU, 0).unwrap();
    let sparse = File::create(dir.join("sparse")).unwrap();
    sparse.write_all_at(b"middle", 2 << 20).unwrap();
    sparse.set_len(4 << 20).unwrap();
    sparse.set_modified(std::time::UNIX_EPOCH - std::time::Duration::new(5, 250)).unwrap();
    std::os::unix::fs::chown(dir, Some(999), Some(999)).unwrap();
    fs::set_permissions(dir, fs::Permissions::from_mode(0o700)).unwrap();
}

/// Checks a copy of [`fill`] without the code under test.
fn assert_filled(dir: &Path, outside: &Path) {
    use std::os::unix::fs::MetadataExt;
    let meta = |name: &str| dir.join(name).symlink_metadata().unwrap();
    assert_eq!((meta("").uid(), meta("").mode()), (999, 0o040_700));
    assert_eq!((meta("program").uid(), meta("program").mode(), meta("program").nlink()), (3_000_000, 0o104_711, 2));
    assert!(xattr::get(dir.join("program"), "security.capability").unwrap().is_some());
    assert_eq!(xattr::get(dir.join("empty"), "user.note").unwrap().unwrap(), b"a\n\0b");
    assert_eq!((fs::read_link(dir.join("escape")).unwrap(), meta("escape").uid()), (outside.to_owned(), 12));
    assert_eq!((outside.metadata().unwrap().uid(), fs::read_dir(outside).unwrap().count()), (0, 0));
    assert_eq!(meta("null").rdev(), nix::sys::stat::makedev(1, 3));
    assert_eq!((meta("sparse").len(), meta("sparse").mtime(), meta("sparse").mtime_nsec()), (4 << 20, -6, 999_999_750));
    assert!(meta("sparse").blocks() * 512 < 1 << 20, "the holes were filled");
}
