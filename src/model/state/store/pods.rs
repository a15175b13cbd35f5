//! Which services form a pod, and [`Task::sidecars`]. Feature level 4.
//!
//! The store updates that field in the transaction that changes a sidecar. So no view shows a pod as up whose sidecar
//! has been told to stop, and a confirmed removal from load balancing covers the whole pod.

use super::{Event, Object, View};
use crate::model::*;
use crate::{ServiceId, TaskId, feature, spec};
use std::collections::BTreeSet;
use std::sync::Arc;

impl View {
    /// The service that has a task of `sidecar` beside each of its own. `None` for other users of its network namespace,
    /// such as a migration, which keep their own count.
    pub fn main_of(&self, sidecar: &Service) -> Option<&Arc<Service>> {
        self.intended_main(sidecar).filter(|main| !must_stay_single(sidecar, main))
    }

    /// As [`Self::main_of`], even if the sidecar's data keeps it from scaling.
    pub fn intended_main(&self, sidecar: &Service) -> Option<&Arc<Service>> {
        let spec = &sidecar.spec;
        if spec.task.network_of.is_empty() || sidecar.removing || sidecar.stopped.is_some() || feature::level(self) < 4
        {
            return None;
        }
        let main = self.service_by_name(&spec.task.network_of)?;
        let runs_once = match spec.role() {
            Some(role) => role == ServiceRole::OneShot,
            None => spec.task.restart.condition == RestartCondition::None,
        };
        let is_for_all = match spec.mode {
            ServiceMode::Global => true,
            ServiceMode::Replicated { replicas: 0 } | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => {
                false
            }
            // In a stack file, fewer replicas than the main service has are meant.
            ServiceMode::Replicated { replicas } => {
                spec.compose.is_some()
                    || replicas >= declared_replicas(main)
                    || main.scaled_sidecars.contains(&sidecar.id)
            }
        };
        let can_join = main.spec.task.network_of.is_empty()
            && stack_of(&main.spec.labels) == stack_of(&spec.labels)
            && main.spec.mode.is_global() == spec.mode.is_global();
        (is_for_all && can_join && !runs_once && spec.autoscale.is_none()).then_some(main)
    }

    /// The services whose [`Self::main_of`] it is.
    pub fn sidecars_of<'a>(&'a self, main: &'a Service) -> impl Iterator<Item = &'a Arc<Service>> {
        self.sidecars().filter(|it| it.spec.task.network_of == main.spec.name && self.main_of(it).is_some())
    }

    /// The tasks of a sidecar in the pod of `main`, ended ones included.
    pub fn tasks_beside(&self, main: &Task, sidecar: ServiceId) -> impl Iterator<Item = &Arc<Task>> + use<'_> {
        let id = main.id;
        self.tasks_of_service(sidecar).filter(move |task| task.network_of == Some(id))
    }

    /// [`Service::wanted_replicas`], or the number of pods for a sidecar, or 0 while it is stopped.
    pub fn wanted_replicas(&self, service: &Service) -> Option<u64> {
        if service.stopped.is_some() {
            return Some(0);
        }
        let Some(main) = self.main_of(service) else { return service.wanted_replicas() };
        let pods = self.tasks_of_service(main.id).filter(|task| task.is_wanted()).map(|task| task.replica());
        service.wanted_replicas().map(|_| pods.collect::<BTreeSet<_>>().len() as u64)
    }

    /// Whether a slot's old and new pod may run at the same time. Two servers corrupt a database, whatever the order of
    /// updates says, and nobody has allowed an overlap for a sidecar's own data.
    pub fn can_overlap(&self, main: &Service) -> bool {
        crate::database::directories(&main.spec.task.container).next().is_none()
            && self.sidecars_of(main).all(|it| {
                it.spec.task.at_most_one.is_none() && it.image_volumes.is_empty() && own_data(it, main).next().is_none()
            })
    }

    /// Whether a task that leaves its node keeps serving until its replacement is up.
    pub fn moves_start_first(&self, service: &Service) -> bool {
        service.moves_start_first() && self.can_overlap(service)
    }

    /// Whether the task's sidecars let it have traffic. A broken log shipper must not take a whole database offline.
    pub fn sidecars_admit(&self, task: &Task) -> bool {
        let serves = |other: &Arc<Task>| {
            other.is_wanted() && other.is_up() && other.node.is_some_and(|id| !self.is_node_lost(id))
        };
        match task.sidecars {
            SidecarState::Up => true,
            SidecarState::Down => !self.tasks_of_service(task.service).any(serves),
            SidecarState::Unready => false,
        }
    }

    /// Whether the task is up, or has traffic because no pod of its service has all its sidecars.
    pub fn is_serving(&self, task: &Task) -> bool {
        task.is_container_up() && self.sidecars_admit(task)
    }

    /// How one sidecar stands in the pod of `main`.
    pub fn sidecar_state(&self, main: &Task, sidecar: &Service) -> SidecarState {
        let on_node = main.node.into_iter().flat_map(|node| self.tasks_of_node(node));
        let beside = on_node.filter(|task| task.network_of == Some(main.id) && task.service == sidecar.id);
        let newest = beside.max_by_key(|task| (task.is_wanted(), task.meta.created.index));
        if newest.is_some_and(|task| task.is_wanted() && task.is_up() || sidecar.spec.has_succeeded(task)) {
            return SidecarState::Up;
        }
        let verdict = newest.filter(|it| it.is_wanted()).and_then(|it| it.status.container.as_ref()?.ready);
        // Requests that wake a service are held, so they may as well wait for the sidecar's first attempt.
        let is_awaited = main.wake_port.is_some()
            && newest
                .is_none_or(|it| it.restarts.total == 0 && !it.status.state.is_terminal() && !it.status.is_overdue());
        // A sidecar that is added to running pods starts in all of them at once, and must not take them all out.
        let is_unready = match main.up_since {
            None => is_awaited || sidecar.spec.task.container.readiness.is_some() && verdict != Some(true),
            Some(_) => verdict == Some(false) && newest.is_some_and(|task| task.up_since.is_some()),
        };
        if is_unready { SidecarState::Unready } else { SidecarState::Down }
    }
}

