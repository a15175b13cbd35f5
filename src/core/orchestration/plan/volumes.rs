//! Volume records: written once a task has started with a volume that its service owns, and dropped when they no
//! longer say where the data is.
//!
//! This phase runs before `reap`, also for a service that is being removed, so a record is written before the last
//! task that shows where the data is can be deleted.

use super::Plan;
use crate::copies::{self, Discovery, Seen};
use crate::group::replicas;
use crate::model::{CurrentCopy, Service, Task, TaskState, Volume};
use crate::store::{Change, Delta, ObjectRef, View};
use crate::volume::{self, Claim};
use crate::{NodeId, VolumeId, feature, spec};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn record(view: &View, service: &Service, plan: &mut Plan) {
    let mut written = BTreeSet::new();
    for task in plan.memo.tasks(view, service).iter().filter(|task| !task.spec.container.mounts.is_empty()) {
        for claim in volume::claims(view, task) {
            if let Some(record) = view.volume(claim.id) {
                if has_unrecorded_use(view, record) && written.insert(claim.id) {
                    plan.add(vec![Change::Replace(Volume { was_used: true, ..(**record).clone() }.into())]);
                }
                continue;
            }
            let is_released = view.released_volume(claim.id).is_some_and(|old| old.released.contains(&task.id));
            if claim.is_owner && may_have_data(view, task) && !is_released && written.insert(claim.id) {
                plan.add(adopt(view, &claim).into_iter().collect());
            }
        }
        if task.is_wanted() && task.status.state < TaskState::Assigned {
            for mounted in spec::local_volumes(task) {
                if let Some(Discovery::On(node)) = copies::discover(view, task, &mounted)
                    && written.insert(mounted.id)
                {
                    plan.add(vec![discovered(view, service, &mounted, node)]);
                }
            }
        }
        for id in abandoned(view, service, task).filter(|id| written.insert(*id)) {
            plan.add(vec![Change::Delete(ObjectRef::Volume(id))]);
        }
    }
    for name in crate::spec::shared_sources(&service.spec) {
        if let Some(record) = view.volume_by_name(name).filter(|record| !record.binds_replicas)
            && replicas::binds(view, service, name)
            && written.insert(record.id)
        {
            plan.add(vec![Change::Replace(Volume { binds_replicas: true, ..(**record).clone() }.into())]);
        }
    }
}

/// Whether only tasks show that the volume has data. They may be deleted before its node has reported the copy.
fn has_unrecorded_use(view: &View, record: &Volume) -> bool {
    record.current.is_none() && !record.was_used && feature::level(view) >= 5 && copies::was_used(view, record)
}

/// It has started, or may have on a node that cannot tell.
fn may_have_data(view: &View, task: &Task) -> bool {
    volume::has_started(task) || volume::is_live(task) && task.node.is_some_and(|id| view.is_node_down(id))
}

/// The first record of a volume. Owners that already run on different nodes each keep the copy they have.
fn adopt(view: &View, claim: &Claim) -> Option<Change> {
    let owners = volume::writers(view, claim.id).filter(|(_, is_owner)| *is_owner);
    let mut writers: Vec<&Task> = owners.map(|(task, _)| &**task).collect();
    // A finished job or a removed service says less about the current data than a service that still uses it.
    let goes_on = |task: &Task| {
        task.job_iteration.is_none()
            && view.tasks_of_volume(claim.id).any(|t| t.service == task.service && t.is_wanted())
    };
    // Of replicas that are scaled down to one, some may never have written to their copies.
    let runs_on_data = |task: &Task| {
        let has_data = copies::with_data(view, &claim.name).any(|(node, _)| Some(node) == task.node);
        has_data && task.is_wanted() && task.status.state == TaskState::Running
    };
    writers.sort_by_cached_key(|task| (goes_on(task), runs_on_data(task), volume::recency(view, task)));
    let (home, owner) = (writers.last()?.node?, writers.last()?.service_name.clone());
    let newest = writers.iter().filter(|task| goes_on(task));
    let mut forks: BTreeMap<String, NodeId> =
        newest.filter_map(|task| Some((task.service_name.clone(), task.node?))).collect();
    forks.retain(|_, node| *node != home);
    // The same step may assign the next task, whose node checks its copy only against what the record has by then.
    let current = match copies::seen(view, home, &claim.name) {
        Seen::Present(copy) if !copies::is_given_up(view, &claim.name, home, copy) => {
            Some(CurrentCopy::of(&copy.stamp))
        }
        Seen::Present(_) | Seen::Absent | Seen::Unreadable | Seen::Unreported => None,
    };
    let mut record = Volume { owner, forks, current, ..Volume::new(&claim.name, home) };
    record.was_used = has_unrecorded_use(view, &record);
    Some(first_record(view, record))
}

