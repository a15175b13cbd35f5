//! Plans a service that a restore holds or a user has stopped. Its tasks are removed, so that it then starts as after a
//! first deploy: it waits for its dependencies again, and a one-shot runs again.

use super::task::desire;
use super::{Phase, Plan, contents, reap, volumes};
use crate::model::{RestoreRun, Service, StackRestore, Task, TaskState};
use crate::store::View;
use crate::{WallTime, volume};

pub(super) fn run(view: &View, service: &Service, phase: Phase, now: WallTime, plan: &mut Plan) {
    if phase == Phase::Contents && view.holder(service.id).is_none() {
        // A one-off task of a stopped service needs the current secrets.
        contents::raise(view, service, plan);
    } else if phase == Phase::Volumes {
        volumes::record(view, service, plan);
    } else if phase == Phase::Reap {
        reap::reap_service(view, service, now, plan);
    } else if phase == Phase::Scale {
        for task in view.tasks_of_service(service.id).filter(|task| must_go(service, task)) {
            if !plan.is_full() {
                plan.add(vec![desire(task, TaskState::Remove)]);
            }
        }
    }
}

/// A scheduled job keeps the tasks of its past runs.
fn must_go(service: &Service, task: &Task) -> bool {
    task.desired < TaskState::Remove && (service.spec.schedule.is_none() || !task.status.state.is_terminal())
}

/// Whether a held service has no task left that could write, other than on a node that is lost.
pub fn has_stopped(view: &View, service: &Service) -> bool {
    let may_write = |task: &Task| volume::is_live(task) && task.node.is_some_and(|node| !view.is_node_lost(node));
    !view.tasks_of_service(service.id).any(|task| must_go(service, task) || may_write(task))
}

pub(super) fn reason((run, stack): (&RestoreRun, &StackRestore)) -> String {
    let from = &run.order.stack;
    match stack.step.has_ended() {
        true if run.order.is_upgrade => {
            format!("it stays stopped until \"swarm undo\", because an upgrade has failed: {}", stack.errors.join("; "))
        }
        false if let Some(upgrade) = &stack.upgrade => {
            format!("stopped while the data of {} is upgraded", upgrade.service)
        }
        true if run.order.is_fill => format!(
            "it stays stopped until a deploy with --data-from, because the copy of the data of {from} has failed: {}",
            stack.errors.join("; ")
        ),
        false if run.order.is_fill => format!("waiting for a copy of the data of {from}"),
        false if run.order.is_rename => format!("stopped while its stack is renamed to {}", run.order.copy),
        true => format!("it stays stopped, because restore {} has left its data incomplete", run.id),
        false => format!("stopped while restore {} replaces its data", run.id),
    }
}
