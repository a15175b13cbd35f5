//! Finds the data that services write and no backup covers.

use super::{subjects, unit_of};
use crate::model::{Service, Task};
use crate::store::View;
use crate::{TaskId, copies, spec};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unprotected {
    /// See [`unit_of`].
    pub stack: String,
    /// A volume's name, or a path on a host.
    pub name: String,
    pub is_host_directory: bool,
    /// One that writes to it.
    pub service: String,
}

impl Unprotected {
    pub fn describe(&self) -> String {
        format!("{} {}", if self.is_host_directory { "host directory" } else { "volume" }, self.name)
    }
}

/// The local volumes of the service's tasks and slots, each with its name in the spec. A slot may have no task yet.
pub fn volumes_of(view: &View, service: &Service) -> BTreeMap<String, String> {
    let has_mounts = !service.spec.task.container.mounts.is_empty() || !service.image_volumes.is_empty();
    let slots = if has_mounts { service.wanted_replicas().unwrap_or(1).max(1) } else { 0 };
    let wanted = view.tasks_of_service(service.id).filter(|task| task.is_wanted()).flat_map(|task| mounted(task));
    (1..=slots).flat_map(|slot| volumes_in_slot(service, slot)).chain(wanted).collect()
}

/// As [`volumes_of`], for the next task of one slot.
pub fn volumes_in_slot(service: &Service, slot: u64) -> Vec<(String, String)> {
    let (service_name, service_labels) = (service.spec.name.clone(), service.spec.labels.clone());
    mounted(&Task {
        service_name,
        service_labels,
        ..Task::new(TaskId(0), service.id, slot, Arc::new(service.task_spec()))
    })
}

fn mounted(task: &Task) -> Vec<(String, String)> {
    spec::local_volumes(task).into_iter().map(|one| (one.name, one.source.to_owned())).collect()
}

/// Whether the service may write to the volume that its spec names `source`.
pub fn writes(service: &Service, source: &str) -> bool {
    service
        .task_spec()
        .container
        .mounts
        .iter()
        .any(|mount| !mount.read_only && mount.source.volume_name() == Some(source))
}

/// Of the services that `is_asked` selects, sorted. Volumes of plugins and network file systems are left to their storage.
pub fn unprotected(view: &View, is_asked: impl Fn(&Service) -> bool) -> Vec<Unprotected> {
    let services = || view.services().filter(|it| !it.removing && it.spec.task.one_off.is_none());
    // A policy has a subject only once a task has used the volume.
    let policies = services().flat_map(|service| &service.spec.backups).map(|policy| policy.volume.clone());
    let covered: BTreeSet<String> = subjects(view).into_values().map(|it| it.volume).chain(policies).collect();
    let mut found = BTreeSet::new();
    for service in services().filter(|service| is_asked(service)) {
        let container = &service.spec.task.container;
        let is_exposed = |(name, source): &(String, String)| {
            let record = view.volume_by_name(name);
            let is_files = record.map_or(container.has_files_in(name), |record| copies::is_unwritten(view, record));
            let has_policy = service.spec.backups.iter().any(|policy| policy.covers(&service.spec, source));
            writes(service, source) && !is_files && !has_policy && !covered.contains(name)
        };
        let volumes = volumes_of(view, service).into_iter().filter(is_exposed).map(|(name, _)| (name, false));
        let paths = spec::host_paths(container).filter(|(mount, _)| !mount.read_only).map(|(_, path)| (path, true));
        found.extend(volumes.chain(paths).map(|(name, is_host_directory)| Unprotected {
            stack: unit_of(service).to_owned(),
            name,
            is_host_directory,
            service: service.spec.name.clone(),
        }));
    }
    let mut found = Vec::from_iter(found);
    found.dedup_by(|one, other| (&one.stack, &one.name) == (&other.stack, &other.name));
    found
}
