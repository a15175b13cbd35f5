//! Implements the API's port for standbys. A round takes turns with the volume's backups, whose shadow copy it uses.

use super::BoundBackups;
use crate::backend::images::reader;
use crate::backend::volume_data::failure;
use crate::backend::{on_own_thread, usage};
use api::backend::{Answer, Archive, Failure, Standbys, Upload};
use runtime::volumes::transfer::TransferError;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_core::model::CurrentCopy;
use swarm_core::standby::{Captured, Operation, Reply, Transfer};

impl BoundBackups {
    async fn capture_round(
        &self,
        round: u64,
        volumes: &[(String, CurrentCopy)],
        max_freeze: Duration,
    ) -> Result<Captured, Failure> {
        let (arrived, turns) = (Instant::now(), self.shadow_turns(volumes).await);
        let directories = self.current_copies(volumes).await?;
        let shadows: Vec<PathBuf> = volumes.iter().map(|(name, _)| self.transfers.shadow_path(name)).collect();
        let size_bytes = self.size_of(directories.clone()).await?;
        // The exact need takes two more walks, which most rounds can do without.
        if self.check_space(size_bytes, "").is_err() {
            self.check_shadow_space(directories.clone(), shadows).await?;
        }
        // A first update is long, so a second takes in what was written during it.
        if !volumes.iter().all(|(name, _)| self.transfers.has_shadow(name)) {
            self.update_shadows(&turns).await?;
        }
        self.update_shadows(&turns).await?;
        let waited = arrived.elapsed();
        let (_, frozen) = self.copy_frozen(max_freeze, &directories, &turns).await?;
        // A restore or a move may have taken a volume's place meanwhile.
        self.current_copies(volumes).await?;
        volumes.iter().for_each(|(name, _)| self.transfers.assign_shadow(name, round));
        Ok(Captured { waited, frozen, size_bytes })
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
            match operation {
                Operation::List => self.on_disk(|it| it.list_standbys()).await.map(Reply::Listed),
                Operation::Open { names, orphaned } => {
                    self.on_disk(move |it| it.open_round(&names, &orphaned)).await.map(|round| Reply::Opened { round })
                }
                Operation::Capture { round, volumes, max_freeze } => {
                    self.capture_round(round, &volumes, max_freeze).await.map(Reply::Captured)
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
            self.on_disk(move |it| it.standby_index(&transfer.name, transfer.round)).await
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
