//! This host's [trash]. Each entry is a directory in `.trash`, with the layout of a volume.
//!
//! The entry's note, `trash.json`, is written into the volume's directory first, so one rename moves data and note together.
//! A directory in `.trash` without a note is what a crash has left, and is deleted. All methods block.

use super::transfer::write_synced;
use super::watch::Watch;
use super::{DATA, META, Result, Volume, VolumeError, Volumes, failed};
use crate::image::tree::remove_path;
use crate::shim::log::now_ns;
use fsutil::if_present;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use swarm_model::WallTime;
use swarm_model::trash::{self, Entry, Reason};
use tokio::sync::OwnedMutexGuard;

/// Not a valid volume name, so it clashes with no volume's directory or lock.
const TRASH: &str = ".trash";
const NOTE: &str = "trash.json";
/// The next sweep comes before an application that writes this fast has used up the space above the headroom.
const WRITE_BYTES_PER_SECOND: f64 = 2e9;
const SWEEP_INTERVAL_MIN: Duration = Duration::from_millis(100);
const SWEEP_INTERVAL_MAX: Duration = Duration::from_secs(30);

/// An entry with its place on the disk.
#[derive(Clone, Debug)]
pub struct Trashed {
    pub entry: Entry,
    pub(super) dir: PathBuf,
}

/// An entry that a restore needs. It is not deleted while this exists.
pub(super) type Pinned = Arc<Trashed>;

#[derive(Debug, Default)]
pub(super) struct Pins(Mutex<Vec<Weak<Trashed>>>);

/// Of the file system that holds the volumes.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    pub free_bytes: u64,
    /// See [`trash::headroom_bytes`].
    pub headroom_bytes: u64,
}

/// The result of [`Volumes::sweep_trash`].
#[derive(Debug)]
pub struct Sweep {
    /// The entries that were deleted before their time, because the disk is low.
    pub evicted: Vec<Entry>,
    /// The entries that only a user can delete.
    pub given_up: Vec<Entry>,
    /// A new entry calls for an earlier sweep. [`Volumes::changes`] reports it.
    pub next_in: Duration,
}

impl Space {
    /// By how much this many new bytes would reach into the headroom.
    pub fn shortage(self, bytes: u64) -> u64 {
        bytes.saturating_add(self.headroom_bytes).saturating_sub(self.free_bytes)
    }
}

impl Trashed {
    pub fn data(&self) -> PathBuf {
        self.dir.join(DATA)
    }

    /// Those that the volume had. They are only informative, so a damaged record does not keep the data from coming back.
    pub(super) fn labels(&self) -> BTreeMap<String, String> {
        let record = fs::read(self.dir.join(META)).ok().and_then(|json| serde_json::from_slice::<Volume>(&json).ok());
        record.map(|volume| volume.labels).unwrap_or_default()
    }
}

/// An entry for the volume as it is now, with a random ID.
pub(super) fn new_entry(volume: &str, reason: Reason) -> Entry {
    let id = hex::encode(rand::random::<[u8; 6]>());
    let time = WallTime((now_ns() / 1_000_000).cast_signed());
    Entry { id, volume: volume.to_owned(), reason, time, size_bytes: None }
}

/// Durably says what the volume in `dir` will be once it is in the trash.
pub(super) fn write_note(dir: &Path, entry: &Entry) -> io::Result<()> {
    write_synced(&dir.join(NOTE), &serde_json::to_vec(entry)?)?;
    File::open(dir)?.sync_all()
}

impl Volumes {
    /// Oldest first. An entry whose note cannot be read is neither listed nor deleted.
    pub fn trash(&self) -> Result<Vec<Trashed>> {
        let _lock = self.lock_trash();
        self.read_trash().map(|(entries, _)| entries)
    }

    pub fn space(&self) -> Result<Space> {
        let stat = nix::sys::statvfs::statvfs(&self.dir).map_err(io::Error::from).map_err(failed("read", &self.dir))?;
        let total_bytes = stat.blocks().saturating_mul(stat.fragment_size());
        let free_bytes = stat.blocks_available().saturating_mul(stat.fragment_size());
        Ok(Space { free_bytes, headroom_bytes: trash::headroom_bytes(total_bytes) })
    }

