//! Decides whether a standby may take its volume's place. The [mover](crate::volume_move::mover) then installs it.
//!
//! # Why an unattended promotion never makes a second writer
//! It starts only when the store shows that every task which could write to the old copy has ended. For a node that is
//! lost, the store shows that only once the task's [lease] has passed. The move starts at its cutover, in
//! which no task is assigned, and it checks for writers again before it finishes.

use super::Group;
use crate::backup::restore;
use crate::control::Refusal;
use crate::copies::{self, Doubt, Verdict};
use crate::image::copies::is_ready;
use crate::model::*;
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::units::{format_duration, rough_duration};
use crate::volume_move::plan::{check_target, note_replaced};
use crate::{WallTime, lease, maintenance, volume};
use std::collections::BTreeMap;
use std::time::Duration;

/// Why the cluster does not promote a standby by itself.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("its x-standby has no auto_promote_within")]
    Manual,
    #[error("it has no complete copy")]
    NoCopy,
    #[error("no task needs it")]
    Unused,
    #[error("service {0} has restart condition none, and would not start again")]
    NoRestart(String),
    #[error("a task of {0} writes to it without a lease")]
    NoLease(String),
    #[error("service {0} also writes to a host directory, which has no standby")]
    HostDirectory(String),
    #[error("{0}")]
    Target(String),
    #[error("the copy would be {} old, and auto_promote_within is {}", rough_duration(*.age), format_duration(*.within))]
    TooOld { age: Duration, within: Duration },
    #[error("its node is in maintenance")]
    Maintenance,
    #[error("it is being moved, or its data may still be on a node that is up")]
    NotLost,
}

/// The copy that would be promoted at the time `at`, as far as that does not depend on the volumes' node.
pub fn check(view: &View, group: &Group, at: WallTime) -> Result<StandbyCopy, Obstacle> {
    let within = group.policy.auto_promote_within.ok_or(Obstacle::Manual)?;
    let copy = group.copy(view).ok_or(Obstacle::NoCopy)?;
    let wanted = || group.tasks(view).filter(|task| task.is_wanted());
    let first = wanted().next().ok_or(Obstacle::Unused)?;
    // The next run of a job needs the volume, whatever becomes of this one.
    if wanted().all(|it| {
        it.spec.restart.condition == RestartCondition::None && it.job_iteration.is_none() && volume::is_live(it)
    }) {
        return Err(Obstacle::NoRestart(first.service_name.clone()));
    }
    if let Some(task) = writers(view, group).find(|task| task.spec.lease().is_none()) {
        return Err(Obstacle::NoLease(task.service_name.clone()));
    }
    // Writes would be given up for a task that could not start anyway.
    let is_bound = |task: &Task| task.spec.container.keep_data && volume::host_node(view, task) == Some(group.node);
    if let Some(task) = group.tasks(view).find(|task| is_bound(task) || volume::sidecar_anchor(view, task).is_some()) {
        return Err(Obstacle::HostDirectory(task.service_name.clone()));
    }
    check_target(view, &group.names, copy.node)
        .and_then(|()| group.check_forks(view, copy.node))
        .map_err(Obstacle::Target)?;
    let age = at.since(copy.time);
    if age > within { Err(Obstacle::TooOld { age, within }) } else { Ok(copy) }
}

fn writers<'a>(view: &'a View, group: &'a Group) -> impl Iterator<Item = &'a Task> {
    group.names.iter().flat_map(|name| volume::live_writers(view, name))
}

/// For how long a node that is down may merely be rebooting.
fn delay(view: &View, group: &Group) -> Duration {
    let services = group.tasks(view).filter_map(|task| view.service(task.service));
    let delays = services.filter_map(|service| match service.spec.task.placement.replace_after {
        Some(ReplaceAfter::Delay(delay)) => Some(delay),
        Some(ReplaceAfter::Never) | None => None,
    });
    delays.max().unwrap_or(PROMOTION_DELAY)
}

/// About how long after the loss of its node the group is promoted.
pub fn wait(view: &View, group: &Group) -> Duration {
    writers(view, group).filter_map(lease::task_over_after).fold(delay(view, group), Duration::max)
}

/// The promotion of a group whose node is lost. `None` while it is too early.
pub fn automatic(view: &View, group: &Group, now: WallTime) -> Result<Option<Txn>, Obstacle> {
    let copy = check(view, group, now)?;
    if !view.is_node_lost(group.node) || !group.records(view).all(|it| crate::backup::recovery::is_lost(view, it)) {
        return Err(Obstacle::NotLost);
    }
    if maintenance::is_away(view, group.node) {
        return Err(Obstacle::Maintenance);
    }
    let node = view.node(group.node);
    if node.is_some_and(|node| now < node.status.since + delay(view, group)) || writers(view, group).next().is_some() {
        return Ok(None);
    }
    let mut txn = start(view, group, copy, true, now);
    // A node that is back before this is committed keeps its volumes.
    txn.preconditions.extend(node.map(|node| Precondition::Version(ObjectRef::Node(node.id), node.meta.version)));
    Ok(Some(txn))
}

