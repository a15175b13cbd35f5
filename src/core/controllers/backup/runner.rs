//! The controller that runs each repository's duties and records how they end.
//!
//! Only ended attempts are stored, so a new leader repeats one that was interrupted. A late request adds a snapshot of
//! a copy that its node has checked or a manifest of such snapshots, or applies a retention that the user had set.
//!
//! A volume's backup has succeeded only once a [manifest](super::manifest) names its snapshot.

use super::plan::{Obstacle, Request};
use super::snapshot::Snapshot;
use super::{Saved, Subject, subjects};
use crate::controller::{CallError, CallErrorKind, Controller, Effects, Input, Now, OpId, WriteOutcome};
use crate::model::{Duty, Repository, TaskStatus};
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::{Mono, NodeId, RepositoryId, TargetId, WallTime};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Requests at a time on one node. Each takes about 100 MB and up to all cores.
const PER_NODE_MAX: usize = 2;
const CHANGES_MAX: usize = 256;
/// How long a finished backup waits for the others of its stack, so that one manifest names them all.
const MANIFEST_DELAY: Duration = Duration::from_secs(60);
/// The clock may be set meanwhile.
const SLEEP_MAX: Duration = Duration::from_secs(60);

/// One attempt at one repository.
#[derive(Clone, Debug)]
struct Attempt {
    repository: RepositoryId,
    duty: Duty,
    started: WallTime,
    index: u64,
    /// The users' requests up to its start.
    serves: u64,
    /// Of a backup that needs a manifest.
    stack: Option<StackKey>,
    /// Of the volume's current copy, or 0.
    lineage: u64,
}

/// A target and a stack.
type StackKey = (TargetId, String);

/// What a backup has stored. Other duties have the default.
#[derive(Clone, Debug, Default)]
struct Stored {
    snapshot: Snapshot,
    frozen: Duration,
    repository: Option<String>,
    /// See [`Saved::unverifiable`].
    unverifiable: Option<String>,
}

type Outcome = Result<Stored, String>;

/// The finished backups of one stack that no manifest names yet.
#[derive(Debug)]
struct Unlisted {
    since: Mono,
    backups: Vec<(Attempt, Stored)>,
}

#[derive(Debug)]
struct Job {
    node: Option<NodeId>,
    attempts: Vec<Attempt>,
}

#[derive(Debug, Default)]
pub struct Runner {
    jobs: BTreeMap<OpId, Job>,
    unlisted: BTreeMap<StackKey, Unlisted>,
    /// The manifests that are being written.
    manifests: BTreeMap<OpId, (StackKey, Unlisted)>,
    /// Kept until the store shows them.
    ended: BTreeMap<RepositoryId, (Attempt, Outcome)>,
    is_writing: bool,
    write_at: Mono,
    /// See [`Owner::interrupted`](super::lock::Owner::interrupted).
    interrupted: Option<WallTime>,
}

impl Controller for Runner {
    const NAME: &'static str = "backups";
    const INTERVAL: Duration = Duration::from_millis(500);
    const CALLS_MAX: usize = 64;
    type Request = Request;
    type Response = Result<Saved, CallError>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Request>) {
        match input {
            Input::Response(op, result) => {
                match &result {
                    Ok(_) => effects.succeeded(),
                    Err(error) if error.kind == CallErrorKind::Unavailable => self.interrupted = Some(now.leader),
                    Err(_) => {}
                }
                let attempts = self.jobs.remove(&op).map(|job| job.attempts).unwrap_or_default();
                let result = result.map_err(|error| error.message);
                for (attempt, stored) in self.manifests.remove(&op).into_iter().flat_map(|(_, it)| it.backups) {
                    let listed =
                        result.clone().map(|_| stored).map_err(|why| format!("its manifest was not saved: {why}"));
                    self.ended.insert(attempt.repository, (attempt, listed));
                }
                self.end(now, attempts, &result);
            }
            Input::Written(_, outcome) => {
                self.is_writing = false;
                self.write_at =
                    now.mono + if outcome == WriteOutcome::Applied { Duration::ZERO } else { Self::INTERVAL };
            }
            Input::Wake | Input::Read(..) => {}
        }
        let subjects = subjects(view);
        self.ended.retain(|id, (attempt, _)| view.repository(*id).is_some_and(|record| !attempt.is_in(record)));
        let is_unwanted = |attempt: &Attempt| {
            // A restore would have to wait for it.
            let is_restored = |name: &str| view.volume_by_name(name).is_some_and(|record| record.restore().is_some());
            subjects.get(&attempt.repository).is_none_or(|it| it.target.paused || is_restored(&it.volume))
        };
        for (op, _) in self.jobs.extract_if(.., |_, job| job.attempts.iter().any(is_unwanted)) {
            effects.cancel(op);
            self.interrupted = Some(now.leader);
        }
        self.unlisted.values_mut().for_each(|it| it.backups.retain(|(attempt, _)| !is_unwanted(attempt)));
        let unfinished = self.start(now, view, &subjects, effects);
        self.save_manifests(now, view, &subjects, &unfinished, effects);
        self.write(now, view, &subjects, effects);
    }
}

