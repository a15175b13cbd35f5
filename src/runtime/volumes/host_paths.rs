//! Remembers which services have used a path of this host, so that its later absence counts as missing data. ZFS datasets
//! and encrypted disks are mounted without an entry in fstab, so nothing else on the host says that one is expected.

use super::{Result, VolumeError, Volumes, failed};
use fsutil::{Fsync, if_present};
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Has a file for each path. It is not a valid volume name, so it cannot clash with one.
const HOST_PATHS: &str = ".host-paths";
/// Of one path. The oldest use is forgotten first.
const USES_MAX: usize = 256;
/// Hosts empty it when they boot, even if it is on a disk.
const TEMPORARY: &str = "/tmp";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Use {
    /// The service's ID, so a project that is removed and deployed again starts afresh.
    service: String,
    /// Of the file system that had the path.
    mount_point: PathBuf,
}

impl Volumes {
    /// Runs `work` on a path that a user has named. Its file system may hang for good, as NFS does without its server.
    ///
    /// So `work` gets a thread that neither other work nor the daemon's exit waits for. Calls for one path take turns, so a
    /// path that hangs holds one thread however often it is tried.
    pub async fn at_host_path<T: Send + 'static>(
        &self,
        path: &Path,
        work: impl FnOnce(&Path) -> T + Send + 'static,
    ) -> io::Result<T> {
        let turn = self.turns.of(&self.host_path_record(path).to_string_lossy()).lock_owned().await;
        let path = path.to_owned();
        let working = fsutil::on_own_thread("host-path", move || {
            let _turn = turn;
            work(&path)
        });
        working.await
    }

    /// Returns when the path's file system responds, even if with an error.
    pub async fn await_host_path(&self, path: &Path) -> io::Result<()> {
        // NFS answers `stat` from a cache, but sends `statfs` to the server.
        self.at_host_path(path, statfs).await.map(drop)
    }

    /// Fails if the service has used this path here, and its data is gone. Call it before the path is created.
    pub async fn check_host_path(&self, path: &Path, service: &str) -> Result<()> {
        let record = self.host_path_record(path);
        let service = service.to_owned();
        let checked = self.at_host_path(path, move |path| {
            let path = path.to_owned();
            let Some(earlier) = read(&record)?.into_iter().find(|earlier| earlier.service == service) else {
                return Ok(Ok(()));
            };
            if !path.try_exists()? {
                return Ok(Err(VolumeError::HostPathMissing(path)));
            }
            let present = mount_point(&path)?;
            let is_unmounted = earlier.mount_point != present && earlier.mount_point.starts_with(present);
            Ok(match is_unmounted && path.is_dir() && fs::read_dir(&path)?.next().is_none() {
                true => Err(VolumeError::HostPathUnmounted { path, mount_point: earlier.mount_point }),
                false => Ok(()),
            })
        });
        checked
            .await
            .flatten()
            .map_err(failed("check a host path against its record in", &self.dir.join(HOST_PATHS)))?
    }

    /// Notes that the service uses this path, which exists.
    pub async fn note_host_path(&self, path: &Path, service: &str) -> Result<()> {
        let record = self.host_path_record(path);
        let service = service.to_owned();
        let file = record.clone();
        let noted = self.at_host_path(path, move |path| {
            let record = file.as_path();
            if path.starts_with(TEMPORARY) || statfs(path)?.filesystem_type() == TMPFS_MAGIC {
                return Ok(());
            }
            let new = Use { service, mount_point: mount_point(path)? };
            let mut uses = read(record)?;
            if uses.contains(&new) {
                return Ok(());
            }
            uses.retain(|earlier| earlier.service != new.service);
            uses.insert(0, new);
            uses.truncate(USES_MAX);
            record.parent().map_or(Ok(()), fs::create_dir_all)?;
            let temporary = fsutil::temporary_for(record);
            fsutil::replace(
                record,
                &temporary,
                &serde_json::to_vec(&uses)?,
                fsutil::DEFAULT_MODE,
                Fsync::FileAndDirectory,
            )
        });
        noted.await.flatten().map_err(failed("write", &record))
    }

    fn host_path_record(&self, path: &Path) -> PathBuf {
        self.dir.join(HOST_PATHS).join(hex::encode(Sha256::digest(path.as_os_str().as_bytes())))
    }
}

fn read(record: &Path) -> io::Result<Vec<Use>> {
    Ok(if_present(fs::read(record))?.map(|json| serde_json::from_slice(&json)).transpose()?.unwrap_or_default())
}

/// The highest directory above `path` that is on the same device.
fn mount_point(path: &Path) -> io::Result<PathBuf> {
    let mut top = path.canonicalize()?;
    let device = top.metadata()?.dev();
    while let Some(parent) = top.parent()
        && parent.metadata()?.dev() == device
    {
        top.pop();
    }
    Ok(top)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    /// Paths in `/tmp` are not remembered.
    async fn host() -> (tempfile::TempDir, Volumes, PathBuf) {
        let dir = tempfile::tempdir_in("/var/tmp").unwrap();
        let volumes = Volumes::open(dir.path().join("volumes")).await.unwrap();
        let photos = dir.path().canonicalize().unwrap().join("photos");
        volumes.check_host_path(&photos, "app").await.expect("a first start may create it");
        fs::create_dir(&photos).unwrap();
        volumes.note_host_path(&photos, "app").await.unwrap();
        (dir, volumes, photos)
    }

    #[tokio::test]
    async fn a_directory_that_has_vanished_is_missing_for_the_service_that_used_it() {
        let (_dir, volumes, photos) = host().await;
        fs::remove_dir(&photos).unwrap();
        assert!(matches!(volumes.check_host_path(&photos, "app").await, Err(VolumeError::HostPathMissing(_))));
        volumes.check_host_path(&photos, "new").await.unwrap();
        fs::create_dir(&photos).unwrap();
        volumes.check_host_path(&photos, "app").await.unwrap();
    }

    #[tokio::test]
    async fn the_empty_mount_point_of_its_disk_is_not_the_directory() {
        let (_dir, volumes, photos) = host().await;
        let uses = [Use { service: "app".to_owned(), mount_point: photos.clone() }];
        fs::write(volumes.host_path_record(&photos), serde_json::to_vec(&uses).unwrap()).unwrap();
        assert!(matches!(volumes.check_host_path(&photos, "app").await, Err(VolumeError::HostPathUnmounted { .. })));
        fs::write(photos.join("copied"), "").unwrap();
        volumes.check_host_path(&photos, "app").await.unwrap();
    }

    #[tokio::test]
    async fn a_path_that_hangs_holds_one_thread_and_delays_no_other_path() {
        let (_dir, volumes, photos) = host().await;
        let (release, hang) = std::sync::mpsc::channel::<()>();
        // The caller gives up, and the thread goes on.
        assert!(volumes.at_host_path(&photos, move |_| hang.recv()).now_or_never().is_none());
        let mut next = Box::pin(volumes.await_host_path(&photos));
        assert!((&mut next).now_or_never().is_none());
        volumes.await_host_path(Path::new("/absent")).await.unwrap();
        assert!((&mut next).now_or_never().is_none());
        drop(release);
        next.await.unwrap();
    }

    #[tokio::test]
    async fn a_temporary_directory_is_created_again() {
        let (_dir, volumes, _) = host().await;
        let cache = tempfile::tempdir_in("/tmp").unwrap();
        let path = cache.path().to_owned();
        volumes.note_host_path(&path, "app").await.unwrap();
        drop(cache);
        volumes.check_host_path(&path, "app").await.unwrap();
    }
}
