//! Writes and syncs one block on each file system that has the node's own data or a container's writable mount.

use super::lock;
use crate::backend::{BoundLocal, usage};
use crate::tasks::LocalEngine;
use runtime::file_systems::MountTable;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use swarm_core::Mono;
use swarm_core::model::LABEL_FAILED_DISK;
use swarm_core::monitor::{DiskCheck, Forecast, VolumeUsage};

/// Each write also costs a commit of the file system's journal, which wears flash storage.
const INTERVAL: Duration = Duration::from_secs(20);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(2);
/// In the data directory. Overwriting it in place writes less than a new file does.
const FILE: &str = "write-check";
const FILE_SYSTEMS_MAX: usize = 64;
/// Measuring volumes walks their trees. The pause after that is this many times as long.
const MEASURE_PAUSE_FACTOR: u32 = 200;

/// By device.
#[derive(Default)]
pub(in crate::backend) struct Disks(Mutex<BTreeMap<String, Arc<Disk>>>);

struct Disk {
    directory: PathBuf,
    created: Instant,
    /// Never locked during I/O.
    state: Mutex<State>,
    /// Locked while the volumes are measured.
    sizes: Mutex<Sizes>,
}

#[derive(Default)]
struct State {
    result: DiskCheck,
    writing_since: Option<Instant>,
    has_volumes: bool,
    forecast: Forecast,
}

#[derive(Default)]
struct Sizes {
    by_volume: BTreeMap<String, u64>,
    due: Option<Instant>,
}

impl Disks {
    pub fn results(&self) -> Vec<DiskCheck> {
        lock(&self.0).values().map(|disk| disk.result()).collect()
    }

