//! Tasks on a node that is down: when they are replaced, and what becomes of them when the node returns.
//!
//! A node that is down may be running all of its containers. So a task whose data is on the node is never replaced,
//! and others only after their service's delay. A task that has been replaced stays *revivable* until its replacement
//! is up: its node is not told to stop it, and if the node returns first, the replacement is removed instead.

use super::Plan;
use super::restart::ground;
use super::slots::{Ground, Slot};
use super::task::desire;
use super::version::is_current;
use crate::model::*;
use crate::store::{Change, View};
use crate::{WallTime, volume};
use std::sync::Arc;
use std::time::Duration;

/// For a one-replica service that writes to a bind mount or a network volume: two copies at once could corrupt its
/// files, so a short absence must not start a second one.
const SHARED_STORAGE_DELAY: Duration = Duration::from_secs(30);

/// Why a task stays on its node while that is down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stay {
    /// Its data is there.
    Volume(String),
    /// Its service's `ReplaceAfter` is never.
    Never,
    /// It is replaced at this time.
    Until(WallTime),
}

/// Why a wanted task of a numbered slot is not replaced at once; `None` if it is, or if its node is not down.
pub fn stay(view: &View, service: &Service, task: &Task) -> Option<Stay> {
    let node = view.node(task.node?).filter(|node| node.status.state == NodeState::Down)?;
    // A task in another's network namespace goes where that one goes.
    if task.slot == 0 || task.network_of.is_some() || !volume::is_live(task) {
        return None;
    }
    if let Some(claim) = volume::anchor(view, task) {
        return Some(Stay::Volume(claim.name));
    }
    if task.desired < TaskState::Running || node.spec.availability == Availability::Drain {
        return None;
    }
    match replace_after(view, service, task)? {
        ReplaceAfter::Never => Some(Stay::Never),
        ReplaceAfter::Delay(delay) => (!delay.is_zero()).then(|| Stay::Until(node.status.since + delay)),
    }
}

fn replace_after(view: &View, service: &Service, task: &Task) -> Option<ReplaceAfter> {
    if task.spec.autonomous {
        return Some(ReplaceAfter::Never);
    }
    let writes_shared = volume::is_singleton(&service.spec) && task.spec.container.mounts.iter().any(is_shared_storage);
    let least = writes_shared.then_some(ReplaceAfter::Delay(SHARED_STORAGE_DELAY));
    let default = view.cluster().and_then(|cluster| cluster.spec.replace_after);
    service.spec.task.placement.replace_after.or(default.max(least))
}

/// A writable mount whose files may also be visible on other nodes.
fn is_shared_storage(mount: &Mount) -> bool {
    let may_be_shared = match &mount.source {
        MountSource::Bind { path, .. } => !is_docker_socket(path) && !crate::model::is_node_socket(path),
        MountSource::Volume { driver_options, .. } => driver_options.get("type").is_some_and(|kind| kind != "tmpfs"),
        MountSource::Tmpfs { .. } => false,
    };
    (may_be_shared || mount.plugin().is_some()) && !mount.read_only
}

/// The change that takes a task on a down node out of its slot.
pub(super) fn supersede(slot: &Slot, task: &Task) -> Change {
    // A lease ends by itself, a static address goes to the replacement, and a job must not be counted twice.
    let can_return = task.spec.lease().is_none()
        && !task.spec.has_own_address()
        && task.job_iteration.is_none()
        && task.network_of.is_none();
    match can_return && task.is_container_up() && slot.wanted().count() == 1 {
        true => Change::TaskSuperseded { task: task.id },
        false => desire(task, TaskState::Shutdown),
    }
}

/// Revives the revivable tasks whose node is back, and gives up those that are no longer needed.
pub(super) fn revive(view: &View, service: &Service, plan: &mut Plan) {
    for slot in plan.slots(view, service).values() {
        for (at, task) in slot.tasks.iter().enumerate().filter(|(_, task)| task.revivable) {
            if plan.is_full() {
                return;
            }
            plan.add(resolve(view, service, task, &slot.tasks[at + 1..]));
        }
    }
}

fn resolve(view: &View, service: &Service, task: &Task, newer: &[Arc<Task>]) -> Vec<Change> {
    let took_over = |other: &Arc<Task>| {
        other.up_since.is_some()
            || other.is_container_up()
            || other.spec_version != task.spec_version && !is_current(view, service, task)
    };
    // It would write to a copy that is given up, and pass for a replica that others can copy from.
    let is_released = volume::placed_volumes(task)
        .any(|it| view.released_volume(it.id).is_some_and(|record| record.released.contains(&task.id)));
    let is_needed = task.status.state == TaskState::Running && !is_released && !newer.iter().any(took_over);
    match ground(view, service, task) {
        Ground::Down if is_needed => Vec::new(),
        Ground::Firm if is_needed && task.is_container_up() && volume::in_cutover(view, task).is_none() => {
            let replacements = newer.iter().map(|other| desire(other, TaskState::Remove));
            [Change::TaskRevived { task: task.id }].into_iter().chain(replacements).collect()
        }
        Ground::Down | Ground::Firm | Ground::Leaving | Ground::Gone => vec![desire(task, TaskState::Shutdown)],
    }
}
