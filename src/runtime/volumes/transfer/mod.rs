//! Copies volumes between hosts, and to and from tar archives.
//!
//! A move is a series of passes. In each, the target describes its staged copy ([`Transfers::begin_pass`]), the source
//! sends what differs ([`Transfers::send`]), and the target applies it ([`Transfers::receive`]). The last pass runs
//! while no container uses the source, and yields a ticket for [`Transfers::install`].
//!
//! Passes only ever write to a staging directory. A ticket is valid for one install, and only until the next pass
//! begins or a container is given the target's volume of that name. So a caller that gets its ticket first and then
//! confirms that the move is still current cannot replace live data, however long it is paused in between.

mod archive;
mod checkpoint;
mod content;
mod database_log;
mod delta;
mod error;
mod extents;
mod format;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod import_mark;
mod index;
mod inode;
mod journal;
mod mirror;
mod receive;
mod restore;
mod send;
mod shadow;
mod staging;
mod standby;
#[cfg(test)]
mod tests;
mod tracker;
mod trashed_files;
mod walk;
mod watcher;

pub use checkpoint::Draft;
pub use database_log::{LogDirectory, connect_within};
pub use error::TransferError;
pub use mirror::Stage as CopyStage;
pub use restore::{Restored, Scratch};
pub use shadow::{NewUsers, ShadowId, has_standby_sources};
pub(super) use staging::write_synced;
pub(super) use tracker::{Finding, Tracker};

use super::trash::Pinned;
use super::watch::Watch;
use super::{DATA, Volume, VolumeError, Volumes, check, failed};
use crate::image::layer::in_root::open_host_dir;
use crate::image::layer::overlay::mounts_below;
use crate::pieces::{Archive, Pieces};
use crate::shim::log::{now_ns, rfc3339_nanos};
use error::{Result, at};
use fsutil::Fsync;
use index::Index;
use nix::unistd::syncfs;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufReader, Read};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use swarm_model::WallTime;
use swarm_model::model::{CopyOrigin, CopyStamp};
use swarm_model::volume_move::{Arrival, Expected, Reservations, TicketError, TicketSlot, project_data};

/// The names of the volumes that pruning must keep, as JSON.
const RESERVED: &str = "reserved.json";
/// The version of that list, from feature level 3.
const VERSION: &str = "reserved-version.json";
/// The retentions of the volumes that stand for paths of projects.
const PROJECT_DATA: &str = "project-data.json";

/// Whether a container that has not exited mounts this directory. It may block, and answers true when in doubt.
pub type InUse = Box<dyn Fn(&Path) -> bool + Send + Sync>;

/// The transfers of one host. All methods block, some for as long as it takes to read a volume.
pub struct Transfers {
    volumes: Volumes,
    in_use: InUse,
    incoming: Mutex<BTreeMap<String, Arc<Incoming>>>,
    reserved: Mutex<Reservations>,
    shadows: Mutex<BTreeMap<ShadowId, shadow::Shadow>>,
    standbys: standby::Standbys,
    pinned_shadows: Mutex<BTreeSet<ShadowId>>,
}

/// A volume that is being moved here.
#[derive(Default)]
struct Incoming {
    /// Locked while the staging directory is read or written.
    stage: Mutex<Stage>,
    received_bytes: AtomicU64,
}

#[derive(Default)]
struct Stage {
    /// `None` when the content of the staging directory is unknown.
    index: Option<Index>,
    ready: TicketSlot<Ready>,
    /// The restore whose complete copy is in the staging directory.
    restored: Option<String>,
    /// That restore has no copy. It takes this entry out of the trash.
    trashed: Option<Pinned>,
}

/// A complete, exact copy that waits to be installed.
struct Ready {
    volume: Volume,
    watch: Watch,
    /// The copy is the standby of this round, and not in the staging directory.
    standby: Option<u64>,
}

/// The result of a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Received {
    pub data_bytes: u64,
    /// Entries that were created, modified or deleted.
    pub changes: u64,
    /// After a last pass.
    pub ticket: Option<u128>,
}

