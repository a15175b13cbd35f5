//! The [stamps](CopyStamp) of plain named volumes: `NAME/stamp.json`, and `.removed/NAME` after a removal.
//!
//! Everything but the async methods blocks. A stamp changes only while its volume is locked in [`Volumes::changing`].

use super::{DATA, Result, Volume, VolumeError, Volumes, check, failed};
use fsutil::{Fsync, if_present, may_exist};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use swarm_model::model::{CopyContent, CopyOrigin, CopyStamp, CurrentCopy, HeldCopy, LABEL_PROJECT_PATH};
use swarm_model::volume_move::Seal;
use tokio::sync::watch;

pub(super) const STAMP: &str = "stamp.json";
/// Not a valid volume name, so it cannot clash with one.
const REMOVED: &str = ".removed";
/// Stamps of removed volumes that are kept.
const REMOVED_MAX: usize = 1024;
/// One sector, so that a stamp can be overwritten in place on a full disk.
const STAMP_BYTES: usize = 512;
const ANONYMOUS_LABEL: &str = "com.docker.volume.anonymous";

#[derive(Serialize, Deserialize)]
struct StampFile {
    stamp: CopyStamp,
    /// Of the data directory when the stamp was written.
    root: Option<RootId>,
}

/// The inode number and, where the file system has it, the creation time.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct RootId(u64, Option<SystemTime>);

impl RootId {
    fn of(data: &Path) -> Option<Self> {
        fs::metadata(data).ok().map(|meta| Self(meta.ino(), meta.created().ok()))
    }
}

impl Volumes {
    /// One of [`Self::copies`].
    pub async fn copy(&self, name: &str) -> Result<Option<HeldCopy>> {
        check(name)?;
        self.locked(name, move |this, name| this.held(name)).await
    }

    /// Changes whenever this process has changed what [`Self::copies`] returns, or has found a reason to look.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// As [`Self::create`], for a task. If the task expects the `current` copy, nothing else is accepted or created.
    pub async fn create_for_task(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        options: BTreeMap<String, String>,
        current: Option<&CurrentCopy>,
    ) -> Result<Volume> {
        check(name)?;
        let found = self.locked(name, Self::held_at_a_glance).await?;
        self.verdict(name, found.as_ref(), current)?;
        // Placement and access rules know only what the service says.
        let names_no_driver = options.is_empty();
        let project_path = labels.get(LABEL_PROJECT_PATH).cloned();
        let volume = self.make(name, labels, options, None, CopyOrigin::Image).await?;
        // A full disk must not keep the task from starting.
        if let Some(path) = project_path.filter(|_| !volume.labels.contains_key(LABEL_PROJECT_PATH))
            && let Err(error) = self.label_project_path(name, path).await
        {
            tracing::warn!(volume = name, %error, "failed to label the volume of a project's path");
        }
        match volume.plugin().filter(|_| names_no_driver) {
            Some(plugin) => Err(VolumeError::Plugin {
                name: name.to_owned(),
                plugin: plugin.to_owned(),
                why: "the service must name it as the volume's driver".to_owned(),
            }),
            None => Ok(volume),
        }
    }

    /// The label protects the volume from a prune, and one that was imported or restored does not have it yet.
    async fn label_project_path(&self, name: &str, path: String) -> Result<()> {
        self.locked(name, move |this, name| {
            let mut volume = this.read(name)?;
            volume.labels.insert(LABEL_PROJECT_PATH.to_owned(), path);
            this.write_record(&volume).map_err(failed("label", &this.dir.join(name)))
        })
        .await
    }

    /// Checks the volume again, and durably raises its generation. Called just before a task's container starts.
    pub async fn begin_use(&self, name: &str, current: Option<CurrentCopy>) -> Result<()> {
        check(name)?;
        self.locked(name, move |this, name| {
            let found = this.held_at_a_glance(name)?.filter(|copy| copy.content != CopyContent::Removed);
            let stamp = this.verdict(name, found.as_ref(), current.as_ref())?;
            let has_options = stamp.is_some() && !this.read_or_placeholder(name)?.options.is_empty();
            stamp.filter(|_| !has_options).map_or(Ok(()), |stamp| this.set_stamp(name, &stamp))
        })
        .await
    }

