//! Implements the API's port for standbys.

use super::BoundBackups;
use super::freeze::ShadowTurn;
use crate::backend::images::reader;
use crate::backend::volume_data::failure;
use crate::backend::{on_own_thread, usage};
use api::backend::{Answer, Archive, Failure, Standbys, Upload};
use runtime::volumes::transfer::{CopyStage, ShadowId, TransferError};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_core::NodeId;
use swarm_core::model::CurrentCopy;
use swarm_core::standby::{Captured, Operation, Reply, Transfer};

/// For how long a round waits for a backup to finish with the shadow copy, before it makes one of its own.
const SHARED_SHADOW_TIMEOUT: Duration = Duration::from_secs(5);

impl BoundBackups {
    async fn capture_round(
        &self,
        round: u64,
        volumes: &[(String, CurrentCopy)],
        max_freeze: Duration,
        target: Option<NodeId>,
    ) -> Result<Captured, Failure> {
        let arrived = Instant::now();
        let directories = self.current_copies(volumes).await?;
        // In the order of their names, as for a backup.
        let by_name: BTreeMap<&String, &PathBuf> = volumes.iter().map(|(name, _)| name).zip(&directories).collect();
        let mut turns = Vec::new();
        for (name, directory) in by_name {
            turns.push(self.round_turn(name, directory).await?);
        }
        let size = || turns.iter().map(|turn| self.transfers.shadow_bytes(&turn.id)).sum::<Option<u64>>();
        // The exact need takes two walks, which most rounds can do without.
        if size().is_none() || self.check_space(0, "").is_err() {
            let shadows = turns.iter().map(|turn| self.transfers.shadow_path(&turn.id)).collect();
            self.check_shadow_space(directories.clone(), shadows).await?;
        }
        // A first update is long, so a second takes in what was written during it.
        if size().is_none() {
            self.update_shadows(&turns, CopyStage::Live).await?;
        }
        self.update_shadows(&turns, CopyStage::Brief).await?;
        let waited = arrived.elapsed();
        let (_, frozen) = self.copy_frozen(max_freeze, &directories, &turns).await?;
        // A restore or a move may have taken a volume's place meanwhile.
        self.current_copies(volumes).await?;
        let size_bytes = size().unwrap_or(0);
        let bases = self.on_disk(move |transfers| {
            turns
                .iter()
                .map(|turn| Ok((turn.id.volume.clone(), transfers.assign_shadow(&turn.id, round, target)?)))
                .collect()
        });
        Ok(Captured { waited, frozen, size_bytes, bases: bases.await? })
    }

    /// The turn at the shadow copy that a round uses. A second copy is made only if the disk has room for two more, and is
    /// deleted when less than half of one is free.
    async fn round_turn(&self, name: &str, directory: &Path) -> Result<Arc<ShadowTurn>, Failure> {
        let own = self.shadow_turn(ShadowId::for_rounds(name)).await;
        let path = self.transfers.shadow_path(&own.id);
        if self.on_disk(move |_| Ok(path.exists())).await? {
            let size_bytes = self.transfers.shadow_bytes(&own.id).unwrap_or(0);
            if self.has_room_for(size_bytes / 2).await? {
                return Ok(own);
            }
            let held = Arc::clone(&own);
            self.on_disk(move |transfers| {
                transfers.discard_shadow_for_rounds(&held.id.volume);
                Ok(())
            })
            .await?;
        }
        let shared = || self.shadow_turn(ShadowId::shared(name));
        if let Ok(turn) = tokio::time::timeout(SHARED_SHADOW_TIMEOUT, shared()).await {
            return Ok(turn);
        }
        let size_bytes = self.size_of(vec![directory.to_owned()]).await?;
        Ok(if self.has_room_for(size_bytes.saturating_mul(2)).await? { own } else { shared().await })
    }

    async fn has_room_for(&self, copy_bytes: u64) -> Result<bool, Failure> {
        Ok(self.check_space(copy_bytes, "").is_ok() || self.on_disk(|transfers| transfers.has_reflinks()).await?)
    }

