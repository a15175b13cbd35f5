//! Stores PostgreSQL's log in its archive, and replays it on a restored copy.

use super::restic::{Restic, wall_time};
use super::save::Stdout;
use super::trial::{Trial, mounts_of};
use super::{BoundBackups, Turn, within_limit};
use crate::backend::{helper, internal};
use crate::tasks::container_id;
use api::backend::Failure;
use runtime::spec::MountKind;
use runtime::volumes::transfer::{LogDirectory, Scratch};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use swarm_core::backup::log::{chain, replay};
use swarm_core::backup::snapshot::{Snapshot, log_tags};
use swarm_core::backup::{Archive, Archived, Database, Location, Replay};
use swarm_core::database::log::{self, LogExtent, Support};
use swarm_core::database::{LogAction, Recipe};
use swarm_core::volume_move::NeededImage;
use time::OffsetDateTime;
use tokio::time::Instant;

/// A batch ends at this age or size. It is a second copy of its segments on the database's disk.
const BATCH_TIME: Duration = Duration::from_secs(3600);
const BATCH_BYTES: u64 = 256 << 20;
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(20);
/// Where a replay finds the segments.
const SEGMENTS_DIR: &str = "/.swarm-log";

/// What this node remembers of each archive, by volume. Without it, a round begins a new batch.
#[derive(Default)]
pub(super) struct Archives {
    batches: Mutex<BTreeMap<String, Batch>>,
    last_expiry: Mutex<BTreeMap<String, Instant>>,
}

/// The segments of the last snapshot.
struct Batch {
    files: Arc<Scratch>,
    address: String,
    repository_id: String,
    stored: Archived,
    ends_at: Instant,
}

/// Where the data directory is in the volume. `directory` is its path in the container.
pub(super) fn place_in_volume(database: &Database, directory: &str) -> Option<PathBuf> {
    mounts_of(&database.server.task, &database.volume, Path::new(""), true).into_iter().find_map(|mount| {
        let below = Path::new(directory).strip_prefix(&mount.target).ok()?;
        Some(if let MountKind::Within { path, .. } = &mount.kind { path.join(below) } else { below.to_owned() })
    })
}

pub(super) fn unreadable_answer() -> Failure {
    Failure::Internal("cannot read what the database says about its log".to_owned())
}

impl BoundBackups {
    /// Runs the action in the database's container, and returns its output.
    ///
    /// An action that has begun runs to its end. Killing it would leave an orphan, which a server that is process 1 takes for a
    /// crash of its own.
    pub(super) async fn ask(&self, database: &Database, action: LogAction<'_>) -> Result<String, Failure> {
        const WHAT: &str = "a query about the log";
        let command = Recipe::log_command(action);
        let backups = self.clone();
        let task = database.task;
        // With an init process, it can end with the daemon, which forgets the lock.
        let has_init = task.is_some_and(|id| self.engine.containers.spec(&container_id(id)).is_ok_and(|it| it.init));
        let asked = async {
            // Each action reads the server's settings before it changes them.
            let alone = self.setting_locks.of(&database.volume).lock_owned().await;
            let running = tokio::spawn(async move {
                let _alone = alone;
                let mut output = String::new();
                backups.run_command(task, WHAT, &command, Stdout::Text(&mut output), has_init).await?;
                Ok(output)
            });
            running.await.map_err(|error| internal(&error))?
        };
        within_limit(WHAT, SCRIPT_TIMEOUT, asked).await
    }

    pub(super) async fn log_limit_mb(&self) -> Result<u64, Failure> {
        self.on_disk(|transfers| transfers.free_bytes()).await.map(log::limit_mb)
    }

    pub(super) async fn directory_of(&self, database: &Database) -> Result<PathBuf, Failure> {
        Ok(self.current_copies(&[(database.volume.clone(), database.current.clone())]).await?.remove(0))
    }

    pub(super) async fn release_log(&self, database: &Database) -> Result<(), Failure> {
        crate::lock(&self.archives.batches).remove(&database.volume);
        self.ask(database, LogAction::Release).await.map(drop)
    }