    /// Notes that a container that is no task may write to the volume.
    pub async fn begin_other_use(&self, name: &str) -> Result<()> {
        check(name)?;
        self.locked(name, move |this, name| {
            match this.held_at_a_glance(name)?.filter(|copy| copy.stamp.origin == CopyOrigin::Image) {
                Some(copy) => this.set_stamp(name, &CopyStamp { origin: CopyOrigin::Local, ..copy.stamp }),
                None => Ok(()),
            }
        })
        .await
    }

    /// Durably marks the volume as handed over. May be called again.
    pub async fn seal(&self, name: &str, seal: Seal) -> Result<()> {
        check(name)?;
        self.locked(name, move |this, name| {
            match this.held_at_a_glance(name)?.filter(|copy| copy.content != CopyContent::Removed) {
                Some(copy) if seal.applies_to(&copy.stamp) => this.set_stamp(name, &seal.stamp),
                Some(_) => Err(VolumeError::UsedMeanwhile(name.to_owned())),
                None => Err(VolumeError::NotFound(name.to_owned())),
            }
        })
        .await
    }

    fn verdict(
        &self,
        name: &str,
        found: Option<&HeldCopy>,
        current: Option<&CurrentCopy>,
    ) -> Result<Option<CopyStamp>> {
        CopyStamp::at_start(found.map(|copy| &copy.stamp), current).map_err(|mismatch| {
            // The leader does not know this, or it would not have assigned the task.
            self.changed.send_replace(());
            VolumeError::NotCurrent { name: name.to_owned(), mismatch }
        })
    }

