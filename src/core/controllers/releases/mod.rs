//! Gives each stack's newest revision its outcome, and rolls a project's release back as a whole if it fails.
//!
//! It needs no client. All that must survive a change of leader is in the revision's [`Release`], so a new leader only
//! starts the timeout again. It sends no requests, and each write requires the version of the stack that was judged.

mod verdict;

use crate::control::{self, Deployment};
use crate::controller::{Controller, Effects, Input, Now, OpId, WriteOutcome};
use crate::health::progress::Stall;
use crate::model::{Outcome, Release, ReleaseFailure, Stack, StackRevision, TaskStatus};
use crate::store::{Change, Object, ObjectRef, Precondition, Txn, View};
use crate::{Mono, StackId, WallTime};
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use verdict::Assessment;

/// Between two looks at a revision that has failed or was superseded, and may yet turn out good.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(2);
/// A pass reads the tasks of the open releases, so passes are further apart by this much for each.
const PAUSE_PER_TASK: Duration = Duration::from_micros(50);
/// A rollback removes a new service with its logs. A client that waits gets this long to read those of the failed task.
const LOG_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct Releases {
    open: BTreeMap<StackId, Watch>,
    writes: BTreeMap<OpId, StackId>,
    next_pass: Mono,
    next_recovery: Mono,
}

/// What is remembered of a release in progress.
#[derive(Debug, Default)]
struct Watch {
    /// The number of the revision, and [`Release::since`].
    key: (u64, u64),
    stall: Stall,
    failed_at: Option<Mono>,
    /// Its rollback does not fit into the log.
    is_too_large: bool,
}

impl Controller for Releases {
    const NAME: &'static str = "releases";
    const INTERVAL: Duration = Duration::from_millis(100);
    type Request = Infallible;
    type Response = Infallible;

    fn input(&mut self, now: Now, view: &View, input: Input<Infallible>, effects: &mut Effects<Infallible>) {
        if let Input::Written(op, outcome) = input {
            let stack = self.writes.remove(&op);
            if let Some(watch) = stack.and_then(|stack| self.open.get_mut(&stack)) {
                watch.is_too_large |= matches!(outcome, WriteOutcome::TooLarge { .. } | WriteOutcome::StoreFull { .. });
            }
            if outcome == WriteOutcome::Applied {
                effects.succeeded();
            }
            effects.wake_at(now.mono + Self::INTERVAL);
        } else if effects.is_due(self.next_pass, now) {
            self.pass(now, view, effects);
        }
    }
}

impl Releases {
    fn pass(&mut self, now: Now, view: &View, effects: &mut Effects<Infallible>) {
        let mut known = std::mem::take(&mut self.open);
        let mut tasks = 0;
        let may_recover = now.mono >= self.next_recovery;
        if may_recover {
            self.next_recovery = now.mono + RECOVERY_INTERVAL;
        }
        for stack in view.stacks() {
            let Some(newest) = stack.revisions.first() else { continue };
            let Some(release) = newest.release.as_ref().filter(|release| release.outcome != Outcome::Good) else {
                continue;
            };
            let is_writing = self.writes.values().any(|id| *id == stack.id);
            let txn = if release.outcome == Outcome::InProgress {
                let key = (newest.number, release.since);
                let watch = known.remove(&stack.id).filter(|watch| watch.key == key);
                let watch = self.open.entry(stack.id).or_insert(watch.unwrap_or(Watch { key, ..Watch::default() }));
                let services = release.services.iter().filter_map(|name| view.service_by_name(name));
                tasks += services.map(|service| view.count_tasks(service.id)).sum::<usize>();
                if is_writing { None } else { watch.decide(now, view, stack, release, effects) }
            } else {
                effects.wake_at(self.next_recovery);
                let has_recovered = may_recover && !is_writing && control::has_recovered(view, stack, now.leader);
                has_recovered.then(|| record(stack, Outcome::Good, None, now.leader))
            };
            if let Some(txn) = txn {
                self.writes.insert(effects.write(txn), stack.id);
            }
        }
        self.next_pass = now.mono + PAUSE_PER_TASK * u32::try_from(tasks).unwrap_or(u32::MAX);
    }
}

