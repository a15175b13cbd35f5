//! Invariants of updates: how far one may have come.

use crate::model::*;
use crate::store::View;
use crate::{NodeId, plan};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The update that goes on, and its settings.
pub(super) fn going_on(service: &Service) -> Option<(&UpdateStatus, UpdateConfig)> {
    let status = service.update_status.as_ref()?;
    let config = match status.state {
        UpdateState::Updating | UpdateState::Paused => service.spec.update.clone().unwrap_or_default(),
        UpdateState::RollbackStarted | UpdateState::RollbackPaused => service.spec.rollback_config(),
        UpdateState::Completed | UpdateState::RollbackCompleted => return None,
    };
    Some((status, config))
}

/// Counts what was begun since the settings were last written: they may have been wider before. The
/// update of a global service goes on without a node that is away.
pub(super) fn within_parallelism(view: &View, found: &mut Vec<String>) {
    for service in view.services().filter(|service| !service.removing) {
        let Some((_, config)) = going_on(service).filter(|(_, config)| config.parallelism > 0) else { continue };
        // Sidecars that came with their pods have successors of the same origin, which cannot start without a main service.
        let main = &service.spec.task.network_of;
        if !main.is_empty() && view.service_by_name(main).is_none_or(|it| it.removing) {
            continue;
        }
        let brought_in = |task: &&Arc<Task>| is_brought_in(service, task) && task.up_since.is_none();
        let coming_up = |task: &&Arc<Task>| {
            // The successor of a task from before a change of ports has the old ports, and waits for its turn again.
            let is_new = task.meta.created.index > service.spec_written.index && plan::is_current(view, service, task);
            // A preempted task is replaced at once, and its successor inherits the origin.
            let is_own_step = task.preempted_by.is_empty()
// A sidecar that starts with its pod counts for the main service.
&& task.network_of.is_none_or(|id| view.task(id).and_then(|main| main.up_since).is_some_and(|up| up < task.meta.created.wall));
            brought_in(task) && task.is_wanted() && is_new && is_own_step && !fills_gap(view, task)
        };
        let was_away = |task: &Task| {
            let node = task.node.filter(|_| task.slot == 0).map(|id| view.node(id));
            node.is_some_and(|node| {
                node.is_none_or(|node| {
                    node.status.state != NodeState::Ready
                        || node.spec.availability != Availability::Active
                        || node.meta.updated.index > task.meta.created.index
                })
            })
        };
        let key = |task: &Task| (task.slot, task.node.filter(|_| task.slot == 0));
        // What was on its way when the settings were written may have lost its node since, and have another.
        let before = view.tasks_of_service(service.id).filter(|task| is_brought_in(service, task));
        // The update has gone on from a slot whose task was up, so a restart there is no step of it.
        let is_past = |task: &&Arc<Task>| match task.up_since {
            Some(_) => !task.is_wanted(),
            None => task.meta.created.index <= service.spec_written.index,
        };
        let before: BTreeSet<_> = before.filter(is_past).map(|task| key(task)).collect();
        let coming = view.tasks_of_service(service.id).filter(|task| coming_up(task) && !was_away(task));
        let slots: BTreeSet<_> = coming.map(|task| key(task)).filter(|key| !before.contains(key)).collect();
        if slots.len() as u64 > config.parallelism {
            found.push(format!("service {}: {} slots, {} allowed", service.spec.name, slots.len(), config.parallelism));
        }
    }
}

/// Whether this is a sidecar whose predecessor ended by itself. Its pod gets it at once, which stops nothing.
fn fills_gap(view: &View, task: &Task) -> bool {
    let earlier = view.tasks_of_service(task.service).filter(|it| it.slot == task.slot && it.id != task.id);
    let last = earlier.filter(|it| it.network_of == task.network_of).max_by_key(|it| it.meta.created.index);
    task.network_of.is_some()
        && last.is_some_and(|it| matches!(it.status.state, TaskState::Complete | TaskState::Failed))
}

/// The update to what the service is now made it.
fn is_brought_in(service: &Service, task: &Task) -> bool {
    task.origin == TaskOrigin::Update && task.spec_version == service.spec_version
}

/// Where the settings were written after it began, failures before that may have been allowed.
pub(super) fn within_failure_ratio(view: &View, found: &mut Vec<String>) {
    for service in view.services() {
        let Some((status, config)) = going_on(service) else { continue };
        let mut tasks = view.tasks_of_service(service.id).filter(|task| is_brought_in(service, task));
        let written = service.spec_written.index;
        // Its tasks may be gone, as after a stop.
        if status.started_index < written || tasks.any(|task| task.meta.created.index <= written) {
            continue;
        }
        let stops = match config.failure_action {
            FailureAction::Pause | FailureAction::Rollback => true,
            FailureAction::Continue => false,
        };
        // The failure that goes over the ratio is the last one counted.
        let before_last = status.failures.saturating_sub(1) as f32 / status.slots.max(1) as f32;
        if stops && status.failures > 0 && before_last > config.max_failure_ratio {
            let name = &service.spec.name;
            found.push(format!("service {name}: {} failures of {} slots", status.failures, status.slots));
        }
    }
}

/// As above, of what was begun since the settings were last written.
pub(super) fn within_canaries(view: &View, found: &mut Vec<String>) {
    for service in view.services().filter(|service| !service.removing) {
        let Some(most) = service.canaries() else { continue };
        let brought_in = view.tasks_of_service(service.id).filter(|task| is_brought_in(service, task));
        let (later, earlier): (Vec<_>, Vec<_>) =
            brought_in.partition(|task| task.meta.created.index > service.spec_written.index);
        let slot = |task: &Task| (task.slot, task.node.filter(|_| task.slot == 0));
        // A restart in a slot that the update had reached before is no further canary.
        let is_new = |key: &(u64, Option<NodeId>)| earlier.iter().all(|task| slot(task) != *key);
        let reached: BTreeSet<_> =
            later.iter().filter(|task| task.is_wanted()).map(|task| slot(task)).filter(is_new).collect();
        if reached.len() as u64 > most {
            found.push(format!("service {}: {} slots, {most} canaries", service.spec.name, reached.len()));
        }
    }
}
