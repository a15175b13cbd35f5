//! The copies that a checkpoint makes of volumes.
//!
//! A copy is updated like a [shadow copy](super::shadow): while the containers run, and last while they are frozen. It is not
//! the volume's shadow copy itself, which a backup keeps locked for as long as it uploads.

use super::error::{Result, TransferError, at};
use super::mirror::{Mirror, Stage};
use super::{Scratch, Transfers, staging};
use crate::volumes::{Volume, failed, trash};
use nix::unistd::syncfs;
use swarm_model::WallTime;
use swarm_model::trash::{Entry, Reason, retired_by};

/// A copy that is not part of a checkpoint yet. It is deleted when dropped.
pub struct Draft {
    volume: Volume,
    scratch: Scratch,
    mirror: Mirror,
}

impl Draft {
    pub fn data(&self) -> std::path::PathBuf {
        self.scratch.data()
    }
}

impl Transfers {
    /// An empty copy of the volume.
    pub fn draft(&self, name: &str) -> Result<Draft> {
        let (volume, _) = self.open_source(name)?;
        Ok(Draft { volume, scratch: self.scratch()?, mirror: Mirror::default() })
    }

    /// Makes the copy equal to its volume. It is exact only if nothing writes to the volume meanwhile. It fails
    /// as soon as the disk is low, because the applications go on writing too.
    pub fn update_draft(&self, draft: &mut Draft, stage: Stage) -> Result<()> {
        let mut mirror = std::mem::take(&mut draft.mirror);
        let check_space = || self.volumes.check_headroom();
        self.mirror_volume(&draft.volume.name, draft.scratch.path(), &mut mirror, stage, &check_space)?;
        draft.mirror = mirror;
        Ok(())
    }

    /// Syncs the copy, and puts it into the trash. `time` is the instant that it shows.
    pub fn keep_draft(&self, draft: &Draft, reason: Reason, time: WallTime, size_bytes: u64) -> Result<Entry> {
        let dir = draft.scratch.path();
        syncfs(staging::open_data(dir)?).map_err(at(b""))?;
        let entry = Entry { time, size_bytes: Some(size_bytes), ..trash::new_entry(&draft.volume.name, reason) };
        self.volumes.keep_copy(dir, &draft.volume, &entry).map_err(failed("keep", dir))?;
        Ok(entry)
    }

    /// Makes room for copies of volumes of this size, and returns the entries that it has evicted. Only the copies of earlier
    /// checkpoints give way, only to a new one, and only if that is enough: the rest of the trash may exist nowhere else.
    pub fn make_room(&self, reason: Reason, size_bytes: u64, spared: &[String]) -> Result<Vec<Entry>> {
        let needed_bytes = if self.copies_are_free()? { 0 } else { size_bytes };
        let shortage = || self.volumes.space().map(|space| space.shortage(needed_bytes));

        let mut earlier: Vec<Entry> = self.volumes.trash()?.into_iter().map(|trashed| trashed.entry).collect();
        earlier.retain(|entry| {
            entry.reason == Reason::Checkpoint && reason == Reason::Checkpoint && !spared.contains(&entry.id)
        });
        if earlier.iter().filter_map(|entry| entry.size_bytes).sum::<u64>() < shortage()? {
            earlier.clear();
        }
        let mut evicted = Vec::new();
        for entry in earlier {
            if shortage()? > 0 && self.volumes.delete_unless_needed(&entry.id)? {
                evicted.push(entry);
            }
        }
        match shortage()? {
            0 => Ok(evicted),
            missing_bytes => Err(TransferError::NoRoom { missing_bytes }),
        }
    }

    /// Whether a copy shares the blocks of its source. Finding out takes space too, so a low disk is not asked.
    pub(super) fn copies_are_free(&self) -> Result<bool> {
        Ok(self.volumes.space()?.shortage(0) == 0 && self.has_reflinks()?)
    }

    /// Deletes the copies of earlier checkpoints that are [too many](retired_by) beside those with these IDs.
    pub fn retire_checkpoints(&self, ids: &[String], spared: &[String]) -> Result<()> {
        let mut entries: Vec<Entry> = self.volumes.trash()?.into_iter().map(|trashed| trashed.entry).collect();
        entries.retain(|entry| !spared.contains(&entry.id));
        let has_reflinks = self.has_reflinks()?;
        for newest in entries.iter().filter(|entry| ids.contains(&entry.id)) {
            for retired in retired_by(newest, &entries, has_reflinks) {
                self.volumes.delete_unless_needed(&retired.id)?;
            }
        }
        Ok(())
    }
}
