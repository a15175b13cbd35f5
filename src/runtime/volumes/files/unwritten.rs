//! Tells whether a volume still has only the project's files. The node asks every few seconds, so large ones are watched.

use super::super::transfer::{Finding, Tracker};
use super::manifest::{CACHE, Manifest, has_only, stat_of};
use super::{DATA, Volumes};
use nix::sys::stat::FileStat;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Fewer entries take a few milliseconds to look at, which is not worth one of the node's watchers.
pub(super) const TRACKED_ENTRIES_MIN: usize = 2000;
/// A tracker costs more to start than a look at every file, and a busy volume may overflow one after another.
const RESTART_DELAY: Duration = Duration::from_secs(600);

enum Tracking {
    On(Box<Tracker>),
    EndedAt(Instant),
}

/// By volume.
#[derive(Default)]
pub(in crate::volumes) struct Trackers(Mutex<BTreeMap<String, Tracking>>);

impl fmt::Debug for Trackers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.lock().keys()).finish()
    }
}

impl Trackers {
    /// Ends those of all other volumes.
    pub fn retain(&self, volumes: &BTreeSet<String>) {
        self.lock().retain(|volume, _| volumes.contains(volume));
    }

    #[cfg(test)]
    pub(super) fn is_on(&self, volume: &str) -> bool {
        matches!(self.lock().get(volume), Some(Tracking::On(_)))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Tracking>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Volumes {
    /// Whether the volume has project files and no container has written or deleted anything.
    pub(in crate::volumes) fn is_unwritten(&self, name: &str) -> bool {
        let earlier = self.trackers.lock().remove(name);
        let Ok(Some(manifest)) = self.manifest(name) else { return false };
        let (is_unwritten, tracking) = manifest.examine(&self.dir.join(name).join(DATA), earlier);
        self.trackers.lock().extend(tracking.map(|tracking| (name.to_owned(), tracking)));
        is_unwritten
    }
}

impl Manifest {
    /// Whether `data` is unwritten, and how it is tracked from now on. A tracker is kept only while it is, so a check need
    /// not look at what has had no event.
    fn examine(&self, data: &Path, earlier: Option<Tracking>) -> (bool, Option<Tracking>) {
        let ended = || Some(Tracking::EndedAt(Instant::now()));
        let tracker = match earlier {
            Some(Tracking::On(mut tracker)) => {
                let finding = tracker.check(data, |path, found| self.expects(path, found));
                // It takes longer for each file than a walk does.
                let is_useful = finding != Finding::Lost && tracker.suspects() < self.entries.len() / 4;
                if is_useful && finding == Finding::AsExpected {
                    return (true, Some(Tracking::On(tracker)));
                }
                is_useful.then_some(tracker)
            }
            Some(Tracking::EndedAt(at)) if at.elapsed() < RESTART_DELAY => return (self.is_all_of(data), earlier),
            Some(Tracking::EndedAt(_)) | None => {
                let is_unwritten = self.is_all_of(data);
                if !is_unwritten || self.entries.len() < TRACKED_ENTRIES_MIN {
                    return (is_unwritten, None);
                }
                // The walk below finds what is written until it watches.
                let started =
                    Tracker::start(data).inspect_err(|error| tracing::debug!(%error, "cannot watch a volume"));
                started.ok().map(Box::new)
            }
        };
        let is_unwritten = self.is_all_of(data);
        (is_unwritten, tracker.filter(|_| is_unwritten).map(Tracking::On).or_else(ended))
    }

    fn is_all_of(&self, data: &Path) -> bool {
        let is_walked = |key: &&String| !key.is_empty() && !key.split('/').any(|name| name == CACHE);
        let mut present = 0;
        has_only(data, "", &self.entries, 0, &mut present).unwrap_or(false)
            && present >= self.entries.keys().filter(is_walked).count()
    }

    /// True only where [`Self::is_all_of`] would have no objection.
    fn expects(&self, path: &[u8], found: Option<&FileStat>) -> bool {
        let key = format!("/{}", String::from_utf8_lossy(path));
        let is_in_cache = key.split('/').rev().skip(1).any(|directory| directory == CACHE);
        is_in_cache
            || match (self.entries.get(&key), found) {
                (Some(entry), Some(found)) => entry.stat == stat_of(found),
                (Some(_), None) => false,
                (None, found) => found.is_none_or(|found| found.st_size == 0),
            }
    }
}
