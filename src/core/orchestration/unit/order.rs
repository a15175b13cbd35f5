//! The order in which a project stops for a planned cutover, and starts again after that or after a failover.
//!
//! A route holds its requests while its service has no task. So the services that take requests stop first and start last,
//! even if they have no volume, and no request meets a database that is away.

use super::owner_of;
use crate::database::is_database;
use crate::dependency::{has_started, is_healthy, needs_time_to_listen};
use crate::image::copies::is_ready;
use crate::model::*;
use crate::store::View;
use crate::{ServiceId, WallTime, volume};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A service starts without a dependency that has made no progress for this long.
pub const DEPENDENCY_TIMEOUT: Duration = Duration::from_secs(60);

/// Whether the volume's tasks are to stop for planned work: a move, or the shutdown of a host that has a standby to update.
pub fn is_paused(view: &View, record: &Volume) -> bool {
    let is_moved = record.cutover().is_some_and(|moving| moving.restore.is_none());
    is_moved || record.standby.is_some() && view.node(record.node).is_some_and(|node| node.is_shutting_down())
}

/// Whether the task uses a [paused](is_paused) volume, or waits for one.
pub fn has_paused_volume(view: &View, task: &Task) -> bool {
    let mut records = volume::claims(view, task).into_iter().filter_map(|claim| view.volume(claim.id));
    records.any(|record| is_paused(view, record) && !record.forks.contains_key(&task.service_name))
}

/// What planned work means for one service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pause {
    /// It takes requests, and needs a service that is paused. So it stops too.
    pub is_entry: bool,
    /// A service that needs it has yet to stop.
    pub is_needed: bool,
}

impl Pause {
    pub fn of(view: &View, service: &Service) -> Self {
        let is_possible = service.spec.compose.is_some() && crate::feature::level(view) >= 5;
        if !is_possible || !view.volumes().any(|record| is_paused(view, record)) {
            return Self::default();
        }
        let project = Project::of(view, service);
        let has_to_stop = |other: &Service| {
            let is_entry = project.is_paused_entry(other);
            let may_serve = |task: &&Arc<Task>| {
                // One that waits prepared has never run, and one on a lost node would be waited for in vain.
                volume::is_live(task)
                    && task.desired != TaskState::Ready
                    && task.node.is_some_and(|node| is_ready(view, node))
            };
            view.tasks_of_service(other.id).filter(may_serve).any(|task| is_entry || has_paused_volume(view, task))
        };
        let mut dependents = project.services.iter().filter(|other| project.comes_after(other, service));
        Self { is_entry: project.is_paused_entry(service), is_needed: dependents.any(|other| has_to_stop(other)) }
    }
}

/// The service that the task waits for, and until when at the latest. Only a [resuming](TaskOrigin::Resume) task waits, and
/// any task of a paused entry.
pub fn awaited<'a>(
    view: &'a View,
    service: &'a Service,
    task: &Task,
    now: WallTime,
) -> Option<(WallTime, &'a Service)> {
    if service.spec.compose.is_none() || task.origin != TaskOrigin::Resume && !Pause::of(view, service).is_entry {
        return None;
    }
    let project = Project::of(view, service);
    let ready_at = |dependency: &Service| {
        let wanted = || view.tasks_of_service(dependency.id).filter(|other| other.is_wanted());
        let is_restoring = |other: &Arc<Task>| volume::in_cutover(view, other).is_some();
        if project.is_paused(dependency) || wanted().next().is_some() && wanted().all(is_restoring) {
            return Some(now + DEPENDENCY_TIMEOUT);
        }
        // One task is enough, and one that has crashed is not waited for again.
        wanted().map(|other| ready_at(view, service, dependency, other, now)).min()
    };
    let dependencies = project.services.iter().filter(|other| project.comes_after(service, other));
    let waits = dependencies.filter_map(|dependency| Some((ready_at(dependency)?, *dependency)));
    waits.filter(|(until, _)| *until > now).max_by_key(|(until, _)| *until)
}

