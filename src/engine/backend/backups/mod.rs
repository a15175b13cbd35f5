//! Implements the API's port for backups on this host: restic runs in a helper container, on directories that are
//! prepared here.

mod databases;
mod freeze;
mod log;
mod log_stream;
mod restic;
mod restore;
mod save;
mod shutdown;
mod snapshot_files;
mod standby;
mod standby_peer;
mod trash;
mod trial;

use super::{helper, on_own_thread};
use crate::tasks::LocalEngine;
use api::backend::{Answer, Archive, Backups, Failure, FileContent};
use fsutil::NameLocks;
use restic::Restic;
use runtime::volumes::transfer::{TransferError, Transfers};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use swarm_core::backup::writer::Ancestry;
use swarm_core::backup::{Location, Operation, Progress, Reply, Saved};
use swarm_core::standby::space::RESERVE_BYTES;
use swarm_core::volume_files::{FileKind, Listing};
use tokio::sync::OwnedMutexGuard;

const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub struct BoundBackups {
    engine: LocalEngine,
    transfers: Arc<Transfers>,
    /// By volume; the cluster's is under the empty name.
    turns: NameLocks,
    shadow_locks: NameLocks,
    /// By volume. One freeze would take another's thaw for a container that has started.
    freeze_locks: NameLocks,
    /// Held while a checkpoint is copied, so that two do not count on the same free space.
    checkpoint_lock: Arc<tokio::sync::Mutex<()>>,
    /// Of the turns that are being taken.
    progress: Arc<Mutex<BTreeMap<String, Progress>>>,
    peers: Arc<standby_peer::Peers>,
    /// By volume. Held while a database's settings for its log are read and changed.
    setting_locks: NameLocks,
    archives: Arc<log::Archives>,
    streams: Arc<log_stream::Streams>,
    /// Whether the leader has allowed this host to shut down.
    shutdown: tokio::sync::watch::Sender<bool>,
}

/// The right to work on one volume's repositories. An earlier leader's request may still be ending.
struct Turn {
    backups: BoundBackups,
    volume: String,
    _guard: OwnedMutexGuard<()>,
}

impl Turn {
    fn report(&self, phase: &str, done_bytes: u64, total_bytes: u64) {
        let progress = Progress { phase: phase.to_owned(), done_bytes, total_bytes };
        self.backups.progress().insert(self.volume.clone(), progress);
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.backups.progress().remove(&self.volume);
    }
}

impl BoundBackups {
    /// Must be called inside the daemon's runtime. Stops the helpers that an earlier daemon left.
    pub fn new(engine: LocalEngine, transfers: Arc<Transfers>) -> Self {
        helper::remove_leftovers(&engine);
        Self {
            engine,
            transfers,
            turns: NameLocks::default(),
            shadow_locks: NameLocks::default(),
            freeze_locks: NameLocks::default(),
            checkpoint_lock: Arc::default(),
            progress: Arc::default(),
            peers: Arc::default(),
            setting_locks: NameLocks::default(),
            archives: Arc::default(),
            streams: Arc::default(),
            shutdown: tokio::sync::watch::Sender::default(),
        }
    }

    fn progress(&self) -> MutexGuard<'_, BTreeMap<String, Progress>> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// By volume, how far its move to this node, or the work on its backups, has come.
    pub(super) fn received_bytes(&self) -> BTreeMap<String, u64> {
        let mut bytes = self.transfers.received_bytes();
        bytes.extend(self.progress().iter().map(|(name, progress)| (name.clone(), progress.done_bytes)));
        bytes
    }

    async fn turn(&self, volume: &str) -> Arc<Turn> {
        let guard = self.turns.of(volume).lock_owned().await;
        Arc::new(Turn { backups: self.clone(), volume: volume.to_owned(), _guard: guard })
    }

    /// A volume's name has no slash, so the path of a stack's or a log's repository differs from all of them.
    async fn turn_at(&self, location: &Location) -> Arc<Turn> {
        if location.stack.is_empty() && !location.is_log {
            self.turn(&location.volume).await
        } else {
            self.turn(&location.path()).await
        }
    }

