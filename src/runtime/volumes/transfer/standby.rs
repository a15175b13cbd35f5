//! The standbys that this host keeps for other hosts' volumes, by the rules of [`Generations`].
//!
//! `.transfer/standby/NAME/0` and `1` each have the layout of a volume, and `.transfer/standbys.json` says which one is
//! published. That file is read for each decision: after a failed write, only the disk knows what it says.

use super::content::{BLOCK_BYTES, UNCHECKED};
use super::error::{Result, TransferError, at};
use super::index::Index;
use super::{Ready, Transfers, entries, lock, mirror, read_json, receive, staging};
use crate::image::layer::in_root::open_host_dir;
use crate::pieces::Archive;
use crate::volumes::{DATA, Volume, check, failed, trash};
use fsutil::Fsync;
use nix::fcntl::{RenameFlags, renameat2};
use nix::unistd::syncfs;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex};
use swarm_model::WallTime;
use swarm_model::model::{CopyContent, CopyOrigin, CopyStamp, Promotion};
use swarm_model::standby::{Generations, Listing, Manifest, Published};
use swarm_model::trash::{Entry, Reason};
use swarm_model::volume_move::Arrival;

const MANIFEST: &str = "standbys.json";
/// In the directory of a volume that stands for the published generation: that generation's round.
const ROUND: &str = "standby-round";

/// Of both generations, where known. It is locked while the spare one is read or written, and before `rounds`.
type Indexes = Mutex<[Known; 2]>;

/// What is known of a generation's content.
#[derive(Default)]
struct Known {
    index: Option<Index>,
    /// The round that it is an exact copy of, and its [`mark`] since then.
    round: Option<(u64, Mark)>,
}

/// Changes if somebody empties or replaces the directory.
type Mark = (u64, i64, i64);

fn mark(data: &Path) -> Option<Mark> {
    fs::metadata(data).ok().map(|found| (found.ino(), found.ctime(), found.ctime_nsec()))
}

impl Known {
    fn round(&self, data: &Path) -> Option<u64> {
        self.round.filter(|(_, known)| mark(data) == Some(*known)).map(|(round, _)| round)
    }
}

#[derive(Default)]
pub(super) struct Standbys {
    /// Also locked while the manifest or a published generation changes. It is never held during a transfer.
    rounds: Mutex<Generations>,
    indexes: Mutex<BTreeMap<String, Arc<Indexes>>>,
}

impl Transfers {
    /// The directory with both generations.
    pub fn standby_path(&self, name: &str) -> PathBuf {
        self.volumes.transfer_dir().join("standby").join(name)
    }

    pub fn list_standbys(&self) -> Result<Listing> {
        let (_rounds, dir) = (lock(&self.standbys.rounds), self.standby_path(""));
        let mut listing = Listing::new();
        for entry in fsutil::if_present(fs::read_dir(&dir)).map_err(failed("read", &dir))?.into_iter().flatten() {
            let name = entry.map_err(failed("read", &dir))?.file_name().to_string_lossy().into_owned();
            listing.insert(name.clone(), self.published(&name)?);
        }
        Ok(listing)
    }

    /// Begins a round, and returns its ID.
    pub fn open_round(&self, names: &[String], orphaned: &[u64]) -> Result<u64> {
        let (mut rounds, round, dir) = (lock(&self.standbys.rounds), rand::random(), self.volumes.transfer_dir());
        // A daemon may have died before its last manifest was durable. A power cut would then publish the spare generation.
        fs::create_dir_all(&dir).and_then(|()| File::open(&dir)?.sync_all()).map_err(failed("sync", &dir))?;
        for name in names {
            check(name)?;
            self.keep_if_orphaned(name, orphaned)?;
            rounds.open(name, round);
        }
        Ok(round)
    }

    /// Describes the spare generation for [`Self::send_shadow`]: by its round if that is among the source's `bases`, and
    /// otherwise by an index.
    pub fn standby_index(&self, name: &str, round: u64, bases: &[u64]) -> Result<Archive> {
        let indexes = self.indexes(name)?;
        let mut indexes = lock(&indexes);
        let spare = self.begin_write(name, round)?;
        self.take_old_copy(name, round)?;
        let data = self.generation(name, spare).join(DATA);
        let other = self.generation(name, 1 - spare).join(DATA);
        let known = std::mem::take(&mut indexes[spare]);
        let is_new = !data.exists();
        let root = staging::open_data(&self.generation(name, spare))?;
        let mut base = known.round(&data);
        let mut index = known.index.filter(|index| base.is_some() && index.since.is_none());
        if base.is_none() {
            // This only saves sending the whole volume a second time.
            if let Some(published) = open_host_dir(&other).ok().filter(|_| is_new) {
                mirror::copy_tree(&published, &root, UNCHECKED)?;
                base = indexes[1 - spare].round(&other);
            }
            // Nothing has synced the new directories, or what an interrupted round wrote.
            syncfs(&root).map_err(at(b""))?;
        }
        if let Some(since) = base.filter(|base| bases.contains(base)) {
            index = Some(Index { since: Some(since), ..Index::default() });
        }
        let index = index.map_or_else(|| Index::scan_in(&root, BLOCK_BYTES), Ok)?;
        // The generation stays what it is until a stream arrives.
        indexes[spare].round = base.zip(mark(&data));
        indexes[spare].index.insert(index).offer()
    }

