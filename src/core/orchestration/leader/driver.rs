//! The leader's reconciliation loop as a state machine: barriers, retries, and transactions that do not fit.
//!
//! The daemon and the simulator both run it. They call [`Driver::next`], carry out the [`Action`], report the outcome
//! of each write to [`Driver::written`], and repeat until the term ends.

pub use crate::controller::WriteOutcome;

use super::{Ledger, Step, TXN_CHANGES_MAX, draft};
use crate::model::TaskOrigin;
use crate::store::{Change, Object, Txn};
use crate::{Mono, WallTime};
use std::collections::VecDeque;
use std::time::Duration;

/// Delay after a failed write.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// Consecutive conflicts that concurrent writers can explain. Beyond this the driver slows down.
const CONFLICTS_MAX: u32 = 8;
/// Longest idle time. Deadlines are in wall-clock time, which can be set, so they are polled as well.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Space that must be freed in a full store before the tasks that did not fit are tried again.
const FREED_BYTES: u64 = 512 * 1024;

/// What the caller must do before it calls [`Driver::next`] again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Propose this empty transaction and report the outcome. Once it is applied, every earlier proposal has been
    /// applied too, or never will be.
    Barrier(Txn),
    /// Propose this transaction and report the outcome.
    Write(Txn),
    /// Wait this long, even if the store changes.
    Backoff(Duration),
    /// Wait until the store changes, at most this long.
    Idle(Duration),
}

/// Drives one leader's reconciliation for one term.
#[derive(Debug, Default)]
pub struct Driver {
    term: u64,
    ledger: Ledger,
    /// The transactions of the current step that are not written yet. The first one is in flight.
    queue: VecDeque<Txn>,
    /// Proposals may be in flight whose outcome is not in the store: the previous leader's, or ours that timed out.
    needs_barrier: bool,
    needs_backoff: bool,
    conflicts: u32,
    polled_at: Mono,
    /// The size of the store when a task last did not fit.
    full_at: Option<u64>,
}

impl Driver {
    /// A driver for a term that begins at `now`.
    pub fn new(term: u64, now: Mono) -> Self {
        Self { term, needs_barrier: true, polled_at: now, ..Self::default() }
    }

    /// The next action. `store_bytes` is the size of the store. When a decision is needed, `decide` must call
    /// [`Ledger::step`] with the newest view and `wall`.
    pub fn next(
        &mut self,
        now: Mono,
        wall: WallTime,
        store_bytes: u64,
        decide: impl FnOnce(&mut Ledger) -> Step,
    ) -> Action {
        if std::mem::take(&mut self.needs_backoff) {
            return Action::Backoff(RETRY_DELAY);
        }
        let term = Some(self.term);
        if self.needs_barrier {
            return Action::Barrier(Txn { term, wall, ..Txn::default() });
        }
        let mut wake_at = None;
        if self.queue.is_empty() {
            self.poll(now, store_bytes);
            let step = decide(&mut self.ledger);
            self.queue.extend(step.txns.into_iter().map(|txn| Txn { term, wall, ..txn }));
            wake_at = step.wake_at;
        }
        if let Some(txn) = self.queue.front() {
            return Action::Write(txn.clone());
        }
        (self.conflicts, self.ledger.batch_changes) = (0, None);
        let due = wake_at.map_or(POLL_INTERVAL, |at| at.since(wall));
        Action::Idle(due.clamp(Duration::from_millis(1), POLL_INTERVAL))
    }

    /// Reports the outcome of the last [`Action::Barrier`] or [`Action::Write`].
    pub fn written(&mut self, outcome: WriteOutcome) {
        let Some(txn) = self.queue.pop_front() else {
            self.needs_barrier = outcome != WriteOutcome::Applied;
            self.needs_backoff = self.needs_barrier;
            return;
        };
        match outcome {
            WriteOutcome::Applied => self.conflicts = 0,
            WriteOutcome::Conflict => self.conflicted(),
            WriteOutcome::TooLarge { bytes, limit } => self.too_large(txn, bytes, limit),
            WriteOutcome::StoreFull { needed, used, limit } => self.store_full(&txn, needed, used, limit),
            WriteOutcome::Failed => self.failed(),
        }
    }

    fn poll(&mut self, now: Mono, store_bytes: u64) {
        if now < self.polled_at + POLL_INTERVAL {
            return;
        }
        self.polled_at = now;
        if self.full_at.take_if(|used| store_bytes + FREED_BYTES <= *used).is_some() {
            // Forgets which services were left without tasks.
            self.ledger = Ledger::default();
        }
        self.ledger.look();
    }

    /// The rest of the step depends on the rejected transaction, so all of it is decided again.
    fn conflicted(&mut self) {
        self.queue.clear();
        self.conflicts = self.conflicts.saturating_add(1);
        // A decision that is wrong, not merely stale, would fill the Raft log as fast as the disk writes.
        if self.conflicts > CONFLICTS_MAX {
            let (term, rejections) = (self.term, self.conflicts);
            tracing::warn!(term, rejections, "the store keeps rejecting the same orchestrator transaction");
            self.needs_backoff = true;
        }
    }

    fn failed(&mut self) {
        self.queue.clear();
        (self.needs_barrier, self.needs_backoff) = (true, true);
    }

    /// Sizes are only estimated when a step is decided, so a transaction can turn out too large.
    fn too_large(&mut self, mut txn: Txn, bytes: usize, limit: usize) {
        let count = txn.changes.len();
        if let [change] = txn.changes.as_slice() {
            // Later steps leave it out. If it comes up again anyway, it must not be retried in a tight loop.
            if self.ledger.too_large(change, bytes, limit) {
                tracing::warn!(term = self.term, bytes, limit, "skipping an orchestrator change that is too large");
            } else {
                self.needs_backoff = true;
            }
        } else if count <= self.ledger.batch_changes.unwrap_or(TXN_CHANGES_MAX) {
            // Deciding again with smaller batches keeps together what belongs together, such as stopping a task and
            // creating its replacement, and gives each batch its own preconditions.
            self.ledger.batch_changes = Some(count / 2);
            // The smaller batches last only until the driver is idle, so rebalancing must not wait for its next turn.
            if creates_move(&txn) || self.queue.iter().any(creates_move) {
                self.ledger.retry_moves();
            }
            self.queue.clear();
        } else {
            // One group exceeds the limit by itself. Reconciliation is level-triggered, so it is finished later if
            // only its first half is written.
            let changes = txn.changes.split_off(count / 2);
            self.queue.push_front(Txn { changes, ..txn.clone() });
            self.queue.push_front(txn);
        }
    }

    /// The service of the largest new task gets no more tasks, and says why. The transaction is not split: a task must
    /// not be stopped when its replacement cannot be created.
    fn store_full(&mut self, txn: &Txn, needed: u64, used: u64, limit: u64) {
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let new_tasks = txn.changes.iter().filter(|change| matches!(change, Change::Create(Object::Task(_))));
        let largest = new_tasks.max_by_key(|change| draft::bytes(change));
        if !largest.is_some_and(|task| self.ledger.too_large(task, size(needed), size(limit.saturating_sub(used)))) {
            return self.failed();
        }
        tracing::warn!(term = self.term, needed, used, limit, "cannot create a task: the cluster's store is full");
        self.queue.clear();
        self.full_at = Some(used);
    }
}

fn creates_move(txn: &Txn) -> bool {
    let is_move =
        |change: &Change| matches!(change, Change::Create(Object::Task(task)) if task.origin == TaskOrigin::Move);
    txn.changes.iter().any(is_move)
}
