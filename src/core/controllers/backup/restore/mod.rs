//! Restores stacks: their data, their images, and then their services.
//!
//! A [`RestoreRun`] is [planned](plan) once, and the [`Restorer`](restorer::Restorer) then [advances](advance) each of
//! its stacks. All of a stack's snapshots are downloaded before any of its tasks is stopped, and all its tasks are stopped
//! before any volume is replaced. The volumes themselves are restored by [moves](crate::volume_move).

pub mod advance;
pub mod copy;
pub mod fill;
pub mod plan;
pub mod rename;
pub mod restorer;
mod revision;
mod services;
pub mod take_back;
pub mod trial;
pub mod undo;
pub mod upgrade;

pub(super) use services::has_completed;
pub use services::{Affected, affected, lost_migrations, members};

use crate::WallTime;
use crate::model::{Cluster, RestoreOrder, RestoreRun, RestoreStep, StackRestore, VolumeRestore};
use crate::spec::Refusal;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use std::sync::Arc;

/// Runs that have ended and are remembered.
const ENDED_MAX: usize = 5;
const ACTIVE_MAX: usize = 16;

pub fn find(view: &View, id: u64) -> Result<&RestoreRun, Refusal> {
    let found = view.restores().iter().find(|run| run.id == id).map(|run| &**run);
    found.ok_or_else(|| Refusal::NotFound(format!("no such restore: {id}; \"swarm backup restores\" lists the latest")))
}

/// `advice` is for a stack that was not renamed.
pub fn no_such_stack(view: &View, name: &str, advice: &str) -> Refusal {
    Refusal::NotFound(view.rename_notice(name).unwrap_or_else(|| format!("no such stack: {name}; {advice}")))
}

/// The run under way for this order. A client that has lost its connection asks again.
pub fn under_way<'a>(view: &'a View, order: &RestoreOrder) -> Option<&'a RestoreRun> {
    view.restores().iter().find(|run| run.ended.is_none() && run.order == *order).map(|run| &**run)
}

/// A run that is neither planned nor stored yet.
pub fn new_run(view: &View, order: RestoreOrder, now: WallTime) -> Result<RestoreRun, Refusal> {
    if view.restores().iter().filter(|run| run.ended.is_none()).count() >= ACTIVE_MAX {
        return Err(Refusal::NotNow(format!("{ACTIVE_MAX} restores are under way; wait for one to end")));
    }
    Ok(next_run(view, order, now))
}

fn next_run(view: &View, order: RestoreOrder, now: WallTime) -> RestoreRun {
    let id = view.restores().iter().map(|run| run.id).max().unwrap_or(0) + 1;
    RestoreRun { id, order, started: now, ..RestoreRun::default() }
}

/// Adds the write of `run` to `txn`. The stacks that it is at work on are taken from earlier runs.
pub fn store(view: &View, run: RestoreRun, mut txn: Txn) -> Txn {
    let Some(stored) = view.cluster() else { return txn };
    // The record is written as a whole, so a change of it in `txn` would be overwritten.
    let changed = txn.changes.extract_if(.., |change| matches!(change, Change::Replace(Object::Cluster(_)))).last();
    let old = if let Some(Change::Replace(Object::Cluster(changed))) = &changed { changed } else { stored };
    let is_taken = |stack: &StackRestore| {
        let is_at_work = |it: &StackRestore| it.step > RestoreStep::Queued && !it.step.has_ended();
        (stack.is_holding || stack.step == RestoreStep::Starting)
            && run.stacks.iter().any(|it| it.name == stack.name && is_at_work(it))
    };
    let mut restores: Vec<Arc<RestoreRun>> = old.restores.iter().filter(|it| it.id != run.id).cloned().collect();
    for other in restores.iter_mut().filter(|other| other.stacks.iter().any(is_taken)) {
        for stack in Arc::make_mut(other).stacks.iter_mut().filter(|stack| is_taken(stack)) {
            (stack.step, stack.is_holding) = (RestoreStep::Failed, false);
            stack.errors.push(format!("restore {} has taken over", run.id));
        }
    }
    restores.push(Arc::new(run));
    restores.sort_by_key(|run| run.id);
    let holds = |run: &RestoreRun| {
        run.stacks.iter().filter(|it| it.is_holding).flat_map(|it| &it.held).any(|id| view.service(*id).is_some())
    };
    let ended: Vec<u64> =
        restores.iter().rev().filter(|run| run.ended.is_some() && !holds(run)).map(|run| run.id).collect();
    restores.retain(|run| !ended.iter().skip(ENDED_MAX).any(|id| *id == run.id));
    let holding = restores.iter().flat_map(|run| &run.stacks).filter(|stack| stack.is_holding);
    let mut held: Vec<_> = holding.flat_map(|stack| stack.held.iter().copied()).collect();
    held.sort_unstable();
    txn.preconditions.push(Precondition::Version(ObjectRef::Cluster, old.meta.version));
    txn.changes.push(Change::Replace(Object::Cluster(Arc::new(Cluster { restores, held, ..(**old).clone() }))));
    txn
}

/// Whether the move that restores the volume is under way.
fn is_moving(view: &View, volume: &VolumeRestore) -> bool {
    view.volume_by_name(&volume.name).and_then(|record| record.restore()) == Some(&volume.source)
}

/// Whether the restored copy is the volume's current one.
pub fn is_installed(view: &View, volume: &VolumeRestore) -> bool {
    let current = view.volume_by_name(&volume.name).and_then(|record| record.current.as_ref());
    current.is_some_and(|current| current.lineage == volume.lineage)
}

/// The run that does not let this volume be replaced yet.
pub fn gate<'a>(view: &'a View, name: &str) -> Option<&'a RestoreRun> {
    let is_closed = |stack: &StackRestore| {
        matches!(stack.step, RestoreStep::Downloading | RestoreStep::Stopping)
            && stack.volumes.iter().any(|it| it.name == name)
    };
    view.restores().iter().find(|run| run.stacks.iter().any(is_closed)).map(|run| &**run)
}

/// Records that the volumes have reached their [`gate`]. `None` if that is known.
pub fn downloaded(view: &View, names: &[String], now: WallTime) -> Option<Txn> {
    let old = gate(view, names.first()?)?;
    let mut run = old.clone();
    let volumes = run.stacks.iter_mut().flat_map(|stack| &mut stack.volumes);
    volumes.filter(|it| names.contains(&it.name)).for_each(|it| it.is_downloaded = true);
    (run != *old).then(|| store(view, run, Txn { wall: now, ..Txn::default() }))
}