impl Runner {
    /// Returns the stacks that have a backup which runs, or is due and has to wait.
    fn start(
        &mut self,
        now: Now,
        view: &View,
        subjects: &BTreeMap<RepositoryId, Subject<'_>>,
        effects: &mut Effects<Request>,
    ) -> BTreeSet<StackKey> {
        let interrupted = *self.interrupted.get_or_insert(now.leader);
        let attempts = || self.jobs.values().flat_map(|job| &job.attempts);
        let mut unfinished: BTreeSet<StackKey> = attempts().filter_map(|attempt| attempt.stack.clone()).collect();
        let unlisted =
            self.unlisted.values().chain(self.manifests.values().map(|(_, it)| it)).flat_map(|it| &it.backups);
        let running = attempts().chain(unlisted.map(|(attempt, _)| attempt)).map(|attempt| attempt.repository);
        let mut busy: BTreeSet<RepositoryId> = running.chain(self.ended.keys().copied()).collect();
        let idle = subjects.values().filter(|subject| !busy.contains(&subject.id()));
        let duties = idle.flat_map(|subject| Duty::ALL.map(|duty| (duty, subject)));
        let mut due: Vec<_> =
            duties.filter_map(|(duty, it)| Some((duty, it.due(view, duty, now.leader)?, it))).collect();
        // The duty that was tried least recently goes first, so that a backup which is always due starves no other.
        due.sort_by_key(|(duty, _, it)| (it.record(view).and_then(|record| record.attempts(*duty).last), *duty));
        for (duty, at, subject) in due {
            if at > now.leader {
                effects.wake_at(now.mono + at.since(now.leader).min(SLEEP_MAX));
                continue;
            }
            let companions = if duty == Duty::Backup { subject.companions(view) } else { Vec::new() };
            let is_with =
                |other: &&Subject<'_>| other.id() == subject.id() || other.is_among(subject.target.id, &companions);
            let together: Vec<&Subject<'_>> = subjects.values().filter(is_with).collect();
            let attempt = |one: &&Subject<'_>| {
                let serves = one.record(view).filter(|record| !busy.contains(&record.id))?.attempts(duty).requested;
                let stack = one.unit().filter(|_| duty == Duty::Backup).map(|it| (one.target.id, it.to_owned()));
                let lineage =
                    view.volume_by_name(&one.volume).and_then(|it| it.current.as_ref()).map_or(0, |it| it.lineage);
                Some(Attempt {
                    repository: one.id(),
                    duty,
                    started: now.leader,
                    index: view.index(),
                    serves,
                    stack,
                    lineage,
                })
            };
            let attempts = together.iter().map(attempt).collect::<Option<Vec<_>>>();
            // The others wait for the one that is busy, or they might never be idle at the same time.
            busy.extend(together.iter().map(|one| one.id()));
            let Some(attempts) = attempts else { continue };
            let is_due = |one: &Subject<'_>| one.due(view, duty, now.leader).is_some_and(|at| at <= now.leader);
            match subject.request_with(view, duty, &together, is_due, interrupted) {
                Ok(request) => {
                    unfinished.extend(attempts.iter().filter_map(|attempt| attempt.stack.clone()));
                    let node =
                        if let Request::Run(node, _) | Request::Expire { node, .. } = &request { *node } else { None };
                    if self.jobs.values().filter(|job| job.node == node).count() < PER_NODE_MAX {
                        self.jobs.insert(effects.call(request), Job { node, attempts });
                    }
                }
                Err(Obstacle::Fail(reason)) => self.end(now, attempts, &Err(reason)),
                Err(Obstacle::Wait) => {}
            }
        }
        unfinished
    }

    fn end(&mut self, now: Now, attempts: Vec<Attempt>, result: &Result<Saved, String>) {
        for (at, attempt) in attempts.into_iter().enumerate() {
            let own = |saved: &Saved| {
                let id = saved.snapshots.get(at).cloned().unwrap_or_default();
                let bare = Snapshot { id, time: attempt.started, ..Snapshot::default() };
                Stored {
                    snapshot: saved.details.get(at).cloned().unwrap_or(bare),
                    frozen: saved.frozen,
                    repository: saved.repositories.get(at).cloned(),
                    unverifiable: saved.unverifiable.clone(),
                }
            };
            match (result.as_ref().map(own).map_err(String::clone), attempt.stack.clone()) {
                (Ok(stored), Some(stack)) => {
                    let unlisted =
                        self.unlisted.entry(stack).or_insert(Unlisted { since: now.mono, backups: Vec::new() });
                    unlisted.backups.push((attempt, stored));
                }
                (outcome, _) => drop(self.ended.insert(attempt.repository, (attempt, outcome))),
            }
        }
    }

    /// One at a time for each stack, since each builds on the last.
    fn save_manifests(
        &mut self,
        now: Now,
        view: &View,
        subjects: &BTreeMap<RepositoryId, Subject<'_>>,
        unfinished: &BTreeSet<StackKey>,
        effects: &mut Effects<Request>,
    ) {
        for (stack, unlisted) in std::mem::take(&mut self.unlisted) {
            let Some(subject) = unlisted.backups.first().and_then(|(it, _)| subjects.get(&it.repository)) else {
                continue;
            };
            let is_free =
                self.manifests.len() < PER_NODE_MAX && self.manifests.values().all(|(other, _)| *other != stack);
            if !is_free || unfinished.contains(&stack) && !effects.is_due(unlisted.since + MANIFEST_DELAY, now) {
                self.unlisted.insert(stack, unlisted);
                continue;
            }
            let new = unlisted.backups.iter().map(|(attempt, stored)| (attempt.repository, stored.snapshot.clone()));
            if let Some(request) = subject.manifest(view, new.collect()) {
                self.manifests.insert(effects.call(request), (stack, unlisted));
            }
        }
    }

    /// Gives each subject a record and no more, and stores the results.
    fn write(
        &mut self,
        now: Now,
        view: &View,
        subjects: &BTreeMap<RepositoryId, Subject<'_>>,
        effects: &mut Effects<Request>,
    ) {
        if self.is_writing || !effects.is_due(self.write_at, now) {
            return;
        }
        let missing = subjects.values().filter(|subject| subject.record(view).is_none());
        let create = |it: &Subject<'_>| Change::Create(Repository::new(&it.target.name, &it.volume).into());
        let mut txn = Txn { changes: missing.take(CHANGES_MAX).map(create).collect(), ..Txn::default() };
        for record in view.repositories() {
            let reference = ObjectRef::Repository(record.id);
            let change = match self.ended.get(&record.id) {
                _ if txn.changes.len() >= CHANGES_MAX => break,
                _ if !subjects.contains_key(&record.id) => Change::Delete(reference),
                Some((attempt, result)) => Change::Replace(attempt.recorded(record, result).into()),
                None => continue,
            };
            txn.preconditions.push(Precondition::Version(reference, record.meta.version));
            txn.changes.push(change);
        }
        if !txn.changes.is_empty() {
            self.is_writing = true;
            effects.write(txn);
        }
    }
}

