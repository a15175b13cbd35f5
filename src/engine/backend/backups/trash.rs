//! Implements the API's port for the trash: the copies of checkpoints, restores from the trash, and its eviction.

use super::BoundBackups;
use super::freeze::FreezeError;
use super::restic::wall_time;
use crate::backend::{BoundLocal, usage};
use api::backend::{Answer, Archive, Failure, Trash};
use runtime::volumes::transfer::CopyStage;
use runtime::volumes::transfer::Draft;
use runtime::volumes::trash::Trashed;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use swarm_core::model::CurrentCopy;
use swarm_core::trash::{Captured, Entry, Operation, Reason, Reply};
use time::OffsetDateTime;

/// The deploy that needs a checkpoint may be the fix for a service that keeps crashing, which can spoil a freeze.
const FREEZE_ATTEMPTS: u32 = 3;
/// For how long the status reports an eviction. That is enough for a notification, and the lack of space has its own problem.
const EVICTION_REPORT_TIME: Duration = Duration::from_secs(3600);
const SWEEP_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The thread that updates them shares them, because it runs on if the request is dropped.
type Drafts = Arc<Mutex<Vec<Draft>>>;

fn size_of(trashed: &Trashed) -> u64 {
    trashed.entry.size_bytes.unwrap_or_else(|| usage::bytes(&trashed.data()).unsigned_abs())
}

impl BoundBackups {
    async fn list_trash(&self, sizes: bool) -> Result<Vec<Entry>, Failure> {
        let volumes = self.engine.volumes.clone();
        let describe = move |trashed: Trashed| {
            let size_bytes = if sizes { Some(size_of(&trashed)) } else { trashed.entry.size_bytes };
            Entry { size_bytes, ..trashed.entry }
        };
        self.on_disk(move |_| Ok(volumes.trash()?.into_iter().map(describe).collect())).await
    }

    async fn capture_checkpoint(
        &self,
        volumes: &[(String, CurrentCopy)],
        max_freeze: Duration,
        reason: Reason,
        spared: Vec<String>,
    ) -> Result<Captured, Failure> {
        let _turn = self.checkpoint_lock.lock().await;
        let directories = self.current_copies(volumes).await?;
        let size_bytes = self.size_of(directories.clone()).await?;
        let evicted = self.on_disk(move |transfers| transfers.make_room(reason, size_bytes, &spared)).await?;
        self.report_evictions(&evicted);

        let names: BTreeSet<String> = volumes.iter().map(|(name, _)| name.clone()).collect();
        let to_copy = names.clone();
        let drafts = self.on_disk(move |transfers| to_copy.iter().map(|name| transfers.draft(name)).collect());
        let drafts: Drafts = Arc::new(Mutex::new(drafts.await?));
        self.update_drafts(&drafts, CopyStage::Live).await?;

        let mut attempt = 1;
        let (time, frozen) = loop {
            // The freeze then has only what is written during this pass left to copy.
            self.update_drafts(&drafts, CopyStage::Live).await?;
            match self
                .while_frozen(max_freeze, &names, &directories, self.update_drafts(&drafts, CopyStage::Frozen))
                .await
            {
                Err(FreezeError::Disturbed(_)) if attempt < FREEZE_ATTEMPTS => attempt += 1,
                result => break result?,
            }
        };
        // A restore or a move may have taken a volume's place meanwhile.
        self.current_copies(volumes).await?;

        let kept = self.on_disk(move |transfers| {
            let keep = |draft: &Draft| {
                transfers.keep_draft(draft, reason, wall_time(time), usage::bytes(&draft.data()).unsigned_abs())
            };
            drafts.lock().unwrap_or_else(PoisonError::into_inner).iter().map(keep).collect()
        });
        Ok(Captured { entries: kept.await?, frozen })
    }

    async fn update_drafts(&self, drafts: &Drafts, stage: CopyStage) -> Result<(), Failure> {
        let drafts = Arc::clone(drafts);
        self.on_disk(move |transfers| {
            let mut drafts = drafts.lock().unwrap_or_else(PoisonError::into_inner);
            drafts.iter_mut().try_for_each(|draft| transfers.update_draft(draft, stage))
        })
        .await
    }