    /// Renames a volume that a switch-over has left to the generation that it stands for. The round's leader has read that
    /// the volume's current copy is elsewhere.
    fn take_old_copy(&self, name: &str, round: u64) -> Result<()> {
        let mut rounds = lock(&self.standbys.rounds);
        rounds.begin_write(&self.manifest()?, name, round).ok_or(TransferError::Superseded)?;
        let Some(published) = self.published(name)? else { return Ok(()) };
        let generation = self.generation(name, published.generation);
        if generation.try_exists().map_err(failed("read", &generation))? {
            return Ok(());
        }
        let watch = self.volumes.watches.watch(name);
        let _changing = self.volumes.changing.of(name).blocking_lock_owned();
        let is_left_by_move =
            self.volumes.held(name)?.is_some_and(|copy| is_unused(&copy.stamp) && !copy.stamp.is_restored);
        if !is_left_by_move || self.swappable(name).is_err() {
            return Ok(());
        }
        let standby = self.standby_path(name);
        fs::create_dir_all(&standby).map_err(failed("create", &standby))?;
        let place = self.volumes.dir.join(name);
        self.volumes
            .watches
            .unless_used(&watch, || fs::rename(&place, &generation))
            .transpose()
            .map_err(failed("move", &place))?;
        self.volumes.stamp_changed(name);
        // What the volume had beside its data, such as the manifest of project files, would be outdated at a promotion.
        entries(&generation).iter().filter(|path| !path.ends_with(DATA)).for_each(|path| staging::delete(path));
        File::open(&standby).and_then(|dir| dir.sync_all()).map_err(failed("sync", &standby))?;
        self.volumes.sync_dir()
    }

    /// On the source of a switch-over: publishes the volume, which the move `move_id` has sealed, as the standby. It stays a
    /// volume until the next round, so the move can still be cancelled.
    pub fn reverse(&self, name: &str, move_id: &str, lineage: u64, time: WallTime) -> Result<()> {
        let indexes = self.indexes(name)?;
        let mut indexes = lock(&indexes);
        let mut rounds = lock(&self.standbys.rounds);
        let _changing = self.volumes.changing.of(name).blocking_lock_owned();
        let handover = self.volumes.held(name)?.and_then(|copy| copy.stamp.handover);
        if handover.is_none_or(|handover| handover.move_id != move_id) {
            return Err(TransferError::Superseded);
        }
        rounds.close(name);
        *indexes = Default::default();
        let mut manifest = self.manifest()?;
        // The manifest must never name a half-deleted directory.
        if manifest.remove(name).is_some() {
            self.write_manifest(&manifest)?;
        }
        if self.standby_path(name).exists() {
            self.volumes.discard(&self.standby_path(name));
        }
        let round = rand::random::<u64>();
        let place = self.volumes.dir.join(name);
        staging::write_synced(&place.join(ROUND), round.to_string().as_bytes())
            .and_then(|()| File::open(&place)?.sync_all())
            .and_then(|()| fs::create_dir_all(self.standby_path(name)))
            .map_err(failed("write", &place))?;
        let labels = self.volumes.read(name)?.labels;
        manifest.insert(name.to_owned(), Published { round, generation: 0, lineage, time, labels });
        self.write_manifest(&manifest)
    }

    /// Applies a stream to the spare generation, and syncs it.
    pub fn receive_standby(&self, name: &str, round: u64, stream: impl Read) -> Result<()> {
        let mut stream = BufReader::new(stream);
        let header = receive::read_header(&mut stream)?;
        let indexes = self.indexes(name)?;
        let mut indexes = lock(&indexes);
        let spare = self.begin_write(name, round)?;
        let base = indexes[spare].index.take_if(|index| index.id == header.base).ok_or(TransferError::Superseded)?;
        indexes[spare].round = None;
        let is_whole = base.since.is_none();
        let data = self.generation(name, spare).join(DATA);
        let root = open_host_dir(&data).map_err(failed("open", &data))?;
        let applied = receive::apply(stream, &header, &root, base, &AtomicU64::new(0))?;
        let index = is_whole.then(|| Index { id: rand::random(), ..applied.index });
        indexes[spare] = Known { index, round: Some(round).zip(mark(&data)) };
        lock(&self.standbys.rounds).end_write(name, round, header.labels).ok_or(TransferError::Superseded)
    }

