//! The promotions that would follow the loss of hosts. A dry run has no dispatcher and no mover, so their writes are made here.

use super::super::Rehearsal;
use crate::control::volume::finish_move;
use crate::model::{CopyContent, Disk, HeldCopy, TaskState, TaskStatus};
use crate::standby::{self, Group, promotion};
use crate::store::{Change, Txn};
use crate::volume_move::plan::Move;
use crate::{NodeId, ServiceId, WallTime, lease};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The `lost` nodes are down in the dry run. Returns for how long each service waits for its promotion.
pub(super) fn promote(
    rehearsal: &mut Rehearsal,
    lost: &BTreeSet<NodeId>,
    now: WallTime,
) -> BTreeMap<ServiceId, Duration> {
    let (view, mut waits) = (rehearsal.view(), BTreeMap::new());
    for group in standby::groups(&view).iter().filter(|group| lost.contains(&group.unit.node)) {
        let wait = promotion::wait(&view, group);
        if promote_group(rehearsal, group, now).is_some() {
            waits.extend(group.unit.tasks(&view).map(|task| (task.service, wait)));
        }
    }
    waits
}

fn promote_group(rehearsal: &mut Rehearsal, group: &Group, now: WallTime) -> Option<()> {
    let view = rehearsal.view();
    let copy = promotion::forecast(&view, group, now).ok()?;
    let leased = group.unit.tasks(&view).filter(|task| lease::task_over_after(task).is_some());
    let ended = leased.map(|task| Change::TaskStatus {
        task: task.id,
        status: TaskStatus { state: TaskState::Orphaned, timestamp: now, ..task.status.clone() },
    });
    let mut txn = promotion::start(&view, group, copy, true, now);
    txn.changes.extend(ended);
    rehearsal.apply(&txn).ok()?;
    let plan = Move { from: group.unit.node, to: copy.node, started: now, id: 0, names: group.unit.names.clone() };
    for name in &group.unit.names {
        let view = rehearsal.view();
        let (stamp, mut disk) = (plan.restored(&view, name), Disk::clone(view.disk(copy.node)?));
        let mut txn: Txn = finish_move(&view, name, Some(&stamp), now).ok()?;
        disk.copies.insert(name.clone(), HeldCopy { stamp, content: CopyContent::Data, disowned: false });
        txn.changes.push(Change::Replace(disk.into()));
        rehearsal.apply(&txn).ok()?;
    }
    Some(())
}
