//! The progress of a deploy, which is that of its release: its services, its stored outcome, and its rollback.

use super::{Change, Finding, Judged, ReleaseProgress, State, Suspect, Verdict, running};
use crate::WallTime;
use crate::model::{Outcome, Release, ReleaseFailure, Service, Stack};
use crate::store::View;

/// The leader times a release out by itself, and a client should be there to hear of it.
const VERDICT_TIME_MS: u64 = 5000;

/// Judges the deploy that has written revision `number`. `services` are those of the deploy that still exist.
pub fn of_release(
    view: &View,
    stack: &Stack,
    number: u64,
    services: &[&Service],
    change: Change,
    now: WallTime,
) -> Judged {
    let mut judged = running(view, services, change, now);
    let Some(release) = stack.revision(number).and_then(|revision| revision.release.as_ref()) else { return judged };
    let newest = stack.revisions.first().map_or(number, |revision| revision.number);
    let mut summary = Vec::new();
    let progress = &mut judged.progress;
    match (release.outcome, &release.failure) {
        (Outcome::InProgress, _) => {
            let own = || progress.services.iter().filter(|service| release.services.contains(&service.name));
            let is_failing = own().any(|service| matches!(service.state, State::Failed | State::RolledBack));
            let awaits_user = own().any(|service| service.state == State::Canary);
            progress.verdict = match progress.verdict {
                Verdict::Failed if is_failing => Verdict::Pending,
                Verdict::Done if !awaits_user => Verdict::Live,
                verdict => verdict,
            };
            progress.advance.allowance_ms += if release.timeout.is_zero() { 0 } else { VERDICT_TIME_MS };
        }
        (Outcome::Failed, Some(failure)) => {
            let rollback = failure.rollback.and_then(|number| stack.revision(number)?.release.as_ref());
            summary = summarise(number, failure, rollback);
            if let Some(rollback) = rollback {
                judged = of_rollback(view, rollback, now);
            } else {
                // Its own text for the same failure has the update's status.
                judged.progress.verdict = Verdict::Failed;
            }
            let failures = &mut judged.progress.failures;
            if rollback.is_some() || failures.iter().all(|found| found.service != failure.service) {
                failures.insert(0, finding(view, failure));
            }
        }
        (Outcome::Superseded, _) if newest != number => {
            let reason = format!("revision {number} was superseded by revision {newest} before it had been verified");
            progress.verdict = Verdict::Failed;
            progress.failures = vec![Finding { reason: reason.into(), ..Finding::default() }];
        }
        // What happens to a later revision is no business of this deploy.
        (Outcome::Good, _) if newest != number => {
            progress.verdict = Verdict::Done;
            progress.failures.clear();
        }
        (Outcome::Good | Outcome::Superseded | Outcome::Failed, _) => {}
    }
    let is_unchanged = |found: &Finding| !found.service.is_empty() && !release.services.contains(&found.service);
    let failures = &judged.progress.failures;
    if release.failure.is_none()
        && !release.services.is_empty()
        && !failures.is_empty()
        && failures.iter().all(is_unchanged)
    {
        summary.push(format!(
            "Revision {number} is not rolled back for this, because it has not changed {}.",
            failures[0].service
        ));
    }
    judged.progress.release = Some(ReleaseProgress { revision: number, outcome: release.outcome, summary });
    judged
}

/// Pending until the earlier revision serves again. The deploy has failed whatever follows.
fn of_rollback(view: &View, rollback: &Release, now: WallTime) -> Judged {
    let services = rollback.services.iter().filter_map(|name| view.service_by_name(name).map(AsRef::as_ref));
    let change = Change { since: Some(rollback.since), ..Change::default() };
    let mut judged = running(view, &services.collect::<Vec<_>>(), change, now);
    let progress = &mut judged.progress;
    let is_failing = progress.verdict == Verdict::Failed;
    let is_open = rollback.outcome == Outcome::InProgress && (progress.verdict == Verdict::Pending || is_failing);
    progress.verdict = if is_open { Verdict::Pending } else { Verdict::Failed };
    progress.advance.allowance_ms += VERDICT_TIME_MS;
    progress.failures = Vec::from_iter(rollback.failure.iter().map(|failure| finding(view, failure)));
    judged
}

fn finding(view: &View, failure: &ReleaseFailure) -> Finding {
    let task = failure.task.and_then(|task| view.task(task));
    Finding {
        service: failure.service.clone(),
        reason: failure.reason.clone(),
        suspect: task.map(|task| Suspect::of(task)),
    }
}

/// Empty if the failure has changed nothing and there is no more to say.
fn summarise(number: u64, failure: &ReleaseFailure, rollback: Option<&Release>) -> Vec<String> {
    let Some((first, rest)) = failure.consequences.split_first() else { return Vec::new() };
    let headline = match rollback.map(|rollback| rollback.outcome) {
        Some(Outcome::Failed) => format!("Revision {number} failed, and so did its rollback."),
        _ => format!("Revision {number} failed. {first}"),
    };
    [headline].into_iter().chain(rest.iter().cloned()).collect()
}