    /// Runs `work` on the blocking pool, under the lock of `name`. The lock stays with it if the caller gives up.
    pub(super) async fn locked<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&Self, &str) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let guard = self.changing.of(name).lock_owned().await;
        let this = self.clone();
        let name = name.to_owned();
        let done = tokio::task::spawn_blocking(move || {
            let _guard = guard;
            work(&this, &name)
        });
        done.await.map_err(io::Error::other).map_err(failed("read", &self.dir))?
    }

    /// The copy under this name. A volume without a stamp, such as one of an earlier release, gets one. A stamp that
    /// cannot be read is an error: a new one would make the current data an unrelated copy.
    pub(super) fn held(&self, name: &str) -> Result<Option<HeldCopy>> {
        let mut copy = self.held_at_a_glance(name)?;
        if let Some(copy) = copy.as_mut().filter(|copy| copy.content == CopyContent::Data)
            && self.is_unwritten(name)
        {
            copy.content = CopyContent::Empty;
        }
        Ok(copy)
    }

    /// As [`Self::held`], except that a project's files count as data. To tell them from data, each must be looked at.
    fn held_at_a_glance(&self, name: &str) -> Result<Option<HeldCopy>> {
        let held = |stamp: CopyStamp, content: CopyContent| Ok(Some(HeldCopy { stamp, content, disowned: false }));
        let dir = self.dir.join(name);
        let volume = match self.read_or_placeholder(name) {
            Err(VolumeError::NotFound(_)) => {
                let removed = read(&self.dir.join(REMOVED).join(name))?.filter(|_| !may_exist(&dir));
                return removed.map_or(Ok(None), |file| held(file.stamp, CopyContent::Removed));
            }
            volume => volume?,
        };
        if volume.plugin().is_some() || volume.owner.is_some() || volume.labels.contains_key(ANONYMOUS_LABEL) {
            return Ok(None);
        }
        // A service that names it as external takes it for a local volume. Its data is elsewhere and may be slow to reach,
        // so its stamp says only that this host has it.
        if !volume.options.is_empty() {
            let host = serde_json::to_string(&RootId::of(&self.dir)).unwrap_or_default();
            return held(stamp_from(&format!("{name} {host}")), CopyContent::Empty);
        }
        let first_entry = if_present(fs::read_dir(&volume.mountpoint).and_then(|mut all| all.next().transpose()));
        let Some(first_entry) = first_entry.map_err(failed("read", &volume.mountpoint))? else { return Ok(None) };
        let is_empty = first_entry.is_none();
        let content = if is_empty { CopyContent::Empty } else { CopyContent::Data };
        let root = RootId::of(&volume.mountpoint);
        match read(&dir.join(STAMP))? {
            // The stamp is not about this directory, which may be the mount point of a disk that is not mounted.
            Some(file) if is_empty && file.root.is_some() && file.root != root => {
                held(derived(&volume, file.stamp.lineage), content)
            }
            Some(file) => held(file.stamp, content),
            None => held(self.first_stamp(&volume, CopyOrigin::Local)?, content),
        }
    }

    /// Stamps a volume that has no stamp. One that replaces a removed volume continues its lineage.
    pub(super) fn first_stamp(&self, volume: &Volume, origin: CopyOrigin) -> Result<CopyStamp> {
        let removed = read(&self.dir.join(REMOVED).join(&volume.name))?.map(|file| file.stamp);
        let stamp = match removed.filter(|stamp| stamp.handover.is_none()) {
            Some(stamp) if stamp.origin == CopyOrigin::Move => stamp,
            Some(stamp) => CopyStamp { origin, ..stamp },
            None => CopyStamp { origin, ..derived(volume, 0) },
        };
        if let Err(error) = self.set_stamp(&volume.name, &stamp) {
            tracing::debug!(volume = volume.name, %error, "failed to stamp a volume");
        }
        Ok(stamp)
    }

    fn set_stamp(&self, name: &str, stamp: &CopyStamp) -> Result<()> {
        let dir = self.dir.join(name);
        write(&dir, stamp).map_err(failed("write", &dir.join(STAMP)))?;
        self.stamp_changed(name);
        Ok(())
    }

    /// The volume has a stamp of its own now.
    pub(super) fn stamp_changed(&self, name: &str) {
        let _ = fs::remove_file(self.dir.join(REMOVED).join(name));
        self.changed.send_replace(());
    }

    /// Keeps the stamp of a volume that was removed on purpose. Without it, a recorded volume counts as lost.
    pub(super) fn note_removal(&self, name: &str, stamp: CopyStamp) -> io::Result<()> {
        // All volumes share this directory and its temporary file. No other lock is taken under this one.
        let _guard = self.changing.of(REMOVED).blocking_lock_owned();
        let dir = self.dir.join(REMOVED);
        let mut removed = self.removed();
        removed.sort_by(|one, other| other.cmp(one));
        removed
            .iter()
            .skip(REMOVED_MAX - 1)
            .try_for_each(|(_, name)| if_present(fs::remove_file(dir.join(name))).map(drop))?;
        fs::create_dir_all(&dir)?;
        let json = serde_json::to_vec(&StampFile { stamp, root: None })?;
        fsutil::replace(&dir.join(name), &dir.join(".new"), &json, fsutil::DEFAULT_MODE, Fsync::FileAndDirectory)
    }

    /// The names for which [`Self::held`] may find something.
    pub(super) fn present_and_removed(&self) -> Result<BTreeSet<String>> {
        let mut names = BTreeSet::new();
        for dir in [self.dir.clone(), self.dir.join(REMOVED)] {
            names.extend(super::hold::names_in(&dir).map_err(failed("read", &dir))?);
        }
        names.retain(|name| check(name).is_ok());
        Ok(names)
    }

    /// When each was removed, and its name.
    fn removed(&self) -> Vec<(SystemTime, String)> {
        let entries = fs::read_dir(self.dir.join(REMOVED)).into_iter().flatten().flatten();
        let one = |entry: fs::DirEntry| {
            Some((entry.metadata().ok()?.modified().ok()?, entry.file_name().into_string().ok()?))
        };
        entries.filter_map(one).filter(|(_, name)| check(name).is_ok()).collect()
    }
}

/// A new stamp. It is not random, so that it stays the same while it cannot be written.
fn derived(volume: &Volume, salt: u64) -> CopyStamp {
    let root = serde_json::to_string(&RootId::of(&volume.mountpoint)).unwrap_or_default();
    stamp_from(&format!("{} {} {root} {salt}", volume.name, volume.created_at))
}

