//! Finds the data that services write and no backup covers.

use super::{default_target, is_scattered, subjects};
use crate::model::{Advice, Problem, ProblemKind, Remedy, Service, ServiceSpec, advise, stack_of};
use crate::spec::{mounted, volumes_in_slot};
use crate::store::View;
use crate::unit::owner_of;
use crate::{RepositoryId, WallTime, copies, spec};
use std::collections::{BTreeMap, BTreeSet};

/// A mistyped count of replicas must not cost a pass for each.
const SLOTS_MAX: u64 = 1000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Unprotected {
    /// See [`owner_of`].
    pub stack: String,
    /// A volume's name, or a path on a host.
    pub name: String,
    pub is_host_directory: bool,
    /// One that writes to it.
    pub service: String,
    /// Nothing says that this data may be lost.
    pub wants_backup: bool,
}

impl Unprotected {
    pub fn describe(&self) -> String {
        format!("{} {}", if self.is_host_directory { "host directory" } else { "volume" }, self.name)
    }
}

/// The local volumes of the service's tasks and slots, each with its name in the spec. A slot may have no task yet.
pub fn volumes_of(view: &View, service: &Service) -> BTreeMap<String, String> {
    let has_mounts = !service.spec.task.container.mounts.is_empty() || !service.image_volumes.is_empty();
    let slots = if has_mounts { service.wanted_replicas().unwrap_or(1).clamp(1, SLOTS_MAX) } else { 0 };
    let wanted = view.tasks_of_service(service.id).filter(|task| task.is_wanted()).flat_map(|task| mounted(task));
    (1..=slots).flat_map(|slot| volumes_in_slot(service, slot)).chain(wanted).collect()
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

/// Whether the service's data needs a backup without asking for one: it is in a stack that is not [disposable](View::is_disposable).
pub fn expects_backups(view: &View, service: &Service) -> bool {
    let is_lasting = stack_of(&service.spec.labels).is_some_and(|stack| !view.is_disposable(stack));
    is_lasting && !service.removing && service.spec.task.one_off.is_none() && !service.spec.mode.is_global()
}

/// Whether the service writes to the volume `source`, and calls it neither a cache nor data that needs no backup.
pub fn wants_backup(service: &Service, source: &str) -> bool {
    !service.spec.declines_backup(source)
        && spec::written_sources(&service.task_spec().container).any(|name| name == source)
}

/// Whether the default target has the service's volume `source`, unless a policy names another.
pub fn is_covered_by_default(view: &View, service: &Service, source: &str) -> bool {
    default_target(view).is_some() && expects_backups(view, service) && wants_backup(service, source)
}

/// A volume that the default target has backed up, and that `new` would take out of its backups.
pub fn newly_declined(view: &View, new: &ServiceSpec) -> Option<String> {
    let old = view.service_by_name(&new.name).filter(|old| old.spec.no_backup != new.no_backup)?;
    let target = default_target(view)?;
    let is_saved = |name: &str| {
        view.repository(RepositoryId::of(&target.name, name)).is_some_and(|record| record.backup.succeeded.is_some())
    };
    let ends = |source: &str| {
        let has_policy = new.backups.iter().any(|policy| policy.covers(new, source));
        new.declines_backup(source) && !has_policy && is_covered_by_default(view, old, source)
    };
    volumes_of(view, old).into_iter().find(|(name, source)| ends(source) && is_saved(name)).map(|(name, _)| name)
}

/// The data that the cluster's backups leave out, although no user has asked for that.
pub(crate) fn problems(view: &View, now: WallTime) -> Vec<Problem> {
    let Some(target) = view.backup_targets().min_by_key(|target| target.meta.created.index) else { return Vec::new() };
    let problem = |data: Unprotected| {
        let name = &data.name;
        let is_recorded = view.volume_by_name(name).is_some();
        let remedy: Remedy = match (data.is_host_directory, is_recorded) {
            (true, _) => format!(
                "move its data into a volume; if it needs no backup from swarm, add {name} to the except list of the \
                 top-level x-backup"
            )
            .into(),
            (false, true) => advise!(
                "run {} to back up every volume that has no x-backup; \"x-backup: false\" leaves a volume out",
                Advice::backup_by_default(&target.name)
            ),
            // Its data may be on its way to a record.
            (false, false) if copies::with_data(view, name).count() < 2 => return None,
            (false, false) => {
                "each node has a copy of its own; keep the replicas on one node, or give the volume \"x-backup: false\""
                    .into()
            }
        };
        let message = format!("service {} writes to this data, and no backup has it", data.service);
        Some(Problem::advised(ProblemKind::Backup, name, "uncovered", now, message, remedy))
    };
    let found = unprotected(view, |service| !view.is_drill() && expects_backups(view, service));
    found.into_iter().filter(|data| data.wants_backup).filter_map(problem).collect()
}

/// Of the services that `is_asked` selects, sorted. Volumes of plugins and network file systems are left to their storage.
pub fn unprotected(view: &View, is_asked: impl Fn(&Service) -> bool) -> Vec<Unprotected> {
    let services = || view.services().filter(|it| !it.removing && it.spec.task.one_off.is_none());
    // A policy has a subject only once a task has used the volume.
    let policies = services().flat_map(|service| {
        let names = service.spec.backups.iter().map(|policy| policy.volume.clone());
        names.filter(|name| !is_scattered(view, service, name))
    });
    let covered: BTreeSet<String> = subjects(view).into_values().map(|it| it.volume).chain(policies).collect();
    let mut found = BTreeSet::new();
    for service in services().filter(|service| is_asked(service)) {
        let container = &service.spec.task.container;
        let is_exposed = |(name, source): &(String, String)| {
            let record = view.volume_by_name(name);
            let is_files = record.map_or(container.has_files_in(name), |record| copies::is_unwritten(view, record));
            let has_policy = service.spec.backups.iter().any(|policy| policy.covers(&service.spec, source));
            let will_be_covered = (has_policy || is_covered_by_default(view, service, source))
                && !is_scattered(view, service, source)
                && (has_policy || record.is_some() || copies::with_data(view, name).count() < 2);
            writes(service, source) && !is_files && !will_be_covered && !covered.contains(name)
        };
        let volumes = volumes_of(view, service).into_iter().filter(is_exposed);
        let paths = spec::host_paths(container).filter(|(mount, _)| !mount.read_only);
        let data = |name: String, is_host_directory, wants_backup| Unprotected {
            stack: owner_of(service).to_owned(),
            name,
            is_host_directory,
            service: service.spec.name.clone(),
            wants_backup,
        };
        found.extend(volumes.map(|(name, source)| data(name, false, wants_backup(service, &source))));
        found.extend(paths.map(|(_, path)| data(path.clone(), true, !service.spec.declines_backup(&path))));
    }
    let mut found = Vec::from_iter(found);
    found.dedup_by(|one, other| (&one.stack, &one.name) == (&other.stack, &other.name));
    found
}
