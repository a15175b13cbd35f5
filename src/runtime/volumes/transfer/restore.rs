//! Scratch directories for backups, and staging a restored copy for [`Transfers::install_arrival`].

use super::error::{Result, TransferError, at};
use super::{Ready, Stage, Transfers, lock, mirror, mounts, staging};
use crate::image::layer::in_root::open_host_dir;
use crate::volumes::trash::Trashed;
use crate::volumes::{DATA, Volume, Volumes, check, failed};
use nix::unistd::syncfs;
use std::path::{Path, PathBuf};
use swarm_model::trash::Reason;

/// A private directory on the volumes' file system, with an empty data directory. It is deleted when dropped.
pub struct Scratch {
    volumes: Volumes,
    path: PathBuf,
}

impl Scratch {
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn data(&self) -> PathBuf {
        self.path.join(DATA)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if self.path.exists() {
            self.volumes.discard(&self.path);
        }
    }
}

/// How far a restore has come on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restored {
    Nothing,
    /// With a new ticket for the install.
    Staged(u128),
    Installed,
}

impl Transfers {
    pub fn scratch(&self) -> Result<Scratch> {
        let scratch = Scratch { volumes: self.volumes.clone(), path: self.volumes.new_scratch_path() };
        staging::open_data(&scratch.path).map(|_| scratch)
    }

    /// A copy of a data directory that nothing writes to.
    pub fn copy_to_scratch(&self, directory: &Path) -> Result<Scratch> {
        let copy = self.scratch()?;
        let data = open_host_dir(directory).map_err(failed("open", directory))?;
        let check_space = || self.volumes.check_headroom();
        mirror::copy_tree(&data, &staging::open_data(&copy.path)?, &check_space)?;
        Ok(copy)
    }

    /// A directory for restic's cache, which may be deleted at any time.
    pub fn cache_dir(&self) -> Result<PathBuf> {
        let dir = self.volumes.transfer_dir().join("cache");
        Ok(std::fs::create_dir_all(&dir).map_err(failed("create", &dir)).map(|()| dir)?)
    }

    /// The state of the restore `move_id`. Fails if the volume's directory could not be replaced.
    pub fn restored(&self, name: &str, move_id: &str) -> Result<Restored> {
        check(name)?;
        let incoming = self.incoming(name);
        let mut stage = lock(&incoming.stage);
        if self.volumes.was_installed_by(name, move_id) {
            return self.volumes.sync_dir().map(|()| Restored::Installed);
        }
        let old = self.volumes.read(name).unwrap_or_else(|_| self.new_volume(name));
        if !old.options.is_empty() || !mounts(&old)?.is_empty() {
            return Err(TransferError::Mounted { name: old.name });
        }
        if stage.restored.as_deref() != Some(move_id) {
            return Ok(Restored::Nothing);
        }
        let own = stage.trashed.as_ref().filter(|trashed| trashed.entry.volume == name && old.labels.is_empty());
        let labels = own.map_or(old.labels, |trashed| trashed.labels());
        let (ticket, volume) = (rand::random(), Volume { labels, ..self.new_volume(name) });
        stage.ready.begin_pass();
        stage.ready.issue(ticket, Ready { volume, watch: self.volumes.watches.watch(name), standby: None });
        Ok(Restored::Staged(ticket))
    }

    /// Makes the entry `id` of the trash the staged copy of the restore `move_id`. `size_of` measures an entry.
    ///
    /// A removed volume and the copy for a fill leave the trash. Any other entry may be part of a checkpoint, so it is copied
    /// and can be restored again. If there is no room for that, a volume's own entry is used up rather than be of no use.
    pub fn stage_trashed(&self, id: &str, name: &str, move_id: &str, size_of: impl Fn(&Trashed) -> u64) -> Result<()> {
        check(name)?;
        let source = self.volumes.pin(id)?;
        if !matches!(source.entry.reason, Reason::Removed | Reason::Fill) {
            let missing_bytes =
                if self.copies_are_free()? { 0 } else { self.volumes.space()?.shortage(size_of(&source)) };
            if missing_bytes == 0 {
                return self.stage_restored(name, move_id, &self.copy_to_scratch(&source.data())?);
            }
            if source.entry.volume != name {
                return Err(TransferError::NoRoom { missing_bytes });
            }
        }
        let incoming = self.incoming(name);
        *lock(&incoming.stage) =
            Stage { restored: Some(move_id.to_owned()), trashed: Some(source), ..Stage::default() };
        Ok(())
    }

    /// Syncs a complete copy, and makes it the staged copy of the restore `move_id`.
    pub fn stage_restored(&self, name: &str, move_id: &str, copy: &Scratch) -> Result<()> {
        check(name)?;
        syncfs(staging::open_data(&copy.path)?).map_err(at(b""))?;
        let (incoming, place) = (self.incoming(name), self.volumes.incoming_dir().join(name));
        let mut stage = lock(&incoming.stage);
        *stage = Stage::default();
        if place.exists() {
            self.volumes.discard(&place);
        }
        let moved =
            std::fs::create_dir_all(self.volumes.incoming_dir()).and_then(|()| std::fs::rename(&copy.path, &place));
        moved.map_err(failed("create", &place))?;
        stage.restored = Some(move_id.to_owned());
        Ok(())
    }
}
