//! Decides whether a standby may take its volume's place. The [mover](crate::volume_move::mover) then installs it.
//!
//! # Why an unattended promotion never makes a second writer
//! The move starts at its cutover, in which no task is assigned and the old ones are told to stop. It goes on only when the
//! store shows that every task which could write to the old copy has ended. For a node that is lost or whose disk has
//! failed, the store shows that at the latest once the task's [lease] has passed.

use super::{Group, Loss};
use crate::backup::restore;
use crate::control::Refusal;
use crate::control::volume::{cancel_move, without_move};
use crate::copies::{self, Doubt, Verdict};
use crate::image::copies::is_ready;
use crate::model::*;
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::units::{format_duration, rough_duration};
use crate::volume_move::plan::{self, check_target, note_replaced};
use crate::{WallTime, feature, lease, maintenance, unit, volume};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// With `failover_after`, a copy may have missed this many rounds when its volume is lost, and the loss may have gone
/// unnoticed for this long.
const MISSED_ROUNDS_MAX: u32 = 2;
const DETECTION_TIME: Duration = Duration::from_secs(60);

/// Why the cluster does not promote a standby by itself.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("its x-standby has no failover_after")]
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
    #[error("the copy lacks {} of writes, and at most {} are given up", rough_duration(*.span), format_duration(*.limit))]
    TooFarBehind { span: Duration, limit: Duration },
    #[error("its node is in maintenance")]
    Maintenance,
    #[error("it is being restored or promoted")]
    Restoring,
    #[error("its data may still be on a node that is up")]
    NotLost,
}

/// The copy that would be promoted if the volumes were lost at `now`.
pub fn forecast(view: &View, group: &Group, now: WallTime) -> Result<StandbyCopy, Obstacle> {
    check(view, group, now, now + wait(view, group))
}

/// The copy that would be promoted at the time `at` after a loss at the time `lost`.
fn check(view: &View, group: &Group, lost: WallTime, at: WallTime) -> Result<StandbyCopy, Obstacle> {
    if !group.policy.is_automatic() {
        return Err(Obstacle::Manual);
    }
    let copy = group.promotable(view).ok_or(Obstacle::NoCopy)?;
    let wanted = || group.unit.tasks(view).filter(|task| task.is_wanted());
    // A restore that has stopped the services is about to start them again.
    let mut services = group.unit.records(view).flat_map(|record| unit::services(view, record));
    if wanted().next().is_none() && !services.any(|service| view.holder(service.id).is_some()) {
        return Err(Obstacle::Unused);
    }
    // The next run of a job needs the volume, whatever becomes of this one.
    let is_last = |task: &Arc<Task>| {
        task.spec.restart.condition == RestartCondition::None && task.job_iteration.is_none() && volume::is_live(task)
    };
    if let Some(first) = wanted().next().filter(|_| wanted().all(is_last)) {
        return Err(Obstacle::NoRestart(first.service_name.clone()));
    }
    if let Some(task) = writers(view, group).find(|task| task.spec.lease().is_none()) {
        return Err(Obstacle::NoLease(task.service_name.clone()));
    }
    // Writes would be given up for a task that could not start anyway.
    let node = group.unit.node;
    let is_bound = |task: &Task| task.spec.container.keep_data && volume::host_node(view, task) == Some(node);
    if let Some(task) =
        group.unit.tasks(view).find(|task| is_bound(task) || volume::sidecar_anchor(view, task).is_some())
    {
        return Err(Obstacle::HostDirectory(task.service_name.clone()));
    }
    check_target(view, &group.unit.names, copy.node)
        .and_then(|()| group.check_forks(view, copy.node))
        .map_err(Obstacle::Target)?;
    let age = at.since(copy.time);
    // The writers stop with their lease, so waiting any longer loses nothing more.
    let span = lost.since(copy.time);
    let limit = group.policy.every * (1 + MISSED_ROUNDS_MAX) + DETECTION_TIME;
    match group.policy.auto_promote_within {
        _ if group.unit.records(view).all(|record| record.synchronous_stream().is_some()) => Ok(copy),
        Some(within) if age > within => Err(Obstacle::TooOld { age, within }),
        None if span > limit => Err(Obstacle::TooFarBehind { span, limit }),
        Some(_) | None => Ok(copy),
    }
}

fn writers<'a>(view: &'a View, group: &'a Group) -> impl Iterator<Item = &'a Task> {
    group.unit.names.iter().flat_map(|name| volume::live_writers(view, name))
}

/// For how long a node that is down may merely be rebooting.
pub(super) fn reboot_time(view: &View, group: &Group) -> Duration {
    let services = group.unit.tasks(view).filter_map(|task| view.service(task.service));
    let delays = services.filter_map(|service| match service.spec.task.placement.replace_after {
        Some(ReplaceAfter::Delay(delay)) => Some(delay),
        Some(ReplaceAfter::Never) | None => None,
    });
    group.policy.failover_after.or_else(|| delays.max()).unwrap_or(PROMOTION_DELAY)
}