/// For how long after the loss of their node the group's writers may still run under their leases. `None` if the node is
/// not lost, or no writer has a lease.
pub fn lease_wait(view: &View, group: &Group) -> Option<Duration> {
    writers(view, group).filter_map(lease::task_over_after).max().filter(|_| view.is_node_lost(group.node))
}

/// As [`manual`], when the user vouches that the volumes' host is off. That ends the leases of its writers at once, also for
/// a promotion that already waits for them.
pub fn with_host_off(view: &View, group: &Group, now: WallTime) -> Result<Txn, Refusal> {
    let is_waiting = group.records(view).all(|record| record.promotion().is_some());
    let mut txn = if is_waiting { Txn { wall: now, ..Txn::default() } } else { manual(view, group, now)? };
    if !view.is_node_lost(group.node) {
        let source = view.node_name(group.node);
        return Err(Refusal::NotNow(format!("{source} is not off, because it responds; leave out --host-is-off")));
    }
    let node = view.node(group.node);
    txn.preconditions.extend(node.map(|node| Precondition::Version(ObjectRef::Node(node.id), node.meta.version)));
    let leased = writers(view, group).filter(|task| task.spec.lease().is_some());
    let leased: BTreeMap<_, _> = leased.map(|task| (task.id, task)).collect();
    txn.changes.extend(leased.into_values().map(|task| {
        let status = TaskStatus {
            state: TaskState::Orphaned,
            timestamp: now,
            message: "orphaned".to_owned(),
            err: "a user has confirmed that its node is off".to_owned(),
            cause: crate::Cause::NodeDown,
            ..task.status.clone()
        };
        Change::TaskStatus { task: task.id, status }
    }));
    Ok(txn)
}

/// The promotion that a user asks for. Its cutover [waits](volume::is_ready_for_cutover) for the writers that have a lease.
/// For the others, the user vouches that they have ended.
pub fn manual(view: &View, group: &Group, now: WallTime) -> Result<Txn, Refusal> {
    let (names, source) = (group.names.join(", "), view.node_name(group.node));
    let cannot = |why: String| Err(Refusal::NotNow(format!("cannot promote the standby of {names}: {why}")));
    for record in group.records(view) {
        let name = &record.name;
        if record.moving.is_some() {
            return cannot(format!(
                "a move, a restore or a promotion is under way; wait, or run \"swarm volume move --cancel {name}\""
            ));
        }
        if record.standby_copy().is_none() {
            let remedy = group.partial_remedy(view).filter(|_| !group.is_healthy(view));
            let remedy = remedy.map_or("see \"swarm volume standbys\"".to_owned(), |it| it.text);
            return cannot(format!("volume {name} has none; {remedy}"));
        }
        if let Verdict::Follow(node, _) | Verdict::Wait(Doubt::Unreported(node)) = copies::judge(view, record) {
            return cannot(format!("{} may have newer data; try again once it is ready or down", view.node_name(node)));
        }
    }
    let Some(copy) = group.copy(view) else { return cannot("their copies are on different nodes".to_owned()) };
    let target = view.node_name(copy.node);
    // This also keeps a repeated command from promoting the next standby.
    if group.is_healthy(view) && super::status::failure(view, group).is_none() {
        let first = &group.names[0];
        return cannot(format!(
            "{source} is up and has the data; \"swarm volume move {first} {target}\" loses no writes"
        ));
    }
    if !is_ready(view, group.node) && !view.is_node_lost(group.node) {
        return cannot(format!("{source} may be restarting; try again once \"swarm node ls\" shows it as down"));
    }
    if let Err(why) = group.check_forks(view, copy.node) {
        return cannot(why);
    }
    match volume::obstacle(view, copy.node) {
        Some(obstacle) => cannot(format!("it is on {target}, which {obstacle}")),
        None => Ok(start(view, group, copy, false, now)),
    }
}

/// About the completed services whose changes the standby may lack, and that its promotion does not run again.
pub fn warnings(view: &View, group: &Group, now: WallTime) -> Vec<String> {
    let of_copy = |copy: StandbyCopy| restore::plan::reruns_since(view, &group.names, copy.time, now).warnings;
    group.copy(view).map(of_copy).unwrap_or_default()
}

pub(crate) fn start(view: &View, group: &Group, copy: StandbyCopy, is_automatic: bool, now: WallTime) -> Txn {
    let mut txn =
        Txn { wall: now, preconditions: vec![Precondition::Present(ObjectRef::Node(copy.node))], ..Txn::default() };
    for (old, own) in group.records(view).filter_map(|record| Some((record, record.standby_copy()?))) {
        let from = view.node_name(old.node);
        let standby = Some(Promotion { started: now, from, lineage: own.lineage, copied: own.time, is_automatic });
        let source = RestoreSource { volume: old.name.clone(), standby, ..RestoreSource::default() };
        let moving = Some(VolumeMove { to: copy.node, phase: MovePhase::Cutover, started: now, restore: Some(source) });
        txn.preconditions.push(Precondition::Version(ObjectRef::Volume(old.id), old.meta.version));
        let mut new = Volume { moving, error: String::new(), ..old.clone() };
        note_replaced(view, &mut new);
        txn.changes.push(Change::Replace(new.into()));
    }
    match restore::plan::reruns_since(view, &group.names, copy.time, now).run {
        Some(run) => restore::store(view, run, txn),
        None => txn,
    }
}
