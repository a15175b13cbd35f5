//! The restore of a [checkpoint], which takes back a stack's code together with its data.
//!
//! The old revision is written in the transaction that begins the step `Installing`. By then every copy is staged and every
//! task has stopped, and from then on a failure leaves the stack stopped. So no task runs one side's code on the other's data.

use super::plan::{Chosen, volumes};
use super::services::{has_completed, members};
use crate::backup::snapshot::{Snapshot, stack_tags};
use crate::backup::writer::Ancestry;
use crate::backup::{checkpoint, coverage};
use crate::control::{Deployment, Refusal, Refused, RollbackGuards};
use crate::database::is_database;
use crate::hazard::{Data, Harm, Hazard, written_services};
use crate::model::*;
use crate::store::{Change, Object, Txn, View};
use crate::unit::owner_of;
use crate::{ServiceId, StackId, WallTime, copies, feature, spec};
use rand::{RngExt as _, SeedableRng as _};
use std::sync::Arc;

/// Plans the return of the run's stack to its checkpoint `number`.
pub(super) fn plan(view: &View, run: &mut RestoreRun, number: u64) -> Result<(), Refusal> {
    let name = &run.order.stack;
    let checkpoint = checkpoint::find(view, name, number)?;
    if checkpoint.volumes.iter().any(|volume| view.node(volume.node).is_none()) {
        return Err(Refusal::NotNow(format!(
            "checkpoint {number} was on a node that has been removed; restore a backup with \"swarm stack restore --at TIME {name}\""
        )));
    }
    let volumes = restores_of(view, name, checkpoint)?;
    let mut stack =
        StackRestore { name: name.clone(), volumes, checkpoint: Some(checkpoint.clone()), ..StackRestore::default() };
    hold_running(view, &mut stack);
    let revision = view.stack_by_name(name).and_then(|record| record.revision(checkpoint.revision));
    let specs = revision.iter().flat_map(|revision| &revision.services);
    stack.reruns = specs.filter(|spec| runs_again(checkpoint, spec)).map(|spec| spec.name.clone()).collect();
    let left_out = left_out(view, &stack).into_iter();
    run.warnings
        .extend(left_out.map(|(_, data)| format!("{data} is not in the checkpoint, and keeps its present data")));
    run.warnings.dedup();
    run.stacks.push(stack);
    Ok(())
}

/// The restores that put each of the checkpoint's copies back.
pub(super) fn restores_of(view: &View, stack: &str, checkpoint: &Checkpoint) -> Result<Vec<VolumeRestore>, Refusal> {
    let mut volumes =
        volumes(view, &chosen(view, stack, checkpoint), |_| checkpoint.volumes.first().map(|it| it.node))?;
    locate(&mut volumes, checkpoint);
    Ok(volumes)
}

/// The checkpoint's copies, described as snapshots so that the rules for backups apply to them.
pub(super) fn chosen(view: &View, stack: &str, checkpoint: &Checkpoint) -> Chosen {
    let mut tags = view.cluster().map(|cluster| Ancestry::of(cluster).all_tags(checkpoint.index)).unwrap_or_default();
    tags.extend(stack_tags(stack, checkpoint.revision));
    let describe = |volume: &CheckpointVolume| {
        let snapshot = Snapshot {
            id: volume.copy.clone(),
            time: checkpoint.time,
            size_bytes: volume.size_bytes,
            tags: tags.clone(),
        };
        (volume.name.clone(), (String::new(), snapshot))
    };
    checkpoint.volumes.iter().map(describe).collect()
}

/// Restores each volume on the node that has its copy.
pub(super) fn locate(volumes: &mut [VolumeRestore], checkpoint: &Checkpoint) {
    for volume in volumes {
        volume.source.is_in_trash = true;
        volume.node = checkpoint.volume(&volume.source.volume).map_or(volume.node, |copy| copy.node);
    }
}