fn stamp_from(identity: &str) -> CopyStamp {
    let digest = Sha256::digest(identity);
    CopyStamp::new(digest.iter().take(8).fold(0, |id, byte| id << 8 | u64::from(*byte)), CopyOrigin::Local)
}

fn read(path: &Path) -> Result<Option<StampFile>> {
    if_present(fs::read(path).and_then(|json| Ok(serde_json::from_slice(&json)?))).map_err(failed("read", path))
}

/// Durably stamps the volume, or the staged copy, in `dir`.
pub(super) fn write(dir: &Path, stamp: &CopyStamp) -> io::Result<()> {
    let path: PathBuf = dir.join(STAMP);
    let json = serde_json::to_string(&StampFile { stamp: stamp.clone(), root: RootId::of(&dir.join(DATA)) })?;
    let padded = format!("{json:width$}\n", width = STAMP_BYTES - 1).into_bytes();
    let temporary = fsutil::temporary_for(&path);
    match fsutil::replace(&path, &temporary, &padded, fsutil::DEFAULT_MODE, Fsync::FileAndDirectory) {
        // A volume must be movable off a full disk.
        Err(error) if error.kind() == io::ErrorKind::StorageFull && path.exists() => {
            let file = fs::File::options().write(true).open(&path)?;
            file.write_all_at(&padded, 0).and_then(|()| file.sync_data())
        }
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::NodeId;
    use swarm_model::model::{CopyMismatch, Handover};

    /// A host with the volume `db`, which a task has written to, and the record of that.
    async fn used() -> (tempfile::TempDir, Volumes, CurrentCopy) {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(dir.path()).await.unwrap();
        start(&volumes, None).await.unwrap();
        fs::write(dir.path().join("db/_data/rows"), "rows").unwrap();
        let current = CurrentCopy::of(&volumes.copies().await.unwrap()["db"].stamp);
        (dir, volumes, current)
    }

    async fn start(volumes: &Volumes, current: Option<&CurrentCopy>) -> std::result::Result<(), CopyMismatch> {
        let started = async {
            volumes.create_for_task("db", BTreeMap::new(), BTreeMap::new(), current).await?;
            volumes.begin_use("db", current.cloned()).await
        };
        started.await.map_err(|error| match error {
            VolumeError::NotCurrent { mismatch, .. } => mismatch,
            other => panic!("{other}"),
        })
    }

    #[tokio::test]
    async fn a_lost_directory_is_not_created_again_and_works_when_it_is_back() {
        for lost in ["db", "db/_data"] {
            let (dir, volumes, current) = used().await;
            let (path, aside) = (dir.path().join(lost), dir.path().join(".aside"));
            fs::rename(&path, &aside).unwrap();
            assert_eq!(start(&volumes, Some(&current)).await, Err(CopyMismatch::Missing), "{lost}");
            assert!(!path.exists());
            fs::rename(&aside, &path).unwrap();
            start(&volumes, Some(&current)).await.unwrap();
        }
    }

    #[tokio::test]
    async fn an_empty_directory_in_place_of_the_data_is_another_copy() {
        let (dir, volumes, current) = used().await;
        let (data, aside) = (dir.path().join("db/_data"), dir.path().join(".aside"));
        fs::rename(&data, &aside).unwrap();
        fs::create_dir(&data).unwrap();
        assert_eq!(start(&volumes, Some(&current)).await, Err(CopyMismatch::Unrelated));
        // As after a copy to a new disk.
        fs::copy(aside.join("rows"), data.join("rows")).unwrap();
        start(&volumes, Some(&current)).await.unwrap();
    }

    #[tokio::test]
    async fn a_volume_that_a_user_creates_does_not_pass_for_the_lost_one() {
        for lost in ["db", "db/_data"] {
            let (dir, volumes, current) = used().await;
            fs::remove_dir_all(dir.path().join(lost)).unwrap();
            volumes.create("db", BTreeMap::new(), BTreeMap::new()).await.unwrap();
            fs::write(dir.path().join("db/_data/other"), "").unwrap();
            assert_eq!(start(&volumes, Some(&current)).await, Err(CopyMismatch::Unrelated), "{lost}");
        }
    }

    #[tokio::test]
    async fn a_volume_that_was_removed_on_purpose_starts_empty() {
        let (dir, volumes, current) = used().await;
        volumes.remove("db").await.unwrap();
        assert_eq!(volumes.copies().await.unwrap()["db"].content, CopyContent::Removed);
        start(&volumes, Some(&current)).await.unwrap();
        // The removal excuses one creation, not a later loss.
        fs::remove_dir_all(dir.path().join("db")).unwrap();
        assert_eq!(start(&volumes, Some(&current)).await, Err(CopyMismatch::Missing));
    }

    #[tokio::test]
    async fn a_sealed_copy_is_refused_even_after_its_removal() {
        let (_dir, volumes, current) = used().await;
        let handover = Some(Handover { move_id: "m".to_owned(), to: NodeId(2) });
        let stamp = CopyStamp { handover, ..volumes.copy("db").await.unwrap().unwrap().stamp };
        let seal = Seal { lineage: stamp.lineage, stamp };
        volumes.seal("db", seal.clone()).await.unwrap();
        volumes.seal("db", seal).await.unwrap();
        let refused = Err(CopyMismatch::HandedOver { to: NodeId(2) });
        assert_eq!(start(&volumes, Some(&current)).await, refused);
        volumes.remove("db").await.unwrap();
        assert_eq!(start(&volumes, Some(&current)).await, refused);
    }

    #[tokio::test]
    async fn a_late_seal_does_not_apply_to_a_copy_that_was_used_again() {
        let (_dir, volumes, current) = used().await;
        let stamp = volumes.copy("db").await.unwrap().unwrap().stamp;
        start(&volumes, Some(&current)).await.unwrap();
        let sealed = volumes.seal("db", Seal { lineage: stamp.lineage, stamp }).await;
        assert!(matches!(sealed, Err(VolumeError::UsedMeanwhile(_))), "{sealed:?}");
    }

    #[tokio::test]
    async fn a_task_restarts_on_an_external_volume_with_options_even_after_they_have_changed() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(dir.path()).await.unwrap();
        let create = |device: &str| {
            let options = [("type".to_owned(), "nfs".to_owned()), ("device".to_owned(), device.to_owned())];
            volumes.create("db", BTreeMap::new(), options.into())
        };
        create(":/old").await.unwrap();
        start(&volumes, None).await.unwrap();
        let copy = volumes.copies().await.unwrap()["db"].clone();
        assert_eq!(copy.content, CopyContent::Empty, "several hosts may have it");
        let current = CurrentCopy::of(&copy.stamp);
        start(&volumes, Some(&current)).await.unwrap();
        volumes.remove("db").await.unwrap();
        create(":/new").await.unwrap();
        start(&volumes, Some(&current)).await.unwrap();
    }

    #[tokio::test]
    async fn an_imported_volume_gets_the_label_of_the_project_path_that_a_task_mounts_it_for() {
        let (_dir, volumes, current) = used().await;
        let labels = BTreeMap::from([(LABEL_PROJECT_PATH.to_owned(), "./data".to_owned())]);
        volumes.create_for_task("db", labels.clone(), BTreeMap::new(), Some(&current)).await.unwrap();
        assert_eq!(volumes.inspect("db").await.unwrap().labels, labels);
        start(&volumes, Some(&current)).await.unwrap();
    }

    #[tokio::test]
    async fn a_volume_of_an_earlier_release_gets_a_lasting_stamp() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("db/_data")).unwrap();
        fs::write(dir.path().join("db/_data/rows"), "rows").unwrap();
        fs::write(dir.path().join("db/volume.json"), r#"{"name":"db","labels":{},"options":{}}"#).unwrap();
        let first = Volumes::open(dir.path()).await.unwrap().copies().await.unwrap();
        assert_eq!((first["db"].content, first["db"].stamp.origin), (CopyContent::Data, CopyOrigin::Local));
        assert_eq!(read(&dir.path().join("db").join(STAMP)).unwrap().unwrap().stamp, first["db"].stamp);
    }
}
