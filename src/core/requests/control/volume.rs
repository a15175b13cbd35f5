//! Volume records: register, move, adopt and release.
//!
//! A move is `start_move`, `begin_cutover`, `finish_move`, or `cancel_move` at any point in between. Each transaction
//! requires the version of the record it was decided on, so a step by an outdated leader is rejected.

use super::{Refusal, txn};
use crate::model::*;
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::volume_move::plan;
use crate::{NodeId, ServiceId, TaskId, VolumeId, WallTime, copies, feature, group, standby, volume};
use std::collections::BTreeSet;

/// The length of [`CurrentCopy::cancelled`].
const CANCELLED_MAX: usize = 8;

/// The record of the volume.
pub fn find<'a>(view: &'a View, name: &str) -> Result<&'a Volume, Refusal> {
    view.volume_by_name(name).map(|volume| &**volume).ok_or_else(|| {
        Refusal::NotFound(format!(
            "the cluster has no record of volume {name}: only volumes of one-replica services and volumes named per \
             slot are recorded (see \"swarm volume ls --cluster\")"
        ))
    })
}

fn write(old: &Volume, change: Change, now: WallTime) -> Txn {
    txn(now, vec![Precondition::Version(ObjectRef::Volume(old.id), old.meta.version)], vec![change])
}

/// Deletes the record, and no data.
pub(crate) fn delete_record(old: &Volume, now: WallTime) -> Txn {
    write(old, Change::Delete(ObjectRef::Volume(old.id)), now)
}

fn replace(new: Volume, now: WallTime) -> Txn {
    write(&new.clone(), Change::Replace(new.into()), now)
}

fn not_now<T>(message: String) -> Result<T, Refusal> {
    Err(Refusal::NotNow(message))
}

/// Records that `node` holds the volume's data. Rejected if the volume has a record.
pub fn register(view: &View, name: &str, node: NodeId, now: WallTime) -> Result<Txn, Refusal> {
    if let Some(known) = view.volume_by_name(name) {
        return Err(Refusal::Exists(format!("volume {name} is already on node {}", view.node_name(known.node))));
    }
    let new = Volume::new(name, node);
    Ok(match view.released_volume(new.id) {
        Some(old) => write(old, Change::Replace(new.into()), now),
        None => txn(now, Vec::new(), vec![Change::Create(new.into())]),
    })
}

/// Begins to move the volume to node `to`.
pub fn start_move(view: &View, name: &str, to: NodeId, now: WallTime) -> Result<Txn, Refusal> {
    start_moves(view, &[name.to_owned()], to, now)
}

/// Begins one move of volumes on one node. Those that have their standby on `to` are switched over.
pub fn start_moves(view: &View, names: &[String], to: NodeId, now: WallTime) -> Result<Txn, Refusal> {
    let switched = standby::switch_over::volumes(view, names, to);
    let id = plan::new_id(view, names);
    plan::for_each(names, |name| {
        let is_switch_over = switched.iter().any(|other| other == name);
        begin_move(view, name, VolumeMove { id, is_switch_over, ..VolumeMove::new(to, now) })
    })
}

pub(crate) fn begin_move(view: &View, name: &str, moving: VolumeMove) -> Result<Txn, Refusal> {
    let to = moving.to;
    let now = moving.started;
    let old = find(view, name)?;
    let (source, target) = (view.node_name(old.node), view.node_name(to));
    let cannot = |why: String| not_now(format!("cannot move volume {name} to {target}: {why}"));
    if let Some(moving) = &old.moving {
        return cannot(format!("it is being moved to {}", view.node_name(moving.to)));
    }
    if old.node == to {
        return cannot("it is there already".to_owned());
    }
    if view.node(old.node).is_none_or(|node| node.status.state != NodeState::Ready) {
        let obstacle = volume::obstacle(view, old.node).unwrap_or_default();
        return cannot(format!("its data is on {source}, which {obstacle}"));
    }
    if let Some(problem) = copies::problem(view, old).filter(|_| old.current.is_some()) {
        return cannot(problem);
    }
    if let Some(obstacle) = volume::obstacle(view, to) {
        return cannot(format!("that node {obstacle}"));
    }
    if let Some((service, _)) = old.forks.iter().find(|(_, node)| **node == to) {
        return cannot(format!("service {service} has a separate copy there"));
    }
    if let Some(why) = volume::users(view, name).find_map(|task| cannot_follow(view, task, old, to)) {
        return cannot(why);
    }
    if let Some(service) = cannot_spare(view, name) {
        return cannot(format!("service {service} would have fewer replicas up than its min-available"));
    }
    Ok(replace(Volume { moving: Some(moving), error: String::new(), ..old.clone() }, now))
}

