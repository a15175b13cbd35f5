//! The controller that archives the log of each PostgreSQL server that is backed up, and releases the slots of the others.
//!
//! A late round adds a snapshot of a copy that its node has checked. A late release makes a gap in the archive, which the next
//! round finds, and a new backup then begins the next chain.

use super::archived;
use crate::backup::{Archived, Database, Operation, Reply, Subject, running_postgresql};
use crate::controller::{CallError, CallErrorKind, Controller, Effects, Input, Now, OpId};
use crate::database::log::Support;
use crate::image::copies::is_ready;
use crate::model::{LogArchive, Repository, TaskStatus};
use crate::store::{Change, ObjectRef, Precondition, Txn, View};
use crate::{Mono, NodeId, RepositoryId, TaskId, WallTime};
use std::collections::BTreeMap;
use std::time::Duration;

/// From the start of one round to the next. The other half of a minute is for the upload.
const ROUND_INTERVAL: Duration = Duration::from_secs(30);
/// After the first failure, which is usually a server that is starting.
const RETRY_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub struct Archiver {
    /// By volume.
    jobs: BTreeMap<String, Job>,
    /// See [`Owner::interrupted`](crate::backup::lock::Owner::interrupted).
    interrupted: Option<WallTime>,
    is_writing: bool,
}

#[derive(Debug, Default)]
struct Job {
    call: Option<(OpId, Work)>,
    due: Mono,
    has_failed: bool,
    /// The task whose server is known to have no slot for the archive.
    released: Option<TaskId>,
    /// Kept until the store shows it.
    result: Option<(RepositoryId, LogArchive)>,
}

#[derive(Clone, Copy, Debug)]
enum Work {
    Round { repository: RepositoryId, lineage: u64, began: WallTime },
    Release(TaskId),
}

impl Controller for Archiver {
    const NAME: &'static str = "log-archive";
    const INTERVAL: Duration = Duration::from_secs(1);
    /// A round must not queue behind the uploads of others.
    const CALLS_MAX: usize = 256;
    type Request = (NodeId, Operation);
    type Response = Result<Reply, CallError>;

    fn input(&mut self, now: Now, view: &View, input: Input<Self::Response>, effects: &mut Effects<Self::Request>) {
        match input {
            Input::Response(op, response) => self.accept(now, view, op, response, effects),
            Input::Written(..) => {
                self.is_writing = false;
                return effects.wake_at(now.mono + Self::INTERVAL);
            }
            Input::Wake | Input::Read(..) => {}
        }
        let subjects = archived(view);
        self.start(now, view, &subjects, effects);
        self.write(view, &subjects, effects);
    }
}