/// About how long after the loss of its node the group is promoted.
pub fn wait(view: &View, group: &Group) -> Duration {
    writers(view, group).filter_map(lease::task_over_after).fold(reboot_time(view, group), Duration::max)
}

/// Since when the volumes have been out of reach, if that is known.
fn lost_since(view: &View, group: &Group) -> Option<WallTime> {
    let noted = group.unit.records(view).filter_map(|record| record.standby.as_ref()?.lost);
    let down = view.node(group.unit.node).filter(|node| node.status.state == NodeState::Down);
    noted.chain(down.map(|node| node.status.since)).min()
}

/// The promotion of a group that is lost. `None` while it is too early.
pub fn automatic(view: &View, group: &Group, now: WallTime) -> Result<Option<Txn>, Obstacle> {
    let node = view.node(group.unit.node);
    let lost = lost_since(view, group);
    let copy = check(view, group, lost.unwrap_or(now), now)?;
    let loss = group.loss(view).ok_or(Obstacle::NotLost)?;
    let is_lost = |record: &Volume| match loss {
        // A cutover's copy on its target is an old one once the move is cancelled.
        Loss::Node if record.moving.is_some() => without_move(view, &record.name, "", now)
            .is_ok_and(|cancelled| matches!(copies::judge(view, &cancelled), Verdict::Lost(_))),
        Loss::Node => crate::backup::recovery::is_lost(view, record),
        Loss::Disk | Loss::Data => !may_be_elsewhere(view, record),
    };
    if group.unit.records(view).any(|record| outlasts_loss(record, lost)) {
        return Err(Obstacle::Restoring);
    }
    if !group.unit.records(view).all(is_lost) || loss != Loss::Node && lost.is_none() {
        return Err(Obstacle::NotLost);
    }
    if maintenance::may_be_rebooting(view, group.unit.node) {
        return Err(Obstacle::Maintenance);
    }
    let due = match node {
        None => now,
        // `x-replace-after` counts from when the node is declared down.
        Some(node) if loss == Loss::Node && group.policy.failover_after.is_none() => {
            node.status.since + reboot_time(view, group)
        }
        Some(_) => lost.unwrap_or(now) + reboot_time(view, group),
    };
    // A node that is up stops its tasks when the promotion has begun.
    if now < due || loss == Loss::Node && writers(view, group).next().is_some() {
        return Ok(None);
    }
    let mut txn = start(view, group, copy, true, now);
    // A node that is back before this is committed keeps its volumes.
    txn.preconditions.extend(node.map(|node| Precondition::Version(ObjectRef::Node(node.id), node.meta.version)));
    Ok(Some(txn))
}

/// Whether the volume's restore or promotion goes on without its node. Any other move gives way to a promotion.
fn outlasts_loss(record: &Volume, lost: Option<WallTime>) -> bool {
    let Some(moving) = record.moving.as_ref().filter(|moving| moving.restore.is_some()) else { return false };
    let is_users_answer = lost.is_none_or(|lost| moving.started > lost);
    moving.to != record.node && (moving.phase == MovePhase::Cutover || is_users_answer)
}

fn may_be_elsewhere(view: &View, record: &Volume) -> bool {
    matches!(
        copies::judge(view, record),
        Verdict::Follow(..) | Verdict::Wait(Doubt::Unreported(_) | Doubt::Conflict(_))
    )
}

/// For how long after the loss of their node the group's writers may still run under their leases. `None` if the node is
/// not lost, or no writer has a lease.
pub fn lease_wait(view: &View, group: &Group) -> Option<Duration> {
    writers(view, group).filter_map(lease::task_over_after).max().filter(|_| view.is_node_lost(group.unit.node))
}