fn declared_replicas(service: &Service) -> u64 {
    match service.spec.mode {
        ServiceMode::Replicated { replicas } => replicas,
        ServiceMode::ReplicatedJob { max_concurrent, total_completions } => max_concurrent.min(total_completions),
        ServiceMode::Global | ServiceMode::GlobalJob => 0,
    }
}

/// The volumes and host paths that the sidecar writes to, and its main service does not.
fn own_data<'a>(sidecar: &'a Service, main: &'a Service) -> impl Iterator<Item = String> {
    let written = |service: &'a Service| {
        let container = &service.spec.task.container;
        let writable = container.mounts.iter().filter(|it| !it.read_only && container.files_at(&it.target).is_none());
        writable.filter_map(|mount| match &mount.source {
            MountSource::Volume { name, .. } => Some(name.clone()).filter(|name| !name.is_empty()),
            MountSource::Bind { .. } | MountSource::Tmpfs { .. } => spec::host_path(mount),
        })
    };
    written(sidecar).filter(move |data| written(main).all(|other| other != *data))
}

/// Scaling with the main service would give the data of a single replica several writers, or break at-most-one.
fn must_stay_single(sidecar: &Service, main: &Service) -> bool {
    spec::is_singleton(&sidecar.spec)
        && main.spec.autoscale.as_ref().map_or(declared_replicas(main), |autoscale| autoscale.max) > 1
        && (sidecar.spec.task.at_most_one.is_some() || own_data(sidecar, main).any(|name| !name.contains(".Task.")))
}

/// [`Service::scaled_sidecars`] of the version that replaces `main`.
pub(super) fn scaled_sidecars(view: &View, main: &Service) -> Vec<ServiceId> {
    // Beside no replica at all, any count would seem to be enough.
    let is_known = |it: &&Arc<Service>| declared_replicas(main) > 0 || main.scaled_sidecars.contains(&it.id);
    let own = view.sidecars().filter(|it| view.intended_main(it).is_some_and(|its| its.id == main.id));
    own.filter(is_known).map(|sidecar| sidecar.id).collect()
}

/// The main tasks whose [`Task::sidecars`] is wrong after `events`, with the right value.
pub(super) fn changed_states(view: &View, events: &[Event]) -> Vec<(TaskId, SidecarState)> {
    let (mut tasks, mut names) = (BTreeSet::new(), BTreeSet::new());
    let has_pods = view.sidecars().next().is_some();
    for event in events {
        let old = if let Event::Updated { old, .. } = event { Some(old) } else { None };
        for object in old.into_iter().chain([event.object()]) {
            match object {
                Object::Task(task) if has_pods => tasks.extend(task.network_of.or(old.is_none().then_some(task.id))),
                Object::Service(service) => {
                    names.extend(Some(&service.spec.task.network_of).filter(|name| !name.is_empty()));
                    let mut joined = view.sidecars().map(|sidecar| &sidecar.spec.task.network_of);
                    names.extend(joined.find(|name| **name == service.spec.name));
                }
                Object::Cluster(_) => names.extend(view.sidecars().map(|sidecar| &sidecar.spec.task.network_of)),
                _others => {}
            }
        }
    }
    let services = names.into_iter().filter_map(|name| view.service_by_name(name));
    tasks.extend(services.flat_map(|service| view.tasks_of_service(service.id)).map(|task| task.id));
    let changed = |id: TaskId| {
        let task = view.task(id).filter(|task| !task.status.state.is_terminal())?;
        // What runs to completion gets no traffic, and its deadline must count from its start.
        let service = view.service(task.service).filter(|_| task.job_iteration.is_none() && !task.is_one_shot())?;
        let state =
            view.sidecars_of(service).map(|sidecar| view.sidecar_state(task, sidecar)).max().unwrap_or_default();
        (state != task.sidecars).then_some((id, state))
    };
    tasks.into_iter().filter_map(changed).collect()
}