    pub(super) async fn archive_log(&self, archive: &Archive) -> Result<Support<Archived>, Failure> {
        let database = &archive.database;
        let turn = self.turn_at(&archive.location).await;
        let volume = self.directory_of(database).await?;
        let time = OffsetDateTime::now_utc();
        let obstacle = match self.find_log(database, &volume).await? {
            Support::Unsupported(why) => why,
            Support::Supported(extent) => match place_in_volume(database, &extent.directory) {
                None => "its data directory is outside the volume".to_owned(),
                Some(place) => {
                    let directory = self.on_disk(move |_| LogDirectory::open(&volume, &place)).await?;
                    return self
                        .store_log(archive, Arc::new(directory), &extent, time, &turn)
                        .await
                        .map(Support::Supported);
                }
            },
        };
        self.release_log(database).await?;
        Ok(Support::Unsupported(obstacle))
    }

    async fn find_log(&self, database: &Database, volume: &Path) -> Result<Support<LogExtent>, Failure> {
        if database.task.is_some() {
            let output = self.ask(database, LogAction::Find { limit_mb: self.log_limit_mb().await? }).await?;
            return LogExtent::read(&output).ok_or_else(unreadable_answer);
        }
        let server = &database.server;
        let image = helper::image(&self.engine, &NeededImage { pull: false, ..server.image.clone() }).await?;
        let mounts = mounts_of(&server.task, &database.volume, volume, true);
        let command = Recipe::log_command(LogAction::FindStopped);
        let trial = Trial::start(&self.engine, &server.task, (&image, &server.image), command, mounts).await?;
        match trial.finish().await? {
            (0, output) => LogExtent::read(&output).ok_or_else(unreadable_answer),
            (_, output) => Err(Failure::Internal(output)),
        }
    }

    /// A failure ends the batch, so the next round checks the repository before it copies anything.
    async fn store_log(
        &self,
        archive: &Archive,
        directory: Arc<LogDirectory>,
        extent: &LogExtent,
        time: OffsetDateTime,
        turn: &Turn,
    ) -> Result<Archived, Failure> {
        let database = &archive.database;
        let address = &archive.location.access.address;
        let history = |repository_id: &str| {
            format!("{:x}.{}.{}.{repository_id:.8}", database.current.lineage, extent.system, extent.timeline)
        };
        let first_offset = |start: u64| {
            let (directory, extent) = (Arc::clone(&directory), extent.clone());
            self.on_disk(move |_| directory.first_offset(&extent, start))
        };
        let mut open = crate::lock(&self.archives.batches).remove(&database.volume);
        open.take_if(|batch| batch.address != *address || batch.stored.history != history(&batch.repository_id));
        open.take_if(|batch| batch.stored.end > extent.end || batch.ends_at <= Instant::now());
        if let Some(end) = open.as_ref().map(|batch| batch.stored.end)
            && first_offset(end).await? > end
        {
            open = None;
        }

        let restic = Restic::new(self, archive.location.clone()).await?;
        let is_unchanged = !archive.is_forced && open.as_ref().is_some_and(|batch| batch.stored.end == extent.end);
        let mut batch = match open {
            Some(batch) => batch,
            None => {
                let repository_id = restic.prepare().await?;
                let start = first_offset(extent.start).await?;
                let stored = Archived { history: history(&repository_id), start, end: start };
                let files = Arc::new(self.on_disk(|transfers| transfers.scratch()).await?);
                Batch {
                    files,
                    address: address.clone(),
                    repository_id,
                    stored,
                    ends_at: self.end_batch_later(database),
                }
            }
        };
        if !is_unchanged {
            let (files, start, copied) = (Arc::clone(&batch.files), batch.stored.end, extent.clone());
            self.check_space(extent.end - start, "a copy of the new log")?;
            self.on_disk(move |_| directory.copy_to(&copied, start, &files)).await?;
            // A restore may have taken the volume's place meanwhile.
            self.directory_of(database).await?;
            batch.stored.end = extent.end;
            let tags = [archive.tags.clone(), log_tags(&batch.stored)].concat();
            restic.backup(&batch.files.data(), &tags, time, turn).await?;
            if database.task.is_some() {
                self.ask(database, LogAction::Pass { offset: extent.end }).await?;
            }
        }

        let stored = batch.stored.clone();
        if stored.end - stored.start < BATCH_BYTES {
            crate::lock(&self.archives.batches).insert(database.volume.clone(), batch);
        }
        // The volume's own retention reports a target that forbids deletion.
        if let Err(error) = self.expire_log(archive, &restic).await {
            tracing::warn!(volume = database.volume, %error, "failed to remove expired parts of a log");
        }
        Ok(stored)
    }

