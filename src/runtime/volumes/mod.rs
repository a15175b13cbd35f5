//! Volumes of this host: directories that outlive the containers using them (Docker's `local` driver).
//!
//! Owns one directory per volume: `_data`, which containers mount, `volume.json` and its stamp. Called by the agent
//! and the API. Whether a container uses a volume is for [`crate::Containers::binding`] to say; nothing here looks.

mod copy;
mod device;
pub mod files;
mod fill;
mod hold;
mod host_paths;
mod owned;
mod plugin;
mod removal;
#[cfg(test)]
mod removal_tests;
mod scan;
mod shipped;
mod stamps;
pub mod transfer;
pub mod trash;
mod watch;

pub(crate) use hold::is_mounted;
pub use hold::unmount_all;
pub use owned::owned_name;
pub use plugin::{Plugins, with_driver};

use crate::userns::IdMap;
use fsutil::{Fsync, NameLocks, may_exist};
use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarm_model::model::{CopyMismatch, CopyOrigin, VolumeScan};

use crate::shim::log::{now_ns, rfc3339_nanos};

const DATA: &str = "_data";
const META: &str = "volume.json";
/// The action of the [`VolumeError::Io`] that reports an unparsable record.
const DAMAGED: &str = "use this volume (create it again with its driver options, which keeps its data): damaged file";

/// What went wrong with a volume.
#[derive(Debug, thiserror::Error)]
pub enum VolumeError {
    /// Nothing was changed.
    #[error("invalid volume name {0:?}: use letters, digits, \"_\", \".\" and \"-\", beginning with a letter or digit")]
    Name(String),
    #[error("no such volume: {0}")]
    NotFound(String),
    /// Nothing was changed.
    #[error(
        "volume {0} already exists on this host with different options and was left unchanged: use another name, or \
         remove it first, which deletes its data"
    )]
    Differs(String),
    /// Nothing was changed.
    #[error("volume {name} on this node {mismatch}; see \"swarm status\"")]
    NotCurrent { name: String, mismatch: CopyMismatch },
    /// Nothing was changed.
    #[error("a task has used volume {0} since it was copied")]
    UsedMeanwhile(String),
    #[error("the trash has no entry {0}: it has expired, or its node needed the space")]
    NotInTrash(String),
    /// Nothing was changed.
    #[error("entry {0} of the trash is being restored")]
    BeingRestored(String),
    /// Nothing was changed.
    #[error(
        "the host path {0} had this service's data and no longer exists: mount its disk, or create the directory to \
         start empty"
    )]
    HostPathMissing(PathBuf),
    /// Nothing was changed.
    #[error(
        "the host path {path} is empty, and the file system at {mount_point} that had this service's data is not \
         mounted: mount it, or put any file in that directory to start without it"
    )]
    HostPathUnmounted { path: PathBuf, mount_point: PathBuf },
    /// It is not mounted.
    #[error("cannot mount {device} as volume {name}: {why}")]
    Mount { name: String, device: String, why: String },
    #[error("volume {name}: plugin {plugin}: {why}")]
    Plugin { name: String, plugin: String, why: String },
    /// The volume may be there in part; the same call may be made again.
    #[error("cannot {action} {path}")]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

type Result<T> = std::result::Result<T, VolumeError>;

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> VolumeError {
    let path = path.to_owned();
    move |source| VolumeError::Io { action, path, source }
}

fn is_damaged(error: &VolumeError) -> bool {
    matches!(error, VolumeError::Io { action: DAMAGED, .. })
}

/// A volume (Docker API: `Volume`).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    pub name: String,
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// Of docker's `local` driver: `type`, `device` and `o` of a file system to mount. None: a directory.
    #[serde(default)]
    pub options: BTreeMap<String, String>,
    /// RFC 3339.
    #[serde(default)]
    pub created_at: String,
    /// Whose it is and with whom it goes; a named one is nobody's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The directory that containers mount.
    #[serde(skip)]
    pub mountpoint: PathBuf,
}

/// All volumes below one directory; clonable.
#[derive(Debug, Clone)]
pub struct Volumes {
    dir: PathBuf,
    /// By volume, while it is changed: two containers may use a new volume first at the same moment. Whoever needs two
    /// takes them in the order of their names.
    changing: NameLocks,
    /// By volume, while it is mounted or unmounted.
    turns: NameLocks,
    watches: Arc<watch::Watches>,
    changed: tokio::sync::watch::Sender<()>,
    plugins: Plugins,
    scan_fault: Arc<std::sync::Mutex<Option<String>>>,
    last_scan: Arc<std::sync::Mutex<Option<VolumeScan>>>,
    trash_pins: Arc<trash::Pins>,
    manifests: Arc<files::Manifests>,
    trackers: Arc<files::Trackers>,
}

