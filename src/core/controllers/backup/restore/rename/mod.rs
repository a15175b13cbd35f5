//! The rename of a stack: a restore of its own present data under new names.
//!
//! The run holds the services from the start. Once they have stopped, the nodes copy the volumes as for a [fill](super::fill),
//! and moves install the copies under their new names. Only then does one transaction rename everything else, so a
//! failure at any earlier step starts the old stack on its old volumes. Those go into the trash last.

mod names;
mod switch;

pub(super) use switch::switch;

use super::services::{has_completed, is_updating, members};
use super::undo;
use crate::backup::checkpoint::{self, Capture};
use crate::control::Refusal;
use crate::control::volume::{cancel_move, delete_record};
use crate::model::*;
use crate::store::{ObjectRef, Txn, View};
use crate::trash::{Captured, Disposal};
use crate::volume_move::{Expected, ExpiredCopy};
use crate::{NodeId, VolumeId, WallTime, copies, feature, hazard, plan, spec};
use names::Names;
use std::collections::{BTreeMap, BTreeSet};

/// The cluster's record is written as a whole, and keeps every rename.
const RENAMES_MAX: usize = 200;

/// Plans the run, or refuses it before anything has stopped.
pub fn plan(view: &View, run: &mut RestoreRun) -> Result<(), Refusal> {
    let (from, to) = (&run.order.stack, &run.order.copy);
    feature::require_level(view, 5, "renaming a stack")?;
    let names = Names::new(view, from, to);
    let services = members(view).remove(from.as_str()).filter(|all| stack_of(&all[0].spec.labels).is_some());
    let services = services
        .ok_or_else(|| super::no_such_stack(view, from, "\"swarm stack ls\" lists the stacks that are deployed"))?;
    check_new_name(view, to, &services)?;
    check_at_rest(view, from, &services).map_err(|why| cannot(from, &why))?;

    let mut stack = StackRestore { name: from.clone(), is_holding: true, ..StackRestore::default() };
    for record in volumes(view, &names, &services).map_err(|why| cannot(from, &why))? {
        let name = names.volume(&record.name);
        spec::volume_name(&name)?;
        let is_recorded = view.volume_by_name(&name).is_some_and(|other| !copies::is_removed(view, other));
        if is_recorded || copies::with_data(view, &name).next().is_some() {
            return Err(Refusal::Exists(format!(
                "volume {name} exists, as \"swarm volume ls --cluster\" shows; remove it on its node, or choose another name"
            )));
        }
        stack.volumes.push(VolumeRestore {
            name,
            node: record.node,
            source: RestoreSource { volume: record.name.clone(), is_in_trash: true, ..RestoreSource::default() },
            time: run.started,
            size_bytes: 0,
            lineage: 0,
            kept_as: String::new(),
            kept_on: None,
            is_downloaded: false,
        });
    }
    undo::hold_running(view, &mut stack);
    // What the last step would refuse must not cost the stack its uptime first.
    switch(view, &stack, to)?;
    run.stacks.push(stack);
    run.is_planned = true;
    Ok(())
}

fn cannot(stack: &str, why: &str) -> Refusal {
    Refusal::NotNow(format!("cannot rename {stack}: {why}"))
}

fn check_new_name(view: &View, to: &str, services: &[&Service]) -> Result<(), Refusal> {
    spec::stack_name(to)?;
    let fits_compose =
        to.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"_-".contains(&byte));
    if !fits_compose && services.iter().any(|service| service.spec.compose.is_some()) {
        return Err(Refusal::Invalid(format!(
            "{to} cannot be the name of a project; use lower-case letters, digits, dashes and underscores"
        )));
    }
    if view.stack_by_name(to).is_some() || members(view).contains_key(to) {
        return Err(Refusal::Exists(format!("stack {to} exists; remove it, or choose another name")));
    }
    if let Some(volume) = hazard::volumes_with_data(view, to).first() {
        return Err(Refusal::Exists(format!(
            "an earlier stack {to} has left the volume {volume}; remove it, or choose another name"
        )));
    }
    if view.renames().len() >= RENAMES_MAX {
        return Err(Refusal::NotNow(format!(
            "a cluster remembers at most {RENAMES_MAX} renames, and this one has as many"
        )));
    }
    undo::check_idle(view, to)
}