impl Transfers {
    /// Deletes what interrupted imports left behind. Writes nothing, so it works on a full disk.
    pub fn new(volumes: Volumes, in_use: InUse) -> Self {
        staging::delete_in_background(entries(&volumes.scratch_dir()));
        let dir = volumes.transfer_dir();
        let read = read_json(&dir.join(RESERVED)).and_then(|names| {
            let version = read_json(&dir.join(VERSION))?;
            Ok(Reservations { names, version, project_data: read_json(&dir.join(PROJECT_DATA))? })
        });
        let reserved = read.unwrap_or_else(|error| {
            tracing::error!(%error, dir = %dir.display(), "cannot read which volumes are reserved; none is pruned until the leader sends its list");
            let name = |path: &PathBuf| Some(path.file_name()?.to_str()?.to_owned());
            Reservations { names: entries(&volumes.dir).iter().filter_map(name).collect(), ..Reservations::default() }
        });
        Self {
            volumes,
            in_use,
            incoming: Mutex::default(),
            reserved: Mutex::new(reserved),
            shadows: Mutex::default(),
            pinned_shadows: Mutex::default(),
            standbys: standby::Standbys::default(),
        }
    }

    /// On the target: the index of the staged copy, for [`Self::send`]. `None` if the move `move_id` has already
    /// installed the volume. Fails if a volume of this name has data, unless it may be `replace`d.
    pub fn begin_pass(&self, name: &str, move_id: &str, replace: bool) -> Result<Option<Archive>> {
        check(name)?;
        let incoming = self.incoming(name);
        let mut stage = lock(&incoming.stage);
        if self.volumes.was_installed_by(name, move_id) {
            return self.volumes.sync_dir().map(|()| None);
        }
        let changing = self.volumes.changing.of(name).blocking_lock_owned();
        self.check_replaceable(name, &Arrival { move_id: move_id.to_owned(), replace, stamp: None, keep_as: None })?;
        drop(changing);
        stage.ready.begin_pass();
        stage.restored = None;
        stage.trashed = None;
        let index = match stage.index.take() {
            Some(index) => index,
            None => {
                let root = staging::open_data(&self.volumes.incoming_dir().join(name))?;
                let index = Index::scan(&root)?;
                if std::fs::read_dir(self.volumes.incoming_dir().join(name).join(DATA)).is_ok_and(has_entries) {
                    // An interrupted pass has not synced what it wrote.
                    syncfs(&root).map_err(at(b""))?;
                }
                let chunks = index.files.values().flat_map(|file| &file.chunks);
                incoming.received_bytes.store(chunks.map(|chunk| u64::from(chunk.length)).sum(), Ordering::Relaxed);
                index
            }
        };
        stage.index.insert(index).offer().map(Some)
    }

    /// On the source: what differs from `index`. A `last` pass fails if a container uses the volume at any time during
    /// it.
    pub fn send(self: &Arc<Self>, name: &str, index: impl Read, last: bool) -> Result<Archive> {
        let index = Index::read(BufReader::new(index))?;
        let watch = self.volumes.watches.watch(name);
        let (volume, root) = self.open_source(name)?;
        if last {
            self.check_unused(&volume)?;
        }
        let this = Arc::clone(self);
        stream(move |out| {
            let pass = send::Pass { volume: &volume, root: &root, index: &index, last, settle: send::SETTLE };
            pass.send(out, || {
                // A volume that is removed during the pass would look like one whose files were all deleted.
                if this.volumes.read(&volume.name)? != volume {
                    return Err(VolumeError::NotFound(volume.name.clone()).into());
                }
                match last && (watch.was_used() || (this.in_use)(&volume.mountpoint)) {
                    true => Err(TransferError::InUse { name: volume.name.clone() }),
                    false => Ok(()),
                }
            })
        })
    }

