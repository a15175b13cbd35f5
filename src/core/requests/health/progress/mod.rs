//! The one judge of whether services run: a pure function of the store and the time.
//!
//! [`of_service`] judges one service, and [`running`] combines several with their routes. Commands that wait, restores,
//! the status and the dashboard all take their answer from here. [`ended`], [`paused`] and [`of_run`] answer the other
//! things that a command can wait for.
//!
//! A caller that has made a change passes `since`, a log index from just before it. Only then is an automatic rollback a
//! failure: to anybody else, the service simply runs its earlier version.

mod advance;
mod failure;
mod goals;
mod release;
mod routes;
mod service;
mod slots;

pub use failure::{automatic_rollback, cause_of_failure, permanent_failure};
pub use goals::{ended, of_run, paused};
pub use release::of_release;
pub(super) use routes::no_proxy;
pub use routes::{are_proxies_starting, proxy_nodes};
pub use service::of_service;
pub(super) use service::shortfall;
pub use swarm_model::progress::*;

use crate::control::{conflict_warning, image_volume_warnings};
use crate::model::{Service, UpdateState, clean_path};
use crate::plan::is_current;
use crate::store::View;
use crate::warning::{Warning, WarningCode};
use crate::{Cause, WallTime};
use std::collections::BTreeSet;
use std::path::Path;

/// The change that a caller waits for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Change {
    /// A log index from just before it. `None` asks how things stand.
    pub since: Option<u64>,
    /// It is a deploy, which also has to make its routes reachable and its files arrive.
    pub is_deploy: bool,
    /// A container's version of a project file is meant to win, as when a move has brought it from Docker.
    pub keeps_conflicts: bool,
    /// Each of the [`proxy_nodes`] has said that it serves routes, so no report of a failure is on its way.
    pub are_proxies_confirmed: bool,
}

/// A verdict, and what the user should know beside it.
#[derive(Clone, Debug, Default)]
pub struct Judged {
    pub progress: Progress,
    pub warnings: BTreeSet<Warning>,
}

/// Whether the tasks of these services run. `since` is as in [`Change`].
pub fn of_services(view: &View, services: &[&Service], since: Option<u64>, now: WallTime) -> Progress {
    combine(services, services.iter().map(|service| of_service(view, service, since, now)).collect())
}

/// Whether these services run, and the change has reached their routes and files.
pub fn running(view: &View, services: &[&Service], change: Change, now: WallTime) -> Judged {
    let mut judged = Judged { progress: of_services(view, services, change.since, now), warnings: BTreeSet::new() };
    for service in services {
        judged.warnings.extend(warnings(view, service, change));
    }
    if judged.progress.verdict >= Verdict::Live {
        routes::check(view, services, change, now, &mut judged);
        let conflicts = services.iter().filter_map(|service| unapplied_files(view, service, change));
        judged.progress.failures.extend(conflicts);
        if !judged.progress.failures.is_empty() {
            judged.progress.verdict = Verdict::Failed;
        }
    }
    judged
}

fn finding(service: &ServiceProgress) -> Finding {
    Finding {
        service: service.name.clone(),
        reason: service.reason.clone().unwrap_or_default(),
        suspect: service.suspect.clone(),
    }
}

/// `all` is the progress of `services`, in their order.
fn combine(services: &[&Service], all: Vec<ServiceProgress>) -> Progress {
    let with_verdict = |verdict: Verdict| all.iter().filter(move |service| service.state.verdict() == verdict);
    let is_consequence = |found: &Finding| found.reason.cause == Cause::Dependency;
    let mut failures: Vec<Finding> = with_verdict(Verdict::Failed).map(finding).collect();
    failures.sort_by_key(is_consequence);

    // An update that has paused or gone back has left its service running, so the others get to finish. After any other
    // failure they may wait for ever.
    let has_ended_update = |(service, progress): (&&Service, &ServiceProgress)| match progress.state {
        State::Failed => failure::paused_update(service).is_some() && !service.spec.runs_with_release(),
        state => state == State::RolledBack || state.verdict() != Verdict::Failed,
    };
    let others_advance = all.iter().any(|service| matches!(service.state, State::Working | State::Watching));
    let verdict = if !failures.is_empty() && others_advance && services.iter().zip(&all).all(has_ended_update) {
        Verdict::Pending
    } else {
        all.iter().map(|service| service.state.verdict()).min().unwrap_or(Verdict::Done)
    };

    let open = open(&all);
    let slowest = slowest(&all);
    let advance = Advance {
        mark: Advance::mark_of(all.iter().map(|service| service.advance.mark)),
        allowance_ms: open.iter().map(|service| service.advance.allowance_ms).max().unwrap_or(0),
        is_busy: open.iter().any(|service| service.advance.is_busy),
        is_trying: slowest.is_some_and(|service| service.advance.is_trying),
    };
    let waiting = slowest.filter(|_| verdict == Verdict::Pending).map(finding);
    Progress { verdict, failures, waiting, advance, services: all, release: None }
}

