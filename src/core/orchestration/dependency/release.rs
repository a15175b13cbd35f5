//! The release gate: a new version of a service waits for the jobs that it depends on, such as a migration. In a
//! Compose project it also waits for the new versions of its other dependencies.
//!
//! It looks through other dependencies, so a proxy in front of the application waits as well. It holds back only tasks of
//! the new version, never a rollback, and opens for good once one of them has got through.

use super::{got_through, of_this_run, unmet};
use crate::model::*;
use crate::plan::{ended_slots, is_current};
use crate::store::View;
use std::collections::BTreeSet;

/// A job or another service that a new version waits for.
#[derive(Clone, Debug)]
pub struct Awaited<'a> {
    pub job: &'a Service,
    /// Continues "waiting for".
    pub reason: String,
}

/// Whether the service's tasks are meant to exit and stay stopped.
pub fn runs_once(service: &Service) -> bool {
    service.spec.can_complete()
}

/// Whether some service waits for this one to complete. O(services).
pub fn is_awaited(view: &View, service: &Service) -> bool {
    let awaits = |it: &Dependency| it.condition == DependencyCondition::Completed && it.service == service.spec.name;
    runs_once(service) && view.services().any(|other| other.spec.depends_on.iter().any(awaits))
}

/// [`Service::one_shot`] for the version that replaces the present one.
pub(crate) fn next_record(view: &View, service: &Service) -> OneShotRecord {
    let is_done = !service.spec.runs_with_release()
        || service.one_shot.skipped == Some(service.spec_version)
        || has_completed(view, service);
    service.one_shot.after(service.spec_version, is_done)
}

/// Whether the present version has completed in all its slots.
pub fn has_completed(view: &View, service: &Service) -> bool {
    let completion =
        Dependency { service: service.spec.name.clone(), condition: DependencyCondition::Completed, optional: false };
    unmet(view, &completion, false).is_ok()
}

/// Whether the present version of a job has failed and is not tried again.
pub fn has_failed(view: &View, job: &Service) -> bool {
    let is_failure = |task: &Task| task.status.state != TaskState::Complete && is_current(view, job, task);
    job.spec.schedule.is_none() && ended_slots(view, job).iter().any(|task| is_failure(task))
}

/// Whether `other` was written with the present version of `service`, or later. A dependency that is merely down holds
/// nothing back, since the update may be the fix.
fn is_released_with(other: &Service, service: &Service) -> bool {
    service.spec.compose.is_some()
        && other.spec.compose.is_some()
        && other.spec_written.index >= service.spec_written.index
        && other.wanted_replicas() != Some(0)
        && other.stopped.is_none()
}

/// The dependency that keeps the service's present version from starting.
pub fn awaited<'a>(view: &'a View, service: &'a Service) -> Option<Awaited<'a>> {
    let is_rollback = service.update_status.as_ref().is_some_and(|status| {
        status.spec_version == service.spec_version
            && matches!(
                status.state,
                UpdateState::RollbackStarted | UpdateState::RollbackPaused | UpdateState::RollbackCompleted
            )
    });
    if service.spec.depends_on.is_empty() || is_rollback {
        return None;
    }
    let (mut seen, mut left, mut found) = (BTreeSet::new(), vec![service], Vec::new());
    while let Some(next) = left.pop() {
        for dependency in &next.spec.depends_on {
            let Some(other) = view.service_by_name(&dependency.service).filter(|it| !it.removing) else { continue };
            if super::network::is_on_main(view, service, dependency) {
                // Only what that waits for counts.
            } else if dependency.condition == DependencyCondition::Completed && runs_once(other) {
                found.extend(unmet(view, dependency, false).err().map(|reason| Awaited { job: other, reason }));
            } else if dependency.condition != DependencyCondition::Completed && is_released_with(other, service) {
                found.extend(unmet(view, dependency, true).err().map(|reason| Awaited { job: other, reason }));
            }
            left.extend(seen.insert(other.id).then_some(&**other));
        }
    }
    let first = found.into_iter().min_by_key(|awaited| !has_failed(view, awaited.job))?;
    let has_started = of_this_run(view, service).any(|task| got_through(task) && is_current(view, service, task));
    (!has_started).then_some(first)
}
