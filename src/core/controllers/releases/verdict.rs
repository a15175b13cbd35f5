//! Turns the progress of a release's services into its outcome.

use crate::health::progress::{self, Advance, ServiceProgress, State, Verdict};
use crate::model::{ContentId, Release, ReleaseFailure, Service, ServiceSpec, Stack, TaskStatus};
use crate::store::View;
use crate::units::rough_duration;
use crate::{Cause, Reason, WallTime};

pub(super) enum Assessment {
    Open { is_watched: bool },
    Good,
    Superseded,
    Failed { failure: ReleaseFailure, calls_for_rollback: bool },
}

/// Judges the stack's newest revision. `has_expired` says whether the timeout has passed, given the latest advance.
pub(super) fn assess(
    view: &View,
    stack: &Stack,
    release: &Release,
    now: WallTime,
    has_expired: impl FnOnce(Advance) -> bool,
) -> Assessment {
    let Some(watched) = watched(view, stack, release) else { return Assessment::Superseded };
    let services: Vec<&Service> = watched.iter().map(|(service, _)| *service).collect();
    let progress = progress::of_services(view, &services, Some(release.since), now);
    let all = || watched.iter().zip(&progress.services);
    let failed = |((_, deployed), found): (&(&Service, &ServiceSpec), &ServiceProgress), reason: Reason| {
        let mut failure = ReleaseFailure {
            service: found.name.clone(),
            reason,
            task: found.suspect.as_ref().and_then(|suspect| suspect.id.parse().ok()),
            ..ReleaseFailure::default()
        };
        TaskStatus::cut(&mut failure.reason.text);
        Assessment::Failed { failure, calls_for_rollback: deployed.rolls_back_with_release() }
    };

    let failures = all().filter_map(|one @ ((service, _), found)| {
        Some((one, progress::cause_of_failure(view, service, found, release.since)?))
    });
    let mut failures: Vec<_> = failures.collect();
    // A service that has failed only because another did follows that one's failure action.
    if failures.iter().any(|(_, reason)| reason.cause != Cause::Dependency) {
        failures.retain(|(_, reason)| reason.cause != Cause::Dependency);
    }
    if let Some((one, reason)) = failures.iter().find(|(((_, deployed), _), _)| deployed.rolls_back_with_release()) {
        return failed(*one, reason.clone());
    }
    // A service that rolls back may yet fail, so one that does not ends no release while those are at work.
    let may_roll_back = all().any(|((_, deployed), found)| {
        deployed.rolls_back_with_release() && matches!(found.state, State::Working | State::Watching | State::Failing)
    });
    if let Some((one, reason)) = failures.first().filter(|_| progress.verdict == Verdict::Failed && !may_roll_back) {
        return failed(*one, reason.clone());
    }
    if progress.verdict == Verdict::Done && all().all(|(_, found)| found.state != State::Canary) {
        return Assessment::Good;
    }

    // These waits are the user's own wish.
    let is_meant = |reason: &Reason| matches!(reason.cause, Cause::MinAvailable | Cause::CanaryUndecided);
    let waiting =
        progress::slowest(&progress.services).filter(|found| found.reason.as_ref().is_some_and(|it| !is_meant(it)));
    let advance = Advance { is_busy: progress.advance.is_busy || waiting.is_none(), ..progress.advance };
    let expired = has_expired(advance).then_some(waiting).flatten();
    match expired.and_then(|late| all().find(|(_, found)| found.id == late.id)) {
        Some(one @ (_, found)) => {
            let why = found.reason.as_ref().map_or("", |reason| &reason.text);
            failed(one, Cause::Timeout.with(format!("not ready after {}: {why}", rough_duration(release.timeout))))
        }
        None => Assessment::Open { is_watched: all().any(|(_, found)| found.state == State::Watching) },
    }
}

/// The services of the release, each with the spec that it has deployed. `None` if a user or a restore has taken one over.
fn watched<'a>(view: &'a View, stack: &'a Stack, release: &Release) -> Option<Vec<(&'a Service, &'a ServiceSpec)>> {
    let revision = stack.revisions.first()?;
    let of_name = |name: &String| {
        let service = view.service_by_name(name).filter(|service| !service.removing)?;
        let deployed = revision.service(name)?;
        let has_gone_back = progress::automatic_rollback(service, Some(release.since)).is_some();
        let is_taken_over =
            service.is_halted() || view.holder(service.id).is_some_and(|(run, _)| !run.order.is_part_of_deploy());
        (!is_taken_over && (has_gone_back || is_as_deployed(&service.spec, deployed)))
            .then_some((&**service, &**deployed))
    };
    release.services.iter().map(of_name).collect()
}

/// A revision has no versions of the secrets and configs that are not its stack's.
fn is_as_deployed(running: &ServiceSpec, deployed: &ServiceSpec) -> bool {
    let foreign: Vec<ContentId> =
        deployed.task.container.contents().filter(|(_, version)| *version == 0).map(|(content, _)| content).collect();
    if foreign.is_empty() {
        return running.is_same_version(deployed);
    }
    let mut running = running.clone();
    running
        .task
        .container
        .contents_mut()
        .filter(|(content, _)| foreign.contains(content))
        .for_each(|(_, version)| *version = 0);
    running.is_same_version(deployed)
}
