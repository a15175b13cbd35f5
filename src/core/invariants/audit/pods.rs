//! Invariants of pods.

use crate::model::{Task, TaskState};
use crate::store::View;
use std::sync::Arc;

/// Names each wanted main task and sidecar for which `holds` is false, given the sidecar's tasks in that pod.
fn each_pod(view: &View, found: &mut Vec<String>, holds: impl Fn(&Task, &[&Arc<Task>]) -> bool) {
    for (sidecar, main) in view.sidecars().filter_map(|sidecar| Some((sidecar, view.main_of(sidecar)?))) {
        for task in view.tasks_of_service(main.id).filter(|task| task.is_wanted() && !task.status.state.is_terminal()) {
            if !holds(task, &view.tasks_beside(task, sidecar.id).collect::<Vec<_>>()) {
                found.push(format!("task {} and sidecar {}", task.name(), sidecar.spec.name));
            }
        }
    }
}

pub(super) fn up_only_with_sidecars(view: &View, found: &mut Vec<String>) {
    each_pod(view, found, |main, sidecars| {
        let is_fine = |task: &&Arc<Task>| task.is_wanted() && task.is_up() || task.status.state == TaskState::Complete;
        !main.is_up() || main.job_iteration.is_some() || main.is_one_shot() || sidecars.iter().any(is_fine)
    });
}

pub(super) fn have_their_sidecars(view: &View, found: &mut Vec<String>) {
    each_pod(view, found, |main, sidecars| {
        // Of two pods that overlapped before a sidecar with its own data was added, only the later one may have that.
        let is_later = |other: &Arc<Task>| {
            other.is_wanted() && other.replica() == main.replica() && other.meta.created.index > main.meta.created.index
        };
        let has_own_data = view.service(main.service).is_some_and(|service| !view.can_overlap(service));
        if has_own_data && view.tasks_of_service(main.service).any(is_later) {
            return true;
        }
        let has_exited = |state: TaskState| state.is_terminal() && state != TaskState::Shutdown;
        sidecars.iter().any(|task| task.is_wanted() || has_exited(task.status.state))
    });
}