/// Why a task that uses the volume could not be stopped and started again on `to`.
fn cannot_follow(view: &View, task: &Task, moved: &Volume, to: NodeId) -> Option<String> {
    let service = view.service(task.service).filter(|_| task.is_wanted())?;
    let name = &service.spec.name;
    if !volume::claims(view, task).iter().any(|claim| claim.id == moved.id) {
        return Some(format!("service {name} uses it but is not pinned to it; stop that service first"));
    }
    if service.spec.task.restart.condition == RestartCondition::None && volume::is_live(task) {
        return Some(format!("service {name} has restart condition none and would not start again"));
    }
    // A restore may go to a node that has yet to get its labels. The task then waits, and says why.
    let is_restore = moved.node == to || view.is_node_lost(moved.node);
    if !is_restore && volume::host_anchor(view, task) == Some(moved.node) {
        if let Some((writer, path)) = group::writers(view, service).next() {
            return Some(format!(
                "service {name} shares {path} with {}, and a host directory does not move; copy it yourself and give \
                 both services the constraint node.hostname=={}",
                writer.spec.name,
                view.node_name(to)
            ));
        }
        return Some(format!(
            "service {name} also writes to a host directory on {}, which does not move; mount that with :ro if it holds \
             no data, or else copy it yourself and give the service the constraint node.hostname=={}",
            view.node_name(moved.node),
            view.node_name(to)
        ));
    }
    let fits =
        is_restore || view.node(to).is_some_and(|node| crate::constraint::fits(&service.spec.task.placement, node));
    (!fits).then(|| format!("that node does not meet the placement constraints of service {name}"))
}

/// Why the volume's tasks could not be stopped and started again on a restored copy on `to`.
pub(super) fn cannot_restore(view: &View, record: &Volume, to: NodeId, held: &[ServiceId]) -> Option<String> {
    if let Some((service, _)) = record.forks.iter().find(|(_, node)| **node == to) {
        return Some(format!("service {service} has a separate copy there"));
    }
    let mut others = volume::users(view, &record.name).filter(|task| !held.contains(&task.service));
    others.find_map(|task| cannot_follow(view, task, record, to))
}

/// A service whose minimum of available replicas keeps the volume's tasks from being stopped.
fn cannot_spare<'a>(view: &'a View, name: &str) -> Option<&'a str> {
    let mut services = volume::users(view, name).filter_map(|task| view.service(task.service));
    let stopped = || volume::users(view, name).map(|task| &**task);
    services.find(|service| !crate::plan::Allowance::of(view, service).take(stopped())).map(|it| it.spec.name.as_str())
}

/// The volume with its move, which must be in `phase`.
fn moving<'a>(view: &'a View, name: &str, phase: MovePhase) -> Result<(&'a Volume, &'a VolumeMove), Refusal> {
    let volume = find(view, name)?;
    match volume.moving.as_ref().filter(|moving| moving.phase == phase) {
        Some(moving) => Ok((volume, moving)),
        None => not_now(format!("the move of volume {name} has ended or is in another phase")),
    }
}

/// Stops the tasks that use the volume, and holds their replacements.
pub fn begin_cutover(view: &View, name: &str, now: WallTime) -> Result<Txn, Refusal> {
    let (old, moving) = moving(view, name, MovePhase::Copy)?;
    if let Some(why) = volume::users(view, name).find_map(|task| cannot_follow(view, task, old, moving.to)) {
        return not_now(why);
    }
    if let Some(service) = cannot_spare(view, name).filter(|_| moving.restore.is_none()) {
        return not_now(format!("service {service} would have fewer replicas up than its min-available"));
    }
    Ok(replace(Volume { moving: Some(VolumeMove { phase: MovePhase::Cutover, ..moving.clone() }), ..old.clone() }, now))
}

