//! Converts a database's data for a new major version, as part of the deploy that brings that version.
//!
//! The deploy is written together with a run that holds the stack, so none of its new versions starts. Once the tasks have
//! stopped, the volume's node converts a copy, which is then installed as a restored one is. Until then the volume is
//! unchanged, and the transaction that ends a failed run also takes the deploy back.

use super::{fill, new_run, store, undo};
use crate::backup::{Convert, Server};
use crate::control::{Deployment, Refusal, RollbackGuards};
use crate::database;
use crate::model::*;
use crate::store::{Change, Object, Txn, View};
use crate::{Cause, WallTime, copies, feature, spec};
use rand::{RngExt as _, SeedableRng as _};
use std::sync::Arc;
use std::time::Duration;

/// A node that is up has reported a change of its volumes by then.
const REPORT_TIME: Duration = Duration::from_secs(15);

/// Adds the upgrade of the service `name` to the transactions `deploy`.
pub fn start(view: &View, stack: &str, name: &str, deploy: &mut Vec<Txn>, now: WallTime) -> Result<(), Refusal> {
    feature::require_level(view, 5, "--upgrade-data")?;
    let cannot = |why: &str| Refusal::NotNow(format!("cannot upgrade the data of {name}: {why}"));
    let after = fill::state_after(view, deploy)?;
    let previous = after.stack_by_name(stack).and_then(|record| record.revisions.get(1));
    let previous = previous.filter(|revision| revision.service(name).is_some());
    let (Some(old), Some(new), Some(previous)) = (view.service_by_name(name), after.service_by_name(name), previous)
    else {
        return Err(cannot("that needs its old image too; deploy the project with the old image first"));
    };
    let volume =
        data_volume(&Server::of(old).task).filter(|old| data_volume(&Server::of(new).task).as_ref() == Some(old));
    let record = volume.and_then(|volume| view.volume_by_name(&volume)).ok_or_else(|| {
        cannot(
            "both versions must have the data in one and the same volume; use \"swarm db dump\" and \"swarm db load\"",
        )
    })?;
    if record.moving.is_some() || !copies::is_intact(view, record) {
        return Err(cannot(&format!("volume {} is being moved or is unavailable; see \"swarm status\"", record.name)));
    }

    let volume = VolumeRestore {
        name: record.name.clone(),
        node: record.node,
        source: RestoreSource { volume: record.name.clone(), is_upgrade: true, ..RestoreSource::default() },
        time: now,
        size_bytes: 0,
        lineage: 0,
        kept_as: String::new(),
        kept_on: None,
        is_downloaded: false,
    };
    let mut restore = StackRestore {
        name: stack.to_owned(),
        volumes: vec![volume],
        is_holding: true,
        upgrade: Some(DataUpgrade { service: name.to_owned(), revision: previous.number }),
        ..StackRestore::default()
    };
    undo::hold_running(&after, &mut restore);
    let order = RestoreOrder { stack: stack.to_owned(), is_upgrade: true, ..RestoreOrder::default() };
    let run = RestoreRun { is_planned: true, stacks: vec![restore], ..new_run(view, order, now)? };
    let last = deploy.pop().unwrap_or_default();
    deploy.push(store(view, run, last));
    Ok(())
}

/// The name of the volume that has all of the task's database, and is mounted whole.
fn data_volume(task: &Task) -> Option<String> {
    let mounts: Vec<_> = database::directories(&task.spec.container).map(|(mount, _)| &mount.source).collect();
    let [MountSource::Volume { name: source, subpath, .. }] = mounts[..] else { return None };
    let volume = spec::local_volumes(task).into_iter().find(|volume| volume.source == source)?;
    subpath.is_empty().then_some(volume.name)
}

/// The pass of the move `move_id`, which installs the converted copy of the volume `name`.
pub fn conversion(view: &View, name: &str, move_id: String) -> Result<Convert, Refusal> {
    let build = || {
        let mut stacks = view.restores().iter().flat_map(|run| &run.stacks).filter(|stack| !stack.step.has_ended());
        let stack = stacks.find(|stack| stack.upgrade.is_some() && stack.volumes.iter().any(|it| it.name == name))?;
        let DataUpgrade { service, revision } = stack.upgrade.as_ref()?;
        let new = view.service_by_name(service)?;
        let old_spec = view.stack_by_name(&stack.name)?.revision(*revision)?.service(service)?;
        let old = Service { spec: old_spec.clone(), ..Service::clone(new) };
        Some(Convert {
            recipe: new.spec.recipe()?,
            old: Server::of(&old),
            new: Server::of(new),
            name: name.to_owned(),
            current: view.volume_by_name(name)?.current.clone()?,
            move_id,
        })
    };
    build()
        .ok_or_else(|| Refusal::NotNow(format!("the upgrade of volume {name} has ended, or its service was removed")))
}