/// The services that are waited for. One that waits for another is as late as that one, and is left out.
fn open(all: &[ServiceProgress]) -> Vec<&ServiceProgress> {
    let is_dependent =
        |service: &ServiceProgress| service.reason.as_ref().is_some_and(|it| it.cause == Cause::Dependency);
    let is_open = |service: &&ServiceProgress| matches!(service.state.verdict(), Verdict::Pending | Verdict::Live);
    let mut open: Vec<&ServiceProgress> = all.iter().filter(is_open).collect();
    if !open.iter().all(|service| is_dependent(service)) {
        open.retain(|service| !is_dependent(service));
    }
    open
}

/// The service that a timeout would blame.
pub fn slowest(all: &[ServiceProgress]) -> Option<&ServiceProgress> {
    open(all).into_iter().min_by_key(|service| (service.advance.is_trying, service.state == State::Working))
}

fn warnings(view: &View, service: &Service, change: Change) -> BTreeSet<Warning> {
    let mut found = BTreeSet::new();
    for task in view.tasks_of_service(service.id).filter(|task| is_current(view, service, task)) {
        found.extend(image_volume_warnings(task).map(|(warning, _)| warning));
        found.extend(conflict_warning(task).filter(|_| task.is_wanted() || service.spec.has_succeeded(task)));
    }
    if found.iter().any(|warning| warning.code == WarningCode::DataNotKept) && slots::must_complete(view, service) {
        found.retain(|warning| warning.code != WarningCode::DataNotKept);
    }
    // A route always has the newest content of its password file, which is no part of the spec that was rolled back.
    if failure::automatic_rollback(service, change.since).is_some() {
        let passwords = service.spec.endpoint.routes.iter().filter_map(|route| route.options.basic_auth.as_ref());
        found.extend(passwords.map(|secret| {
            WarningCode::LeftUnchanged.with(format!(
                "the passwords in secret {} are not rolled back; if this release changed them, that change stays",
                secret.name
            ))
        }));
    }
    found.into_iter().map(|warning| warning.about(format_args!("service {}", service.spec.name))).collect()
}

/// The project files that the deploy has changed and that its tasks did not get, because a container had changed them
/// too. A conflict in a mount that the deploy leaves alone is a problem in the status, and fails nothing.
fn unapplied_files(view: &View, service: &Service, change: Change) -> Option<Finding> {
    let is_rollback = service
        .update_status
        .as_ref()
        .is_some_and(|status| matches!(status.state, UpdateState::RollbackStarted | UpdateState::RollbackCompleted));
    if !change.is_deploy || change.keeps_conflicts || is_rollback || service.spec_written.index <= change.since? {
        return None;
    }
    let previous = service.previous_spec.as_ref().map_or(&[][..], |spec| &spec.task.container.files);
    let changed = service.spec.task.container.files.iter().filter(|files| !previous.contains(files));
    let targets: Vec<String> = changed.map(|files| clean_path(&files.target)).collect();
    let tasks = view.tasks_of_service(service.id).filter(|task| is_current(view, service, task));
    let conflicts = tasks.flat_map(|task| &task.status.conflicts);
    let paths: BTreeSet<String> = conflicts
        .filter(|path| targets.iter().any(|target| Path::new(path).starts_with(target)))
        .map(|path| path.escape_debug().to_string())
        .collect();
    let paths = Vec::from_iter(paths).join(", ");
    let text = format!("the project's version of {paths} was not applied, because a container has changed it");
    (!paths.is_empty()).then(|| Finding {
        service: service.spec.name.clone(),
        reason: Cause::FileConflict.with(text),
        suspect: None,
    })
}
