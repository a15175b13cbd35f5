//! Reads all volumes for the node's report to the managers, and remembers what could not be read.

use super::{Result, VolumeError, Volumes, blocking, failed};
use std::error::Error as _;
use std::io;
use std::sync::PoisonError;
use std::time::Duration;
use swarm_model::DiskId;
use swarm_model::model::{COPIES_MAX, Copies, CopyContent, HeldCopy, VolumeScan};
use tokio::time::timeout;

/// Has the [`DiskId`]. Its directory is not a valid volume name, so it cannot clash with one.
const DISK_FILE: &str = ".disk/id";

/// How long a scan waits for one volume, so that a slow one does not hold back the reports of the others.
const VOLUME_TIMEOUT: Duration = Duration::from_secs(1);

/// The volumes that could not be read, by name.
type Failures = Vec<(String, VolumeError)>;

impl Volumes {
    /// What this host has. If there are too many volumes, the least used are left out. A volume that is busy for long
    /// stays as it was in the last scan.
    pub async fn scan(&self) -> Result<VolumeScan> {
        let last = self.last_scan.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let read = self.read_all(last.as_ref()).await;
        let fault = match read.as_ref().map(|(_, failures)| &failures[..]) {
            Ok([]) => None,
            Ok([(name, error)]) => Some(format!("volume {name} is unreadable: {}", with_cause(error))),
            Ok([(name, error), more @ ..]) => {
                Some(format!("volume {name} and {} more are unreadable: {}", more.len(), with_cause(error)))
            }
            Err(error) => Some(format!("its volumes are unreadable: {}", with_cause(error))),
        };
        let disk = self.locked(DISK_FILE, |this, _| this.disk_id()).await;
        let disk = disk.inspect_err(|error| tracing::debug!(%error, "the disk has no ID")).ok();
        let mut known = self.scan_fault.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(fault) = fault.as_ref().filter(|_| *known != fault) {
            tracing::error!("{fault}; nothing there is changed or reported as missing");
        }
        *known = fault;
        let (copies, failures) = read?;
        let unreadable = failures.into_iter().map(|(name, _)| name).take(COPIES_MAX).collect();
        let scan = VolumeScan { copies, unreadable, disk };
        *self.last_scan.lock().unwrap_or_else(PoisonError::into_inner) = Some(scan.clone());
        Ok(scan)
    }

    /// What the last [`Self::scan`] could not read, and why.
    pub fn scan_fault(&self) -> Option<String> {
        self.scan_fault.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// As [`Self::scan`], but waits for every volume, and fails if any cannot be read.
    pub async fn copies(&self) -> Result<Copies> {
        let (copies, mut failures) = self.read_all(None).await?;
        failures.pop().map_or(Ok(copies), |(_, error)| Err(error))
    }

    /// It is read each time, because another disk may have been mounted here. One that cannot be read is not replaced.
    fn disk_id(&self) -> Result<DiskId> {
        let path = self.dir.join(DISK_FILE);
        let stored = std::fs::read_to_string(&path).and_then(|text| text.trim().parse().map_err(std::io::Error::other));
        if let Some(id) = fsutil::if_present(stored).map_err(failed("read", &path))? {
            return Ok(id);
        }
        let (id, temporary) = (DiskId(rand::random()), fsutil::temporary_for(&path));
        path.parent().map_or(Ok(()), std::fs::create_dir_all).map_err(failed("create", &path))?;
        let text = format!("{id}\n");
        fsutil::replace(&path, &temporary, text.as_bytes(), fsutil::DEFAULT_MODE, fsutil::Fsync::FileAndDirectory)
            .map_err(failed("write", &path))?;
        tracing::info!(%id, directory = %self.dir.display(), "gave the volumes' directory an ID");
        Ok(id)
    }

    /// Without `last`, nothing is known of a busy volume, so it is waited for.
    async fn read_all(&self, last: Option<&VolumeScan>) -> Result<(Copies, Failures)> {
        let (mut copies, mut failures) = (Vec::new(), Vec::new());
        let this = self.clone();
        let names = blocking(&self.dir, move |_| Ok(this.present_and_removed()));
        let mut names = names.await.map_err(failed("read", &self.dir))??;
        // In the middle of its removal a volume is in no directory, and must not be reported as lost.
        names.extend(last.into_iter().flat_map(|last| last.copies.keys().cloned()));
        for name in names {
            let read = match last {
                Some(last) => {
                    timeout(VOLUME_TIMEOUT, self.copy(&name)).await.unwrap_or_else(|_| self.recall(last, &name))
                }
                None => self.copy(&name).await,
            };
            match read {
                Ok(copy) => copies.extend(copy.map(|copy| (name, copy))),
                Err(error) => failures.push((name, error)),
            }
        }
        let present = copies.iter().filter(|(_, copy)| copy.content != CopyContent::Removed);
        let present = present.map(|(name, _)| name.clone()).collect();
        self.manifests.retain(&present);
        self.trackers.retain(&present);
        copies.sort_by_key(|(_, copy)| (copy.content == CopyContent::Removed, u64::MAX - copy.stamp.generation));
        Ok((copies.into_iter().take(COPIES_MAX).collect(), failures))
    }

    fn recall(&self, last: &VolumeScan, name: &str) -> Result<Option<HeldCopy>> {
        if last.unreadable.iter().any(|unreadable| unreadable == name) {
            return Err(failed("read", &self.dir.join(name))(io::ErrorKind::TimedOut.into()));
        }
        Ok(last.copies.get(name).cloned())
    }
}

fn with_cause(error: &VolumeError) -> String {
    error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use std::fs;

    #[tokio::test]
    async fn a_directory_keeps_its_id_even_while_that_cannot_be_read() {
        let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let id = async |dir: &tempfile::TempDir| Volumes::open(dir.path()).await.unwrap().scan().await.unwrap().disk;
        let first = id(&one).await.unwrap();
        assert_eq!(id(&one).await, Some(first));
        assert_ne!(id(&other).await.unwrap(), first);
        fs::write(one.path().join(DISK_FILE), "damaged").unwrap();
        assert_eq!(id(&one).await, None);
        assert_eq!(fs::read_to_string(one.path().join(DISK_FILE)).unwrap(), "damaged");
    }

    #[tokio::test]
    async fn a_busy_volume_delays_no_other_and_keeps_its_last_report() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(dir.path()).await.unwrap();
        volumes.create("slow", BTreeMap::new(), BTreeMap::new()).await.unwrap();
        let before = volumes.scan().await.unwrap();
        let _busy = volumes.changing.of("slow").lock_owned().await;

        for name in ["db", "removed"] {
            volumes.create_for_task(name, BTreeMap::new(), BTreeMap::new(), None).await.unwrap();
            volumes.begin_use(name, None).await.unwrap();
        }
        volumes.remove("removed").await.unwrap();
        let scan = volumes.scan().await.unwrap();
        assert_eq!(Vec::from_iter(scan.copies.keys()), ["db", "removed", "slow"]);
        assert_eq!(scan.copies["slow"], before.copies["slow"]);
        assert_eq!(volumes.scan_fault(), None);
    }

