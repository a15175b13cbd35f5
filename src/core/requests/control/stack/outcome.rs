//! The outcomes that a deploy itself records: it opens the release of its revision, and closes that of the last one.

use super::{Deed, Deployment};
use crate::WallTime;
use crate::health::progress::{self, State, Verdict};
use crate::model::{Outcome, Release, ReleaseFailure, Service, StackRevision};
use crate::store::{ObjectRef, View};
use std::collections::BTreeSet;
use std::time::Duration;

/// Why a revision is written.
#[derive(Clone, Debug, Default)]
pub(super) enum Purpose {
    #[default]
    Deploy,
    /// A user has asked for an earlier revision. If that fails, the cluster does not choose another.
    Rollback,
    /// The cluster undoes the newest revision, which has failed so.
    Revert(ReleaseFailure),
}

impl Deployment {
    /// The release fails after this long without progress. Zero is no limit.
    pub fn time_out_after(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// Of a state that was made by hand. It is good unless a service that differs from the revision `last` fails.
    pub(super) fn found_release(&self, last: Option<&StackRevision>) -> Release {
        let is_changed = |service: &&Service| {
            let earlier = last.and_then(|last| last.service(&service.spec.name));
            earlier
                .is_none_or(|earlier| self.before.service(&earlier.name).is_some_and(|it| !it.is_same_version(earlier)))
        };
        let services = self.before.services.iter().filter_map(|spec| self.start.service_by_name(&spec.name));
        let mut changed = services.map(AsRef::as_ref).filter(is_changed);
        let fails = |service: &Service| {
            matches!(progress::of_service(&self.start, service, None, self.now).state, State::Failed | State::Failing)
        };
        // What is left of a failed release is no better for a change beside it.
        let was_good = last.is_none_or(StackRevision::is_good);
        let mut unproven =
            last.and_then(|last| last.release.as_ref()).filter(|_| !was_good).into_iter().flat_map(|it| &it.services);
        let has_failed =
            changed.any(fails) || unproven.any(|name| self.start.service_by_name(name).is_some_and(|it| fails(it)));
        let outcome = if has_failed { Outcome::Failed } else { Outcome::Good };
        Release { outcome, since: self.start.index(), ended: Some(self.now), ..Release::default() }
    }

    /// Gives the stack's newest revision its last outcome, because another one follows. Returns whether its services are
    /// all running.
    pub(super) fn close(&self, newest: &mut StackRevision, next: u64) -> bool {
        let is_present = newest.is_same_version(&self.before);
        let Some(release) = newest.release.as_mut().filter(|release| release.outcome != Outcome::Good) else {
            return is_present;
        };
        if let Purpose::Revert(failure) = &self.purpose {
            release.failure = Some(ReleaseFailure { rollback: Some(next), ..failure.clone() });
            end(release, Outcome::Failed, self.now);
            return false;
        }
        let verdict = if is_present { verdict(&self.start, release, self.now) } else { Verdict::Pending };
        if verdict == Verdict::Done {
            release.failure = None;
            end(release, Outcome::Good, self.now);
        } else if release.outcome == Outcome::InProgress {
            end(release, Outcome::Superseded, self.now);
        }
        verdict >= Verdict::Live && release.outcome != Outcome::Failed
    }

    /// The release of the revision that this deployment writes. It also watches the services of the last one, if that
    /// has left them `unproven`.
    pub(super) fn open(&self, after: &StackRevision, unproven: Option<&Release>, fallback: Option<u64>) -> Release {
        let is_revert = matches!(self.purpose, Purpose::Revert(_));
        let mut services: BTreeSet<String> = self.restarted_services().collect();
        services.extend(unproven.filter(|_| !is_revert).into_iter().flat_map(|release| release.services.clone()));
        services.retain(|name| after.service(name).is_some());
        Release {
            since: self.start.index(),
            services: services.into_iter().collect(),
            fallback: fallback.filter(|_| matches!(self.purpose, Purpose::Deploy)),
            // Docker's stacks keep trying for ever.
            timeout: if after.is_project() { self.timeout } else { Duration::ZERO },
            is_automatic: is_revert,
            ..Release::default()
        }
    }

    /// The services in which this deployment starts tasks or changes what they serve. A new label cannot fail.
    fn restarted_services(&self) -> impl Iterator<Item = String> {
        let written = self.done.iter().filter(|done| matches!(done.deed, Deed::Create | Deed::Update));
        let after = self.view();
        written.filter_map(move |done| {
            let ObjectRef::Service(id) = done.object else { return None };
            let (Some(old), Some(new)) = (self.start.service(id), after.service(id)) else {
                return Some(done.name.clone());
            };
            let is_settled =
                old.stopped.is_none() && old.update_status.as_ref().is_none_or(|it| it.completed.is_some());
            let is_same = old.spec.task == new.spec.task
                && old.spec.mode == new.spec.mode
                && old.spec.endpoint == new.spec.endpoint;
            (!is_settled || !is_same).then(|| done.name.clone())
        })
    }
}

fn end(release: &mut Release, outcome: Outcome, now: WallTime) {
    release.outcome = outcome;
    release.ended = Some(now);
}

/// Whether the services of a release run now. Canaries that wait prove nothing yet.
pub(super) fn verdict(view: &View, release: &Release, now: WallTime) -> Verdict {
    let services = release.services.iter().map(|name| view.service_by_name(name).map(AsRef::as_ref));
    let Some(services) = services.collect::<Option<Vec<&Service>>>() else { return Verdict::Pending };
    let since = (release.outcome == Outcome::InProgress).then_some(release.since);
    let progress = progress::of_services(view, &services, since, now);
    let is_unproven = progress.services.iter().any(|service| matches!(service.state, State::Canary | State::Paused));
    if is_unproven { Verdict::Pending } else { progress.verdict }
}

/// The revision to which a new one falls back: what ran before it if that was good, or else the last good one. Without
/// any, what ran before will do if it `was_live`.
pub(super) fn fallback(earlier: &[StackRevision], before: &StackRevision, was_live: bool) -> Option<u64> {
    let good = || earlier.iter().filter(|revision| revision.is_good());
    let chosen = good().find(|revision| revision.is_like(before)).or_else(|| good().next());
    chosen.or(earlier.first().filter(|_| was_live)).map(|revision| revision.number)
}