impl Attempt {
    fn is_in(&self, record: &Repository) -> bool {
        let attempts = record.attempts(self.duty);
        attempts.last == Some(self.started) && attempts.served == self.serves
    }

    fn recorded(&self, old: &Repository, result: &Outcome) -> Repository {
        let mut new = old.clone();
        let attempts = new.attempts_mut(self.duty);
        (attempts.last, attempts.served) = (Some(self.started), self.serves);
        match result {
            Ok(Stored { unverifiable: Some(why), .. }) => {
                (attempts.failures, attempts.error) = (0, format!("swarm cannot verify it, because {why}"));
                TaskStatus::cut(&mut attempts.error);
            }
            Ok(Stored { snapshot, frozen, repository, unverifiable: None }) => {
                (attempts.succeeded, attempts.failures, attempts.error) = (Some(self.started), 0, String::new());
                if let Some(id) = repository.as_ref().filter(|_| self.stack.is_some()) {
                    new.content = super::status::content_after(old, id, self.lineage, snapshot);
                }
                if self.duty == Duty::Backup {
                    (new.index, new.snapshot, new.frozen) = (self.index, snapshot.id.clone(), *frozen);
                    if let Some(log) = &mut new.log {
                        log.has_base |=
                            snapshot.log_history() == Some(&log.history) && snapshot.log_start() >= Some(log.start);
                    }
                }
            }
            Err(error) => {
                tracing::warn!(target = old.target, volume = old.volume, error, "{} failed", self.duty.name());
                (attempts.failures, attempts.error) = (attempts.failures.saturating_add(1), error.clone());
                TaskStatus::cut(&mut attempts.error);
            }
        }
        new
    }
}
