//! Tells a crash that only shows that a dependency was still starting.
//!
//! Many programs exit if their database does not accept connections yet, and rely on being restarted. That works under
//! Compose, so it must not fail a release.

use crate::Cause;
use crate::database::is_database;
use crate::model::{DependencyCondition, Health, Service, Task, stack_of};
use crate::store::View;
use std::time::Duration;

/// How long a dependency without a health check or a probe is assumed to need.
const START_TIME: Duration = Duration::from_secs(5);
/// The same for a new database, which first creates its files.
const FIRST_START_TIME: Duration = Duration::from_secs(30);

fn is_checked(task: &Task) -> bool {
    let container = task.status.container.as_ref();
    container.is_some_and(|container| container.health == Health::Healthy || container.ready.is_some())
}

/// How long after it came up a task is assumed to accept connections.
pub(crate) fn needs_time_to_listen(task: &Task) -> Duration {
    if is_checked(task) { Duration::ZERO } else { START_TIME }
}

/// Whether this ended task of a project's service began before a dependency from the same deploy could serve it. The
/// project's databases count as dependencies, declared or not. O(services).
pub fn began_too_early(view: &View, service: &Service, task: &Task) -> bool {
    let has_run = service.spec.compose.is_some() && task.status.cause != Cause::CannotExec;
    let Some(began) = task.up_since.or(task.ended).filter(|_| has_run) else { return false };
    let is_dependency = |other: &Service| {
        let mut declared = service.spec.depends_on.iter().filter(|it| it.condition != DependencyCondition::Completed);
        let is_own = other.id != service.id && stack_of(&other.spec.labels) == stack_of(&service.spec.labels);
        is_own && (declared.any(|it| it.service == other.spec.name) || is_database(&other.spec.task.container))
    };
    let was_starting = |other: &Service, its: &Task| {
        let Some(up_since) = its.up_since else { return true };
        let is_new_database =
            other.meta.created.index >= service.spec_written.index && is_database(&its.spec.container);
        let needed = if is_new_database && !is_checked(its) { FIRST_START_TIME } else { needs_time_to_listen(its) };
        began < up_since + needed
    };
    view.services().filter(|other| is_dependency(other) && !other.spec.runs_with_release()).any(|other| {
        // A dependency that keeps crashing itself excuses nobody.
        let is_new = |its: &Task| its.meta.created.index >= service.spec_written.index && its.restarts.total == 0;
        view.tasks_of_service(other.id).any(|its| its.is_wanted() && is_new(its) && was_starting(other, its))
    })
}
