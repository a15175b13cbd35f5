//! Releases the *replaceable* volumes of a lost node: those whose data the application copies between its replicas.
//!
//! It happens only while other replicas are up to copy from, and another node can run the task. So an outage of all
//! hosts releases nothing, and neither does one that the cluster has no spare node for.

use super::{Plan, serving};
use crate::model::{GiveUpReason, LABEL_PLACEMENT, MountSource, PLACEMENT_REPLACEABLE, ReplaceAfter, Service, Task};
use crate::store::View;
use crate::volume_move::plan::candidates;
use crate::{WallTime, control, volume};
use std::time::Duration;

/// Without `replace_after`. A reboot should take less.
const DELAY: Duration = Duration::from_secs(300);
/// A node that joins does not wake the service.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

pub(super) fn release_lost(view: &View, service: &Service, now: WallTime, plan: &mut Plan) {
    let is_replaceable = |source: &MountSource| match source {
        MountSource::Volume { labels, .. } => labels.get(LABEL_PLACEMENT).is_some_and(|it| it == PLACEMENT_REPLACEABLE),
        MountSource::Bind { .. } | MountSource::Tmpfs { .. } => false,
    };
    let mounts = &service.spec.task.container.mounts;
    if service.paused.is_some() || !mounts.iter().any(|it| is_replaceable(&it.source)) {
        return;
    }
    let is_replaceable = |name: &str| {
        mounts.iter().any(|it| {
            matches!(&it.source, MountSource::Volume { name: own, .. } if own == name) && is_replaceable(&it.source)
        })
    };
    for task in view.tasks_of_service(service.id).filter(|task| task.is_wanted()) {
        let mounted: Vec<_> = volume::placed_volumes(task).collect();
        let records = mounted.iter().filter_map(|one| view.volume(one.id));
        let lost: Vec<_> = records.filter(|record| view.is_node_lost(record.node)).collect();
        // Any other volume would keep the task waiting all the same.
        let Some(first) = lost.first().filter(|_| mounted.iter().all(|one| one.per_slot && is_replaceable(one.source)))
        else {
            continue;
        };
        let due = match (view.node(first.node), service.spec.task.placement.replace_after) {
            (None, _) => now,
            (Some(_), Some(ReplaceAfter::Never)) => continue,
            (Some(node), Some(ReplaceAfter::Delay(delay))) => node.status.since + delay,
            (Some(node), None) => node.status.since + DELAY,
        };
        let names: Vec<String> = lost.iter().map(|record| record.name.clone()).collect();
        if due > now || !has_sources(view, service, task) || candidates(view, &names).is_empty() {
            plan.wake(due.max(now + POLL_INTERVAL));
            continue;
        }
        let releases: Result<Vec<_>, _> =
            names.iter().map(|name| control::volume::release_as(view, name, GiveUpReason::Replaceable, now)).collect();
        // One slot at a time: the next is judged with this one on its node.
        if let Ok(releases) = releases {
            return plan.add(releases.into_iter().flat_map(|txn| txn.changes).collect());
        }
    }
}

/// Whether enough replicas are up that the task's data is not needed.
fn has_sources(view: &View, service: &Service, task: &Task) -> bool {
    let others: std::collections::BTreeSet<u64> = serving(view, service.id).map(|other| other.slot).collect();
    let others = others.iter().filter(|slot| **slot != task.slot).count() as u64;
    others >= service.spec.min_available.unwrap_or(1)
}