    pub(super) async fn size_of(&self, directories: Vec<PathBuf>) -> Result<u64, Failure> {
        self.on_disk(move |_| Ok(directories.iter().map(|it| usage::bytes(it).unsigned_abs()).sum())).await
    }

    /// A standby must not take the space that this node's own databases need.
    async fn check_standby_space(&self, transfer: &Transfer) -> Result<(), Failure> {
        let (both, what) = (transfer.size_bytes.saturating_mul(2), "a standby is two copies of its volumes, and");
        if self.check_space(both, what).is_ok() {
            return Ok(());
        }
        let held = self.size_of(transfer.names.iter().map(|name| self.transfers.standby_path(name)).collect()).await?;
        self.check_space(both.saturating_sub(held), what)
    }
}

impl Standbys for BoundBackups {
    fn operate(&self, operation: Operation) -> Answer<'_, Reply> {
        Box::pin(async move {
            match &operation {
                Operation::Stage { name, promotion, .. } => self.stop_receiver(name, promotion.stream).await,
                Operation::Discard { name, .. } | Operation::Reverse { name, .. } => {
                    self.stop_receiver(name, None).await
                }
                _ => {}
            }
            match operation {
                Operation::List => self.on_disk(|it| it.list_standbys()).await.map(Reply::Listed),
                Operation::Open { names, orphaned } => {
                    self.on_disk(move |it| it.open_round(&names, &orphaned)).await.map(|round| Reply::Opened { round })
                }
                Operation::Capture { round, volumes, max_freeze, target } => {
                    self.capture_round(round, &volumes, max_freeze, target).await.map(Reply::Captured)
                }
                Operation::Fetch { from, addresses, transfer, max_rate } => {
                    self.fetch_from(from, &addresses, transfer, max_rate).await
                }
                Operation::Reverse { name, move_id, lineage, time } => self
                    .on_disk(move |transfers| transfers.reverse(&name, &move_id, lineage, time))
                    .await
                    .map(|()| Reply::Done),
                Operation::Shutdown { may_stop } => {
                    self.shutdown.send_replace(may_stop);
                    Ok(Reply::Done)
                }
                Operation::Publish { round, lineages, time } => {
                    self.on_disk(move |it| it.publish_round(round, &lineages, time)).await.map(|()| Reply::Done)
                }
                Operation::Discard { name, listed, orphaned } => self
                    .on_disk(move |it| it.discard_standby(&name, listed.as_ref(), &orphaned))
                    .await
                    .map(|()| Reply::Done),
                Operation::Stage { name, move_id, promotion } => {
                    let ticket = self.on_disk(move |it| it.stage_standby(&name, &move_id, &promotion)).await?;
                    Ok(ticket.map_or(Reply::Done, |ticket| Reply::Staged { ticket: ticket.to_string() }))
                }
            }
        })
    }

    fn index(&self, transfer: Transfer) -> Answer<'_, Archive> {
        Box::pin(async move {
            self.check_standby_space(&transfer).await?;
            self.on_disk(move |it| it.standby_index(&transfer.name, transfer.round, &transfer.bases)).await
        })
    }

    fn changes(&self, name: String, round: u64, index: Upload) -> Answer<'_, Archive> {
        let (transfers, index) = (Arc::clone(&self.transfers), reader(index));
        Box::pin(on_own_thread("standby", move || transfers.send_shadow(&name, round, index).map_err(failure)))
    }

    fn apply(&self, name: String, round: u64, changes: Upload) -> Answer<'_, ()> {
        let (transfers, changes) = (Arc::clone(&self.transfers), reader(changes));
        let blame = |error| match error {
            // Any other failure sends the standby to another node.
            TransferError::Source { .. } => Failure::Unavailable(error.to_string()),
            error => failure(error),
        };
        Box::pin(on_own_thread("standby", move || transfers.receive_standby(&name, round, changes).map_err(blame)))
    }
}