/// A service that is held starts again from nothing, which would repeat or cut off the work that it is in the middle of.
fn check_at_rest(view: &View, stack: &str, services: &[&Service]) -> Result<(), String> {
    let mut restores = view.restores().iter().flat_map(|run| &run.stacks);
    if restores.any(|restore| restore.name == stack && (restore.is_holding || !restore.step.has_ended())) {
        return Err("a restore or a rename is at work on it, or has left it incomplete; see \"swarm backup restores\""
            .to_owned());
    }
    let release = view.stack_by_name(stack).and_then(|record| record.revisions.first()?.release.as_ref());
    if release.is_some_and(|release| release.outcome == Outcome::InProgress) {
        return Err("its last release is still in progress; try again when \"swarm stack history\" shows its outcome"
            .to_owned());
    }
    for service in services {
        let name = &service.spec.name;
        let has_failed_script = view
            .tasks_of_service(service.id)
            .any(|task| task.is_failed_script() && plan::is_current(view, service, task));
        let is_one_shot = service.spec.runs_with_release()
            || service.spec.mode.is_job() && service.spec.schedule.is_none()
            || has_failed_script;
        if service.paused.is_some() {
            return Err(format!("service {name} is paused; unpause it first"));
        } else if is_updating(view, service) {
            return Err(format!("service {name} is in the middle of an update; wait for it, or roll it back"));
        } else if !service.runs.active.is_empty() {
            return Err(format!("the scheduled job {name} is running; try again when it has ended"));
        } else if is_one_shot && service.stopped.is_none() && !has_completed(view, service) {
            return Err(format!("service {name} has not completed, and would run again; wait for it, or correct it"));
        }
    }
    Ok(())
}

/// The records of the volumes that get new names. They include those that only an earlier revision or a former replica mounts.
fn volumes<'a>(view: &'a View, names: &Names, services: &[&Service]) -> Result<Vec<&'a Volume>, String> {
    let mut all = BTreeSet::new();
    let mut caches = BTreeSet::new();
    for service in services {
        let container = service.task_spec().container;
        for mount in &container.mounts {
            if let MountSource::Volume { name, driver, .. } = &mount.source
                && !matches!(driver.as_str(), "" | "local")
                && names.volume(name) != *name
            {
                return Err(format!(
                    "the driver {driver} finds volume {name} by its name; declare it as external first"
                ));
            }
        }
        for (name, source) in crate::backup::coverage::volumes_of(view, service) {
            let is_cache = spec::is_opted_out(&container, &source) == Some(true);
            if is_cache { &mut caches } else { &mut all }.insert(name);
        }
    }
    let owners = view.disks().flat_map(|disk| &disk.owners);
    all.extend(owners.filter(|(_, owner)| **owner == names.rename.from).map(|(name, _)| name.clone()));

    let mut records = Vec::new();
    for name in all.iter().filter(|name| names.volume(name) != **name && !caches.contains(*name)) {
        let record = view.volume_by_name(name).filter(|record| !copies::is_removed(view, record));
        let is_single =
            record.is_some_and(|record| record.forks.is_empty() && copies::judge(view, record) == copies::Verdict::Use);
        match record {
            Some(record) if record.current.is_some() || record.moving.is_some() => {
                checkpoint::copyable(view, record)?;
                if is_single {
                    records.push(&**record);
                    continue;
                }
            }
            Some(_) | None if copies::with_data(view, name).next().is_none() => continue,
            Some(_) | None => {}
        }
        return Err(format!(
            "volume {name} has no single current copy; \"swarm volume ls --cluster\" shows its copies"
        ));
    }
    Ok(records)
}

fn has_stopped(view: &View, stack: &StackRestore) -> bool {
    stack.held.iter().filter_map(|id| view.service(*id)).all(|service| plan::has_stopped(view, service))
}