    #[tokio::test]
    async fn a_volume_is_not_missing_between_the_steps_of_its_removal() {
        let dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::open(dir.path()).await.unwrap();
        volumes.create("db", BTreeMap::new(), BTreeMap::new()).await.unwrap();
        let before = volumes.scan().await.unwrap();
        let _removing = volumes.changing.of("db").lock_owned().await;
        fs::rename(dir.path().join("db"), dir.path().join(".aside")).unwrap();
        assert_eq!(volumes.scan().await.unwrap(), before);
    }

    #[tokio::test]
    async fn an_unreadable_part_affects_one_volume_and_is_never_replaced() {
        // Reading a link to itself fails, even for root.
        let unknown_origin = r#"{"stamp": {"lineage": 1, "parent": 0, "generation": 4, "origin": "Later"}}"#;
        for (part, content) in
            [("volume.json", None), ("_data", None), ("stamp.json", None), ("stamp.json", Some(unknown_origin))]
        {
            let dir = tempfile::tempdir().unwrap();
            let volumes = Volumes::open(dir.path()).await.unwrap();
            for name in ["db", "other"] {
                volumes.create(name, BTreeMap::new(), BTreeMap::new()).await.unwrap();
                volumes.begin_use(name, None).await.unwrap();
            }
            let before = volumes.scan().await.unwrap();
            let (path, aside) = (dir.path().join("db").join(part), dir.path().join(".aside"));
            fs::rename(&path, &aside).unwrap();
            content.map_or_else(|| std::os::unix::fs::symlink(part, &path), |text| fs::write(&path, text)).unwrap();

            let scan = volumes.scan().await.unwrap();
            assert_eq!(scan.unreadable, ["db"], "{part}");
            assert_eq!(Vec::from_iter(scan.copies.keys()), ["other"]);
            assert!(volumes.scan_fault().unwrap().contains(&format!("db/{part}: ")));
            assert_eq!(volumes.list().await.unwrap().len(), 2);
            assert!(volumes.create_for_task("db", BTreeMap::new(), BTreeMap::new(), None).await.is_err());
            assert!(volumes.begin_use("db", None).await.is_err());
            drop(volumes.create("db", BTreeMap::new(), BTreeMap::new()).await);
            assert_eq!(fs::read_to_string(&path).ok().as_deref(), content);

            fs::remove_file(&path).unwrap();
            fs::rename(&aside, &path).unwrap();
            assert_eq!((volumes.scan().await.unwrap(), volumes.scan_fault()), (before, None), "{part}");
        }
    }
}
