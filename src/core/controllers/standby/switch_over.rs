//! Decides when volumes change places with their standby. The [mover](crate::volume_move::mover) then carries that out.
//!
//! A switch-over loses nothing, because its last round runs after the writers have stopped. It copies nothing in full: the
//! standby becomes the volume, and the old copy becomes the standby.

use super::{Group, groups, status};
use crate::control::{Refusal, volume as control};
use crate::model::{Availability, Promotion, StandbyCopy, StandbyPolicy, VolumeMove};
use crate::store::{Change, Object, Txn, View};
use crate::unit::Unit;
use crate::volume_move::plan::{self, check_target};
use crate::{NodeId, WallTime, feature, volume};
use std::sync::Arc;
use std::time::Duration;

/// After a switch-over that failed or was cancelled. Each attempt may restart the project.
const RETRY_DELAY: Duration = Duration::from_secs(300);

/// Those of the volumes `names` that a move to `to` switches over. A group is taken whole or not at all, so that its
/// standby stays a copy of one instant.
pub fn volumes(view: &View, names: &[String], to: NodeId) -> Vec<String> {
    let is_switched = |group: &Group| {
        let is_whole = group.unit.names.iter().all(|name| names.contains(name));
        // What keeps its rounds from working, such as a full disk, may be the reason for the move.
        let works = status::failure(view, group).is_none() && group.copy(view).is_some_and(|copy| copy.node == to);
        is_whole && works && feature::level(view) >= 5
    };
    groups(view).into_iter().filter(is_switched).flat_map(|group| group.unit.names).collect()
}

/// The switch-over of the group, if it can have one now. It does not matter here whether its node wants it gone.
pub fn start(view: &View, group: &Group, now: WallTime) -> Result<(NodeId, Txn), Refusal> {
    let refuse = |why: &str| Refusal::NotNow(format!("cannot switch {} over: {why}", group.list()));
    feature::require_level(view, 5, "a switch-over")?;
    let to = group.copy(view).ok_or_else(|| refuse("it has no complete standby"))?.node;
    if !group.is_healthy(view) {
        return Err(refuse("its data is out of reach, or is being moved"));
    }
    check_target(view, &group.unit.names, to).map_err(|why| refuse(&why))?;
    let id = plan::new_id(view, &group.unit.names);
    let moving = VolumeMove { id, is_switch_over: true, ..VolumeMove::new(to, now) };
    Ok((to, plan::for_each(&group.unit.names, |name| control::begin_move(view, name, moving.clone()))?))
}

/// Whether the group's node is drained or is shutting down.
pub(super) fn is_leaving(view: &View, group: &Group) -> bool {
    let node = view.node(group.unit.node);
    node.is_some_and(|node| node.spec.availability == Availability::Drain || node.is_shutting_down())
}

fn has_just_failed(view: &View, group: &Group, now: WallTime) -> bool {
    let mut failures = group.unit.records(view).filter_map(|record| record.standby.as_ref()?.switch_failed);
    failures.any(|failed| now.since(failed) < RETRY_DELAY)
}

/// The switch-over that the cluster starts by itself, because the group has to leave its node.
pub fn due(view: &View, group: &Group, now: WallTime) -> Option<Txn> {
    if !is_leaving(view, group) || has_just_failed(view, group, now) {
        return None;
    }
    start(view, group, now).ok().map(|(_, txn)| txn)
}

/// Whether a switch-over is [`due`], or will be once a node that can run the tasks has the standby.
pub fn is_awaited(view: &View, group: &Group, now: WallTime) -> bool {
    let is_being_copied = || {
        let has_usable_copy = group.copy(view).is_some_and(|copy| volume::obstacle(view, copy.node).is_none());
        let can_get_one =
            group.is_healthy(view) && status::failure(view, group).is_none() && !group.targets(view).is_empty();
        !has_usable_copy && can_get_one && feature::level(view) >= 5 && !view.is_drill()
    };
    due(view, group, now).is_some()
        || is_leaving(view, group) && !has_just_failed(view, group, now) && is_being_copied()
}

/// The volumes that a move switches over, for their rounds.
pub(crate) fn group(view: &View, node: NodeId, names: Vec<String>) -> Group {
    let unit = Unit { node, names };
    let is_part = |group: &Group| group.unit.names.iter().any(|name| unit.contains(name));
    let policies = groups(view).into_iter().filter(is_part).map(|group| group.policy);
    Group { policy: policies.reduce(StandbyPolicy::merge).unwrap_or_default(), unit }
}

/// Names the copy of the last round to its node, which gives a ticket only for that copy or a later one.
pub(crate) fn promotion(copy: StandbyCopy) -> Promotion {
    let StandbyCopy { lineage, time, .. } = copy;
    Promotion {
        started: time,
        from: String::new(),
        lineage,
        copied: time,
        is_automatic: false,
        loss: None,
        stream: None,
    }
}

/// Records `copy` as the standby of the volume that `txn` writes.
pub(crate) fn with_standby(mut txn: Txn, copy: Option<StandbyCopy>) -> Txn {
    for change in txn.changes.iter_mut().filter(|_| copy.is_some()) {
        if let Change::Replace(Object::Volume(record)) = change
            && let Some(standby) = &mut Arc::make_mut(record).standby
        {
            standby.copy = copy;
        }
    }
    txn
}