/// The record of data that was on `node` before a task of `service` needed it.
fn discovered(view: &View, service: &Service, mounted: &spec::LocalVolume<'_>, node: NodeId) -> Change {
    let users = view.users(ObjectRef::Volume(mounted.id)).map(|user| &**user);
    let owner = [service].into_iter().chain(users).find(|user| mounted.per_slot || volume::is_singleton(&user.spec));
    let owner = owner.map(|owner| owner.spec.name.clone()).unwrap_or_default();
    let current = view.copies(&mounted.name).find(|(at, _)| *at == node).map(|(_, copy)| CurrentCopy::of(&copy.stamp));
    first_record(view, Volume { owner, current, ..Volume::new(&mounted.name, node) })
}

fn first_record(view: &View, record: Volume) -> Change {
    match view.released_volume(record.id) {
        Some(_) => Change::Replace(record.into()),
        None => Change::Create(record.into()),
    }
}

/// Brings the records of the volumes `due` up to date with the disks. Those that need nothing are no longer due.
pub fn follow_disks(view: &View, due: &mut BTreeSet<VolumeId>) -> Plan {
    let mut plan = Plan::default();
    due.retain(|id| {
        if plan.is_full() {
            return true;
        }
        let changes = view.volume(*id).map(|record| copies::follow(view, record)).unwrap_or_default();
        let is_due = !changes.is_empty();
        plan.add(changes);
        is_due
    });
    plan
}

/// Records that the task has outdated: its service opted out of placement and now writes to a copy on another node.
/// If the service opts in again, that copy is adopted.
fn abandoned<'a>(view: &'a View, service: &'a Service, task: &'a Task) -> impl Iterator<Item = VolumeId> + 'a {
    let runs = task.is_wanted() && volume::is_live(task) && volume::has_started(task);
    let volumes = if runs { spec::local_volumes(task) } else { Vec::new() };
    volumes.into_iter().filter_map(move |mounted| {
        let record = view.volume(mounted.id)?;
        let is_outdated = spec::is_opted_out(&service.spec.task.container, mounted.source) == Some(true)
            && (mounted.per_slot || volume::is_singleton(&service.spec))
            && Some(record.node) != task.node;
        let is_needed = record.moving.is_some()
            || !record.forks.is_empty()
            || view.users(ObjectRef::Volume(record.id)).next().is_some();
        (is_outdated && !is_needed).then_some(record.id)
    })
}

/// Volumes of which a task, a reported copy or the record differs in `delta`.
pub fn touched_volumes(delta: &Delta) -> BTreeSet<VolumeId> {
    let tasks = delta.tasks.iter().filter_map(|task| task.both().next());
    let of_tasks = tasks.flat_map(|task| spec::local_volumes(task)).map(|mounted| mounted.id);
    let services = delta.services.iter().flat_map(|service| service.both());
    let of_services = services.flat_map(|service| spec::volume_ids(&service.spec.task.container));
    let records = delta.volumes.iter().flat_map(|volume| volume.both().map(|volume| volume.id));
    let reported = delta.disks.iter().flat_map(|disk| {
        let [old, new] = [&disk.old, &disk.new].map(Option::as_ref);
        let differs = move |name: &&String| {
            let [old, new] = [old, new].map(|disk| {
                disk.map(|disk| (disk.is_outdated, disk.id, disk.unreadable.contains(name), disk.copies.get(*name)))
            });
            old != new
        };
        disk.both()
            .flat_map(|disk| disk.copies.keys().chain(&disk.unreadable))
            .filter(differs)
            .map(|name| VolumeId::of(name))
    });
    of_tasks.chain(of_services).chain(records).chain(reported).collect()
}

/// Deletes the records of released volumes whose former tasks and copies are all gone.
pub fn reap_volumes(view: &View) -> Plan {
    let mut plan = Plan::default();
    let is_over = |old: &Volume| old.given_up.is_empty() && old.released.iter().all(|task| view.task(*task).is_none());
    for volume in view.released_volumes().filter(|old| is_over(old)) {
        plan.add(vec![Change::Delete(ObjectRef::Volume(volume.id))]);
    }
    plan
}
