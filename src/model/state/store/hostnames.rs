//! The default hostname of a slot under `swarm deploy`. It must not change, because programs such as RabbitMQ name
//! their data after it.

use super::View;
use crate::feature;
use crate::model::{HOSTNAME_DIGITS, Service, Task, stack_of};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// Entries of [`Service::hostnames`], which is written with every change of the service.
const ADOPTED_MAX: usize = 1000;

pub(super) fn are_kept(view: &View, service: &Service) -> bool {
    service.spec.task.container.keep_data && feature::level(view) >= 4
}

fn slot_of(task: &Task) -> String {
    task.node.filter(|_| task.slot == 0).map_or_else(|| task.slot.to_string(), |node| node.to_string())
}

/// [`Task::slot_hostname`] of a new task. It is derived from names alone, so that it is the same after `stack rm` and
/// in another cluster that has restored the volumes.
pub(super) fn of_new_task(view: &View, task: &Task) -> Option<String> {
    let (service, slot) = (view.service(task.service).filter(|it| are_kept(view, it))?, slot_of(task));
    let derived =
        || hex::encode(Sha256::digest(format!("{}.{slot}", first_name(view, service))))[..HOSTNAME_DIGITS].to_owned();
    Some(service.hostnames.get(&slot).cloned().unwrap_or_else(derived))
}

/// The service's name before its stack was renamed.
fn first_name(view: &View, service: &Service) -> String {
    let renames = stack_of(&service.spec.labels).map(|stack| view.renames_of(stack)).unwrap_or_default();
    renames.into_iter().fold(service.spec.name.clone(), |name, rename| rename.old_name(&name))
}

/// [`Service::hostnames`] of a service whose hostnames are kept from now on.
pub(super) fn adopted(view: &View, service: &Service) -> BTreeMap<String, String> {
    let mut tasks: Vec<_> = view.tasks_of_service(service.id).collect();
    // The last of each slot wins: the one that serves, or else the one that will.
    tasks.sort_by_key(|task| (task.is_wanted(), task.up_since.is_some(), task.meta.created.index, task.id));
    let all: BTreeMap<_, _> = tasks.into_iter().map(|task| (slot_of(task), task.default_hostname())).collect();
    all.into_iter().take(ADOPTED_MAX).collect()
}