    /// Fails once the disk is low.
    pub(super) fn check_headroom(&self) -> io::Result<()> {
        match self.space().map_err(io::Error::other)?.shortage(0) {
            0 => Ok(()),
            _ => Err(io::Error::new(io::ErrorKind::StorageFull, "the disk cannot spare the space")),
        }
    }

    /// Deletes an entry, which needs no free space. Fails if a restore needs it.
    pub fn delete_from_trash(&self, id: &str) -> Result<()> {
        let lock = self.lock_trash();
        let Trashed { dir, .. } = self.find_in_trash(id)?;
        if self.is_pinned(id) {
            return Err(VolumeError::BeingRestored(id.to_owned()));
        }
        // First, or a power cut could leave an entry with half of its files.
        let unlisted = fs::remove_file(dir.join(NOTE)).and_then(|()| File::open(&dir)?.sync_all());
        unlisted.map_err(failed("remove", &dir))?;
        drop(lock);
        delete(&dir)
    }

    /// Deletes the entries that have expired, and then the oldest ones for as long as the disk is low.
    pub fn sweep_trash(&self, now: WallTime) -> Result<Sweep> {
        let lock = self.lock_trash();
        let (entries, debris) = self.read_trash()?;
        drop(lock);
        debris.iter().try_for_each(|dir| delete(dir))?;
        let (given_up, entries): (Vec<Entry>, Vec<Entry>) =
            entries.into_iter().map(|trashed| trashed.entry).partition(|entry| entry.expiry().is_none());
        if entries.is_empty() {
            return Ok(Sweep { evicted: Vec::new(), given_up, next_in: SWEEP_INTERVAL_MAX });
        }

        let (expired, unexpired): (Vec<Entry>, Vec<Entry>) =
            entries.into_iter().partition(|entry| entry.expiry() <= Some(now));
        for entry in expired {
            self.delete_unless_needed(&entry.id)?;
        }
        let mut evicted = Vec::new();
        for entry in unexpired {
            if self.space()?.shortage(0) == 0 {
                break;
            }
            if self.delete_unless_needed(&entry.id)? {
                evicted.push(entry);
            }
        }
        let space = self.space()?;
        let spare_bytes = space.free_bytes.saturating_sub(space.headroom_bytes);
        let time_to_fill = Duration::from_secs_f64(spare_bytes as f64 / WRITE_BYTES_PER_SECOND);
        Ok(Sweep { evicted, given_up, next_in: time_to_fill.clamp(SWEEP_INTERVAL_MIN, SWEEP_INTERVAL_MAX) })
    }

