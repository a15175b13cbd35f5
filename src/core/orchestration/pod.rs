//! Pods: a service and its sidecars, the services that join its network namespace.
//!
//! A sidecar's task gets the node of the task that it joins, once that runs. So the pod is placed by placing that first
//! task where all of them fit: it reserves the sum, and needs what they need.

use crate::model::{Resources, Service, Task, stack_of};
use crate::spec;
use crate::store::View;
use std::sync::Arc;

/// The sidecars that will join the task. None below feature level 3, whose managers could not store the sum.
fn sidecars<'a>(view: &'a View, task: &'a Task) -> impl Iterator<Item = &'a Arc<Service>> {
    view.sidecars().filter(move |sidecar| {
        sidecar.spec.task.network_of == task.service_name
            && task.spec.network_of.is_empty()
            && stack_of(&sidecar.spec.labels) == stack_of(&task.service_labels)
            && sidecar.wanted_replicas().map_or(task.slot == 0, |replicas| replicas > 0)
    })
}

/// The task of each sidecar as it would be beside `task`: in its slot, on its node and in its state.
pub fn members(view: &View, task: &Task) -> Vec<Task> {
    let member = |sidecar: &Arc<Service>| {
        let mut member = Task {
            node: task.node,
            status: task.status.clone(),
            desired: task.desired,
            service_name: sidecar.spec.name.clone(),
            service_labels: sidecar.spec.labels.clone(),
            ..Task::new(task.id, sidecar.id, task.slot, Arc::new(sidecar.task_spec()))
        };
        // One that keeps its own count has no task in the slots above it, so nothing would record their volumes.
        if view.main_of(sidecar).is_none() && sidecar.wanted_replicas().is_some_and(|count| task.slot > count) {
            let volumes = spec::local_volumes(&member).into_iter();
            let unrecorded = volumes.filter(|volume| volume.per_slot && view.volume(volume.id).is_none());
            let sources: Vec<String> = unrecorded.map(|volume| volume.source.to_owned()).collect();
            let mounts = &mut Arc::make_mut(&mut member.spec).container.mounts;
            mounts.retain(|mount| sources.iter().all(|source| mount.source.volume_name() != Some(source)));
        }
        member
    };
    sidecars(view, task).map(member).collect()
}

/// The task as the scheduler must see it: with its `members`' reservations, runtimes and mounts of volume plugins.
pub fn as_one(task: &Task, members: &[Task]) -> Task {
    let mut one = task.clone();
    let mut sum: Resources = task.spec.resources.reservations.clone();
    for member in members {
        let wants = &member.spec.resources.reservations;
        sum.nano_cpus = sum.nano_cpus.saturating_add(wants.nano_cpus);
        sum.memory_bytes = sum.memory_bytes.saturating_add(wants.memory_bytes);
        if !member.spec.container.runtime.is_empty() {
            Arc::make_mut(&mut one.spec).container.runtime.extend([",", &member.spec.container.runtime]);
        }
        for mount in member.spec.container.mounts.iter().filter(|mount| mount.plugin().is_some()) {
            Arc::make_mut(&mut one.spec).container.mounts.push(mount.clone());
        }
    }
    one.reserved = (sum != task.spec.resources.reservations).then(|| Arc::new(sum));
    one
}

/// A sidecar's task without the CPU and memory that the task it joins holds for it. Unchanged unless that is enough.
pub fn prepaid(view: &View, task: &Task) -> Task {
    let mut prepaid = task.clone();
    let lender = task.network_of.and_then(|id| view.task(id)).filter(|lender| lender.reserved.is_some());
    let Some((lender, node)) = lender.zip(task.node) else { return prepaid };
    let is_sibling =
        |other: &&Arc<Task>| other.network_of == task.network_of && other.service != task.service && other.is_wanted();
    let is_covered = |amount: fn(&Resources) -> i64| {
        let own = |task: &Task| amount(&task.spec.resources.reservations);
        let siblings = view.tasks_of_node(node).filter(is_sibling);
        // One that is not placed yet may be covered in this pass.
        let covered =
            siblings.filter(|other| other.reserved.is_some() || other.status.state < crate::model::TaskState::Assigned);
        covered.map(|other| own(other)).fold(own(task), i64::saturating_add)
            <= amount(lender.reservations()) - own(lender)
    };
    if is_covered(|it| it.nano_cpus) && is_covered(|it| it.memory_bytes) {
        let rest = Resources { nano_cpus: 0, memory_bytes: 0, ..task.spec.resources.reservations.clone() };
        prepaid.reserved = Some(Arc::new(rest));
    }
    prepaid
}