    /// On the target: applies a stream to the staged copy and syncs it.
    pub fn receive(&self, name: &str, stream: impl Read) -> Result<Received> {
        check(name)?;
        let mut stream = BufReader::new(stream);
        let header = receive::read_header(&mut stream)?;
        let incoming = self.incoming(name);
        let mut stage = lock(&incoming.stage);
        let base = stage.index.take_if(|index| index.id == header.base).ok_or(TransferError::Superseded)?;
        let root = staging::open_data(&self.volumes.incoming_dir().join(name))?;
        let mut applied = receive::apply(stream, &header, &root, base, &incoming.received_bytes)?;
        applied.index.id = rand::random();
        stage.index = Some(applied.index);
        let ticket = header.last.then(rand::random::<u128>);
        if let Some(ticket) = ticket {
            let volume = Volume { labels: header.labels, created_at: header.created_at, ..self.new_volume(name) };
            stage.ready.issue(ticket, Ready { volume, watch: self.volumes.watches.watch(name), standby: None });
        }
        Ok(Received { data_bytes: applied.data_bytes, changes: applied.changes, ticket })
    }

    /// On the target: atomically and durably makes the staged copy the volume.
    pub fn install(&self, name: &str, move_id: &str, ticket: u128, replace: bool) -> Result<()> {
        self.install_arrival(
            name,
            &Arrival { move_id: move_id.to_owned(), replace, stamp: None, keep_as: None },
            ticket,
        )
    }

    /// As [`Self::install`], with the arrival's stamp.
    pub fn install_arrival(&self, name: &str, arrival: &Arrival, ticket: u128) -> Result<()> {
        check(name)?;
        let incoming = self.incoming(name);
        let mut stage = lock(&incoming.stage);
        let ready = stage.ready.redeem(ticket, |ready| ready.watch.was_used()).map_err(|error| match error {
            TicketError::Superseded => TransferError::Superseded,
            TicketError::VolumeUsed => TransferError::InUse { name: name.to_owned() },
        })?;
        (stage.index, stage.restored) = (None, None);
        let trashed = stage.trashed.take();
        arrival.keep_as.as_deref().map(check).transpose()?;
        if let Some(round) = ready.standby {
            return self.install_standby(&ready, arrival, round);
        }
        // After another restore has taken the entry, its directory has the copy which that one has replaced.
        let _turn = trashed.as_ref().map(|it| self.volumes.take_turn_at(it)).transpose()?;
        let staging = trashed.as_ref().map_or_else(|| self.volumes.incoming_dir().join(name), |it| it.dir.clone());
        let stamp = || self.check_replaceable(name, arrival).map(|()| arrival.stamp.clone());
        self.volumes.swap_in(&staging, &ready.volume, &arrival.move_id, arrival.keep_as.as_deref(), &ready.watch, stamp)
    }

    /// Bytes received so far for each volume that has a staged copy.
    pub fn staged(&self) -> BTreeMap<String, u64> {
        let names = entries(&self.volumes.incoming_dir());
        let names = names.iter().filter_map(|path| path.file_name()?.to_str());
        names.map(|name| (name.to_owned(), self.incoming(name).received_bytes.load(Ordering::Relaxed))).collect()
    }

    /// As [`Self::staged`], but from memory, so it responds while the disk hangs. It may list moves that have ended.
    pub fn received_bytes(&self) -> BTreeMap<String, u64> {
        lock(&self.incoming)
            .iter()
            .map(|(name, it)| (name.clone(), it.received_bytes.load(Ordering::Relaxed)))
            .collect()
    }

    /// Deletes the staged copies of all volumes but `wanted`. Waits for passes that are writing to them.
    pub fn discard_staged_except(&self, wanted: &BTreeSet<String>) {
        for name in self.staged().keys().filter(|name| !wanted.contains(*name)) {
            let incoming = self.incoming(name);
            let mut stage = lock(&incoming.stage);
            *stage = Stage::default();
            self.volumes.discard(&self.volumes.incoming_dir().join(name));
        }
        // A standby's ticket has no staged copy. Nobody can have locked an entry that is not shared.
        let is_promotion = |stage: &Stage| stage.ready.is_issued() && stage.trashed.is_none();
        lock(&self.incoming).retain(|name, incoming| {
            wanted.contains(name) || Arc::strong_count(incoming) > 1 || is_promotion(&lock(&incoming.stage))
        });
    }

    /// Whether the cluster needs the volume on this host even while no container uses it.
    pub fn is_reserved(&self, name: &str) -> bool {
        lock(&self.reserved).names.contains(name)
    }