impl Volumes {
    /// Makes the directory when it is missing, and closes it to all but root: what other users may open in a volume,
    /// even set-user-id programs, is for containers, which pass none of the directories above a mount.
    pub async fn open(dir: impl Into<PathBuf>) -> Result<Self> {
        let dir = dir.into();
        std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir).map_err(failed("create", &dir))?;
        std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(0o700)).map_err(failed("close", &dir))?;
        let dir = dir.canonicalize().map_err(failed("find", &dir))?;
        Ok(Self {
            dir,
            changing: NameLocks::default(),
            turns: NameLocks::default(),
            watches: Arc::default(),
            changed: Default::default(),
            plugins: Plugins::new(Vec::new()),
            scan_fault: Arc::default(),
            last_scan: Arc::default(),
            trash_pins: Arc::default(),
            manifests: Arc::default(),
            trackers: Arc::default(),
        })
    }

    /// Makes a volume; one that exists is returned as it is, as Docker does, unless other options are asked for: its
    /// user would write to another place than it meant.
    pub async fn create(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        options: BTreeMap<String, String>,
    ) -> Result<Volume> {
        self.make(name, labels, options, None, CopyOrigin::Local).await
    }

    async fn make(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        options: BTreeMap<String, String>,
        owner: Option<String>,
        origin: CopyOrigin,
    ) -> Result<Volume> {
        check(name)?;
        let guard = self.changing.of(name).lock_owned().await;
        match self.read(name) {
            Err(VolumeError::NotFound(_)) => {}
            // Not if it may have been a mount: its user would get an empty directory in place of the data.
            Err(error) if is_damaged(&error) && (!options.is_empty() || self.holds_plain_data(name)) => {
                tracing::warn!(volume = name, "rewriting the damaged record of a volume; its data is kept");
            }
            Ok(found) if found.plugin().is_some() && !options.is_empty() => return plugin::reuse(found, &options),
            Ok(found) if !options.is_empty() && found.options != options => {
                return Err(VolumeError::Differs(name.to_owned()));
            }
            Ok(found) if options.is_empty() && found.options.is_empty() && !may_exist(&found.mountpoint) => {}
            found => return found,
        }
        let volume = Volume {
            name: name.to_owned(),
            labels,
            options,
            created_at: rfc3339_nanos(now_ns()),
            owner,
            mountpoint: self.dir.join(name).join(DATA),
        };
        let (this, dir) = (self.clone(), self.dir.join(name));
        let written = blocking(&dir, move |_| {
            // The work goes on if the caller gives up, so the lock must stay with it.
            let _guard = guard;
            this.write_new(volume, origin)
        });
        written.await.map_err(failed("create", &dir))
    }

    /// Durably creates what is missing of the volume, and writes its record.
    fn write_new(&self, volume: Volume, origin: CopyOrigin) -> io::Result<Volume> {
        let dir = self.dir.join(&volume.name);
        let is_new = !volume.mountpoint.try_exists()?;
        if is_new {
            // It would describe data that is gone.
            let _ = std::fs::remove_file(dir.join(stamps::STAMP));
        }
        std::fs::DirBuilder::new().recursive(true).mode(0o755).create(&volume.mountpoint)?;
        // Last, because a volume is there when this file is.
        self.write_record(&volume)?;
        std::fs::File::open(&self.dir)?.sync_all()?;
        if is_new && volume.owner.is_none() && volume.options.is_empty() {
            self.first_stamp(&volume, origin).map_err(io::Error::other)?;
        } else if volume.owner.is_none() {
            self.changed.send_replace(());
        }
        Ok(volume)
    }

    fn write_record(&self, volume: &Volume) -> io::Result<()> {
        let meta = self.dir.join(&volume.name).join(META);
        let text = serde_json::to_vec(volume)?;
        fsutil::replace(&meta, &meta.with_extension("tmp"), &text, fsutil::DEFAULT_MODE, Fsync::FileAndDirectory)
    }

    /// The source of a bind mount. On a host without Docker, its volume directory means this one, as for Portainer's agent.
    pub fn instead_of_docker(&self, source: &Path) -> PathBuf {
        const DOCKER: &str = "/var/lib/docker/volumes";
        match source.strip_prefix(DOCKER) {
            Ok(below) if !Path::new(DOCKER).exists() => self.dir.join(below).components().collect(),
            Ok(_) | Err(_) => source.to_owned(),
        }
    }

    /// One volume. Of one whose record is damaged only the name and the mount point are known.
    pub async fn inspect(&self, name: &str) -> Result<Volume> {
        check(name)?;
        self.read_or_placeholder(name)
    }

    /// All volumes, by name. Of one whose record cannot be read only the name and the mount point are known.
    pub async fn list(&self) -> Result<Vec<Volume>> {
        let this = self.clone();
        let listed = blocking(&self.dir, move |dir| {
            let one = |name: &String| match this.read(name) {
                Err(VolumeError::NotFound(_)) => None,
                read => Some(read.unwrap_or_else(|_| this.placeholder(name))),
            };
            Ok(hold::names_in(dir)?.iter().filter_map(one).collect())
        });
        listed.await.map_err(failed("read", &self.dir))
    }

    /// Copies what the image has at `target` into an empty volume, with owners, modes and attributes. `rootfs` is
    /// the container's root directory. Nothing happens if the volume has content, if the image lacks the directory, or if
    /// the volume has a file system of its own that is `in_use`.
    /// If the root is mounted with `ids`, the volume still gets the image's owners.
    pub async fn populate(
        &self,
        name: &str,
        rootfs: &Path,
        target: &Path,
        ids: IdMap,
        in_use: impl FnOnce(&Path) -> bool + Send + 'static,
    ) -> Result<()> {
        check(name)?;
        // A plugin must not unmount it meanwhile.
        let lock = if self.read(name)?.plugin().is_some() { self.turns.of(name) } else { self.changing.of(name) };
        let guard = lock.lock_owned().await;
        let volume = self.read(name)?;
        let data = volume.mountpoint;
        let (rootfs, target) = (rootfs.to_owned(), target.to_owned());
        let dir = self.dir.join(name);
        let filled = blocking(&dir, move |dir| {
            let _guard = guard;
            match volume.options.is_empty() {
                true => fill::fill(dir, &rootfs, &target, ids, in_use),
                false => fill::fill_mounted(&dir.join(DATA), &rootfs, &target, ids, in_use),
            }
        });
        let filled = filled.await;
        filled.map_err(failed("copy the image's files into", &data))
    }

    /// Whether the volume has files and was never mounted from a device.
    fn holds_plain_data(&self, name: &str) -> bool {
        let dir = self.dir.join(name);
        !may_exist(&dir.join(hold::HOLDERS))
            && std::fs::read_dir(dir.join(DATA)).is_ok_and(|mut it| it.next().is_some())
    }

    fn read_or_placeholder(&self, name: &str) -> Result<Volume> {
        match self.read(name) {
            Err(error) if is_damaged(&error) => Ok(self.placeholder(name)),
            result => result,
        }
    }

    fn placeholder(&self, name: &str) -> Volume {
        Volume {
            name: name.to_owned(),
            labels: BTreeMap::new(),
            options: BTreeMap::new(),
            created_at: String::new(),
            owner: None,
            mountpoint: self.dir.join(name).join(DATA),
        }
    }

    fn read(&self, name: &str) -> Result<Volume> {
        let path = self.dir.join(name).join(META);
        let text = match std::fs::read(&path) {
            Ok(text) => text,
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                return Err(VolumeError::NotFound(name.to_owned()));
            }
            Err(error) => return Err(failed("read", &path)(error)),
        };
        let mut volume: Volume = serde_json::from_slice(&text).map_err(|error| failed(DAMAGED, &path)(error.into()))?;
        // A promotion renames the directory of the copy that it replaces.
        (volume.name, volume.mountpoint) = (name.to_owned(), self.dir.join(name).join(DATA));
        Ok(volume)
    }
}