/// Adds the services that may have a task to those that are held. A release in progress may create some at any time. One that
/// has completed is left alone, because it would run again if the undo were cancelled.
pub(super) fn hold_running(view: &View, stack: &mut StackRestore) {
    let services = members(view).remove(stack.name.as_str()).unwrap_or_default();
    hold(stack, services.iter().filter(|service| !has_completed(view, service)).map(|service| service.id));
}

fn hold(stack: &mut StackRestore, services: impl Iterator<Item = ServiceId>) {
    for id in services {
        if !stack.held.contains(&id) {
            stack.held.push(id);
        }
    }
}

/// The data that the checkpoint's services write to and that it does not have, each with one such service.
fn left_out<'a>(view: &'a View, stack: &StackRestore) -> Vec<(&'a Service, Data)> {
    let Some(checkpoint) = &stack.checkpoint else { return Vec::new() };
    let revision = view.stack_by_name(&stack.name).and_then(|record| record.revision(checkpoint.revision));
    let mut found = Vec::new();
    for service in members(view).remove(stack.name.as_str()).unwrap_or_default() {
        if revision.and_then(|revision| revision.service(&service.spec.name)).is_none() {
            continue;
        }
        let is_left = |(name, source): &(String, String)| {
            let has_data = view.volume_by_name(name).is_some_and(|record| !copies::is_unwritten(view, record));
            has_data && coverage::writes(service, source) && checkpoint.volume(name).is_none()
        };
        let volumes =
            coverage::volumes_of(view, service).into_iter().filter(is_left).map(|(name, _)| Data::Volume(name));
        let paths = spec::host_paths(&service.spec.task.container).filter(|(mount, _)| !mount.read_only);
        found.extend(volumes.chain(paths.map(|(_, path)| Data::Path(path))).map(|data| (service, data)));
    }
    found
}

/// The databases that would keep their present schema under the old code, and the volumes whose undo could not be undone.
pub fn hazards(view: &View, stack: &StackRestore) -> Vec<Hazard> {
    let databases = left_out(view, stack).into_iter().filter(|(service, _)| is_database(&service.spec.task.container));
    let left_out = databases.map(|(service, data)| Hazard::of(&service.spec, Harm::NotInCheckpoint { data }));
    let moved = stack.volumes.iter().filter_map(|volume| {
        let harm = Harm::MovedSinceCheckpoint {
            volume: volume.name.clone(),
            from: view.node_name(volume.node),
            to: view.node_name(volume.kept_on?),
        };
        Some(Hazard { stack: stack.name.clone(), service: String::new(), harm })
    });
    left_out.chain(moved).collect()
}

/// The checkpoint that the copies which a restore replaces will make. `None` unless it has all of them.
pub(super) fn kept(view: &View, stack: &StackRestore, now: WallTime) -> Option<Checkpoint> {
    // Data that an earlier restore has left incomplete fits no revision.
    if stack.is_incomplete || stack.volumes.is_empty() || feature::level(view) < 5 {
        return None;
    }
    view.stack_by_name(&stack.name)?;
    let replaced = |volume: &VolumeRestore| {
        let record = view.volume_by_name(&volume.name)?;
        let is_current = record.node == volume.node && copies::judge(view, record) == copies::Verdict::Use;
        let copy = Some(volume.kept_as.clone()).filter(|id| is_current && !id.is_empty())?;
        Some(CheckpointVolume { name: volume.name.clone(), node: volume.node, copy, size_bytes: 0 })
    };
    Some(Checkpoint {
        number: checkpoint::next_number(view, &stack.name),
        reason: CheckpointReason::Restore,
        time: now,
        index: view.index(),
        revision: 0,
        release: None,
        data_origin: None,
        completed: checkpoint::completed(view, &members(view).remove(stack.name.as_str())?),
        volumes: stack.volumes.iter().map(replaced).collect::<Option<_>>()?,
    })
}