    async fn stage_trashed(&self, id: String, name: String, move_id: String) -> Result<Reply, Failure> {
        let (volume, restore) = (name.clone(), move_id.clone());
        let stage = self.on_disk(move |transfers| transfers.stage_trashed(&id, &volume, &restore, size_of));
        let pass = self.stage_once(&name, &move_id, stage).await?;
        Ok(pass.map_or(Reply::Done, |pass| Reply::Staged { ticket: pass.ticket }))
    }

    async fn operate_trash(&self, operation: Operation) -> Result<Reply, Failure> {
        match operation {
            Operation::List { sizes } => self.list_trash(sizes).await.map(Reply::Listed),
            Operation::Capture { volumes, max_freeze, reason, spared } => {
                self.capture_checkpoint(&volumes, max_freeze, reason, spared).await.map(Reply::Captured)
            }
            Operation::Files { id, path } => {
                self.on_disk(move |transfers| transfers.list_trashed(&id, &path)).await.map(Reply::Files)
            }
            Operation::Retire { ids, spared } => {
                self.on_disk(move |transfers| transfers.retire_checkpoints(&ids, &spared)).await.map(|()| Reply::Done)
            }
            Operation::Delete { ids } => {
                let volumes = self.engine.volumes.clone();
                let deleted = self.on_disk(move |_| Ok(ids.iter().try_for_each(|id| volumes.delete_from_trash(id))?));
                deleted.await.map(|()| Reply::Done)
            }
            Operation::Stage { id, name, move_id } => self.stage_trashed(id, name, move_id).await,
        }
    }

    fn report_evictions(&self, evicted: &[Entry]) {
        for Entry { id, volume, reason, .. } in evicted {
            tracing::warn!(volume, id, ?reason, "deleted an entry of the trash early, because the disk is low");
            self.engine.events.tell("volume", "evict", volume, [("entry".to_owned(), id.clone())].into());
        }
    }
}

impl Trash for BoundBackups {
    fn operate(&self, operation: Operation) -> Answer<'_, Reply> {
        Box::pin(self.operate_trash(operation))
    }

    fn read(&self, id: String, path: String) -> Answer<'_, Archive> {
        Box::pin(self.on_disk(move |transfers| transfers.read_trashed(&id, &path)))
    }
}

/// Such an entry never expires, so somebody has to know of it.
fn report_given_up(entries: &[Entry]) {
    let volumes = Vec::from_iter(BTreeSet::from_iter(entries.iter().map(|entry| entry.volume.as_str()))).join(", ");
    let message = format!("its trash has given-up data of {volumes}, which may have writes that exist nowhere else");
    let remedy = "find its ID with \"swarm volume ls --trash\"; \"swarm volume undelete --as NAME ID\" makes it a volume, and \
                  \"swarm volume rm --now ID\" deletes its data";
    api::faults::set("given-up", (!entries.is_empty()).then_some(message), remedy);
}

impl BoundLocal {
    /// Deletes the entries of the trash that have expired, and evicts others when the disk gets low. It never returns.
    pub async fn sweep_trash(self) {
        let mut changes = self.engine.volumes.changes();
        let mut has_failed = false;
        let mut last_eviction: Option<(Instant, String)> = None;
        loop {
            let volumes = self.engine.volumes.clone();
            let now = wall_time(OffsetDateTime::now_utc());
            let swept = self.backups.on_disk(move |_| Ok(volumes.sweep_trash(now)?)).await;
            match &swept {
                Ok(sweep) => {
                    self.backups.report_evictions(&sweep.evicted);
                    report_given_up(&sweep.given_up);
                    let latest = sweep.evicted.last().map(|entry| (Instant::now(), entry.volume.clone()));
                    last_eviction = latest.or(last_eviction).filter(|(at, _)| at.elapsed() < EVICTION_REPORT_TIME);
                }
                Err(error) if !has_failed => tracing::error!(%error, "failed to sweep the trash"),
                Err(_) => {}
            }
            has_failed = swept.is_err();
            let message = last_eviction.as_ref().map(|(_, volume)| {
                format!(
                    "its disk is low, so it has deleted checkpoints or removed volumes early, last a copy of {volume}"
                )
            });
            api::faults::set("trash", message, "free some space on its disk");
            let pause = swept.map_or(SWEEP_RETRY_DELAY, |sweep| sweep.next_in);
            let _ = tokio::time::timeout(pause, changes.changed()).await;
        }
    }
}
