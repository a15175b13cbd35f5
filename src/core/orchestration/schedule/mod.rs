//! Scheduled jobs: which due times start a run.
//!
//! A run is an iteration of the job. It starts in the same change that moves [`Runs::cursor`] past its due time, so a
//! new leader neither repeats nor loses it, whatever its clock says. `plan` creates the tasks and sees when a run ends.

pub use crate::state::calendar::{Calendar, ScheduleError};

use crate::WallTime;
use crate::model::*;
use crate::store::{Change, View};
use std::time::Duration;

/// A run may always start this late, so that a leader election does not lose it.
pub const LATENESS_MIN: Duration = Duration::from_secs(60);
/// Restarts of a task within a run, unless its restart policy has a limit.
pub const RETRIES_DEFAULT: u64 = 3;
/// Runs that may overlap.
pub const ACTIVE_MAX: usize = Overlap::RUNS_MAX;
/// Ended runs that are remembered.
pub const ENDED_MAX: usize = 10;
/// A clock that goes back further than this was wrong before, and the schedule follows it at once. Otherwise the
/// schedule waits until the clock has caught up.
pub const CORRECTION_MIN: Duration = Duration::from_secs(3 * 3600);
/// Missed due times that are counted after one outage.
const MISSED_MAX: usize = 1000;
/// The [`Runs::basis`] of a schedule that the leader does not follow.
const OFF: &str = "off";

/// Why a run cannot start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Busy {
    #[error("run {0} is still active, and overlap is forbid")]
    Forbidden(u64),
    #[error("{ACTIVE_MAX} runs are still active, which is the limit")]
    Full,
}

/// An edit of a scheduled job's runs.
#[derive(Debug)]
pub(crate) struct Edit<'a> {
    service: &'a Service,
    job: JobStatus,
    runs: Runs,
}

impl<'a> Edit<'a> {
    pub fn of(service: &'a Service) -> Self {
        Self { service, job: service.job.unwrap_or_default(), runs: service.runs.clone() }
    }

    /// The change to write, if any. It must be written on the condition that the service is unchanged.
    pub fn change(self) -> Option<Change> {
        let Self { service, job, runs } = self;
        (runs != service.runs).then(|| Change::ServiceRuns { service: service.id, job, runs: Box::new(runs) })
    }

    /// Ends an active run.
    pub fn end(&mut self, iteration: u64, state: RunState, mut error: String, now: WallTime) {
        let Some(at) = self.runs.active.iter().position(|run| run.iteration == iteration) else { return };
        TaskStatus::cut(&mut error);
        let run = Run { ended: Some(now), state, error, ..self.runs.active.remove(at) };
        self.runs.ended.insert(0, run);
        self.runs.ended.truncate(ENDED_MAX);
    }

    /// Starts a run if `overlap` allows it, and returns its iteration.
    pub fn start(&mut self, overlap: Overlap, due: Option<WallTime>, now: WallTime) -> Result<u64, Busy> {
        match (overlap, self.runs.active.last()) {
            (Overlap::Forbid, Some(run)) => return Err(Busy::Forbidden(run.iteration)),
            (Overlap::Allow, _) if self.runs.active.len() >= ACTIVE_MAX => return Err(Busy::Full),
            (Overlap::Forbid | Overlap::Allow, _) => {}
            (Overlap::Replace, _) => {
                for run in self.runs.active.clone() {
                    self.end(run.iteration, RunState::Replaced, String::new(), now);
                }
            }
        }
        self.job = JobStatus { iteration: self.job.iteration + 1, last_execution: now };
        self.runs.active.push(running(self.job, due));
        Ok(self.job.iteration)
    }

    /// Starts or skips what is due by `now`, and returns the next due time. Of several, only the last may start.
    pub fn advance(&mut self, schedule: &Schedule, now: WallTime) -> Option<WallTime> {
        self.runs.cursor = cursor(self.service, now);
        self.runs.basis = basis(self.service);
        let calendar = Calendar::of(schedule).ok().filter(|_| !self.service.is_suspended())?;
        let first = calendar.next(self.runs.cursor)?;
        if first > now {
            return Some(first);
        }
        let all = std::iter::successors(Some(first), |due| calendar.next(*due));
        let mut missed: Vec<WallTime> = all.take_while(|due| *due <= now).take(MISSED_MAX + 1).collect();
        let is_cut = missed.len() > MISSED_MAX;
        let last = missed.pop()?;
        let due = if is_cut { calendar.latest(now).map_or(last, |latest| latest.max(last)) } else { last };
        if let Some(before) = missed.last() {
            self.skip(missed.len(), *before, "it was missed, and a later run is due".to_owned());
        }
        self.runs.cursor = due;
        let late = now.since(due);
        if self.runs.active.iter().chain(&self.runs.ended).any(|run| run.due == Some(due)) {
            // It ran before the clock was corrected.
        } else if schedule.catch_up.is_some_and(|limit| late > limit.max(LATENESS_MIN)) {
            self.skip(1, due, format!("it was missed by {} s, which is more than catch-up allows", late.as_secs()));
        } else if let Err(busy) = self.start(schedule.overlap, Some(due), now) {
            self.skip(1, due, busy.to_string());
        }
        calendar.next(due)
    }

