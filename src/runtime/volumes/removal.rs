//! Removes volumes. Deleting millions of files takes long, so only a rename happens under the volume's lock.
//! A caller that gives up stops neither step, and what a crash leaves is deleted at the next start.

use super::{DATA, META, Result, Volume, Volumes, blocking, check, failed, hold, stamps, trash};
use crate::image::tree::remove_path;
use fsutil::may_exist;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use swarm_model::model::{CopyContent, HeldCopy, LABEL_PROJECT_PATH, stack_of};
use swarm_model::trash::{Disposal, Entry, Reason};

impl Volumes {
    /// Removes a volume and everything in it. The caller has made sure that no container uses it.
    pub async fn remove(&self, name: &str) -> Result<()> {
        self.dispose(name, Disposal::Delete).await.map(drop)
    }

    /// As [`Self::remove`]. Returns the entry of the trash that has the data now.
    pub async fn dispose(&self, name: &str, disposal: Disposal) -> Result<Option<Entry>> {
        check(name)?;
        if let Some(volume) = self.read(name).ok().filter(|volume| volume.plugin().is_some()) {
            self.remove_from_plugin(&volume).await?;
        }
        self.remove_if(name, disposal, || Ok(())).await
    }

    /// Removes the volume's directory unless `may_remove` fails, which runs under the lock.
    pub(super) async fn remove_if(
        &self,
        name: &str,
        disposal: Disposal,
        may_remove: impl FnOnce() -> Result<()>,
    ) -> Result<Option<Entry>> {
        let guard = self.changing.of(name).lock_owned().await;
        let volume = self.read_or_placeholder(name)?;
        may_remove()?;
        let dir = self.dir.join(name);
        let this = self.clone();
        let name = name.to_owned();
        let removed = blocking(&dir, move |dir| {
            hold::unmount_all(&dir.join(DATA))?;
            let held = this.held(&name);
            let trashed = match reason_to_keep(&volume, &held, disposal) {
                Some(reason) => this.keep_in_trash(dir, trash::new_entry(&name, reason))?,
                None => None,
            };
            let stamp = held.map(|copy| copy.map(|copy| copy.stamp));
            let detached = match trashed {
                Some(_) => None,
                None => this.detach(dir, |dir| {
                    // First, so that what an interrupted removal leaves cannot pass for the recorded copy.
                    let _ = fs::remove_file(dir.join(stamps::STAMP));
                    fs::remove_file(dir.join(META))?;
                    fs::remove_dir_all(dir)
                })?,
            };
            let note = || match &stamp {
                Ok(stamp) => stamp.clone().map_or(Ok(()), |stamp| this.note_removal(&name, stamp)),
                Err(error) => Err(io::Error::other(error.to_string())),
            };
            let mut noted = note();
            this.changed.send_replace(());
            drop(guard);
            // Otherwise a power cut could bring the volume back with half of its files.
            File::open(&this.dir)?.sync_all()?;
            detached.as_deref().map_or(Ok(()), remove_path)?;
            // The disk may have been full until now.
            if noted.is_err() {
                let _guard = this.changing.of(&name).blocking_lock_owned();
                noted = if may_exist(dir) { noted } else { note() };
                this.changed.send_replace(());
            }
            if let Err(error) = noted {
                tracing::warn!(volume = name, %error, "failed to note a volume's removal; it counts as lost");
            }
            Ok(trashed)
        });
        removed.await.map_err(failed("remove", &dir))
    }

    /// `None` if the disk is full. The entry would then be evicted at once, and a removal must work without free space.
    fn keep_in_trash(&self, dir: &Path, entry: Entry) -> io::Result<Option<Entry>> {
        match self.move_to_trash(dir, &entry) {
            Ok(()) => Ok(Some(entry)),
            Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Frees the name of the volume in `dir`, and returns what is left to delete. Where no rename is possible, as on a full
    /// disk, it calls `delete_in_place`.
    pub(super) fn detach(
        &self,
        dir: &Path,
        delete_in_place: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<Option<PathBuf>> {
        match self.move_to_scratch(dir) {
            Ok(scratch) => Ok(Some(scratch)),
            Err(_) => delete_in_place(dir).map(|()| None),
        }
    }
}

/// `None` unless the volume has the data of a service.
fn reason_to_keep(volume: &Volume, held: &Result<Option<HeldCopy>>, disposal: Disposal) -> Option<Reason> {
    let reason = match disposal {
        Disposal::Trash => Reason::Removed,
        Disposal::TrashOtherCopy => Reason::Replaced,
        Disposal::Delete => return None,
    };
    // What cannot be read may be anybody's data.
    let Ok(held) = held else { return Some(reason) };
    let copy = held.as_ref().filter(|copy| copy.content == CopyContent::Data)?;
    // A volume that was imported or restored has no labels, but a task's start has raised its generation.
    let is_of_service = copy.stamp.generation > 0
        || stack_of(&volume.labels).is_some()
        || volume.labels.contains_key(LABEL_PROJECT_PATH);
    is_of_service.then_some(if copy.stamp.handover.is_some() { Reason::Replaced } else { reason })
}
