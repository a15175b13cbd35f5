//! An external scheduler's requests. `scheduler::external` judges them.

use super::{Refusal, txn};
use crate::model::{Proposal, Task, TaskState};
use crate::spec::invalid;
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use crate::{NodeId, TaskId, WallTime};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Tasks in one request.
pub const BINDINGS_MAX: usize = 64;

/// Whether the task waits for this scheduler to choose its node.
pub fn awaits_binding(task: &Task, scheduler: &str) -> bool {
    task.spec.placement.scheduler == scheduler
        && task.status.state == TaskState::Pending
        && task.is_wanted()
        && task.node.is_none()
        && task.proposal.is_none()
}

/// Proposes a node for each task. `group` is a random number.
pub fn propose_bindings(
    view: &View,
    scheduler: &str,
    bindings: &BTreeMap<TaskId, NodeId>,
    group: u64,
    now: WallTime,
) -> Result<Txn, Refusal> {
    let Some(group_size) = u32::try_from(bindings.len()).ok().filter(|_| (1..=BINDINGS_MAX).contains(&bindings.len()))
    else {
        return invalid(format!("Bindings: give 1 to {BINDINGS_MAX} tasks"));
    };
    let (mut preconditions, mut changes) = (Vec::new(), Vec::new());
    for (id, node) in bindings {
        let task = view.task(*id).filter(|task| task.spec.placement.scheduler == scheduler);
        let task = task.ok_or_else(|| Refusal::NotFound(format!("scheduler {scheduler} has no task {id}")))?;
        if !awaits_binding(task, scheduler) {
            return Err(Refusal::Exists(format!("task {} no longer waits: list the tasks again", task.name())));
        }
        view.node(*node).ok_or_else(|| Refusal::NotFound(format!("node {node} not found")))?;
        let proposed = Task { proposal: Some(Proposal { node: *node, group, group_size }), ..Task::clone(task) };
        preconditions.push(Precondition::Version(ObjectRef::Task(*id), task.meta.version));
        changes.push(Change::Replace(Object::Task(Arc::new(proposed))));
    }
    Ok(txn(now, preconditions, changes))
}

/// The leader's verdict on a proposal that `view` includes; `None` until there is one.
pub fn binding_verdict(view: &View, bindings: &BTreeMap<TaskId, NodeId>, group: u64) -> Option<Result<(), String>> {
    let tasks = || bindings.keys().filter_map(|id| view.task(*id));
    if tasks().any(|task| task.is_wanted() && task.proposal.is_some_and(|proposal| proposal.group == group)) {
        return None;
    }
    // A task that was placed may have ended and been removed since.
    if tasks().next().is_some() && tasks().all(|task| task.node.as_ref() == bindings.get(&task.id)) {
        return Some(Ok(()));
    }
    let refused = tasks().find(|task| task.is_wanted() && task.node.is_none());
    let why = refused.and_then(|task| task.status.reason());
    Some(Err(why.map_or_else(|| "a task of the group no longer waits".to_owned(), |reason| reason.text)))
}
