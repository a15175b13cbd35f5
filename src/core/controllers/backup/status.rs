//! What needs attention about backups.

use super::{Subject, subjects};
use crate::WallTime;
use crate::model::{Duty, Repository, Retention};
use crate::store::View;
use crate::units::rough_duration;
use std::time::Duration;

/// How long after its due time a duty may still be running.
const LATENESS_MIN: Duration = Duration::from_secs(3600);

/// Each with the name of its volume, or of its target for the cluster's backup.
pub fn problems(view: &View, now: WallTime) -> Vec<(String, String)> {
    let problem = |subject: Subject<'_>| {
        let name = if subject.owner.is_some() { &subject.volume } else { &subject.target.name };
        Some((name.clone(), subject.problem(view, now)?))
    };
    subjects(view).into_values().filter_map(problem).collect()
}

impl Subject<'_> {
    /// The most urgent one. A paused target is reported once, with the cluster.
    pub fn problem(&self, view: &View, now: WallTime) -> Option<String> {
        let target = &self.target.name;
        if self.target.paused {
            let resume = format!("swarm backup target update --resume {target}");
            return self.owner.is_none().then(|| format!("paused, so nothing is backed up; run \"{resume}\""));
        }
        if self.calendar(Duty::Backup).is_none() {
            return Some("this manager does not know its schedule's time zone, so it is not backed up".to_owned());
        }
        let record = self.record(view)?;
        Duty::ALL.into_iter().find_map(|duty| {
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
        })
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
