//! Runs the leader's reconciliation loop, [`Driver`], against the real Raft log and clock.

use super::leader::LeaderParts;
use super::quota::StoreFull;
use super::write::{WriteError, Writer};
use swarm_core::Mono;
use swarm_core::leader::{Action, Driver, WriteOutcome};
use swarm_core::store::Txn;
use tokio::time::{Instant, sleep, timeout};

/// Runs until the term ends.
pub async fn run(term: u64, parts: LeaderParts) {
    let mut views = parts.writer.feed.views.clone();
    let started = Instant::now();
    let mut driver = Driver::new(term, Mono(0));
    loop {
        let wall = parts.clock.wall();
        let action = driver.next(Mono(0) + started.elapsed(), wall, parts.writer.feed.usage().used, |ledger| {
            let view = views.borrow_and_update().clone();
            ledger.step(&view, wall, &mut rand::rng())
        });
        match action {
            Action::Barrier(txn) | Action::Write(txn) => driver.written(write(&parts.writer, &txn).await),
            Action::Backoff(delay) => sleep(delay).await,
            Action::Idle(longest) => {
                if let Ok(Err(_closed)) = timeout(longest, views.changed()).await {
                    return;
                }
            }
        }
    }
}

pub(super) async fn write(writer: &Writer, txn: &Txn) -> WriteOutcome {
    match writer.propose(txn).await {
        Ok(_) => WriteOutcome::Applied,
        Err(WriteError::Refused(conflict)) => {
            tracing::debug!(%conflict, "a leader's transaction conflicts with a newer write");
            WriteOutcome::Conflict
        }
        Err(WriteError::TooLarge { bytes, limit }) => WriteOutcome::TooLarge { bytes, limit },
        Err(WriteError::Full(StoreFull { needed, used, limit, .. })) => WriteOutcome::StoreFull { needed, used, limit },
        Err(error @ (WriteError::NoLeader | WriteError::Uncertain | WriteError::Overloaded)) => {
            tracing::info!(%error, term = txn.term, "failed to commit a leader's transaction");
            WriteOutcome::Failed
        }
    }
}