/// From when on `user` may count on `task` of its dependency.
fn ready_at(view: &View, user: &Service, dependency: &Service, task: &Task, now: WallTime) -> WallTime {
    let declared = user.spec.depends_on.iter().find(|declared| declared.service == dependency.spec.name);
    let is_server = is_database(&task.spec.container);
    let must_be_up = is_server || declared.is_some_and(|declared| declared.condition == DependencyCondition::Healthy);
    // The times may have come from a leader whose clock was ahead.
    let past = |time: WallTime| time.min(now);
    match task.up_since {
        _ if task.origin != TaskOrigin::Resume || task.node.is_some_and(|node| view.is_node_lost(node)) => now,
        Some(since) if is_server && since <= now => since + needs_time_to_listen(task),
        _ if is_healthy(task) || !must_be_up && has_started(task) => now,
        _ => past(task.meta.updated.wall) + DEPENDENCY_TIMEOUT,
    }
}

/// The servers of one project. Jobs are never waited for.
struct Project<'a> {
    view: &'a View,
    services: Vec<&'a Service>,
}

impl<'a> Project<'a> {
    fn of(view: &'a View, service: &Service) -> Self {
        let is_member = |other: &&Service| {
            other.spec.compose.is_some() && !other.spec.mode.is_job() && owner_of(other) == owner_of(service)
        };
        Self { view, services: view.services().map(|other| &**other).filter(is_member).collect() }
    }

    /// Many files declare no dependency on their database. If none does, all other services are taken to need it.
    fn needs_directly(&self, user: &Service, other: &Service) -> bool {
        let declares = |user: &Service| {
            let mut declared = user.spec.depends_on.iter();
            declared.any(|declared| {
                declared.service == other.spec.name && declared.condition != DependencyCondition::Completed
            })
        };
        let is_undeclared_database = || {
            is_database(&other.spec.task.container)
                && !is_database(&user.spec.task.container)
                && !self.services.iter().any(|service| declares(service))
        };
        // A pod starts and stops by rules of its own.
        let is_pod = user.spec.task.network_of == other.spec.name || other.spec.task.network_of == user.spec.name;
        !is_pod && (declares(user) || is_undeclared_database())
    }

    /// The services that `user` needs, also through others.
    fn needed_by(&self, user: &Service) -> BTreeSet<ServiceId> {
        let mut found = BTreeSet::new();
        let mut queue = vec![user];
        while let Some(next) = queue.pop() {
            let needed = self.services.iter().filter(|other| self.needs_directly(next, other));
            queue.extend(needed.filter(|other| found.insert(other.id)));
        }
        found
    }

    /// Whether `user` starts after `other`, and stops before it. Services that need each other have no order.
    fn comes_after(&self, user: &Service, other: &Service) -> bool {
        self.needed_by(user).contains(&other.id) && !self.needed_by(other).contains(&user.id)
    }

    /// Whether planned work leaves the service without a task.
    fn is_paused(&self, service: &Service) -> bool {
        let mut wanted = self.view.tasks_of_service(service.id).filter(|task| task.is_wanted()).peekable();
        wanted.peek().is_some() && wanted.all(|task| has_paused_volume(self.view, task))
    }

    fn is_paused_entry(&self, service: &Service) -> bool {
        let spec = &service.spec;
        let takes_requests = !spec.endpoint.routes.is_empty() || !spec.endpoint.ports.is_empty();
        let may_stop = spec.task.restart.condition != RestartCondition::None
            && spec.min_available.is_none()
            && service.paused.is_none()
            && spec.task.network_of.is_empty()
            && !spec.mode.is_global()
            && !is_database(&spec.task.container);
        let lacks_dependency =
            || self.services.iter().any(|other| self.is_paused(other) && self.comes_after(service, other));
        takes_requests && may_stop && lacks_dependency()
    }
}

/// The services whose order may depend on a task or a volume of `service`.
pub(crate) fn members<'a>(view: &'a View, service: &Service) -> impl Iterator<Item = ServiceId> + use<'a> {
    Project::of(view, service).services.into_iter().map(|member| member.id)
}