    /// Whether the volume stands for a path of a project, and is [protected](project_data) for that reason.
    pub fn is_project_data(&self, name: &str, labels: &BTreeMap<String, String>) -> bool {
        let now = WallTime((now_ns() / 1_000_000).cast_signed());
        project_data::is_protected(labels, lock(&self.reserved).project_data.get(name).copied(), now)
    }

    /// Replaces the list of reserved volumes. If it cannot be stored, it still applies until the daemon exits.
    pub fn reserve(&self, names: BTreeSet<String>) -> Result<()> {
        self.update_reserved(Expected { reserved: names, ..Expected::default() }, |_| true)
    }

    /// Applies the leader's list: discards the staged copies that are not wanted, and reserves volumes. A list that is
    /// older than an earlier one discards and releases nothing.
    pub fn apply_list(&self, list: Expected) -> Result<()> {
        let is_outdated = lock(&self.reserved).is_outdated(&list);
        if !is_outdated {
            // Discarding comes first: it may free the space that the list needs.
            self.discard_staged_except(&list.incoming);
            self.discard_shadows_except(&list.shadows);
        }
        self.update_reserved(list, |name| self.volumes.dir.join(name).exists())
    }

    fn update_reserved(&self, list: Expected, exists: impl Fn(&str) -> bool) -> Result<()> {
        let mut reserved = lock(&self.reserved);
        reserved.update(list, exists);
        let dir = self.volumes.transfer_dir();
        write_json(&dir, PROJECT_DATA, &reserved.project_data)?;
        write_json(&dir, RESERVED, &reserved.names)?;
        // With nothing reserved, a late list has nothing to release.
        if reserved.names.is_empty() { Ok(()) } else { write_json(&dir, VERSION, &reserved.version) }
    }

    /// Free bytes on the file system that holds the volumes.
    pub fn free_bytes(&self) -> Result<u64> {
        Ok(self.volumes.space()?.free_bytes)
    }

    /// The volume as a tar archive. It is not a snapshot: a container may write meanwhile.
    pub fn export(&self, name: &str) -> Result<Archive> {
        let (_, root) = self.open_source(name)?;
        stream(move |out| archive::export(&root, out))
    }

    /// Fills an empty, unused volume from a tar archive, or creates it. All or nothing. Returns whether it is new.
    /// With an `import_id`, [`Volumes::remove_import`] can take the copy back.
    pub fn import(&self, name: &str, archive: impl Read, import_id: Option<&str>) -> Result<bool> {
        check(name)?;
        let watch = self.volumes.watches.watch(name);
        let existing = self.check_importable(name)?;
        let volume = existing.clone().unwrap_or_else(|| self.new_volume(name));
        let staging = self.volumes.new_scratch_path();
        let imported = staging::open_data(&staging).and_then(|root| {
            archive::import(archive, root.try_clone().map_err(at(b""))?)?;
            syncfs(&root).map_err(at(b""))?;
            import_id.map_or(Ok(()), |id| import_mark::write(&staging, id))?;
            self.volumes.swap_in(&staging, &volume, "", None, &watch, || {
                let filled = self.check_importable(name)?.and(self.volumes.held(name)?);
                Ok(filled.map(|copy| match copy.stamp.origin {
                    CopyOrigin::Image => CopyStamp { origin: CopyOrigin::Local, ..copy.stamp },
                    CopyOrigin::Local | CopyOrigin::Move => copy.stamp,
                }))
            })
        });
        imported.map(|()| existing.is_none()).inspect_err(|_| staging::delete(&staging))
    }

    fn incoming(&self, name: &str) -> Arc<Incoming> {
        Arc::clone(lock(&self.incoming).entry(name.to_owned()).or_default())
    }

    fn new_volume(&self, name: &str) -> Volume {
        Volume {
            name: name.to_owned(),
            labels: BTreeMap::new(),
            options: BTreeMap::new(),
            created_at: rfc3339_nanos(now_ns()),
            owner: None,
            mountpoint: self.volumes.dir.join(name).join(DATA),
        }
    }

    fn open_source(&self, name: &str) -> Result<(Volume, OwnedFd)> {
        check(name)?;
        let volume = self.volumes.read(name)?;
        // A disk that the operator mounted at the volume's root is read like any directory.
        if !volume.options.is_empty() || mounts(&volume)?.iter().any(|mount| *mount != volume.mountpoint) {
            return Err(TransferError::Mounted { name: volume.name });
        }
        let root = open_host_dir(&volume.mountpoint).map_err(failed("open", &volume.mountpoint))?;
        Ok((volume, root))
    }

