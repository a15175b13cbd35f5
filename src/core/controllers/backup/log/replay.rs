//! Decides how far a restore replays the log on the snapshots that it has chosen.
//!
//! Without a time, a restore of data that still exists takes the last backup: the rest of the log has the mistake that is to
//! be taken back. Data that is lost is wanted whole.

use super::chain::{self, Chain};
use crate::backup::choice::{Catalog, Choice, Wanted};
use crate::backup::manifest::Manifest;
use crate::backup::snapshot::Snapshot;
use crate::backup::writer::Whose;
use crate::backup::{Archive, Location, Subject, database_on, recovery};
use crate::model::{BackupTarget, LogArchive};
use crate::store::View;
use crate::{NodeId, RepositoryId, WallTime};
use std::time::Duration;

/// The node makes a snapshot of an idle server's log once an hour.
const IDLE_TIME_MAX: Duration = Duration::from_secs(2 * 3600);
/// By which a client's clock may be ahead.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(60);

/// Gives the chosen snapshots the time that their log is replayed to. Fails if a log that is wanted could not be listed,
/// or misses a time that it should have.
pub fn extend(view: &View, wanted: &Wanted<'_>, catalog: &Catalog, choice: &mut Choice) -> Result<(), String> {
    for (name, base) in &mut choice.snapshots {
        let is_early = wanted.at.is_some_and(|at| at <= base.time);
        if is_early || database_on(view, name).is_none() {
            continue;
        }
        let is_lost = view.volume_by_name(name).is_some_and(|record| recovery::is_lost(view, record));
        // A client names a backup that its user has confirmed by the exact time of the newest snapshot.
        let is_chosen = wanted.at.is_some_and(|at| !catalog.has_backup_at(at));
        let is_recovered = is_lost || matches!(wanted.whose, Whose::Named(_));
        let is_wanted = is_chosen || is_recovered;
        let logs = match catalog.get(&Location::of_log(wanted.access, name)) {
            _ if base.log_history().is_none() => &[],
            Ok(logs) => logs,
            Err(_) if !is_wanted => continue,
            Err(error) => return Err(format!("cannot list the log of volume {name}: {error}; {}", without_log(base))),
        };
        let chain = chain::follow(base, logs, wanted.at);
        let reached = chain.as_ref().map_or(base.time, |chain| chain.reached);
        if let Some(at) = wanted.at.filter(|at| is_chosen && reached < *at) {
            let end = reached.rfc3339();
            // Older data would pass for that of the chosen second. Only for lost data is there nothing better.
            if !is_recovered && is_within_window(view, name, at) {
                return Err(format!(
                    "volume {name}: its archived log does not reach that time; --at {end} restores the last data before it"
                ));
            }
            if base.log_history().is_some() {
                choice.warnings.push(format!("volume {name}: its archived log ends at {end}"));
            }
        }
        match chain {
            Some(chain) if is_wanted => advance(view, wanted, base, &chain),
            Some(_) if wanted.at.is_none() => choice.warnings.push(format!(
                "volume {name}: its last backup is restored, and --at restores any second up to {}",
                reached.rfc3339()
            )),
            Some(_) | None => {}
        }
    }
    Ok(())
}

/// Whether the volume has an archive, from which its user expects any second around `at`.
fn is_within_window(view: &View, volume: &str, at: WallTime) -> bool {
    let subject = super::archived(view).into_iter().find(|subject| subject.volume == volume);
    let archived_until = subject.and_then(|subject| subject.log(view)?.until);
    archived_until.is_some_and(|until| until.since(at) < chain::WINDOW)
}

/// The remedy for a log that cannot be replayed on `base`.
pub fn without_log(base: &Snapshot) -> String {
    format!("--at {} restores the snapshot without its log", base.time.rfc3339())
}

/// Makes `base` describe the data after the replay, so that the plan knows which code and migrations fit it.
fn advance(view: &View, wanted: &Wanted<'_>, base: &mut Snapshot, chain: &Chain<'_>) {
    let until = wanted.at.map_or(chain.reached, |at| at.min(chain.reached));
    let is_passed = |part: &&&Snapshot| part.time <= until && part.writer() == base.writer();
    let index = chain.parts.iter().filter(is_passed).filter_map(|part| part.index()).chain(base.index()).max();
    let stack =
        base.stack().and_then(|stack| view.stack_by_name(stack)).filter(|_| matches!(wanted.whose, Whose::Own(_)));
    let revision = stack.and_then(|stack| stack.revisions.iter().find(|revision| revision.written <= until));
    base.set_replay(until, index, revision.map(|revision| revision.number));
}

/// Refuses a time in the future, as from the wrong time zone. It would replay the very mistake that is to be taken back.
pub fn check_time(
    view: &View,
    at: WallTime,
    now: WallTime,
    is_restored: impl Fn(&Subject<'_>) -> bool,
) -> Result<(), String> {
    let has_log = |subject: &Subject<'_>| is_restored(subject) && subject.log(view).is_some();
    if at.since(now) <= CLOCK_SKEW_MAX || !super::archived(view).iter().any(has_log) {
        return Ok(());
    }
    Err(format!("{} is in the future, because it is now {}; check the time and its zone", at.rfc3339(), now.rfc3339()))
}

/// A round that goes before a restore.
#[derive(Debug)]
pub struct LastRound {
    pub node: NodeId,
    pub archive: Archive,
    /// Where the archive ends, if that is before the time of the restore.
    pub ends_early: Option<WallTime>,
}

/// The rounds after which the archives of the selected subjects show that they are complete up to `at`.
pub fn last_rounds(view: &View, at: WallTime, is_restored: impl Fn(&Subject<'_>) -> bool) -> Vec<LastRound> {
    let round = |subject: Subject<'_>| {
        let until = subject.log(view)?.until.filter(|until| until.since(at) < IDLE_TIME_MAX)?;
        let record = view.volume_by_name(&subject.volume).filter(|record| !recovery::is_lost(view, record))?;
        let archive = Archive { is_forced: true, ..subject.archive(view, WallTime(0))? };
        Some(LastRound { node: record.node, archive, ends_early: (until < at).then_some(until) })
    };
    super::archived(view).into_iter().filter(is_restored).filter_map(round).collect()
}

/// The time up to which all logs that continue the backup `manifest` can be replayed. `None` if there is no such log.
pub fn reach(
    view: &View,
    target: &BackupTarget,
    manifest: &Manifest,
    catalog: &Catalog,
) -> Result<Option<WallTime>, String> {
    let mut times = Vec::new();
    for (name, named) in &manifest.volumes {
        let mut bases = catalog.get(&Location::of_volume(&target.access, name))?.iter();
        let Some(base) = bases.find(|base| base.id == named.id && base.log_history().is_some()) else { continue };
        let log = view.repository(RepositoryId::of(&target.name, name)).and_then(|record| record.log.as_ref());
        times.push(reach_of(base, catalog.get(&Location::of_log(&target.access, name))?, log));
    }
    Ok(times.into_iter().min().flatten())
}

/// `log` is the record of the volume's present archive.
fn reach_of(base: &Snapshot, logs: &[Snapshot], log: Option<&LogArchive>) -> Option<WallTime> {
    let chain = chain::follow(base, logs, None);
    let end = chain.as_ref().map(|chain| chain.end).or(base.log_start());
    // A round that finds nothing new makes no snapshot.
    let idle = log.filter(|log| Some(log.history.as_str()) == base.log_history() && Some(log.end) == end);
    chain.map(|chain| chain.reached).max(idle.and_then(|log| log.until)).filter(|time| *time > base.time)
}
