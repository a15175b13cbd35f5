//! Tells whether a volume still has only the project's files. The node asks every few seconds, so large ones are watched.

use super::super::transfer::{Finding, Tracker};
use super::manifest::{CACHE, Manifest, find_written, is_written_file, stat_of};
use super::{DATA, Volumes};
use crate::shim::open;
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
    /// The key of a file that a container has written.
    Written(String),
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

fn start(data: &Path) -> Tracking {
    match Tracker::start(data) {
        Ok(tracker) => Tracking::On(Box::new(tracker)),
        Err(error) => {
            tracing::debug!(%error, "cannot watch a volume");
            Tracking::EndedAt(Instant::now())
        }
    }
}

impl Manifest {
    /// Whether `data` is unwritten, and how it is tracked from now on. A tracker is kept only while it is, so a check need
    /// not look at what has had no event.
    fn examine(&self, data: &Path, earlier: Option<Tracking>) -> (bool, Option<Tracking>) {
        let tracking = match earlier {
            Some(Tracking::Written(key)) if self.is_still_written(data, &key) => {
                return (false, Some(Tracking::Written(key)));
            }
            Some(Tracking::On(mut tracker)) => {
                let finding = tracker.check(data, |path, found| self.expects(path, found));
                // It takes longer for each file than a walk does.
                let is_useful = finding != Finding::Lost && tracker.suspects() < self.entries.len() / 4;
                if is_useful && finding == Finding::AsExpected {
                    return (true, Some(Tracking::On(tracker)));
                }
                if is_useful { Tracking::On(tracker) } else { Tracking::EndedAt(Instant::now()) }
            }
            Some(Tracking::EndedAt(at)) if at.elapsed() < RESTART_DELAY => Tracking::EndedAt(at),
            Some(Tracking::EndedAt(_) | Tracking::Written(_)) | None => match self.walk(data) {
                Err(written) => return (false, written.map(Tracking::Written)),
                Ok(()) if self.entries.len() < TRACKED_ENTRIES_MIN => return (true, None),
                // The walk below finds what is written until it watches.
                Ok(()) => start(data),
            },
        };
        match self.walk(data) {
            Ok(()) => (true, Some(tracking)),
            Err(written) => (false, written.map(Tracking::Written)),
        }
    }

    /// Fails unless `data` is unwritten, with the key of a written file if it has found one.
    fn walk(&self, data: &Path) -> Result<(), Option<String>> {
        let is_walked = |key: &&String| !key.is_empty() && !key.split('/').any(|name| name == CACHE);
        let mut present = 0;
        match find_written(data, "", &self.entries, 0, &mut present) {
            Ok(None) if present >= self.entries.keys().filter(is_walked).count() => Ok(()),
            Ok(written) => Err(written),
            Err(_) => Err(None),
        }
    }

    fn is_still_written(&self, data: &Path, key: &str) -> bool {
        let file = open::beneath(data, Path::new(key.trim_start_matches('/')), libc::O_PATH | libc::O_NOFOLLOW);
        file.and_then(|file| file.metadata()).is_ok_and(|meta| is_written_file(&meta, self.entries.get(key)))
    }

    /// True only where [`Self::walk`] would have no objection.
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