/// Makes the target the volume's home. The caller has copied all data since `view` showed the volume idle.
/// `stamp` is the one that the move has given the target's copy.
pub fn finish_move(view: &View, name: &str, stamp: Option<&CopyStamp>, now: WallTime) -> Result<Txn, Refusal> {
    let (old, moving) = moving(view, name, MovePhase::Cutover)?;
    if !volume::is_ready_for_cutover(view, name) {
        return not_now(format!("volume {name} is still in use on {}", view.node_name(old.node)));
    }
    let mut stale: Vec<NodeId> = match moving.restore {
        None => old.stale.iter().copied().chain([old.node]).collect(),
        // What a restore replaces is no old copy of the same data, so no move may overwrite it.
        Some(_) if moving.replaces_intact => {
            let left_behind = copies::standings(view, old).filter(|(.., standing)| *standing == copies::Standing::Old);
            left_behind.map(|(node, ..)| node).collect()
        }
        // An old copy may be all that is left of the lost data.
        Some(_) => Vec::new(),
    };
    stale.retain(|node| *node != moving.to);
    let current = stamp.map(CurrentCopy::of);
    let disk = view.disk(moving.to).and_then(|disk| disk.id);
    let mut new = Volume { node: moving.to, stale: stale.clone(), moving: None, current, disk, ..old.clone() };
    let mut disowned = Vec::new();
    // Its standby may need a first copy again, which is not late yet.
    if let Some(standby) = new.standby.as_mut() {
        (standby.since, standby.failures, standby.error) = (now, 0, String::new());
        standby.lost = None;
        let is_restore = old.restore().is_some() && old.promotion().is_none();
        standby.predates_restore = is_restore && old.standby_copy().is_some() && feature::level(view) >= 5;
    }
    if moving.restore.is_some() {
        new.promoted = old.promotion().cloned();
        let is_given_up = |node: NodeId, _: &CopyStamp| node != moving.to && !stale.contains(&node);
        disowned = copies::give_up(view, old, &mut new, GiveUpReason::Restore, is_given_up);
    }
    let mut finish = replace(new, now);
    finish.preconditions.push(Precondition::Present(ObjectRef::Node(moving.to)));
    finish.changes.extend(disowned);
    Ok(finish)
}

/// Gives the move up; the tasks run on the source again. `error` says why, and is kept until the next move.
pub fn cancel_move(view: &View, name: &str, error: &str, now: WallTime) -> Result<Txn, Refusal> {
    Ok(replace(without_move(view, name, error, now)?, now))
}

/// As [`cancel_move`], when nobody has asked for that. A restore that fails means that a backup may be useless.
pub fn fail_move(view: &View, name: &str, error: &str, now: WallTime) -> Result<Txn, Refusal> {
    let restore_failed = find(view, name)?.restore().filter(|it| it.standby.is_none()).map(|_| now);
    Ok(replace(Volume { restore_failed, ..without_move(view, name, error, now)? }, now))
}

pub(crate) fn without_move(view: &View, name: &str, error: &str, now: WallTime) -> Result<Volume, Refusal> {
    let old = find(view, name)?;
    if old.moving.is_none() {
        return not_now(format!("volume {name} is not being moved"));
    }
    let mut new = Volume { moving: None, error: error.to_owned(), restore_failed: None, ..old.clone() };
    TaskStatus::cut(&mut new.error);
    let is_switch_over = old.moving.as_ref().is_some_and(|moving| moving.is_switch_over);
    if let Some(standby) = new.standby.as_mut().filter(|_| is_switch_over) {
        standby.switch_failed = Some(now);
    }
    // The last pass may have put a complete copy in place.
    let to = old.cutover().filter(|moving| moving.restore.is_none()).map(|moving| moving.to);
    new.stale.extend(to.filter(|to| !old.stale.contains(to)));
    if let Some((current, moving)) = new.current.as_mut().zip(old.cutover()) {
        current.cancelled.insert(0, moving.tag(old.node));
        current.cancelled.truncate(CANCELLED_MAX);
    }
    Ok(new)
}

/// Notes that the old copy on `node` has been removed.
pub fn forget_stale(view: &View, name: &str, node: NodeId, now: WallTime) -> Result<Txn, Refusal> {
    let mut new = find(view, name)?.clone();
    new.stale.retain(|stale| *stale != node);
    Ok(replace(new, now))
}

/// Makes the copy with this stamp on `node` the current one, whatever its age. All others become separate copies.
pub fn adopt(view: &View, name: &str, node: NodeId, stamp: &CopyStamp, now: WallTime) -> Result<Txn, Refusal> {
    let old = view.volume_by_name(name);
    if old.is_some_and(|old| old.moving.is_some()) {
        return not_now(format!("cannot adopt volume {name}: it is being moved; cancel the move first"));
    }
    let is_elsewhere = |task: &Task| task.node.is_some_and(|at| at != node && !view.is_node_lost(at));
    let is_bound = |task: &Task| volume::claims(view, task).iter().any(|claim| claim.name == name);
    if let Some(task) =
        volume::users(view, name).find(|task| volume::is_live(task) && is_elsewhere(task) && is_bound(task))
    {
        return not_now(format!(
            "cannot adopt volume {name}: service {} uses the copy on {}; scale the service to 0 first",
            task.service_name,
            task.node.map(|node| view.node_name(node)).unwrap_or_default()
        ));
    }
    let id = VolumeId::of(name);
    let owner = view.users(ObjectRef::Volume(id)).find(|user| volume::is_singleton(&user.spec));
    let owner = owner.map(|owner| owner.spec.name.clone()).unwrap_or_default();
    let mut new = old.map_or_else(|| Volume { owner, ..Volume::new(name, node) }, |old| (**old).clone());
    let replaced = new.current.as_ref().map_or(stamp.lineage, |current| current.lineage);
    // A task may be about to carry the earlier adoption out.
    let is_repeated = new.node == node
        && new.current.as_ref().is_some_and(|it| it.adopted == stamp.lineage && it.check(Some(stamp)).is_ok());
    if !is_repeated {
        (new.node, new.current) = (node, Some(CurrentCopy::adopting(stamp, replaced, view.index())));
    }
    new.stale.clear();
    new.forks.retain(|_, fork| *fork != node);
    let before = old.map_or_else(|| new.clone(), |old| (**old).clone());
    new.disk = view.disk(node).and_then(|disk| disk.id);
    let disowned = copies::give_up(view, &before, &mut new, GiveUpReason::Adoption, |at, _| at != node);
    let mut adoption = match old.or(view.released_volume(id)) {
        Some(old) => write(old, Change::Replace(new.into()), now),
        None => txn(now, Vec::new(), vec![Change::Create(new.into())]),
    };
    adoption.preconditions.push(Precondition::Present(ObjectRef::Node(node)));
    adoption.changes.extend(disowned);
    Ok(adoption)
}

