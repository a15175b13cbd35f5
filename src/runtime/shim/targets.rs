//! Where in a container its own mounts may be.

use std::collections::BTreeSet;
use std::fs::{File, Metadata};
use std::path::{Path, PathBuf};

use swarm_model::model::clean_path;

use super::oci::SpecError;
use crate::rootfs;
use crate::spec::{Mount, MountKind};

/// Files that lxcfs may give a container instead of the kernel's (as runc allows).
const LXCFS: [&str; 10] = [
    "/proc/cpuinfo",
    "/proc/diskstats",
    "/proc/loadavg",
    "/proc/meminfo",
    "/proc/slabinfo",
    "/proc/stat",
    "/proc/swaps",
    "/proc/sys/crypto/fips_enabled",
    "/proc/sys/kernel/ns_last_pid",
    "/proc/uptime",
];

/// A mount and where its target leads.
#[derive(Debug)]
pub(super) struct Placed<'a> {
    /// Without symlinks.
    pub place: PathBuf,
    pub mount: &'a Mount,
    /// What is there before it is mounted.
    pub covered: Option<Metadata>,
    /// The mount point is in the root file system, not in another mount.
    pub in_rootfs: bool,
}

/// The container's files while it is being mounted: mount points in order, each with its source if it is a bind mount.
struct Tree<'a>(Vec<(PathBuf, Option<&'a Path>)>);

impl Tree<'_> {
    /// Index of the mount that shows at `path`.
    fn mount_at(&self, path: &Path) -> usize {
        self.0.iter().rposition(|(place, _)| path.starts_with(place)).unwrap_or(0)
    }

    fn lookup(&self, path: &Path) -> Option<File> {
        let (place, source) = &self.0[self.mount_at(path)];
        rootfs::lookup((*source)?, path.strip_prefix(place).ok()?)
    }
}

/// Own mounts in Docker's order, outermost first. Symlinks in a target are followed through the image and the mounts
/// before it, also dangling ones, which libcontainer rejects. It resolves the result inside the root again, so a link
/// that changes meanwhile cannot lead out.
///
/// None is in `/proc`, where the runtime and the container's programs learn from the kernel what they may do.
pub(super) fn placed<'a>(rootfs: &'a Path, mounts: &'a [Mount]) -> Result<Vec<Placed<'a>>, SpecError> {
    let mut targets = BTreeSet::new();
    let mut sorted = Vec::new();
    for mount in mounts {
        let target = place(&mount.target)?;
        if !targets.insert(target.clone()) {
            return Err(SpecError::Twice(target));
        }
        sorted.push((target, mount));
    }
    sorted.sort_by_key(|(target, _)| target.components().count());
    let mut tree = Tree(vec![("/".into(), Some(rootfs))]);
    tree.0.extend(["/proc", "/dev", "/sys"].map(|place| (PathBuf::from(place), None)));
    let mut out = Vec::new();
    for (target, mount) in sorted {
        let place = rootfs::resolve(&target, |path| rootfs::read_link(&tree.lookup(path)?));
        let place = place.ok_or_else(|| SpecError::Links(target.clone()))?;
        if place.parent().is_none() {
            return Err(SpecError::Target(target));
        }
        if place.starts_with("/proc") && !LXCFS.iter().any(|file| place == Path::new(file)) {
            return Err(SpecError::Proc(target));
        }
        let source = match &mount.kind {
            MountKind::Bind { source, .. } => Some(source.as_path()),
            MountKind::Within { .. } | MountKind::Tmpfs { .. } => None,
        };
        let covered = tree.lookup(&place).and_then(|found| found.metadata().ok());
        let is_dir = source.map_or(Some(true), |source| source.metadata().ok().map(|source| source.is_dir()));
        if covered.as_ref().zip(is_dir).is_some_and(|(covered, is_dir)| covered.is_dir() != is_dir) {
            return Err(SpecError::Mismatch(target));
        }
        let in_rootfs = tree.mount_at(&place) == 0;
        tree.0.push((place.clone(), source));
        out.push(Placed { place, mount, covered, in_rootfs });
    }
    Ok(out)
}

fn place(target: &Path) -> Result<PathBuf, SpecError> {
    let wrong = || SpecError::Target(target.to_owned());
    let text = target.to_str().filter(|text| text.starts_with('/')).ok_or_else(wrong)?;
    match clean_path(text) {
        root if root == "/" => Err(wrong()),
        place => Ok(place.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_ROOTFS: &str = "/nonexistent";

    fn mounts(targets: &[&str]) -> Vec<Mount> {
        let kind = MountKind::Tmpfs { size: None, mode: None, options: Vec::new() };
        let mount = |target: &&str| Mount { target: target.into(), kind: kind.clone(), read_only: false };
        targets.iter().map(mount).collect()
    }

    #[test]
    fn a_mount_inside_another_one_comes_after_it() {
        let mounts = mounts(&["/a/b/c", "/x/../a/", "/a//b"]);
        let placed: Vec<PathBuf> =
            placed(Path::new(NO_ROOTFS), &mounts).expect("valid").into_iter().map(|one| one.place).collect();
        assert_eq!(placed, ["/a", "/a/b", "/a/b/c"].map(PathBuf::from));
    }

    #[test]
    fn two_mounts_at_one_place_are_refused_however_it_is_written() {
        for second in ["/data", "/data/", "/data/.", "//data", "/other/../data"] {
            let error = placed(Path::new(NO_ROOTFS), &mounts(&["/data", second])).map(drop).expect_err(second);
            assert_eq!(error.to_string(), "two mounts have the same target \"/data\": give each its own");
        }
    }

    #[test]
    fn a_target_that_is_no_place_below_the_root_is_refused() {
        for target in ["", "data", "/", "/data/..", "//"] {
            assert!(matches!(placed(Path::new(NO_ROOTFS), &mounts(&[target])), Err(SpecError::Target(_))), "{target}");
        }
    }

    #[test]
    fn links_are_followed_within_the_root() {
        let rootfs = tempfile::tempdir().expect("temp dir");
        let link = |target: &str, name: &str| {
            std::os::unix::fs::symlink(target, rootfs.path().join(name)).expect("link");
        };
        std::fs::create_dir(rootfs.path().join("srv")).expect("mkdir");
        link("/opt/missing", "absolute");
        link("../../../opt", "srv/relative");
        link("srv", "chain");
        link("circle", "circle");
        let found = |target: &str| placed(rootfs.path(), &mounts(&[target])).ok().map(|all| all[0].place.clone());
        assert_eq!(found("/absolute/sys"), Some("/opt/missing/sys".into()));
        assert_eq!(found("/chain/relative/sys"), Some("/opt/sys".into()));
        assert_eq!(found("/chain/new/data"), Some("/srv/new/data".into()));
        assert_eq!(found("/circle/data"), None);
    }
}