    /// Tells the leader while the file system of the volumes has failed, so that their standbys take over.
    pub(super) async fn announce_failure(&self, engine: &LocalEngine) {
        loop {
            let has_failed = |disk: &Arc<Disk>| disk.result().has_failed() && lock(&disk.state).has_volumes;
            engine.announce(LABEL_FAILED_DISK, lock(&self.0).values().any(has_failed));
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    pub(super) async fn run(&self, local: &BoundLocal) {
        let resolve = |path: PathBuf| path.canonicalize().unwrap_or(path);
        let data_dir = resolve(PathBuf::from(&local.info.data_dir));
        let volumes = resolve(data_dir.join("volumes"));
        loop {
            // The read waits for every mount and unmount on the host, which can take seconds while many containers start.
            match crate::spawn_blocking(Box::new(MountTable::read)).await.unwrap_or_else(|error| Err(error.into())) {
                Ok(table) => self.start(&table, &data_dir, &volumes, local.sampler.written_paths()),
                Err(error) => tracing::warn!(%error, "cannot read the mount table, so no disk is checked"),
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    fn start(&self, table: &MountTable, data_dir: &Path, volumes: &Path, written: BTreeSet<PathBuf>) {
        let device = |path: &Path| table.find(path).map(|it| it.device.clone()).unwrap_or_default();
        let others = [volumes].into_iter().chain(written.iter().map(PathBuf::as_path));
        // At the mount point, where a program that watches its own directory sees no event.
        let others = others.filter_map(|path| table.find(path)).filter(|it| it.holds_data);
        let others = others.map(|it| (it.device.clone(), it.mount_point.as_path()));
        let mut disks = lock(&self.0);
        let mut known = std::mem::take(&mut *disks);
        // A failed disk often ends the containers that use it, which does not repair it.
        let failed =
            known.iter().filter(|(key, disk)| device(&disk.directory) == **key && disk.result().failure().is_some());
        disks.extend(failed.map(|(key, disk)| (key.clone(), Arc::clone(disk))));
        for (key, directory) in [(device(data_dir), data_dir)].into_iter().chain(others) {
            if disks.len() < FILE_SYSTEMS_MAX && !disks.contains_key(&key) {
                let disk = known.remove(&key).filter(|disk| disk.directory == directory);
                disks.insert(key, disk.unwrap_or_else(|| Disk::new(directory, directory == data_dir)));
            }
        }
        let volumes_device = device(volumes);
        for (key, disk) in disks.iter() {
            disk.start((*key == volumes_device).then(|| volumes.to_owned()));
        }
    }
}

impl Disk {
    fn new(directory: &Path, has_data_dir: bool) -> Arc<Self> {
        let result = DiskCheck { path: directory.display().to_string(), has_data_dir, ..DiskCheck::default() };
        let state = Mutex::new(State { result, ..State::default() });
        Arc::new(Self { directory: directory.to_owned(), created: Instant::now(), state, sizes: Mutex::default() })
    }

    fn result(&self) -> DiskCheck {
        let state = lock(&self.state);
        DiskCheck {
            pending: state.writing_since.map_or(Duration::ZERO, |since| since.elapsed()),
            ..state.result.clone()
        }
    }

    /// A write cannot be cancelled, so it gets a thread that nothing waits for, and the next starts only after it.
    fn start(self: &Arc<Self>, volumes: Option<PathBuf>) {
        let (disk, mut state) = (Arc::clone(self), lock(&self.state));
        state.has_volumes = volumes.is_some();
        if state.writing_since.is_none() {
            match std::thread::Builder::new().name("disk-check".into()).spawn(move || disk.check(volumes)) {
                Ok(_) => state.writing_since = Some(Instant::now()),
                Err(error) => tracing::warn!(%error, "cannot start the check of a disk"),
            }
        }
    }

    fn check(&self, volumes: Option<PathBuf>) {
        let mut result = self.result();
        let error = write(&self.directory, result.has_data_dir).err();
        let capacity = node::capacity(&self.directory).map_err(io::Error::from);
        (result.bytes, result.inodes) = capacity.as_ref().map_or((result.bytes, result.inodes), |now| *now);
        result.lacks_space =
            matches!(error.as_ref().map(io::Error::kind), Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded));
        let error = error.filter(|_| !result.lacks_space).or(capacity.err().filter(|error| !is_refusal(error)));
        if let Some(error) = error.as_ref().filter(|_| result.error.is_none()) {
            tracing::error!(%error, path = result.path, "a file system does not take writes");
        }
        result.error = error.map(|error| error.to_string());
        let mut state = lock(&self.state);
        result.full_in = state.forecast.update(Mono(0) + self.created.elapsed(), result.bytes);
        let volumes = volumes.filter(|_| result.is_short());
        result.volume = state.result.volume.take().filter(|_| volumes.is_some());
        (state.result, state.writing_since) = (result, None);
        drop(state);
        volumes.iter().for_each(|volumes| self.measure(volumes));
    }

    fn measure(&self, volumes: &Path) {
        let began = Instant::now();
        let Some(mut sizes) = self.sizes.try_lock().ok().filter(|sizes| sizes.due <= Some(began)) else { return };
        let names =
            std::fs::read_dir(volumes).into_iter().flatten().filter_map(|it| it.ok()?.file_name().into_string().ok());
        let size = |name: String| (name.clone(), usage::bytes(&volumes.join(name)).unsigned_abs());
        let by_volume = names.filter(|name| !name.starts_with('.')).map(size).collect();
        lock(&self.state).result.volume = VolumeUsage::foremost(&sizes.by_volume, &by_volume);
        *sizes = Sizes { by_volume, due: Some(began + began.elapsed() * MEASURE_PAUSE_FACTOR) };
    }
}

fn write(directory: &Path, is_data_dir: bool) -> io::Result<()> {
    let mut options = File::options();
    options.write(true).mode(fsutil::PRIVATE);
    let opened = match is_data_dir {
        true => options.create(true).truncate(false).open(directory.join(FILE)),
        // Without a name, so that nothing appears among a user's files, even after a crash.
        false => options.custom_flags(libc::O_TMPFILE).open(directory),
    };
    match opened {
        Err(error) if !is_data_dir && is_refusal(&error) => Ok(()),
        opened => opened.and_then(|file| file.write_all_at(&[1; 4096], 0).and_then(|()| file.sync_data())),
    }
}

/// The file system works, but has no unnamed files, as NFS, or is not for root, or was just unmounted.
fn is_refusal(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EOPNOTSUPP | libc::EACCES | libc::EPERM | libc::ENOTDIR | libc::ENOENT))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_hangs_is_pending_and_is_not_repeated() {
        let dir = tempfile::tempdir().unwrap();
        // Opening it blocks until there is a reader, and it cannot be written at an offset.
        nix::unistd::mkfifo(&dir.path().join(FILE), nix::sys::stat::Mode::S_IRWXU).unwrap();
        let disk = Disk::new(dir.path(), true);
        (0..3).for_each(|_| disk.start(None));
        assert_eq!((Arc::strong_count(&disk), disk.result().pending.is_zero()), (2, false));
        let _reader = File::open(dir.path().join(FILE)).unwrap();
        while Arc::strong_count(&disk) > 1 {
            std::thread::yield_now();
        }
        assert!(disk.result().failure().unwrap().starts_with("cannot write to"));
        std::fs::remove_file(dir.path().join(FILE)).unwrap();
        disk.check(None);
        assert_eq!(disk.result().failure(), None);
    }

    #[test]
    fn nothing_is_left_in_a_users_directory() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), false).unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}