/// What is written when a restore begins to replace data: the checkpoint of what it replaces, and for an undo the old revision.
pub fn switch(view: &View, stack: &mut StackRestore, now: WallTime) -> Result<Txn, Refused> {
    // Two leaders may draw the same IDs, and only one can write them.
    let mut rng = rand::rngs::StdRng::seed_from_u64(view.index());
    if let Some(kept) = &mut stack.kept {
        kept.number = checkpoint::next_number(view, &stack.name);
        kept.time = now;
        kept.index = view.index();
    }
    let Some(checkpoint) = stack.checkpoint.clone() else {
        let record = |kept| checkpoint::record(view, &stack.name, kept, now, StackId(rng.random()));
        return stack.kept.as_ref().map_or(Ok(Txn::default()), record);
    };

    let mut deployment = Deployment::begin(view, &stack.name, None, now)?;
    deployment.attribute(&stack.caller, "")?;
    deployment.checkpoint.clone_from(&stack.kept);
    deployment.data_origin.clone_from(&checkpoint.data_origin);
    let mut txns = deployment.restore(Some(checkpoint.revision), RollbackGuards::Keep, "", &mut || rng.random())?.txns;
    let mut txn = txns.pop().unwrap_or_default();
    if !txns.is_empty() {
        return Err(Refusal::NotNow(format!(
            "the secrets and configs of revision {} are too large to return together with the data; run \"swarm stack rollback \
             --to {} {}\" first",
            checkpoint.revision, checkpoint.revision, stack.name
        ))
        .into());
    }
    settle_one_shots(view, stack, &checkpoint, &mut txn);
    stack.is_incomplete = true;
    Ok(txn)
}

fn runs_again(checkpoint: &Checkpoint, spec: &ServiceSpec) -> bool {
    spec.runs_with_release() && !checkpoint.completed.contains(&spec.name)
}

/// Exactly the one-shots that had completed at the checkpoint count as completed after `rollback`. The others run again.
fn settle_one_shots(view: &View, stack: &mut StackRestore, checkpoint: &Checkpoint, rollback: &mut Txn) {
    for change in &mut rollback.changes {
        let (Change::Create(Object::Service(new)) | Change::Replace(Object::Service(new))) = change else { continue };
        let skipped = checkpoint.completed.contains(&new.spec.name).then_some(new.spec_version);
        Arc::make_mut(new).one_shot.skipped = skipped;
    }
    let written: Vec<&Service> = written_services(std::slice::from_ref(rollback)).collect();
    let present = members(view).remove(stack.name.as_str()).unwrap_or_default();
    let unchanged = present.into_iter().filter(|service| written.iter().all(|new| new.id != service.id));
    let is_pending = |service: &&Service| runs_again(checkpoint, &service.spec) && !service.removing;
    let pending: Vec<&Service> = unchanged.chain(written.iter().copied()).filter(is_pending).collect();
    stack.reruns = pending.iter().map(|service| service.spec.name.clone()).collect();
    hold(stack, written.iter().chain(&pending).map(|service| service.id));
}

/// Refuses a change of services whose stack is returning to a checkpoint. The undo would overwrite it, or start it on old data.
pub fn check_untouched(view: &View, txns: &[Txn]) -> Result<(), Refusal> {
    written_services(txns).try_for_each(|service| check_idle(view, owner_of(service)))
}

/// Fails while the stack is returning to a checkpoint, or is being filled or renamed.
pub fn check_idle(view: &View, name: &str) -> Result<(), Refusal> {
    for run in view.restores() {
        let is_new_name = run.order.is_rename && run.order.copy == name;
        let at_work =
            run.stacks.iter().find(|stack| (stack.name == name || is_new_name) && stack.step < RestoreStep::Starting);
        let work = match at_work {
            Some(_) if is_new_name => format!("is about to be the new name of {}", run.order.stack),
            Some(_) if run.order.is_rename => format!("is being renamed to {}", run.order.copy),
            Some(stack) if stack.checkpoint.is_some() => "is returning to a checkpoint".to_owned(),
            Some(_) if run.order.is_fill => format!("is getting the data of {}", run.order.stack),
            Some(_) if run.order.is_upgrade => "is having its data upgraded".to_owned(),
            _ => continue,
        };
        return Err(Refusal::NotNow(format!("stack {name} {work}; wait, or run \"swarm backup cancel {}\"", run.id)));
    }
    Ok(())
}