async fn blocking<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || work(&path)).await.map_err(io::Error::other)?
}

/// Docker's names.
fn check(name: &str) -> Result<()> {
    swarm_model::spec::volume_name(name).map_err(|_| VolumeError::Name(name.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    async fn volumes() -> (tempfile::TempDir, Volumes) {
        let dir = tempfile::tempdir().expect("temp dir");
        let volumes = Volumes::open(dir.path().join("volumes")).await.expect("open");
        (dir, volumes)
    }

    #[tokio::test]
    async fn a_volume_is_made_once_and_found_again() {
        let (dir, volumes) = volumes().await;
        let labels = BTreeMap::from([("a".to_owned(), "b".to_owned())]);
        let made = volumes.create("data", labels, BTreeMap::new()).await.expect("create");
        assert!(made.mountpoint.is_dir());
        assert_eq!(volumes.create("data", BTreeMap::new(), BTreeMap::new()).await.expect("again"), made);
        let again = Volumes::open(dir.path().join("volumes")).await.expect("open");
        assert_eq!(again.list().await.expect("list"), [made]);
        again.remove("data").await.expect("remove");
        assert!(matches!(again.inspect("data").await, Err(VolumeError::NotFound(_))));
    }

    #[tokio::test]
    async fn only_root_passes_into_the_volumes() {
        let dir = tempfile::tempdir().expect("temp dir");
        let open = dir.path().join("open");
        std::fs::create_dir(&open).expect("mkdir");
        for path in [open, dir.path().join("new")] {
            let volumes = Volumes::open(&path).await.expect("open");
            assert_eq!(path.metadata().expect("metadata").mode() & 0o777, 0o700);
            let data = volumes.create("v", BTreeMap::new(), BTreeMap::new()).await.expect("create").mountpoint;
            assert_eq!(data.metadata().expect("metadata").mode() & 0o777, 0o755, "for any user of a container");
        }
    }

    #[tokio::test]
    async fn names_that_are_paths_are_refused() {
        let (_dir, volumes) = volumes().await;
        for name in ["", "..", "a/b", ".hidden", "a b"] {
            assert!(
                matches!(volumes.create(name, BTreeMap::new(), BTreeMap::new()).await, Err(VolumeError::Name(_))),
                "{name}"
            );
        }
    }

    #[tokio::test]
    async fn the_image_s_files_fill_an_empty_volume_only() {
        let (dir, volumes) = volumes().await;
        let rootfs = dir.path().join("rootfs");
        let source = rootfs.join("srv/data");
        std::fs::create_dir_all(source.join("sub")).expect("mkdir");
        std::fs::write(source.join("sub/file"), "one").expect("write");
        std::fs::hard_link(source.join("sub/file"), source.join("same")).expect("link");
        std::os::unix::fs::symlink("/etc/passwd", source.join("link")).expect("symlink");
        std::fs::set_permissions(&source, std::fs::Permissions::from_mode(0o750)).expect("chmod");
        std::os::unix::fs::chown(source.join("sub/file"), Some(1000), Some(1001)).expect("chown");
        let data = volumes.create("v", BTreeMap::new(), BTreeMap::new()).await.expect("create").mountpoint;
        volumes.populate("v", &rootfs, Path::new("/srv/data"), IdMap(None), |_| false).await.expect("populate");
        let meta = data.join("sub/file").metadata().expect("copied");
        assert_eq!((meta.uid(), meta.gid(), meta.nlink()), (1000, 1001, 2));
        assert_eq!(data.metadata().expect("meta").mode() & 0o777, 0o750);
        assert_eq!(std::fs::read_link(data.join("link")).expect("a link"), Path::new("/etc/passwd"));
        std::fs::write(source.join("sub/file"), "two").expect("write");
        volumes.populate("v", &rootfs, Path::new("/srv/data"), IdMap(None), |_| false).await.expect("again");
        assert_eq!(std::fs::read_to_string(data.join("sub/file")).expect("read"), "one");
    }

    #[tokio::test]
    async fn a_link_out_of_the_image_copies_nothing_of_the_host() {
        let (dir, volumes) = volumes().await;
        let rootfs = dir.path().join("rootfs");
        std::fs::create_dir(&rootfs).expect("mkdir");
        std::os::unix::fs::symlink("/etc", rootfs.join("data")).expect("symlink");
        let data = volumes.create("v", BTreeMap::new(), BTreeMap::new()).await.expect("create").mountpoint;
        volumes.populate("v", &rootfs, Path::new("/data"), IdMap(None), |_| false).await.expect("populate");
        assert_eq!(std::fs::read_dir(data).expect("read").count(), 0);
    }

    #[tokio::test]
    async fn a_damaged_record_affects_one_volume_and_never_its_data() {
        let (_dir, volumes) = volumes().await;
        let create = |name| volumes.create(name, BTreeMap::new(), BTreeMap::new());
        for name in ["data", "empty", "sound"] {
            create(name).await.expect("create");
        }
        let file = volumes.dir.join("data").join(DATA).join("rows");
        std::fs::write(&file, "kept").expect("write");
        for name in ["data", "empty"] {
            std::fs::write(volumes.dir.join(name).join(META), "").expect("damage");
        }
        assert_eq!(volumes.list().await.expect("list").len(), 3);
        create("data").await.expect("its record is rewritten");
        volumes.hold("data", "c").await.expect("it is usable again");
        assert_eq!(std::fs::read_to_string(file).expect("read"), "kept");
        assert!(is_damaged(&create("empty").await.expect_err("it may have been a network mount")));
        assert!(is_damaged(&volumes.hold("empty", "c").await.expect_err("likewise")));
        volumes.remove("empty").await.expect("remove");
    }
}
