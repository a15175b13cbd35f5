//! Brings copies of volumes to one instant, for which their containers are frozen. Backups, standbys and checkpoints share this.

use super::BoundBackups;
use crate::backend::volume_data::live_users;
use crate::backend::{internal, usage};
use crate::tasks::{Notes, Role};
use api::backend::Failure;
use runtime::container::{Frozen, Status};
use runtime::volumes::transfer::{CopyStage, ShadowId};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_core::model::{CopyContent, CurrentCopy};
use swarm_core::standby::space::RESERVE_BYTES;
use swarm_core::units::format_duration;
use time::OffsetDateTime;

/// For the shim to notice that it may thaw.
const THAW_TIMEOUT: Duration = Duration::from_secs(2);

/// The right to update and read one volume's shadow copy. It is apart from the turn at the volume's repositories, so that a
/// dump, a check or a verification holds up no standby.
pub(super) struct ShadowTurn {
    backups: BoundBackups,
    pub id: ShadowId,
    _guard: tokio::sync::OwnedMutexGuard<()>,
}

impl Drop for ShadowTurn {
    fn drop(&mut self) {
        self.backups.transfers.pin_shadow(&self.id, false);
    }
}

/// Why a copy is not of one instant. The containers are thawed.
pub(super) enum FreezeError {
    /// A container has started or stopped. Another attempt may succeed.
    Disturbed(String),
    Failed(Failure),
}

impl From<Failure> for FreezeError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<FreezeError> for Failure {
    fn from(error: FreezeError) -> Self {
        match error {
            FreezeError::Disturbed(message) => Self::Conflict(message),
            FreezeError::Failed(failure) => failure,
        }
    }
}

impl BoundBackups {
    /// Takes them in the order of their names, so that two callers cannot wait for each other.
    pub(super) async fn shadow_turns(&self, volumes: &[(String, CurrentCopy)]) -> Vec<Arc<ShadowTurn>> {
        let mut turns = Vec::new();
        for volume in volumes.iter().map(|(name, _)| name.clone()).collect::<BTreeSet<_>>() {
            turns.push(self.shadow_turn(ShadowId::shared(&volume)).await);
        }
        turns
    }

    pub(super) async fn shadow_turn(&self, id: ShadowId) -> Arc<ShadowTurn> {
        // A volume's name has no slash.
        let lock = self.shadow_locks.of(&format!("{}/{}", id.volume, id.is_for_rounds));
        let guard = lock.lock_owned().await;
        self.transfers.pin_shadow(&id, true);
        Arc::new(ShadowTurn { backups: self.clone(), id, _guard: guard })
    }

    /// The volumes' directories. Fails unless each is the copy that the cluster has recorded.
    pub(super) async fn current_copies(&self, copies: &[(String, CurrentCopy)]) -> Result<Vec<PathBuf>, Failure> {
        let (volumes, mut directories) = (&self.engine.volumes, Vec::new());
        for (name, current) in copies {
            let held = volumes.copy(name).await.map_err(|error| internal(&error))?;
            let stamp = held.as_ref().filter(|held| held.content != CopyContent::Removed).map(|held| &held.stamp);
            current.check(stamp).map_err(|why| Failure::Conflict(format!("volume {name} on its node {why}")))?;
            let volume = volumes.inspect(name).await.map_err(|error| internal(&error))?;
            if !volume.options.is_empty() {
                return Err(Failure::Conflict(format!("volume {name} has driver options, and cannot be copied")));
            }
            directories.push(volume.mountpoint);
        }
        Ok(directories)
    }

    pub(super) async fn check_shadow_space(&self, volumes: Vec<PathBuf>, shadows: Vec<PathBuf>) -> Result<(), Failure> {
        let size = |directories: &[PathBuf]| directories.iter().map(|it| usage::bytes(it).unsigned_abs()).sum::<u64>();
        let needed = self.on_disk(move |transfers| {
            Ok(if transfers.has_reflinks()? { 0 } else { size(&volumes).saturating_sub(size(&shadows)) })
        });
        self.check_space(needed.await?, "a freeze keeps a second copy of the volume, which")
    }

    pub(super) async fn update_shadows(&self, turns: &[Arc<ShadowTurn>], stage: CopyStage) -> Result<(), Failure> {
        // The thread keeps the turns, because it runs on if the request is dropped.
        let turns = turns.to_vec();
        self.on_disk(move |transfers| {
            turns.iter().try_for_each(|turn| transfers.update_shadow(&turn.id, stage, RESERVE_BYTES))
        })
        .await
    }

