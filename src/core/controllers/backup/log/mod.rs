//! The archive of PostgreSQL's log, with which a restore reaches any second after a snapshot.
//!
//! The [`Archiver`](archiver::Archiver) has the database's node store the new segments in a repository of their own. A
//! snapshot of the volume notes how far the archive had come, and a [`chain`] of the log's snapshots continues from there.

pub mod archiver;
pub mod chain;
pub mod replay;
#[cfg(test)]
mod tests;

use super::lock::Owner;
use super::writer::Ancestry;
use super::{Archive, Database, Location, Subject};
use crate::WallTime;
use crate::database::Recipe;
use crate::model::{BackupMode, LogArchive, Retention};
use crate::store::View;
use crate::units::rough_duration;
use std::time::Duration;

/// Failed rounds in a row that are reported. One fails whenever the server restarts.
const FAILURES_REPORTED: u32 = 3;
const LAG_REPORTED: Duration = Duration::from_secs(180);

/// The subjects whose log is to be archived, one for each volume. The server has one replication slot for that.
pub fn archived(view: &View) -> Vec<Subject<'_>> {
    let mut all: Vec<Subject<'_>> = super::subjects(view).into_values().collect();
    all.retain(|subject| subject.has_log() && subject.log_obstacle().is_none());
    all.retain(|subject| !subject.target.paused && !view.is_drill());
    all.sort_by_key(|subject| (subject.volume.clone(), subject.target.name.clone()));
    all.dedup_by(|one, other| one.volume == other.volume);
    all
}

impl Subject<'_> {
    fn has_log(&self) -> bool {
        self.recipe == Some(Recipe::PostgreSql)
    }

    fn log_obstacle(&self) -> Option<&'static str> {
        let (_, policy) = self.owner?;
        if policy.mode != BackupMode::Freeze {
            return Some("its backups are not frozen");
        }
        // The rounds of one week would already be too many snapshots to list.
        (policy.keep == Retention::ALL).then_some("its backups are never deleted")
    }

    /// The archive of the volume's current copy, once a round has succeeded.
    pub fn log<'v>(&self, view: &'v View) -> Option<&'v LogArchive> {
        let lineage = view.volume_by_name(&self.volume)?.current.as_ref()?.lineage;
        let log = view.repository(self.id())?.log.as_ref()?;
        (log.lineage == lineage && !log.history.is_empty()).then_some(log)
    }

    /// Why the log of this PostgreSQL server is not archived.
    pub fn why_no_log(&self, view: &View) -> Option<String> {
        let of_server =
            || Some(view.repository(self.id())?.log.as_ref()?.obstacle.clone()).filter(|why| !why.is_empty());
        self.log_obstacle().map(str::to_owned).or_else(of_server).filter(|_| self.has_log())
    }

    /// The request for one round. `None` if the volume has no copy that can be read now.
    pub fn archive(&self, view: &View, interrupted: WallTime) -> Option<Archive> {
        let (service, _) = self.owner?;
        let record = view.volume_by_name(&self.volume).filter(|record| record.allows_rounds())?;
        let own = Ancestry::of(view.cluster()?);
        let owner = Owner { cluster: own.cluster, interrupted };
        Some(Archive {
            database: Database::of(view, service, record)?,
            location: Location { owner: Some(owner), ..Location::of_log(&self.target.access, &self.volume) },
            tags: own.all_tags(view.index()),
            own,
            is_forced: false,
        })
    }

    pub(super) fn log_problem(&self, view: &View, now: WallTime) -> Option<String> {
        let log = view.repository(self.id())?.log.as_ref().filter(|log| log.obstacle.is_empty())?;
        let up_since = self.task(view).filter(|task| task.is_wanted() && task.is_up())?.up_since?;
        let target = &self.target.name;
        let reach = match log.until {
            Some(until) => format!("it ends {} ago", rough_duration(now.since(until))),
            None => "it is empty".to_owned(),
        };
        if log.failures >= FAILURES_REPORTED {
            return Some(format!("the archive of its log on {target} fails, and {reach}: {}", log.error));
        }
        let lag = now.since(log.until?.max(up_since));
        (lag > LAG_REPORTED).then(|| format!("the archive of its log on {target} has fallen behind, and {reach}"))
    }
}