impl Watch {
    fn decide(
        &mut self,
        now: Now,
        view: &View,
        stack: &Stack,
        release: &Release,
        effects: &mut Effects<Infallible>,
    ) -> Option<Txn> {
        let has_expired = |advance| self.stall.has_expired(advance, release.timeout, now.mono);
        match verdict::assess(view, stack, release, now.leader, has_expired) {
            Assessment::Good => Some(record(stack, Outcome::Good, None, now.leader)),
            Assessment::Superseded => Some(record(stack, Outcome::Superseded, None, now.leader)),
            Assessment::Open { is_watched } => {
                // Time alone ends a watch or a timeout.
                effects.wake_at(now.mono + if is_watched { Releases::INTERVAL } else { Duration::from_secs(1) });
                None
            }
            Assessment::Failed { failure, calls_for_rollback: false } => {
                Some(record(stack, Outcome::Failed, Some(failure), now.leader))
            }
            Assessment::Failed { failure, calls_for_rollback: true } => {
                let good = release.fallback.and_then(|number| stack.revision(number));
                let loses_logs =
                    failure.task.is_some() && good.is_some_and(|good| good.service(&failure.service).is_none());
                let failed_at = *self.failed_at.get_or_insert(now.mono);
                (!loses_logs || effects.is_due(failed_at + LOG_TIME, now))
                    .then(|| self.roll_back(view, stack, release, failure, now.leader))
            }
        }
    }

    /// The rollback, or else the failure with the reason why there is none.
    fn roll_back(
        &self,
        view: &View,
        stack: &Stack,
        release: &Release,
        mut failure: ReleaseFailure,
        now: WallTime,
    ) -> Txn {
        let obstacle = match release.fallback.map(|number| (number, stack.revision(number))) {
            None => None,
            Some((number, None)) => Some((number, "the history does not have it any more".to_owned())),
            Some((number, Some(_))) if self.is_too_large => Some((number, "the change is too large".to_owned())),
            Some((number, Some(good))) => {
                // The IDs of services that are created again. Two leaders may draw the same, and only one can write them.
                let mut rng = rand::rngs::StdRng::seed_from_u64(stack.id.0 as u64 ^ view.index());
                let planned =
                    Deployment::begin(view, &stack.name, None, now).map_err(Into::into).and_then(|mut deployment| {
                        deployment.time_out_after(release.timeout.max(swarm_model::progress::TIMEOUT_DEFAULT));
                        deployment.revert(&stack.revisions[0], good, failure.clone(), &mut || rng.random())
                    });
                match planned.map(|deployed| deployed.map(|deployed| <[Txn; 1]>::try_from(deployed.txns))) {
                    Ok(Some(Ok([txn]))) => return txn,
                    Ok(Some(Err(_))) => Some((number, "the change is too large".to_owned())),
                    Ok(None) => None,
                    Err(refused) => Some((number, refused.to_string())),
                }
            }
        };
        if let Some((number, why)) = obstacle {
            let mut sentence = format!("It stays deployed, because revision {number} cannot be restored: {why}.");
            TaskStatus::cut(&mut sentence);
            failure.consequences.push(sentence);
        } else if stack.revisions.len() > 1 && !stack.revisions.iter().any(StackRevision::is_good) {
            failure.consequences.push("It stays deployed, because no earlier revision was good.".to_owned());
        }
        record(stack, Outcome::Failed, Some(failure), now)
    }
}

/// Stores the outcome of the newest revision, and nothing else.
fn record(stack: &Stack, outcome: Outcome, failure: Option<ReleaseFailure>, now: WallTime) -> Txn {
    let mut new = Stack { outcome_only_since: Some(stack.deployed_version()), ..stack.clone() };
    if let Some(release) = new.revisions.first_mut().and_then(|revision| revision.release.as_mut()) {
        release.outcome = outcome;
        release.failure = failure;
        release.ended = Some(now);
    }
    Txn {
        preconditions: vec![Precondition::Version(ObjectRef::Stack(stack.id), stack.meta.version)],
        changes: vec![Change::Replace(Object::Stack(Arc::new(new)))],
        ..Txn::default()
    }
}