    fn check_unused(&self, volume: &Volume) -> Result<()> {
        match (self.in_use)(&volume.mountpoint) {
            true => Err(TransferError::InUse { name: volume.name.clone() }),
            false => Ok(()),
        }
    }

    /// The existing volume, if there is one. Fails if its directory cannot be swapped for another.
    fn swappable(&self, name: &str) -> Result<Option<Volume>> {
        let volume = match self.volumes.read(name) {
            // Data whose metadata file is lost is still somebody's data.
            Err(VolumeError::NotFound(_)) => match self.new_volume(name) {
                orphan if is_filled(&orphan.mountpoint)? => orphan,
                _ => return Ok(None),
            },
            volume => volume?,
        };
        if !volume.options.is_empty() || !mounts(&volume)?.is_empty() {
            return Err(TransferError::Mounted { name: volume.name });
        }
        self.check_unused(&volume).map(|()| Some(volume))
    }

    fn check_replaceable(&self, name: &str, arrival: &Arrival) -> Result<()> {
        match self.swappable(name)? {
            // A restore keeps what it replaces, so it need not be able to read that.
            Some(volume) if arrival.keep_as.is_none() && !arrival.may_replace(self.volumes.held(name)?.as_ref()) => {
                Err(TransferError::Exists { name: volume.name })
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check_importable(&self, name: &str) -> Result<Option<Volume>> {
        let Some(volume) = self.swappable(name)? else { return Ok(None) };
        match has_entries(std::fs::read_dir(&volume.mountpoint).map_err(failed("read", &volume.mountpoint))?) {
            true => Err(TransferError::NotEmpty { name: volume.name }),
            false => Ok(Some(volume)),
        }
    }
}

/// Runs `write` on a thread of its own, and returns what it writes. The thread ends when the stream is dropped.
fn stream(write: impl FnOnce(&mut Pieces) -> Result<()> + Send + 'static) -> Result<Archive> {
    let (pieces, stream) = Pieces::new();
    let fill = move || pieces.fill(|out| write(out).map_err(|error| io::Error::other(error.one_line())));
    std::thread::Builder::new().name("volume-send".to_owned()).spawn(fill).map_err(TransferError::Interrupted)?;
    Ok(stream)
}

/// The default if the file is missing.
fn read_json<T: DeserializeOwned + Default>(path: &Path) -> io::Result<T> {
    fsutil::if_present(std::fs::read(path))?.map_or_else(|| Ok(T::default()), |json| Ok(serde_json::from_slice(&json)?))
}

/// Writes nothing if the file has this value already.
fn write_json<T: Serialize + DeserializeOwned + Default + PartialEq>(dir: &Path, name: &str, value: &T) -> Result<()> {
    let (path, temporary) = (dir.join(name), dir.join("reserved.tmp"));
    if read_json::<T>(&path).is_ok_and(|stored| stored == *value) {
        return Ok(());
    }
    let json = serde_json::to_vec(value).map_err(io::Error::from).map_err(failed("write", &path))?;
    let write = |()| fsutil::replace(&path, &temporary, &json, fsutil::DEFAULT_MODE, Fsync::FileAndDirectory);
    Ok(std::fs::create_dir_all(dir).and_then(write).map_err(failed("write", &path))?)
}

fn mounts(volume: &Volume) -> Result<Vec<PathBuf>> {
    let mounts = mounts_below(&volume.mountpoint).map_err(io::Error::other);
    Ok(mounts.map_err(failed("list the mounts below", &volume.mountpoint))?)
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

fn is_filled(dir: &Path) -> Result<bool> {
    Ok(fsutil::if_present(std::fs::read_dir(dir)).map_err(failed("read", dir))?.is_some_and(has_entries))
}

fn has_entries(mut dir: std::fs::ReadDir) -> bool {
    dir.next().is_some()
}

/// A panic during a pass leaves the index `None`, so the state behind a poisoned lock is still valid.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