fn is_copied(volume: &VolumeRestore) -> bool {
    !volume.source.snapshot.is_empty()
}

/// Why a rename that has not switched to the new name must end. Waiting would keep the stack stopped, and block its failover.
pub(super) fn obstacle(view: &View, stack: &StackRestore) -> Option<String> {
    let lost = stack
        .volumes
        .iter()
        .find(|volume| view.is_node_lost(volume.node))
        .filter(|_| stack.step < RestoreStep::Starting)?;
    Some(format!("volume {} is on {}, which is down", lost.source.volume, view.node_name(lost.node)))
}

/// Ends the move to a volume's new name, together with its record. Without data, that would only block the next attempt.
pub(super) fn forget(view: &View, volume: &VolumeRestore, now: WallTime) -> Txn {
    let Some(record) = view.volume_by_name(&volume.name).filter(|record| record.current.is_none()) else {
        // The record is that of a removed volume of this name, or the copy is installed already.
        return cancel_move(view, &volume.name, "", now).unwrap_or_default();
    };
    delete_record(record, now)
}

/// Whether the moves can start.
pub(super) fn has_copies(view: &View, stack: &StackRestore) -> bool {
    has_stopped(view, stack) && stack.volumes.iter().all(is_copied)
}

/// What each node still has to copy. Nothing while a service may write.
pub(super) fn captures(view: &View, stack: &StackRestore) -> Result<BTreeMap<NodeId, Capture>, String> {
    let mut captures: BTreeMap<NodeId, Capture> = BTreeMap::new();
    for volume in stack.volumes.iter().filter(|volume| !is_copied(volume) && has_stopped(view, stack)) {
        let name = &volume.source.volume;
        let record = view.volume_by_name(name).filter(|record| record.node == volume.node);
        let current = checkpoint::copyable(view, record.ok_or_else(|| format!("volume {name} has left its node"))?)?;
        let capture = captures
            .entry(volume.node)
            .or_insert_with(|| Capture { volumes: Vec::new(), max_freeze: checkpoint::max_freeze(&[]) });
        capture.volumes.push((name.clone(), current.clone()));
    }
    Ok(captures)
}

/// Makes a node's copies the sources of the stack's new volumes.
pub(super) fn note_copies(stack: &mut StackRestore, captured: &Captured) {
    for volume in &mut stack.volumes {
        if let Some(entry) = captured.entries.iter().find(|entry| entry.volume == volume.source.volume) {
            volume.source.snapshot.clone_from(&entry.id);
            volume.time = entry.time;
            volume.size_bytes = entry.size_bytes.unwrap_or(0);
        }
    }
}

/// The old volumes of a renamed stack that are not in the trash yet, unless something has begun to use them.
pub(super) fn old_copies<'a>(
    view: &'a View,
    stack: &'a StackRestore,
) -> impl Iterator<Item = (&'a VolumeRestore, &'a HeldCopy)> {
    stack.volumes.iter().filter_map(|volume| {
        let name = &volume.source.volume;
        let copy = view.disk(volume.node)?.copies.get(name)?;
        let is_used = view.users(ObjectRef::Volume(VolumeId::of(name))).next().is_some();
        (copy.content != CopyContent::Removed && !is_used).then_some((volume, copy))
    })
}

/// Adds those to the lists of what the nodes are to remove.
pub(crate) fn add_old_copies(view: &View, lists: &mut BTreeMap<NodeId, Expected>) {
    let renamed = view.restores().iter().filter(|run| run.order.is_rename).flat_map(|run| &run.stacks);
    for stack in renamed.filter(|stack| stack.step == RestoreStep::Starting) {
        for (volume, HeldCopy { stamp, .. }) in old_copies(view, stack) {
            let old = ExpiredCopy { lineage: stamp.lineage, generation: stamp.generation, disposal: Disposal::Trash };
            lists.entry(volume.node).or_default().expired.insert(volume.source.volume.clone(), old);
        }
    }
}