    /// Frees the batch's space at the returned time, also if no further round comes.
    fn end_batch_later(&self, database: &Database) -> Instant {
        let (archives, volume) = (Arc::clone(&self.archives), database.volume.clone());
        let ends_at = Instant::now() + BATCH_TIME;
        tokio::spawn(async move {
            tokio::time::sleep_until(ends_at + BATCH_TIME / 10).await;
            crate::lock(&archives.batches).retain(|name, batch| *name != volume || batch.ends_at > ends_at);
        });
        ends_at
    }

    /// Once an hour, and never while a user waits.
    async fn expire_log(&self, archive: &Archive, restic: &Restic<'_>) -> Result<(), Failure> {
        let volume = &archive.database.volume;
        {
            let mut last_expiry = crate::lock(&self.archives.last_expiry);
            last_expiry.retain(|_, at| at.elapsed() < BATCH_TIME);
            if archive.is_forced || last_expiry.contains_key(volume) {
                return Ok(());
            }
            last_expiry.insert(volume.clone(), Instant::now());
        }
        let of_volume = Restic::new(self, Location::of_volume(&archive.location.access, volume)).await?;
        let own = |all: Vec<Snapshot>| Vec::from_iter(all.into_iter().filter(|one| archive.own.owns(one)));
        let (bases, logs) = (own(of_volume.snapshots().await?), own(restic.snapshots().await?));
        restic.remove(&chain::expired(&bases, &logs, wall_time(OffsetDateTime::now_utc()))).await
    }

    /// Takes `data`, which is the snapshot `base` of the repository `location`, to the replay's time.
    pub(super) async fn replay_log(
        &self,
        replay: &Replay,
        (location, base): (&Location, &Snapshot),
        data: &Path,
        turn: &Turn,
    ) -> Result<(), Failure> {
        let location = Location::of_log(&location.access, &location.volume);
        let replayed = async {
            let (segments, end) = self.download_log(location, base, replay, turn).await?;
            turn.report("replaying the log", 0, 0);
            let server = &replay.server;
            let image = helper::image(&self.engine, &server.image).await?;
            let mut mounts = mounts_of(&server.task, &replay.volume, data, false);
            mounts.push(helper::bind(segments.data(), SEGMENTS_DIR, true));
            let (until, container) = (replay.until, &server.task.spec.container);
            let command =
                Recipe::log_command(LogAction::Replay { segments: SEGMENTS_DIR, until, end, server: container });
            let trial = Trial::start(&self.engine, &server.task, (&image, &server.image), command, mounts).await?;
            tokio::select! {
                ended = trial.succeed("the replay of the log") => ended,
                failure = self.until_disk_is_low("the replay of the log") => Err(failure),
            }
        };
        replayed.await.map_err(|failure| match failure {
            Failure::Unavailable(_) => failure,
            failure => Failure::Internal(format!("{}; {failure}", replay::without_log(base))),
        })
    }

    /// Returns the segments, and the offset at which they end.
    async fn download_log(
        &self,
        location: Location,
        base: &Snapshot,
        replay: &Replay,
        turn: &Turn,
    ) -> Result<(Scratch, u64), Failure> {
        // An expiry on this node may remove a snapshot that a later one has superseded.
        let _no_expiry = self.turn_at(&location).await;
        let restic = Restic::new(self, location).await?;
        let logs = restic.snapshots().await?;
        let chain = chain::follow(base, &logs, Some(replay.until)).filter(|chain| chain.reached >= replay.until);
        let chain =
            chain.ok_or_else(|| Failure::NotFound("its archived log no longer reaches that time".to_owned()))?;
        let segments = self.on_disk(|transfers| transfers.scratch()).await?;
        for part in &chain.parts {
            restic.restore(&part.id, segments.path(), turn).await?;
        }
        // It is mounted, so it must be no link.
        match std::fs::symlink_metadata(segments.data()).map_err(|error| internal(&error))?.is_dir() {
            true => Ok((segments, chain.end)),
            false => Err(Failure::Invalid("swarm did not create the snapshots of its log".to_owned())),
        }
    }
}