    /// Atomically and durably makes the round's data the standby of all these volumes.
    pub fn publish_round(&self, round: u64, lineages: &BTreeMap<String, u64>, time: WallTime) -> Result<()> {
        let mut rounds = lock(&self.standbys.rounds);
        self.write_manifest(&rounds.publish(self.manifest()?, round, lineages, time).ok_or(TransferError::Superseded)?)
    }

    /// Deletes both generations, unless the standby is no longer the `listed` one.
    pub fn discard_standby(&self, name: &str, listed: Option<&Published>, orphaned: &[u64]) -> Result<()> {
        let indexes = self.indexes(name)?;
        let (mut indexes, mut rounds) = (lock(&indexes), lock(&self.standbys.rounds));
        if self.published(name)?.as_ref() != listed {
            return Err(TransferError::Superseded);
        }
        self.keep_if_orphaned(name, orphaned)?;
        rounds.close(name);
        *indexes = Default::default();
        let mut manifest = self.manifest()?;
        if let Some(published) = manifest.remove(name) {
            // The spare generation frees the space for the manifest, which must never name a half-deleted directory.
            self.volumes.discard(&self.generation(name, usize::from(published.generation == 0)));
            self.write_manifest(&manifest)?;
        }
        self.volumes.discard(&self.standby_path(name));
        Ok(())
    }

    /// A ticket to install the standby. `None` if the move has done that. It ends the open round, so that the other
    /// volumes of the group stay at the same round.
    pub fn stage_standby(&self, name: &str, move_id: &str, promotion: &Promotion) -> Result<Option<u128>> {
        check(name)?;
        let incoming = self.incoming(name);
        let (mut stage, mut rounds) = (lock(&incoming.stage), lock(&self.standbys.rounds));
        if self.volumes.was_installed_by(name, move_id) {
            return self.volumes.sync_dir().map(|()| None);
        }
        rounds.close(name);
        stage.trashed = None;
        let published = self.published(name)?.filter(|published| published.suits(promotion));
        let published = published.ok_or_else(|| TransferError::NoStandby { name: name.to_owned() })?;
        let data = self.generation(name, published.generation).join(DATA);
        // A volume that stands for the generation has got the log from a promotion that was cancelled.
        if let Some(epoch) = promotion.stream
            && data.try_exists().map_err(failed("read", &data))?
        {
            self.merge_stream(name, epoch, &data)?;
        }
        let (ticket, volume) = (rand::random(), Volume { labels: published.labels, ..self.new_volume(name) });
        stage
            .ready
            .issue(ticket, Ready { volume, watch: self.volumes.watches.watch(name), standby: Some(published.round) });
        Ok(Some(ticket))
    }

    /// Renames the published generation to the volume. After a crash between any two steps, it can be done again.
    pub(super) fn install_standby(&self, ready: &Ready, arrival: &Arrival, round: u64) -> Result<()> {
        let (_rounds, name) = (lock(&self.standbys.rounds), &ready.volume.name);
        let published = self.published(name)?.filter(|it| it.round == round).ok_or(TransferError::Superseded)?;
        let (generation, place) = (self.generation(name, published.generation), self.volumes.dir.join(name));
        let exists = || TransferError::Exists { name: name.clone() };
        let changing = self.volumes.changing.of(name).blocking_lock_owned();
        let has_generation = generation.try_exists().map_err(failed("read", &generation))?;
        if self.swappable(name)?.is_some() {
            let is_aside = if has_generation {
                let id = arrival.keep_as.clone().ok_or_else(exists)?;
                // A move has carried such a copy's writes on to the volume that the standby was made of.
                let is_old_copy =
                    |stamp: &CopyStamp| is_unused(stamp) && (arrival.replace || stamp.lineage == published.lineage);
                let reason = match self.volumes.held(name)? {
                    Some(copy) if is_old_copy(&copy.stamp) => Reason::Replaced,
                    _ => Reason::GivenUp,
                };
                let entry = Entry { id, ..trash::new_entry(name, reason) };
                self.volumes.move_unused_to_trash(&place, &entry, &ready.watch).map_err(failed("move", &place))?
            } else {
                // The volume stands for the generation.
                let rename = || {
                    renameat2(
                        nix::fcntl::AT_FDCWD,
                        &place,
                        nix::fcntl::AT_FDCWD,
                        &generation,
                        RenameFlags::RENAME_NOREPLACE,
                    )
                };
                let renamed = self.volumes.watches.unless_used(&ready.watch, rename).transpose();
                renamed.map_err(io::Error::from).map_err(failed("move", &place))?.is_some()
            };
            if !is_aside {
                return Err(TransferError::InUse { name: name.clone() });
            }
            tracing::info!(volume = name, "moved a copy aside for a standby");
        }
        drop(changing);
        staging::write_synced(&generation.join(ROUND), round.to_string().as_bytes())
            .map_err(failed("write", &generation))?;
        let stamp = || self.swappable(name)?.map_or(Ok(arrival.stamp.clone()), |_| Err(exists()));
        self.volumes.swap_in(&generation, &ready.volume, &arrival.move_id, None, &ready.watch, stamp)
    }

