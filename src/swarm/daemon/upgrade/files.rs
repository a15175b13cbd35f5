//! The files of an upgrade. Binaries are kept beside the installed one, so that a rename can replace it.
//!
//! | File | Content |
//! |---|---|
//! | `BIN/.swarm-upgrade/incoming` | A binary that is being received |
//! | `BIN/.swarm-upgrade/swarm-SHA256` | The staged binary; it gets this name once it is verified and on disk |
//! | `BIN/.swarm-upgrade/previous` | The binary before the last upgrade |
//! | `DATA/upgrade.json` | The last [`Rollback`] |

use super::error::UpgradeError;
use api::backend::{BinaryOffer, Upload};
use futures_util::TryStreamExt as _;
use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;

const INCOMING: &str = "incoming";
const OUTGOING: &str = "outgoing";
const PREVIOUS: &str = "previous";
const STAGED_PREFIX: &str = "swarm-";
/// Longest pause of the sender in the middle of a binary.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Why a step of an upgrade run was rolled back. The guard leaves it for the daemon, which reports it.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rollback {
    pub step: u64,
    pub reason: String,
}

#[derive(Clone, Debug)]
pub(super) struct Files {
    pub installed: PathBuf,
    staging: PathBuf,
    rollback: PathBuf,
}

impl Files {
    pub(super) fn new(installed: PathBuf, data_dir: &Path) -> Self {
        Self { staging: installed.with_file_name(".swarm-upgrade"), installed, rollback: data_dir.join("upgrade.json") }
    }

    /// The directory of the installed binary.
    pub(super) fn dir(&self) -> &Path {
        self.installed.parent().unwrap_or(Path::new("/"))
    }

    pub(super) fn staged(&self, sha256: &str) -> PathBuf {
        self.staging.join(format!("{STAGED_PREFIX}{sha256}"))
    }

    /// In a directory such as `/tmp`, another user could create it first, and later swap a binary that was verified.
    fn owns_staging(&self) -> bool {
        let is_own = |dir: fs::Metadata| dir.is_dir() && dir.uid() == geteuid().as_raw() && dir.mode() & 0o022 == 0;
        fs::symlink_metadata(&self.staging).is_ok_and(is_own)
    }