    /// No run is due until the next [`Self::advance`], which catches none up.
    pub fn switch_off(&mut self) {
        OFF.clone_into(&mut self.runs.basis);
    }

    fn skip(&mut self, count: usize, due: WallTime, reason: String) {
        self.runs.skipped = self.runs.skipped.saturating_add(count as u64);
        self.runs.last_skipped = Some(SkippedRun { due, reason });
    }
}

fn running(job: JobStatus, due: Option<WallTime>) -> Run {
    let (iteration, started) = (job.iteration, job.last_execution);
    Run { iteration, due, started, ended: None, state: RunState::Running, error: String::new() }
}

/// See [`Runs::basis`].
fn basis(service: &Service) -> String {
    let schedule = service.spec.schedule.as_ref().filter(|_| !service.is_suspended());
    schedule.map(|schedule| format!("{} {}", schedule.cron, schedule.timezone)).unwrap_or_default()
}

/// The time after which due times count.
fn cursor(service: &Service, now: WallTime) -> WallTime {
    let runs = &service.runs;
    match runs.basis == basis(service) {
        _ if runs.cursor.since(now) > CORRECTION_MIN => now,
        true => runs.cursor,
        false => runs.cursor.max(now),
    }
}

/// When the job is due next; `None` if it has no schedule, is suspended or is switched off.
pub fn next_run(service: &Service, now: WallTime) -> Option<WallTime> {
    let schedule = service.spec.schedule.as_ref().filter(|_| !service.is_suspended() && service.runs.basis != OFF)?;
    Calendar::of(schedule).ok()?.next(cursor(service, now))
}

/// The job status and runs of `old` once a user has written `spec`. `reruns`: an unscheduled job would run again.
pub(crate) fn respecified(
    view: &View,
    old: &Service,
    spec: &ServiceSpec,
    reruns: bool,
    now: WallTime,
) -> (Option<JobStatus>, Runs) {
    let Some(job) = old.job else { return (None, Runs::default()) };
    let tasks = || view.tasks_of_service(old.id).filter(|task| task.job_iteration == Some(job.iteration));
    // A scheduled job may have been updated since its last run.
    let reruns = reruns || old.spec.schedule.is_some() && tasks().any(|task| task.spec_version != old.spec_version);
    match (&old.spec.schedule, &spec.schedule) {
        (Some(_), Some(_)) => (old.job, old.runs.clone()),
        // What it was doing becomes its first run.
        (None, Some(_)) => {
            let has_begun = tasks().next().is_some();
            (old.job, Runs { active: Vec::from_iter(has_begun.then(|| running(job, None))), ..Runs::default() })
        }
        (_, None) if reruns => (Some(JobStatus { iteration: job.iteration + 1, last_execution: now }), Runs::default()),
        (_, None) => (old.job, Runs::default()),
    }
}

/// For a cluster restored from a backup. The lost cluster may have finished the active runs and started later ones, so
/// none is resumed or caught up.
pub(crate) fn restored(service: &Service, now: WallTime) -> Option<Change> {
    let mut edit = Edit::of(service);
    for run in &service.runs.active {
        let error = "the cluster was restored from a backup taken during this run".to_owned();
        edit.end(run.iteration, RunState::Failed, error, now);
    }
    edit.runs.basis.clear();
    edit.change()
}

/// What is wrong with a scheduled job: it cannot run, its last run did not succeed, or its last due time was skipped.
pub fn problem(service: &Service) -> Option<String> {
    if let Err(error) = Calendar::of(service.spec.schedule.as_ref()?) {
        return Some(error.to_string());
    }
    let (runs, name) = (&service.runs, &service.spec.name);
    let last = runs.ended.first();
    if let Some(Run { iteration, error, .. }) = last.filter(|run| run.state == RunState::Failed) {
        return Some(format!("run {iteration} failed: {error}; run \"swarm service run {name}\" to try again"));
    }
    if let Some(Run { iteration, .. }) = last.filter(|run| run.state == RunState::Replaced) {
        return Some(format!("run {iteration} had not ended when a later run replaced it"));
    }
    let since = runs.active.iter().map(|run| run.started).chain(last.and_then(|run| run.ended)).max();
    let skipped = runs.last_skipped.as_ref().filter(|skipped| Some(skipped.due) > since)?;
    Some(format!("the last scheduled run was skipped: {}", skipped.reason))
}

#[cfg(test)]
mod tests;