    /// The standby, if its data exists. After a switch-over, or a promotion that was cancelled, it may be a volume that no task has
    /// used since.
    fn published(&self, name: &str) -> Result<Option<Published>> {
        let Some(published) = self.manifest()?.remove(name) else { return Ok(None) };
        let (data, marker) =
            (self.generation(name, published.generation).join(DATA), self.volumes.dir.join(name).join(ROUND));
        if data.try_exists().map_err(failed("read", &data))? {
            return Ok(Some(published));
        }
        let _changing = self.volumes.changing.of(name).blocking_lock_owned();
        let round = fsutil::if_present(fs::read_to_string(&marker)).map_err(failed("read", &marker))?;
        let is_installed = round == Some(published.round.to_string());
        Ok((is_installed
            && self
                .volumes
                .held(name)?
                .is_some_and(|copy| copy.content != CopyContent::Removed && is_unused(&copy.stamp)))
        .then_some(published))
    }

    /// A release, an adoption or a restore deletes no data, and the standby may be the last copy of what it gave up.
    fn keep_if_orphaned(&self, name: &str, orphaned: &[u64]) -> Result<()> {
        let Some(published) = self.manifest()?.remove(name).filter(|it| orphaned.contains(&it.lineage)) else {
            return Ok(());
        };
        let generation = self.generation(name, published.generation);
        if !generation.try_exists().map_err(failed("read", &generation))? {
            return Ok(());
        }
        let entry = Entry { time: published.time, ..trash::new_entry(name, Reason::GivenUp) };
        tracing::info!(volume = name, id = entry.id, "keeping the standby of data that was given up in the trash");
        let volume = Volume { labels: published.labels, ..self.new_volume(name) };
        Ok(self.volumes.keep_copy(&generation, &volume, &entry).map_err(failed("keep", &generation))?)
    }

    fn begin_write(&self, name: &str, round: u64) -> Result<usize> {
        let mut rounds = lock(&self.standbys.rounds);
        rounds.begin_write(&self.manifest()?, name, round).ok_or(TransferError::Superseded)
    }

    fn indexes(&self, name: &str) -> Result<Arc<Indexes>> {
        check(name)?;
        let mut all = lock(&self.standbys.indexes);
        // Those of discarded standbys are empty. Nobody can have locked an entry that is not shared.
        all.retain(|_, indexes| {
            Arc::strong_count(indexes) > 1
                || lock(indexes).iter().any(|known| known.index.is_some() || known.round.is_some())
        });
        Ok(Arc::clone(all.entry(name.to_owned()).or_default()))
    }

    fn generation(&self, name: &str, number: usize) -> PathBuf {
        self.standby_path(name).join(number.to_string())
    }

    fn manifest(&self) -> Result<Manifest> {
        let path = self.volumes.transfer_dir().join(MANIFEST);
        Ok(read_json(&path).map_err(failed("read", &path))?)
    }

    fn write_manifest(&self, manifest: &Manifest) -> Result<()> {
        let path = self.volumes.transfer_dir().join(MANIFEST);
        let write = |json: Vec<u8>| {
            fsutil::replace(&path, &path.with_extension("tmp"), &json, fsutil::DEFAULT_MODE, Fsync::FileAndDirectory)
        };
        Ok(serde_json::to_vec(manifest).map_err(io::Error::from).and_then(write).map_err(failed("write", &path))?)
    }
}

/// Whether no task has started on the copy since a move or a promotion delivered or sealed it.
fn is_unused(stamp: &CopyStamp) -> bool {
    stamp.origin == CopyOrigin::Move || stamp.handover.is_some()
}