    async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Transfers) -> Result<T, TransferError> + Send + 'static,
    ) -> Result<T, Failure> {
        let transfers = Arc::clone(&self.transfers);
        on_own_thread("backup", move || work(&transfers).map_err(super::volume_data::failure)).await
    }

    /// Fails unless `bytes` for `what` leave the reserve free.
    fn check_space(&self, bytes: u64, what: &str) -> Result<(), Failure> {
        let free = self.transfers.free_bytes().map_err(super::volume_data::failure)?;
        if free >= bytes.saturating_add(RESERVE_BYTES) {
            return Ok(());
        }
        let (needed, free) = (bytes.saturating_add(RESERVE_BYTES).div_ceil(1_000_000), free / 1_000_000);
        Err(Failure::Internal(format!("{what} needs {needed} MB of free space on its node, which has {free} MB")))
    }

    /// For a download that reports no progress.
    async fn until_disk_is_low(&self, what: &str) -> Failure {
        loop {
            if let Err(failure) = self.check_space(0, what) {
                return failure;
            }
            tokio::time::sleep(SPACE_POLL_INTERVAL).await;
        }
    }

    async fn perform(&self, operation: Operation) -> Result<Reply, Failure> {
        match operation {
            Operation::Connect(access) => {
                let _turn = self.turn("").await;
                Restic::new(self, Location::of_volume(&access, "")).await?.connect().await?;
            }
            Operation::List(location) => {
                return Ok(Reply::Snapshots(Restic::new(self, location).await?.snapshots().await?));
            }
            Operation::Forget { location, cluster, keep, epochs, named } => {
                let _turn = self.turn(&location.volume).await;
                Restic::new(self, location).await?.forget(&Ancestry { cluster, epochs }, keep, &named).await?;
            }
            Operation::Remove(location, ids) => {
                let _turn = self.turn_at(&location).await;
                Restic::new(self, location).await?.remove(&ids).await?;
            }
            Operation::Check(location) => {
                let _turn = self.turn(&location.volume).await;
                Restic::new(self, location).await?.check().await?;
            }
            Operation::AddKey(location) => drop(Restic::new(self, location).await?.add_key().await?),
            Operation::ReplaceKeys(location) => {
                let _turn = self.turn_at(&location).await;
                Restic::new(self, location).await?.replace_keys().await?;
            }
            Operation::Save(save) => return self.save(&save).await.map(Reply::Saved),
            Operation::Verify(verify) => {
                let unverifiable = within(verify.policy.timeout, self.verify(&verify)).await?;
                if unverifiable.is_some() {
                    return Ok(Reply::Saved(Saved { unverifiable, ..Saved::default() }));
                }
            }
            Operation::Inspect(inspect) => return self.inspect_data(&inspect).await.map(Reply::Inspected),
            Operation::Convert(convert) => return self.convert(&convert).await.map(Reply::Staged),
            Operation::Archive(archive) => return Box::pin(self.archive_log(&archive)).await.map(Reply::Archived),
            Operation::ReleaseLog(database) => self.release_log(&database).await?,
            Operation::Stream(stream) => return self.tend_stream(*stream).await,
            Operation::Receive(receive) => self.receive_log(*receive).await?,
            Operation::Stage(stage) => return self.stage(&stage).await.map(Reply::Staged),
            Operation::Progress(volume) => {
                return Ok(Reply::Progress(self.progress().get(&volume).cloned()));
            }
        }
        Ok(Reply::Done)
    }
}

/// For work that the user's `timeout` key limits.
async fn within<T>(timeout: Duration, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    timed(timeout, work, |timeout| format!("it did not finish within its timeout of {timeout}")).await
}

/// For a step whose limit is fixed. The error must not send the user to the `timeout` key.
async fn within_limit<T>(
    step: &str,
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let late = |limit| format!("{step} exceeded its fixed limit of {limit}; the host or the target may be overloaded");
    timed(limit, work, late).await
}

async fn timed<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
    late: impl FnOnce(String) -> String,
) -> Result<T, Failure> {
    let result = tokio::time::timeout(limit, work).await;
    result.map_err(|_| Failure::Internal(late(swarm_core::units::format_duration(limit))))?
}

impl Backups for BoundBackups {
    fn run(&self, operation: Operation) -> Answer<'_, Reply> {
        Box::pin(self.perform(operation))
    }

    fn snapshot_ids<'a>(&'a self, location: &'a Location) -> Answer<'a, Option<std::collections::BTreeSet<String>>> {
        Box::pin(async { Ok(self.snapshot_files(location).await) })
    }

    fn save_file(&self, location: Location, content: FileContent, tags: Vec<String>) -> Answer<'_, String> {
        Box::pin(self.save_content(location, content, tags))
    }

    fn read_file(&self, location: Location, snapshot: String, name: &'static str) -> Answer<'_, Archive> {
        Box::pin(self.fetch_file(location, snapshot, name))
    }

    fn list_files<'a>(&'a self, location: Location, snapshot: &'a str, path: &'a str) -> Answer<'a, Listing> {
        Box::pin(async move { Restic::new(self, location).await?.list_files(snapshot, path).await })
    }

    fn read_path<'a>(
        &'a self,
        location: Location,
        snapshot: &'a str,
        path: &'a str,
        kind: FileKind,
    ) -> Answer<'a, Archive> {
        Box::pin(async move { Restic::new(self, location).await?.read_path(snapshot, path, kind).await })
    }
}
