//! Directories in which a volume is assembled, and the atomic swap that makes one of them the volume.
//!
//! A staging directory has the layout of a volume and lies on the same file system:
//! `.transfer/incoming/NAME` survives restarts, `.transfer/scratch/RANDOM` is deleted at the next start.

use super::error::{Result, TransferError};
use crate::image::layer::in_root::open_host_dir;
use crate::image::tree::remove_path;
use crate::volumes::watch::Watch;
use crate::volumes::{DATA, META, Volume, Volumes, failed, stamps, trash};
use nix::fcntl::{RenameFlags, renameat2};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use swarm_model::model::{CopyOrigin, CopyStamp};
use swarm_model::trash::{Entry, Reason};

/// Not a valid volume name, so it cannot clash with one.
pub(super) const TRANSFER: &str = ".transfer";
/// In a volume's directory: the id of the move that installed it.
const MOVE_ID: &str = "move-id";

impl Volumes {
    pub(super) fn transfer_dir(&self) -> PathBuf {
        self.dir.join(TRANSFER)
    }

    pub(super) fn incoming_dir(&self) -> PathBuf {
        self.transfer_dir().join("incoming")
    }

    pub(super) fn scratch_dir(&self) -> PathBuf {
        self.transfer_dir().join("scratch")
    }

    pub(super) fn new_scratch_path(&self) -> PathBuf {
        self.scratch_dir().join(format!("{:032x}", rand::random::<u128>()))
    }

    pub(super) fn was_installed_by(&self, name: &str, move_id: &str) -> bool {
        self.read(name).is_ok() && fs::read(self.dir.join(name).join(MOVE_ID)).is_ok_and(|id| id == move_id.as_bytes())
    }

    /// Makes `staging`, whose data is already on disk, the volume. What was the volume before is deleted, or
    /// goes into the trash with the ID `keep_as`. `staging` may itself be an entry of the trash.
    /// `may_replace` runs while the volume cannot be created or removed, and returns the new volume's stamp if it is known.
    pub(super) fn swap_in(
        &self,
        staging: &Path,
        volume: &Volume,
        move_id: &str,
        keep_as: Option<&str>,
        watch: &Watch,
        may_replace: impl FnOnce() -> Result<Option<CopyStamp>>,
    ) -> Result<()> {
        let meta = serde_json::to_vec(volume).map_err(io::Error::from);
        meta.and_then(|meta| write_synced(&staging.join(META), &meta))
            .and_then(|()| write_synced(&staging.join(MOVE_ID), move_id.as_bytes()))
            .and_then(|()| File::open(staging)?.sync_all())
            .map_err(failed("write", staging))?;
        let place = self.dir.join(&volume.name);
        let changing = self.changing.of(&volume.name).blocking_lock_owned();
        let stamp = may_replace()?;
        // One of an earlier attempt.
        let _ = fs::remove_file(staging.join(stamps::STAMP));
        stamp.as_ref().map_or(Ok(()), |stamp| stamps::write(staging, stamp)).map_err(failed("write", staging))?;
        let exists = place.try_exists().map_err(failed("read", &place))?;
        let kept = keep_as.filter(|_| exists);
        let swapped = match kept {
            Some(id) => {
                let entry = Entry { id: id.to_owned(), ..trash::new_entry(&volume.name, Reason::Replaced) };
                self.exchange_through_trash(staging, &place, &entry, watch).map_err(failed("replace", &place))?
            }
            None => {
                let flags = if exists { RenameFlags::RENAME_EXCHANGE } else { RenameFlags::RENAME_NOREPLACE };
                self.watches.unless_used(watch, || {
                    renameat2(nix::fcntl::AT_FDCWD, staging, nix::fcntl::AT_FDCWD, &place, flags)
                })
            }
        };
        let swapped = swapped.ok_or_else(|| TransferError::InUse { name: volume.name.clone() })?;
        swapped.map_err(io::Error::from).map_err(failed("replace", &place))?;
        match stamp {
            Some(_) => self.stamp_changed(&volume.name),
            None => drop(self.first_stamp(volume, CopyOrigin::Local)),
        }
        drop(changing);
        self.sync_dir()?;
        if exists && kept.is_none() {
            self.discard(staging);
        }
        Ok(())
    }

    /// Exchanges `staging` and the volume at `place`, which becomes `entry` in the same rename. So no crash can lose the old
    /// copy. Returns as `unless_used` does.
    fn exchange_through_trash(
        &self,
        staging: &Path,
        place: &Path,
        entry: &Entry,
        watch: &Watch,
    ) -> io::Result<Option<nix::Result<()>>> {
        trash::write_note(place, entry)?;
        let _lock = self.lock_trash();
        let mut parked = self.new_trash_path()?;
        if staging.parent() == parked.parent() {
            parked = staging.to_owned();
        } else {
            // It has no note, so it is deleted if the exchange does not happen.
            fs::rename(staging, &parked)?;
        }
        let exchange =
            || renameat2(nix::fcntl::AT_FDCWD, &parked, nix::fcntl::AT_FDCWD, place, RenameFlags::RENAME_EXCHANGE);
        let swapped = self.watches.unless_used(watch, exchange);
        self.sync_trash()?;
        Ok(swapped)
    }

    /// Makes a swap durable.
    pub(super) fn sync_dir(&self) -> Result<()> {
        Ok(File::open(&self.dir).and_then(|dir| dir.sync_all()).map_err(failed("sync", &self.dir))?)
    }

    /// Frees the path, and returns where its content is now.
    pub(in crate::volumes) fn move_to_scratch(&self, path: &Path) -> io::Result<PathBuf> {
        let scratch = self.new_scratch_path();
        fs::create_dir_all(self.scratch_dir()).and_then(|()| fs::rename(path, &scratch)).map(|()| scratch)
    }

    /// Frees the path at once and deletes its content in the background.
    pub(super) fn discard(&self, path: &Path) {
        match self.move_to_scratch(path) {
            Ok(scratch) => delete_in_background(vec![scratch]),
            // On a full disk even a rename can fail.
            Err(_) => delete(path),
        }
    }
}

/// Opens the data directory of `staging`, creating what is missing.
pub(super) fn open_data(staging: &Path) -> Result<OwnedFd> {
    let data = staging.join(DATA);
    let created = DirBuilder::new().recursive(true).mode(0o755).create(&data);
    Ok(created.and_then(|()| open_host_dir(&data)).map_err(failed("create", &data))?)
}

pub(in crate::volumes) fn write_synced(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(content)?;
    file.sync_all()
}

pub(super) fn delete(path: &Path) {
    if let Err(error) = remove_path(path) {
        tracing::warn!(path = %path.display(), %error, "failed to delete a staging directory");
    }
}

/// What is left if this fails or the daemon exits is deleted at the next start.
pub(super) fn delete_in_background(paths: Vec<PathBuf>) {
    if !paths.is_empty() {
        let _ = std::thread::Builder::new().spawn(move || paths.iter().for_each(|path| delete(path)));
    }
}
