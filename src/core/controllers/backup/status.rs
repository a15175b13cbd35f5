//! What needs attention about backups.

use super::snapshot::Snapshot;
use super::{Subject, subjects};
use crate::WallTime;
use crate::model::{
    Advice, Duty, Problem, ProblemKind, Repository, RepositoryContent, Retention, Shrink, Volume, advise,
};
use crate::store::View;
use crate::units::rough_duration;
use std::time::Duration;

/// How long after its due time a duty may still be running.
const LATENESS_MIN: Duration = Duration::from_secs(3600);

/// Failed backups in a row from which retries are unlikely to help, so that new data is at risk.
const CRITICAL_FAILURES: u32 = 5;

/// How long something that happened once is reported.
const ALARM_TIME: Duration = Duration::from_secs(24 * 3600);
/// A smaller loss is a shrink only if almost nothing is left.
const SHRINK_BYTES_MIN: u64 = 1 << 20;

/// [`Repository::content`] after a good backup, which stored `snapshot` of the copy `lineage` in the repository `id`.
pub(super) fn content_after(old: &Repository, id: &str, lineage: u64, snapshot: &Snapshot) -> RepositoryContent {
    let (known, size_bytes) = (&old.content, snapshot.size_bytes);
    let has_shrunk_from = |before: u64| {
        size_bytes < before.div_ceil(2) && (before - size_bytes >= SHRINK_BYTES_MIN || size_bytes <= before / 10)
    };
    let earlier = known.shrink.clone().filter(|it| snapshot.time.since(it.noticed) < ALARM_TIME);
    let latest = Shrink { noticed: snapshot.time, snapshot: old.snapshot.clone(), size_bytes: known.size_bytes };
    // A restore, an adoption and a release give another lineage, and a user has asked for each of them.
    let shrink =
        earlier.into_iter().chain([latest]).find(|it| lineage == known.lineage && has_shrunk_from(it.size_bytes));
    let is_recreated = !known.id.is_empty() && known.id != id;
    let recreated = if is_recreated { Some(snapshot.time) } else { known.recreated };
    RepositoryContent { id: id.to_owned(), recreated, lineage, size_bytes, shrink }
}

/// The volumes that have shrunk and the restores that have failed, within the last day.
pub fn alarms(view: &View, now: WallTime) -> Vec<Problem> {
    let shrunk = view.repositories().filter_map(|record| {
        let shrink = record.content.shrink.as_ref().filter(|it| now.since(it.noticed) < ALARM_TIME)?;
        view.volume_by_name(&record.volume)?.current.as_ref().filter(|it| it.lineage == record.content.lineage)?;
        let (name, before, after) = (&record.volume, shrink.size_bytes, record.content.size_bytes);
        let message = format!("it shrank from {before} to {after} bytes between two backups");
        let remedy = advise!(
            "if that was not meant, {} goes back to the earlier data, without what was written since; otherwise mute \
             this problem",
            Advice::volume_restore(&format!("{:.8}", shrink.snapshot), name)
        );
        Some(Problem::advised(ProblemKind::Volume, name, "shrunk", shrink.noticed, message, remedy))
    });
    shrunk.chain(view.volumes().filter_map(|volume| failed_restore(volume, now))).collect()
}

/// Within the last day. Its backups may be useless, however well they went.
pub fn failed_restore(volume: &Volume, now: WallTime) -> Option<Problem> {
    let since = volume.restore_failed.filter(|since| now.since(*since) < ALARM_TIME && !volume.error.is_empty())?;
    let (message, remedy) =
        (format!("its restore failed: {}", volume.error), "try again, or take an earlier snapshot with --at");
    Some(Problem::new(ProblemKind::Backup, &volume.name, "restore", since, message, remedy.to_owned()))
}

/// Each with the name of its volume, or of its target for the cluster's backup.
pub fn problems(view: &View, now: WallTime) -> Vec<(String, String)> {
    failures(view, now).into_iter().map(|problem| (problem.name, problem.message)).collect()
}

pub(crate) fn failures(view: &View, now: WallTime) -> Vec<Problem> {
    let problem = |subject: Subject<'_>| {
        let name = if subject.owner.is_some() { &subject.volume } else { &subject.target.name };
        let (message, remedy) = (subject.problem(view, now)?, advise!("see {}", Advice::backup_ls()));
        let mut problem = Problem::advised(ProblemKind::Backup, name, "backup", now, message, remedy);
        if subject.target.paused && !view.is_drill() {
            problem.commands.splice(..0, Advice::backup_resume(&subject.target.name).commands);
        }
        let failures = subject.record(view).filter(|_| !subject.target.paused).map(|record| record.backup.failures);
        Some(problem.critical_if(failures >= Some(CRITICAL_FAILURES)))
    };
    subjects(view).into_values().filter_map(problem).collect()
}

impl Subject<'_> {
    /// The most urgent one. A paused target is reported once, with the cluster.
    pub fn problem(&self, view: &View, now: WallTime) -> Option<String> {
        let target = &self.target.name;
        if view.is_drill() {
            let message = "this cluster is a restore drill, so backups, notifications and schedules are paused";
            return self.owner.is_none().then(|| message.to_owned());
        }
        if self.target.paused {
            let resume = Advice::backup_resume(target).text;
            return self.owner.is_none().then(|| format!("paused, so nothing is backed up; run {resume}"));
        }
        if self.calendar(Duty::Backup).is_none() {
            return Some("this manager does not know its schedule's time zone, so it is not backed up".to_owned());
        }
        let record = self.record(view)?;
        let of_duties = Duty::ALL.into_iter().find_map(|duty| {
            let (attempts, name) = (record.attempts(duty), duty.name());
            let good = match attempts.succeeded {
                Some(at) => format!("the last good one started {} ago", rough_duration(now.since(at))),
                None => "none has succeeded yet".to_owned(),
            };
            match attempts.failures {
                _ if duty == Duty::Verification && self.calendar(duty).is_none() => None,
                _ if duty == Duty::Retention && self.keep() == Retention::ALL => None,
                0 => self.is_overdue(record, duty, now).then(|| format!("the {name} on {target} is overdue; {good}")),
                _ => {
                    Some(format!("the {name} on {target} failed, and {good}: {}{}", attempts.error, self.advice(duty)))
                }
            }
        });
        let recreated = record.content.recreated.filter(|at| now.since(*at) < ALARM_TIME);
        of_duties.or_else(|| self.log_problem(view, now)).or(recreated.map(|at| {
            let ago = rough_duration(now.since(at));
            format!(
                "its repository on {target} was deleted, and created again {ago} ago; the earlier snapshots are gone"
            )
        }))
    }

    /// What follows the error of a failed duty.
    fn advice(&self, duty: Duty) -> &'static str {
        match (duty, self.owner) {
            (Duty::Retention, Some(_)) => "; if the target forbids deletion, set keep: all in the volume's x-backup",
            (Duty::Retention, None) => "; if the target forbids deletion, update it with --keep all",
            (Duty::Backup | Duty::Verification | Duty::Check, _) => "",
        }
    }

    /// No attempt has ended for an hour after one was due.
    fn is_overdue(&self, record: &Repository, duty: Duty, now: WallTime) -> bool {
        let since = record.attempts(duty).last;
        let due = self.calendar(duty).and_then(|it| since.map_or(Some(record.meta.created.wall), |last| it.next(last)));
        let timeout = self.owner.filter(|_| duty == Duty::Verification).map(|(_, policy)| policy.timeout);
        due.is_some_and(|due| now.since(due) > timeout.unwrap_or_default().max(LATENESS_MIN))
    }
}