    /// Updates the shadow copies [while nothing writes](Self::while_frozen) to the volumes.
    pub(super) async fn copy_frozen(
        &self,
        limit: Duration,
        directories: &[PathBuf],
        turns: &[Arc<ShadowTurn>],
    ) -> Result<(OffsetDateTime, Duration), Failure> {
        let names = turns.iter().map(|turn| turn.id.volume.clone()).collect();
        Ok(self.while_frozen(limit, &names, directories, self.update_shadows(turns, CopyStage::Frozen)).await?)
    }

    /// Runs `copy` while nothing writes to the volumes. Returns when that was, and how long containers were frozen. A write
    /// that is in flight has not been acknowledged, so it may be in the copy or not, as in a crash.
    pub(super) async fn while_frozen(
        &self,
        limit: Duration,
        names: &BTreeSet<String>,
        directories: &[PathBuf],
        copy: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(OffsetDateTime, Duration), FreezeError> {
        let mut locks = Vec::new();
        for name in names {
            locks.push(self.freeze_locks.of(name).lock_owned().await);
        }
        let new_users: Vec<_> = names.iter().map(|name| self.transfers.watch_users(name)).collect();
        let (containers, began) = (&self.engine.containers, Instant::now());
        let users = self.users(directories).await?;
        let mut freeze = Freeze { backups: self.clone(), frozen: Vec::new(), locks };
        for (id, _) in users.iter().filter(|(_, is_running)| *is_running) {
            let frozen = containers.freeze_for(id, limit).await;
            freeze
                .frozen
                .push((id.clone(), frozen.map_err(|error| FreezeError::Disturbed(format!("cannot freeze {error}")))?));
            self.engine.tell("pause", id, &[]);
        }
        let time = OffsetDateTime::now_utc();
        let limit_or_never = if freeze.frozen.is_empty() { Duration::MAX } else { limit };
        let copied = tokio::time::timeout(limit_or_never, copy).await;
        let is_alone = self
            .users(directories)
            .await?
            .iter()
            .all(|(id, is_running)| !is_running && users.iter().any(|(known, _)| known == id));
        let is_intact = freeze.frozen.iter().all(|(_, frozen)| frozen.is_intact());
        let frozen = if freeze.frozen.is_empty() { Duration::ZERO } else { began.elapsed() };
        drop(freeze);
        if frozen >= limit {
            return Err(Failure::Conflict(format!(
                "copying the changed files took longer than max_freeze ({}), so the service was thawed; raise \
                 max_freeze, or keep the volume on XFS, which has reflinks; a backup can also use the mode command",
                format_duration(limit)
            ))
            .into());
        }
        copied.map_err(|error| internal(&error))??;
        if !is_intact || !is_alone || new_users.iter().any(|users| users.exist()) {
            return Err(FreezeError::Disturbed(
                "a container of the volume started or stopped during the copy".to_owned(),
            ));
        }
        Ok((time, frozen))
    }

    /// The containers that mount the directories and have not ended, each with whether its processes can run.
    async fn users(&self, directories: &[PathBuf]) -> Result<BTreeSet<(String, bool)>, Failure> {
        let (containers, mut users) = (&self.engine.containers, BTreeSet::new());
        for directory in directories {
            for id in live_users(containers, directory).await.map_err(|error| internal(&error))? {
                let is_still =
                    matches!(containers.status(&id).await, Ok(Status::Created { .. } | Status::Paused { .. }));
                let is_helper = containers.spec(&id).is_ok_and(|spec| Notes::of(&spec).role == Role::Helper);
                users.extend((!is_helper).then_some((id, !is_still)));
            }
        }
        Ok(users)
    }
}

/// Frozen containers. Their probes wait for the event that follows the thaw.
struct Freeze {
    backups: BoundBackups,
    frozen: Vec<(String, Frozen)>,
    /// Released once the containers have thawed.
    locks: Vec<tokio::sync::OwnedMutexGuard<()>>,
}

impl Drop for Freeze {
    fn drop(&mut self) {
        let (engine, ids) = (self.backups.engine.clone(), self.frozen.drain(..).map(|(id, _)| id).collect::<Vec<_>>());
        let locks = std::mem::take(&mut self.locks);
        let announce = async move {
            let _locks = locks;
            let deadline = Instant::now() + THAW_TIMEOUT;
            for id in ids {
                while engine.containers.is_paused(&id) && Instant::now() < deadline {
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
                engine.tell("unpause", &id, &[]);
            }
        };
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(announce);
        }
    }
}
