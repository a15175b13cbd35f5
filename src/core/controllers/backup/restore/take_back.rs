//! Takes a restore or an undo back when its host is lost before a standby has the restored data.
//!
//! The standby then has the data from before. The transaction that finishes its promotion also returns the stack to the
//! revision from before, so no task runs one side's code on the other's data.

use super::{store, undo, upgrade};
use crate::backup::checkpoint;
use crate::control::Refusal;
use crate::model::{Promotion, RestoreRun, RestoreStep, StackRestore, Volume};
use crate::store::{Txn, View};
use crate::unit;
use std::sync::Arc;

/// Whether the volumes `names` may return to the data that they had before `record` was last restored. They may not if that
/// would leave a stack with both restored and earlier data.
pub fn is_possible(view: &View, record: &Volume, names: &[String]) -> bool {
    let mut installers = stacks(view).filter(|(_, stack)| has_installed(stack, record));
    installers.all(|(_, stack)| {
        let is_whole = stack.volumes.iter().all(|volume| names.contains(&volume.name));
        is_whole && (stack.checkpoint.is_none() || stack.kept.is_some())
    })
}

/// Adds to `txn`, which finishes the move of the volumes `names`, what a promotion among them takes back.
pub fn add(view: &View, names: &[String], mut txn: Txn) -> Result<Txn, Refusal> {
    let promoted = || {
        names
            .iter()
            .filter_map(|name| view.volume_by_name(name))
            .filter_map(|record| Some((record, record.promotion()?)))
    };
    for (run, stack) in stacks(view) {
        let is_undone = |(record, promotion): &(&Arc<Volume>, &Promotion)| {
            is_covered(view, stack, record, names) && predates(promotion, record, run, stack)
        };
        let Some((_, promotion)) = promoted().find(is_undone).filter(|_| !run.order.is_rename) else {
            continue;
        };
        if let Some(kept) = stack.kept.as_ref().filter(|_| stack.checkpoint.is_some()) {
            let checkpoint = Some(checkpoint::find(view, &stack.name, kept.number)?.clone());
            let mut back = StackRestore { checkpoint, kept: None, ..stack.clone() };
            let switch = undo::switch(view, &mut back, txn.wall);
            txn.append(switch.map_err(|refused| Refusal::NotNow(refused.to_string()))?);
        }
        if let Some(upgraded) = &stack.upgrade {
            txn.append(upgrade::take_back(view, &stack.name, upgraded, txn.wall).map_err(Refusal::NotNow)?);
        }
        let mut run = run.clone();
        for ended in run.stacks.iter_mut().filter(|other| other.name == stack.name) {
            ended
                .errors
                .push(format!("{} was lost, and its standby has the data from before the restore", promotion.from));
            ended.step = RestoreStep::Failed;
            ended.is_holding = false;
            ended.is_incomplete = false;
            ended.volumes.clear();
        }
        txn = store(view, run, txn);
    }
    Ok(txn)
}

fn stacks(view: &View) -> impl Iterator<Item = (&RestoreRun, &StackRestore)> {
    view.restores().iter().flat_map(|run| run.stacks.iter().map(move |stack| (&**run, stack)))
}

/// Whether the stack's restore is about `record`, and has changed no volume but `names`.
fn is_covered(view: &View, stack: &StackRestore, record: &Volume, names: &[String]) -> bool {
    match &stack.kept {
        Some(kept) => kept.volumes.iter().all(|volume| names.contains(&volume.name)),
        None => {
            // The volumes whose restore has failed are no longer listed.
            let is_held = unit::services(view, record).iter().any(|service| stack.held.contains(&service.id));
            stack.checkpoint.is_none() && is_held && stack.volumes.iter().all(|volume| names.contains(&volume.name))
        }
    }
}

fn has_installed(stack: &StackRestore, record: &Volume) -> bool {
    let lineage = record.current.as_ref().map(|current| current.lineage);
    stack.volumes.iter().any(|volume| volume.name == record.name && Some(volume.lineage) == lineage)
}

/// Whether the promoted copy is from before the stack's restore began to replace data.
fn predates(promotion: &Promotion, record: &Volume, run: &RestoreRun, stack: &StackRestore) -> bool {
    if has_installed(stack, record) {
        return record.current.as_ref().is_some_and(|current| current.lineage != promotion.lineage);
    }
    // A round after an earlier failure has copied whatever that left behind.
    let is_interrupted = stack.is_holding && stack.step >= RestoreStep::Installing;
    is_interrupted && run.ended.is_none_or(|ended| promotion.copied <= ended)
}