/// What has become of an installation whose move has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailedInstallation {
    /// The copy may have been installed all the same, which only its node can tell.
    Undecided,
    NotInstalled,
}

/// `None` unless the stack is an upgrade whose installation has failed.
pub(super) fn failed_installation(view: &View, stack: &StackRestore, now: WallTime) -> Option<FailedInstallation> {
    let volume = stack.volumes.first().filter(|_| stack.upgrade.is_some() && stack.step == RestoreStep::Installing)?;
    let record = view.volume_by_name(&volume.name).filter(|record| record.moving.is_none())?;
    let failed = record.restore_failed.filter(|_| !super::is_installed(view, volume))?;
    let has_reported = view.node(record.node).is_some_and(|node| {
        node.status.state == NodeState::Ready && now.since(failed.max(node.status.since)) >= REPORT_TIME
    });
    let is_known = has_reported && copies::is_intact(view, record);
    Some(if is_known { FailedInstallation::NotInstalled } else { FailedInstallation::Undecided })
}

/// Takes the deploy back and records it as a failed release. None of its versions has run, and the data is unchanged.
pub(super) fn revert(view: &View, stack: &StackRestore, error: &str, now: WallTime) -> Result<Txn, String> {
    let Some((upgrade, record)) = stack.upgrade.as_ref().zip(view.stack_by_name(&stack.name)) else {
        return Ok(Txn::default());
    };
    if view.service_by_name(&upgrade.service).is_none_or(|service| service.removing) {
        return Ok(Txn::default());
    }
    let revisions = record.revisions.first().zip(record.revision(upgrade.revision));
    let (failed, good) = revisions.ok_or("the history does not have it any more")?;
    let mut reason = Cause::Restore.with(format!("its data was not upgraded, and is unchanged: {error}"));
    TaskStatus::cut(&mut reason.text);
    let failure = ReleaseFailure { service: upgrade.service.clone(), reason, ..ReleaseFailure::default() };
    let mut rng = rand::rngs::StdRng::seed_from_u64(view.index());
    let deployment = Deployment::begin(view, &stack.name, None, now).map_err(|refusal| refusal.to_string())?;
    let reverted = deployment.revert(failed, good, failure, &mut || rng.random());
    let deployed = reverted.map_err(|refused| refused.to_string())?;
    let mut txn = single(deployed.map(|deployed| deployed.txns).unwrap_or_default())?;
    // Unlike a failed migration, it has not touched the data, so an undo need not choose between its checkpoint and the next.
    for change in &mut txn.changes {
        let Change::Replace(Object::Stack(written)) = change else { continue };
        for checkpoint in &mut Arc::make_mut(written).checkpoints {
            checkpoint.release.take_if(|release| *release == failed.number);
        }
    }
    Ok(txn)
}

/// Returns to the old version together with a standby that has the data from before the upgrade.
pub(super) fn take_back(view: &View, stack: &str, upgrade: &DataUpgrade, now: WallTime) -> Result<Txn, String> {
    let mut rng = rand::rngs::StdRng::seed_from_u64(view.index());
    let deployment = Deployment::begin(view, stack, None, now).map_err(|refusal| refusal.to_string())?;
    let restored = deployment.restore(Some(upgrade.revision), RollbackGuards::Keep, "", &mut || rng.random());
    single(restored.map_err(|refused| refused.to_string())?.txns)
}

fn single(mut txns: Vec<Txn>) -> Result<Txn, String> {
    let last = txns.pop().unwrap_or_default();
    if txns.is_empty() { Ok(last) } else { Err("the change is too large".to_owned()) }
}

/// Whether the data of `service` has been converted for the version that follows the revision `from`.
pub fn has_converted(view: &View, service: &Service, from: u64) -> bool {
    view.restores().iter().flat_map(|run| &run.stacks).any(|stack| {
        let is_its = |upgrade: &DataUpgrade| upgrade.service == service.spec.name && upgrade.revision >= from;
        stack.upgrade.as_ref().is_some_and(is_its) && stack.volumes.iter().any(|it| super::is_installed(view, it))
    })
}