    /// Stages `content` in place of whatever was staged. It gets the owner and mode of the installed binary.
    pub(super) async fn receive(&self, offer: &BinaryOffer, mut content: Upload) -> Result<(), UpgradeError> {
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.staging);
        created.map_err(UpgradeError::io("create", &self.staging))?;
        if !self.owns_staging() {
            return Err(UpgradeError::ForeignDirectory { dir: self.staging.clone() });
        }
        let incoming = RemoveOnDrop(self.staging.join(INCOMING));
        let failed = UpgradeError::io("write", &incoming.0);
        self.remove_older_than(Duration::ZERO);
        let mut file = tokio::fs::File::create_new(&incoming.0).await.map_err(&failed)?;
        let (mut digest, mut size) = (Sha256::new(), 0);
        loop {
            let chunk = async { tokio::time::timeout(PAUSE_MAX, content.try_next()).await? };
            let Some(chunk) = chunk.await.map_err(UpgradeError::io("receive", &incoming.0))? else { break };
            size += chunk.len() as u64;
            if size > offer.size {
                break;
            }
            digest.update(&chunk);
            file.write_all(&chunk).await.map_err(&failed)?;
        }
        if size != offer.size {
            return Err(UpgradeError::Size { expected: offer.size });
        }
        compare(hex::encode(digest.finalize()), &offer.sha256)?;
        // Only this reports an error of the last write.
        file.flush().await.map_err(&failed)?;
        let model = fs::metadata(&self.installed).map_err(UpgradeError::io("read", &self.installed))?;
        std::os::unix::fs::fchown(&file, Some(model.uid()), Some(model.gid())).map_err(&failed)?;
        file.set_permissions(model.permissions()).await.map_err(&failed)?;
        file.sync_all().await.map_err(&failed)?;
        drop(file);
        fs::rename(&incoming.0, self.staged(&offer.sha256)).map_err(&failed)?;
        tokio::fs::File::open(&self.staging).await.map_err(&failed)?.sync_all().await.map_err(&failed)
    }

    /// Reads the staged binary again.
    pub(super) async fn verify(&self, sha256: &str) -> Result<(), UpgradeError> {
        let staged = self.staged(sha256);
        if !staged.exists() {
            return Err(UpgradeError::NotStaged);
        }
        compare(checksum(&staged).await?, sha256)
    }

    /// Replaces the installed binary with the staged one. A crash at any point leaves one of the two installed.
    pub(super) fn install(&self, sha256: &str) -> Result<(), UpgradeError> {
        let (link, previous) = (RemoveOnDrop(self.staging.join(OUTGOING)), self.staging.join(PREVIOUS));
        remove(&link.0);
        let kept = fs::hard_link(&self.installed, &link.0).and_then(|()| fs::rename(&link.0, &previous));
        kept.and_then(|()| File::open(&self.staging)?.sync_all()).map_err(UpgradeError::io("write", &previous))?;
        fs::rename(self.staged(sha256), &self.installed).map_err(UpgradeError::io("replace", &self.installed))?;
        if let Err(error) = File::open(self.dir()).and_then(|dir| dir.sync_all()) {
            tracing::warn!(%error, "failed to sync the directory; a power failure may bring the old binary back");
        }
        remove(&self.rollback);
        Ok(())
    }

    pub(super) fn discard(&self, sha256: &str) {
        remove(&self.staged(sha256));
        self.remove_if_empty();
    }

    /// Removes staged and partly received binaries, and no file that someone else has put there.
    pub(super) fn remove_older_than(&self, age: Duration) {
        if !self.owns_staging() {
            return;
        }
        for entry in fs::read_dir(&self.staging).into_iter().flatten().flatten() {
            let written = entry.metadata().and_then(|file| file.modified());
            let is_old = written.is_ok_and(|at| at.elapsed().unwrap_or_default() >= age);
            if is_old && entry.file_name().to_str().is_some_and(is_temporary) {
                remove(&entry.path());
            }
        }
    }

    pub(super) fn remove_if_empty(&self) {
        let _ = fs::remove_dir(&self.staging);
    }

    pub(super) fn last_rollback(&self) -> Option<Rollback> {
        serde_json::from_slice(&fs::read(&self.rollback).ok()?).ok()
    }

    pub(super) fn record(&self, rollback: &Rollback) -> Result<(), UpgradeError> {
        let (temporary, fsync) = (fsutil::temporary_for(&self.rollback), fsutil::Fsync::FileAndDirectory);
        let write =
            || fsutil::replace(&self.rollback, &temporary, &serde_json::to_vec(rollback)?, fsutil::PRIVATE, fsync);
        write().map_err(UpgradeError::io("write", &self.rollback))
    }
}

fn is_temporary(name: &str) -> bool {
    let is_checksum = |text: &str| text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    [INCOMING, OUTGOING].contains(&name) || name.strip_prefix(STAGED_PREFIX).is_some_and(is_checksum)
}

/// The SHA-256 of a file, in hex.
pub(super) async fn checksum(path: &Path) -> Result<String, UpgradeError> {
    let owned = path.to_owned();
    let digest = tokio::task::spawn_blocking(move || {
        let mut digest = digest_io::IoWrapper(Sha256::new());
        io::copy(&mut File::open(owned)?, &mut digest).map(|_| hex::encode(digest.0.finalize()))
    });
    async { digest.await? }.await.map_err(UpgradeError::io("read", path))
}

fn compare(actual: String, expected: &str) -> Result<(), UpgradeError> {
    if actual == expected { Ok(()) } else { Err(UpgradeError::Checksum { expected: expected.to_owned(), actual }) }
}

fn remove(path: &Path) {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, "failed to remove {}", path.display());
        }
        Ok(()) | Err(_) => {}
    }
}

/// Also covers a request that is dropped halfway.
struct RemoveOnDrop(PathBuf);

impl Drop for RemoveOnDrop {
    fn drop(&mut self) {
        remove(&self.0);
    }
}
