//! Volume records: register, move and release.
//!
//! A move is `start_move`, `begin_cutover`, `finish_move`, or `cancel_move` at any point in between. Each transaction
//! requires the version of the record it was decided on, so a step by an outdated leader is rejected.

use super::{Refusal, txn};
use crate::model::*;
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::{NodeId, TaskId, VolumeId, WallTime, feature, volume};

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

fn replace(new: Volume, now: WallTime) -> Txn {
    write(&new.clone(), Change::Replace(new.into()), now)
}

fn not_now<T>(message: String) -> Result<T, Refusal> {
    Err(Refusal::NotNow(message))
}

/// Records that `node` holds the volume's data. Rejected if the volume has a record.
pub fn register(view: &View, name: &str, node: NodeId, now: WallTime) -> Result<Txn, Refusal> {
    feature::require(view, "recording a volume")?;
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
    feature::require(view, "moving a volume")?;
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
    if let Some(obstacle) = volume::obstacle(view, to) {
        return cannot(format!("that node {obstacle}"));
    }
    if let Some((service, _)) = old.forks.iter().find(|(_, node)| **node == to) {
        return cannot(format!("service {service} has a separate copy there"));
    }
    if let Some(why) = volume::users(view, name).find_map(|task| cannot_follow(view, task, old, to)) {
        return cannot(why);
    }
    let moving = Some(VolumeMove { to, phase: MovePhase::Copy, started: now });
    Ok(replace(Volume { moving, error: String::new(), ..old.clone() }, now))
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
    let fits = view.node(to).is_some_and(|node| crate::scheduler::fits(&service.spec.task.placement, node));
    (!fits).then(|| format!("that node does not meet the placement constraints of service {name}"))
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
    Ok(replace(Volume { moving: Some(VolumeMove { phase: MovePhase::Cutover, ..moving.clone() }), ..old.clone() }, now))
}

/// Makes the target the volume's home. The caller has copied all data since `view` showed the volume idle.
pub fn finish_move(view: &View, name: &str, now: WallTime) -> Result<Txn, Refusal> {
    let (old, moving) = moving(view, name, MovePhase::Cutover)?;
    if !volume::is_idle(view, name) {
        return not_now(format!("volume {name} is still in use on {}", view.node_name(old.node)));
    }
    let stale = old.stale.iter().copied().filter(|node| *node != moving.to).chain([old.node]).collect();
    let mut finish = replace(Volume { node: moving.to, stale, moving: None, ..old.clone() }, now);
    finish.preconditions.push(Precondition::Present(ObjectRef::Node(moving.to)));
    Ok(finish)
}

/// Gives the move up; the tasks run on the source again. `error` says why, and is kept until the next move.
pub fn cancel_move(view: &View, name: &str, error: &str, now: WallTime) -> Result<Txn, Refusal> {
    let old = find(view, name)?;
    if old.moving.is_none() {
        return not_now(format!("volume {name} is not being moved"));
    }
    let mut new = Volume { moving: None, error: error.to_owned(), ..old.clone() };
    TaskStatus::cut(&mut new.error);
    // The last pass may have put a complete copy in place.
    new.stale.extend(old.cutover().map(|moving| moving.to).filter(|to| !old.stale.contains(to)));
    Ok(replace(new, now))
}

/// Notes that the old copy on `node` has been removed.
pub fn forget_stale(view: &View, name: &str, node: NodeId, now: WallTime) -> Result<Txn, Refusal> {
    let mut new = find(view, name)?.clone();
    new.stale.retain(|stale| *stale != node);
    Ok(replace(new, now))
}

/// Gives the data up: the volume's tasks may start on any node, with whatever that node has. No file is deleted.
pub fn release(view: &View, name: &str, now: WallTime) -> Result<Txn, Refusal> {
    feature::require(view, "releasing a volume")?;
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
    let released: Vec<TaskId> = tasks().map(|task| task.id).collect();
    Ok(match released.is_empty() {
        true => write(old, Change::Delete(ObjectRef::Volume(old.id)), now),
        false => replace(Volume { meta: old.meta, released, ..Volume::new(name, old.node) }, now),
    })
}
