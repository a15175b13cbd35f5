//! Which volumes a service's replicas own or share, as far as its spec says.

use super::{host_paths, is_singleton, local_volumes, placed_sources, stays_together, written_sources};
use crate::model::{Service, ServiceSpec, Task};
use crate::{TaskId, template};
use std::sync::Arc;

/// The names, as in the spec, of the volumes that a service with this spec owns.
pub fn owned_sources(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let names_slot = |name: &str| template::task::is_template(name) && name.contains(".Task.Slot");
    let owns = move |name: &&str| !spec.mode.is_global() && (is_singleton(spec) || names_slot(name));
    placed_sources(&spec.task.container).filter(owns)
}

/// Whether it has several replicas that expect to be on one host.
pub fn expect_one_host(spec: &ServiceSpec) -> bool {
    stays_together(spec) && spec.task.container.keep_data && !is_singleton(spec)
}

/// The volumes that all of the service's replicas write to, by their names in the spec. None if it has one replica, or
/// asks to be spread.
pub fn shared_sources(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let applies = expect_one_host(spec);
    written_sources(&spec.task.container).filter(move |name| applies && !template::task::is_template(name))
}

/// Whether it has one replica, and keeps data on that replica's node.
pub fn is_bound(service: &Service) -> bool {
    let container = &service.spec.task.container;
    let has_volume = placed_sources(container).next().is_some() || !service.image_volumes.is_empty();
    is_singleton(&service.spec) && (has_volume || host_paths(container).any(|(mount, _)| !mount.read_only))
}

/// As [`mounted`], for the next task of one slot.
pub fn volumes_in_slot(service: &Service, slot: u64) -> Vec<(String, String)> {
    let (service_name, service_labels) = (service.spec.name.clone(), service.spec.labels.clone());
    mounted(&Task {
        service_name,
        service_labels,
        ..Task::new(TaskId(0), service.id, slot, Arc::new(service.task_spec()))
    })
}

/// The task's local volumes, each with its name in the spec.
pub fn mounted(task: &Task) -> Vec<(String, String)> {
    local_volumes(task).into_iter().map(|one| (one.name, one.source.to_owned())).collect()
}