/// As [`manual`], when the user vouches that the volumes' host is off. That ends the leases of its writers at once, also for
/// a promotion that already waits for them.
pub fn with_host_off(view: &View, group: &Group, now: WallTime) -> Result<Txn, Refusal> {
    let is_waiting = group.unit.records(view).all(|record| record.promotion().is_some());
    let mut txn = if is_waiting { Txn { wall: now, ..Txn::default() } } else { manual(view, group, now)? };
    if !view.is_node_lost(group.unit.node) {
        let source = view.node_name(group.unit.node);
        return Err(Refusal::NotNow(format!("{source} is not off, because it responds; leave out --host-is-off")));
    }
    let node = view.node(group.unit.node);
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
    let (names, source) = (group.list(), view.node_name(group.unit.node));
    let cannot = |why: String| Err(Refusal::NotNow(format!("cannot promote the standby of {names}: {why}")));
    for record in group.unit.records(view) {
        let name = &record.name;
        let gives_way = group.loss(view).is_some() && !outlasts_loss(record, lost_since(view, group));
        if record.moving.is_some() && !gives_way {
            return cannot(format!(
                "a move, a restore or a promotion is under way; wait, or run \"swarm volume move --cancel {name}\""
            ));
        }
        if group.promotable_of(view, record).is_none() {
            let remedy = group.partial_remedy(view).filter(|_| !group.is_healthy(view));
            let remedy = remedy.map_or("see \"swarm volume standbys\"".to_owned(), |it| it.text);
            return cannot(format!("volume {name} has none; {remedy}"));
        }
        if let Verdict::Follow(node, _) | Verdict::Wait(Doubt::Unreported(node)) = copies::judge(view, record) {
            return cannot(format!("{} may have newer data; try again once it is ready or down", view.node_name(node)));
        }
    }
    let Some(copy) = group.promotable(view) else { return cannot("their copies are on different nodes".to_owned()) };
    let target = view.node_name(copy.node);
    // This also keeps a repeated command from promoting the next standby.
    if group.is_healthy(view) && super::status::failure(view, group).is_none() {
        let moved = match group.unit.project(view) {
            Some(project) => format!("swarm stack move {project}"),
            None => format!("swarm volume move {}", group.unit.names[0]),
        };
        return cannot(format!("{source} is up and has the data; \"{moved} {target}\" loses no writes"));
    }
    if !is_ready(view, group.unit.node) && !view.is_node_lost(group.unit.node) {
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
    let of_copy = |copy: StandbyCopy| restore::plan::reruns_since(view, &group.unit.names, copy.time, now).warnings;
    let mut warnings = group.promotable(view).map(of_copy).unwrap_or_default();
    if group.copy(view).is_none() && group.promotable(view).is_some() {
        warnings.push("the standby has the data from before the last restore or undo, which is taken back".to_owned());
    }
    warnings
}

pub(crate) fn start(view: &View, group: &Group, copy: StandbyCopy, is_automatic: bool, now: WallTime) -> Txn {
    let mut txn =
        Txn { wall: now, preconditions: vec![Precondition::Present(ObjectRef::Node(copy.node))], ..Txn::default() };
    let from = view.node_name(group.unit.node);
    let error = format!("{from} was lost, and its standby is promoted");
    let id = plan::new_id(view, &group.unit.names);
    let loss = (feature::level(view) >= 5).then(|| loss_times(view, group, now));
    for old in group.unit.records(view) {
        let Some(own) = group.promotable_of(view, old) else { continue };
        let stream = old.synchronous_stream().map(|stream| stream.epoch);
        let promotion = Promotion {
            started: now,
            from: from.clone(),
            lineage: own.lineage,
            copied: own.time,
            is_automatic,
            loss,
            stream,
        };
        let source = RestoreSource { volume: old.name.clone(), standby: Some(promotion), ..RestoreSource::default() };
        let moving =
            VolumeMove { phase: MovePhase::Cutover, restore: Some(source), id, ..VolumeMove::new(copy.node, now) };
        let at_rest = without_move(view, &old.name, "", now).unwrap_or_else(|_| old.clone());
        // The error tells whoever waits for a move why it has ended.
        let error = if old.moving.is_some() { error.clone() } else { String::new() };
        let mut new = Volume { moving: Some(moving), error, ..at_rest };
        note_replaced(view, &mut new);
        txn.preconditions.push(Precondition::Version(ObjectRef::Volume(old.id), old.meta.version));
        txn.changes.push(Change::Replace(new.into()));
    }
    let interrupted =
        plan::moves(view).into_iter().filter(|plan| plan.names.iter().any(|name| group.unit.contains(name)));
    for name in interrupted.flat_map(|plan| plan.names).filter(|name| !group.unit.contains(name)) {
        txn.append(cancel_move(view, &name, &error, now).unwrap_or_default());
    }
    match restore::plan::reruns_since(view, &group.unit.names, copy.time, now).run {
        Some(run) => restore::store(view, run, txn),
        None => txn,
    }
}

fn loss_times(view: &View, group: &Group, now: WallTime) -> LossTimes {
    let noticed = lost_since(view, group).unwrap_or(now);
    let is_leased = group.policy.is_automatic() && group.loss(view) == Some(Loss::Node);
    // The writers that a promotion still waits for may run until their leases have passed.
    let last =
        writers(view, group).filter_map(lease::task_over_after).max().map_or(now, |over| now.max(noticed + over));
    let services = group.unit.tasks(view).map(|task| (task.spec.lease(), task.spec.container.stop_grace()));
    let longest = services.filter_map(|(lease, grace)| Some(lease::over_after(lease?, grace))).max();
    let fenced = longest.filter(|_| is_leased).map_or(last, |longest| last.min(noticed + longest));
    LossTimes { noticed, fenced }
}