/// Gives the recorded copy and its old copies up: they no longer decide where tasks start. No file is deleted.
pub fn release(view: &View, name: &str, now: WallTime) -> Result<Txn, Refusal> {
    release_as(view, name, GiveUpReason::Released, now)
}

/// As [`release`], for any reason.
pub(crate) fn release_as(view: &View, name: &str, reason: GiveUpReason, now: WallTime) -> Result<Txn, Refusal> {
    let old = find(view, name)?;
    if old.moving.is_some() {
        return not_now(format!("cannot release volume {name}: it is being moved; cancel the move first"));
    }
    // The record also keeps those services on their own copies, whose nodes may be fine.
    if let Some(service) = old.forks.keys().next().filter(|_| view.tasks_of_volume(old.id).any(|task| task.is_wanted()))
    {
        return not_now(format!(
            "cannot release volume {name}: service {service} has a separate copy, and all copies would be released; \
             to start one service with an empty volume, mount a volume with another name in it"
        ));
    }
    // On a node that is drained the task leaves, and on one that is down it is replaced.
    let stays = |node: &Node| node.status.state != NodeState::Down && node.spec.availability != Availability::Drain;
    let tasks = || view.tasks_of_volume(VolumeId::of(name)).filter(|task| task.status.state >= TaskState::Assigned);
    let running = tasks().filter(|task| task.is_wanted() && volume::anchor(view, task).is_some());
    if let Some((task, node)) =
        running.filter_map(|task| Some((task, view.node(task.node?)?))).find(|(_, node)| stays(node))
    {
        return not_now(format!(
            "cannot release volume {name}: service {} uses it on {}; scale the service to 0 or drain the node first",
            task.service_name,
            node.display_name()
        ));
    }
    Ok(give_up(view, old, reason, now))
}

/// Gives up the host directories that a service has on a lost node. The rest of its project gives up that node too,
/// because they may share a directory.
pub fn release_host(view: &View, id: ServiceId, now: WallTime) -> Result<Txn, Refusal> {
    let service = view.service(id).ok_or_else(|| Refusal::NotFound(format!("service {id} not found")))?;
    let name = &service.spec.name;
    let Some(node) = volume::lost_host(view, service) else {
        return not_now(format!("service {name} has no host directory on a node that is down or removed"));
    };
    tracing::info!(service = name, %node, "giving up a host directory");
    let ids: BTreeSet<ServiceId> = group::project(view, service).map(|it| it.id).chain([id]).collect();
    Ok(txn(now, Vec::new(), ids.into_iter().map(|service| Change::HostDirectoryReleased { service, node }).collect()))
}

/// The transaction of [`release`], without its checks.
pub(crate) fn give_up(view: &View, old: &Volume, reason: GiveUpReason, now: WallTime) -> Txn {
    let assigned = view.tasks_of_volume(old.id).filter(|task| task.status.state >= TaskState::Assigned);
    let released: Vec<TaskId> = assigned.map(|task| task.id).collect();
    let mut new =
        Volume { meta: old.meta, released, given_up: old.given_up.clone(), ..Volume::new(&old.name, old.node) };
    let disowned = copies::give_up(view, old, &mut new, reason, |node, stamp| {
        let is_from_move = stamp.handover.is_some() || stamp.origin == CopyOrigin::Move;
        let is_related = old.current.as_ref().is_some_and(|current| current.lineage == stamp.lineage);
        node == old.node || old.stale.contains(&node) || is_related && is_from_move
    });
    new.is_given_up = !new.given_up.is_empty();
    let mut release = match new.is_released() {
        true => replace(new, now),
        false => delete_record(old, now),
    };
    release.changes.extend(disowned);
    release
}