impl Archiver {
    fn start(&mut self, now: Now, view: &View, subjects: &[Subject<'_>], effects: &mut Effects<(NodeId, Operation)>) {
        let interrupted = *self.interrupted.get_or_insert(now.leader);
        let running = running_postgresql(view);
        // An upload goes on while its server restarts.
        self.jobs.retain(|volume, job| running.contains_key(volume) || job.call.is_some() || job.result.is_some());
        for (volume, (service, record, task)) in running {
            let job = self.jobs.entry(volume.clone()).or_default();
            let subject = subjects.iter().find(|subject| subject.volume == volume);
            let is_idle = subject.is_none() && job.released == Some(task.id);
            if is_idle || job.call.is_some() || !task.is_up() || !is_ready(view, record.node) {
                continue;
            }
            if !effects.is_due(job.due, now) {
                continue;
            }
            let planned = match subject {
                Some(subject) => subject.record(view).and(subject.archive(view, interrupted)).map(|archive| {
                    let lineage = archive.database.current.lineage;
                    let work = Work::Round { repository: subject.id(), lineage, began: now.leader };
                    (Operation::Archive(Box::new(archive)), work)
                }),
                None => Database::of(view, service, record)
                    .map(|database| (Operation::ReleaseLog(Box::new(database)), Work::Release(task.id))),
            };
            let Some((operation, work)) = planned else { continue };
            job.call = Some((effects.call((record.node, operation)), work));
            job.due = now.mono + ROUND_INTERVAL;
            job.released = None;
        }
    }

    fn accept(
        &mut self,
        now: Now,
        view: &View,
        op: OpId,
        response: Result<Reply, CallError>,
        effects: &mut Effects<(NodeId, Operation)>,
    ) {
        let mut jobs = self.jobs.values_mut();
        let Some((work, job)) = jobs.find_map(|job| Some((job.call.take_if(|(own, _)| *own == op)?.1, job))) else {
            return;
        };
        if response.as_ref().is_err_and(|error| error.kind == CallErrorKind::Unavailable) {
            self.interrupted = Some(now.leader);
        }
        if response.is_err() && !job.has_failed {
            job.due = now.mono + RETRY_DELAY;
        }
        job.has_failed = response.is_err();
        match work {
            Work::Release(task) if response.is_ok() => {
                job.released = Some(task);
                job.due = now.mono;
            }
            Work::Release(_) => {}
            Work::Round { repository, lineage, began } => {
                if response.is_ok() {
                    effects.succeeded();
                }
                let stored = view.repository(repository).and_then(|record| record.log.clone());
                let old = stored
                    .filter(|log| log.lineage == lineage)
                    .unwrap_or(LogArchive { lineage, ..LogArchive::default() });
                job.result = Some((repository, after_round(old, response, began)));
            }
        }
    }

    /// Stores the results, and forgets the archives that have ended.
    fn write(&mut self, view: &View, subjects: &[Subject<'_>], effects: &mut Effects<(NodeId, Operation)>) {
        let wanted = |record: &Repository| {
            subjects.iter().find(|subject| subject.id() == record.id)?;
            let result = self.jobs.get(&record.volume).and_then(|job| job.result.as_ref());
            let Some((_, log)) = result.filter(|(id, _)| *id == record.id) else { return record.log.clone() };
            // A backup may have ended since the round.
            let has_base = record.log.as_ref().is_some_and(|old| old.has_base && old.is_continued_by(log));
            Some(LogArchive { has_base, ..log.clone() })
        };
        let mut txn = Txn::default();
        let mut changed = Vec::new();
        for record in view.repositories() {
            let log = wanted(record);
            if log != record.log {
                txn.preconditions.push(Precondition::Version(ObjectRef::Repository(record.id), record.meta.version));
                txn.changes.push(Change::Replace(Repository { log, ..Repository::clone(record) }.into()));
                changed.push(record.id);
            }
        }
        for job in self.jobs.values_mut() {
            job.result.take_if(|(id, _)| !changed.contains(id));
        }
        if !changed.is_empty() && !self.is_writing {
            self.is_writing = true;
            effects.write(txn);
        }
    }
}

fn after_round(old: LogArchive, response: Result<Reply, CallError>, began: WallTime) -> LogArchive {
    let lineage = old.lineage;
    let mut error = match response {
        Ok(Reply::Archived(Support::Supported(Archived { history, start, end }))) => {
            let is_continued = history == old.history && start <= old.end && old.end <= end;
            let start = if is_continued { old.start } else { start };
            return LogArchive { lineage, history, start, end, until: Some(began), ..LogArchive::default() };
        }
        Ok(Reply::Archived(Support::Unsupported(mut obstacle))) => {
            TaskStatus::cut(&mut obstacle);
            return LogArchive { lineage, obstacle, ..LogArchive::default() };
        }
        Ok(_) => "unexpected response".to_owned(),
        Err(error) => error.message,
    };
    TaskStatus::cut(&mut error);
    // The count stops where it matters, so that the same failure is not written for ever.
    LogArchive { failures: (old.failures + 1).min(super::FAILURES_REPORTED), error, obstacle: String::new(), ..old }
}