    /// As [`Self::delete_from_trash`], for the node's own housekeeping. Returns whether it has deleted the entry.
    pub fn delete_unless_needed(&self, id: &str) -> Result<bool> {
        match self.delete_from_trash(id) {
            Ok(()) => Ok(true),
            Err(VolumeError::NotInTrash(_) | VolumeError::BeingRestored(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Atomically and durably makes the volume in `dir` an entry.
    pub(super) fn move_to_trash(&self, dir: &Path, entry: &Entry) -> io::Result<()> {
        self.move_to_trash_by(dir, entry, |path| Some(fs::rename(dir, path))).map(drop)
    }

    /// As [`Self::move_to_trash`], for a copy of `volume` whose data is on the disk.
    pub(super) fn keep_copy(&self, dir: &Path, volume: &Volume, entry: &Entry) -> io::Result<()> {
        write_synced(&dir.join(META), &serde_json::to_vec(volume)?)?;
        self.move_to_trash(dir, entry)
    }

    /// As [`Self::move_to_trash`], unless a container has been given the volume since `watch` began. Returns whether it has moved.
    pub(super) fn move_unused_to_trash(&self, dir: &Path, entry: &Entry, watch: &Watch) -> io::Result<bool> {
        self.move_to_trash_by(dir, entry, |path| self.watches.unless_used(watch, || fs::rename(dir, path)))
    }

    fn move_to_trash_by(
        &self,
        dir: &Path,
        entry: &Entry,
        rename: impl FnOnce(&Path) -> Option<io::Result<()>>,
    ) -> io::Result<bool> {
        write_note(dir, entry)?;
        let _lock = self.lock_trash();
        let has_moved = rename(&self.new_trash_path()?).transpose()?.is_some();
        self.changed.send_replace(());
        self.sync_trash().map(|()| has_moved)
    }

    pub(super) fn pin(&self, id: &str) -> Result<Pinned> {
        let _lock = self.lock_trash();
        let pinned = Arc::new(self.find_in_trash(id)?);
        let mut pins = self.trash_pins.0.lock().unwrap_or_else(PoisonError::into_inner);
        pins.retain(|pin| pin.strong_count() > 0);
        pins.push(Arc::downgrade(&pinned));
        Ok(pinned)
    }

    /// The right to take the entry out of the trash. Fails if it is no longer there. It is taken before the locks of volumes.
    pub(super) fn take_turn_at(&self, trashed: &Trashed) -> Result<OwnedMutexGuard<()>> {
        let turn = self.changing.of(&format!("{TRASH}/{}", trashed.entry.id)).blocking_lock_owned();
        let _lock = self.lock_trash();
        self.find_in_trash(&trashed.entry.id).map(|_| turn)
    }

    /// Held while a directory enters or leaves the trash. It is taken after the locks of volumes.
    pub(super) fn lock_trash(&self) -> OwnedMutexGuard<()> {
        self.changing.of(TRASH).blocking_lock_owned()
    }

    pub(super) fn new_trash_path(&self) -> io::Result<PathBuf> {
        let trash = self.dir.join(TRASH);
        if !trash.try_exists()? {
            fs::create_dir(&trash)?;
            File::open(&self.dir)?.sync_all()?;
        }
        Ok(trash.join(format!("{:032x}", rand::random::<u128>())))
    }

    pub(super) fn sync_trash(&self) -> io::Result<()> {
        File::open(self.dir.join(TRASH))?.sync_all()
    }

    fn is_pinned(&self, id: &str) -> bool {
        let pins = self.trash_pins.0.lock().unwrap_or_else(PoisonError::into_inner);
        pins.iter().filter_map(Weak::upgrade).any(|pinned| pinned.entry.id == id)
    }

    /// The caller has locked the trash.
    fn find_in_trash(&self, id: &str) -> Result<Trashed> {
        let (entries, _) = self.read_trash()?;
        entries.into_iter().find(|found| found.entry.id == id).ok_or_else(|| VolumeError::NotInTrash(id.to_owned()))
    }

    /// The entries, and the directories without a note. The caller has locked the trash.
    fn read_trash(&self) -> Result<(Vec<Trashed>, Vec<PathBuf>)> {
        let trash = self.dir.join(TRASH);
        let mut entries = Vec::new();
        let mut debris = Vec::new();
        for child in if_present(fs::read_dir(&trash)).map_err(failed("read", &trash))?.into_iter().flatten() {
            let dir = child.map_err(failed("read", &trash))?.path();
            match if_present(fs::read(dir.join(NOTE)).and_then(|json| Ok(serde_json::from_slice(&json)?))) {
                Ok(Some(entry)) => entries.push(Trashed { entry, dir }),
                Ok(None) => debris.push(dir),
                Err(error) => tracing::debug!(path = %dir.display(), %error, "cannot read an entry of the trash"),
            }
        }
        entries.sort_by(|one, other| (one.entry.time, &one.entry.id).cmp(&(other.entry.time, &other.entry.id)));
        Ok((entries, debris))
    }
}

/// A sweep may be deleting the same directory, and then finishes the work.
fn delete(dir: &Path) -> Result<()> {
    if_present(remove_path(dir)).map(drop).map_err(failed("remove", dir))
}
