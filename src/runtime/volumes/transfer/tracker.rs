//! Looks only at those entries of a directory that may have changed since a [`Watcher`] began to watch it.
//!
//! A write through a mapping raises no event, so a file stays suspect once it has been opened. Unlike a mirror, a tracker
//! does not open it to see whether it is closed again: each would take the other's opens for events, without end.

use super::error::{Result, at};
use super::inode::Inode;
use super::walk::{Selected, Selection, Step, walk, walk_selected};
use super::watcher::{STEPS_PER_DRAIN, Watcher, is_open_for_writing};
use crate::image::layer::in_root::open_host_dir;
use nix::sys::stat::FileStat;
use std::collections::BTreeSet;
use std::path::Path;

pub(in crate::volumes) struct Tracker {
    watcher: Watcher,
    suspects: BTreeSet<Vec<u8>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(in crate::volumes) enum Finding {
    AsExpected,
    /// Only a look at the whole directory can tell more.
    Doubtful,
    /// It may have missed something, and is of no further use.
    Lost,
}

impl Tracker {
    /// Opens every file once.
    pub fn start(directory: &Path) -> Result<Self> {
        let root = open_host_dir(directory).map_err(at(b""))?;
        let mut watcher = Watcher::new().map_err(at(b""))?;
        let mut suspects = BTreeSet::new();
        let mut steps: u32 = 0;
        walk(&root, |path, step| {
            steps = steps.wrapping_add(1);
            if steps.is_multiple_of(STEPS_PER_DRAIN) {
                watcher.drain();
            }
            match step {
                Step::Enter(directory) => watcher.mark(path, directory),
                Step::File(file) | Step::HardLink(file, _) => {
                    if file.stat.st_nlink > 1 || is_open_for_writing(&file.reader().map_err(at(path))?) {
                        suspects.insert(path.to_vec());
                    }
                }
                Step::Leave | Step::Special(..) => {}
            }
            Ok(())
        })?;
        // The watcher knows its own reads by the thread that drains them.
        watcher.drain();
        Ok(Self { watcher, suspects })
    }

    /// How many files each check looks at, besides those with new events.
    pub fn suspects(&self) -> usize {
        self.suspects.len()
    }

    /// Asks `is_expected` about each path that may have changed. Its status is `None` if nothing is there.
    pub fn check(&mut self, directory: &Path, is_expected: impl Fn(&[u8], Option<&FileStat>) -> bool) -> Finding {
        self.try_check(directory, is_expected).unwrap_or(Finding::Lost)
    }

    fn try_check(
        &mut self,
        directory: &Path,
        is_expected: impl Fn(&[u8], Option<&FileStat>) -> bool,
    ) -> Result<Finding> {
        let root = open_host_dir(directory).map_err(at(b""))?;
        let Some(mut events) = self.watcher.take(&Inode::open(&root, b".").map_err(at(b""))?) else {
            return Ok(Finding::Lost);
        };
        for path in std::mem::take(&mut self.suspects) {
            events.touched.add(&path, &Selection::default());
        }
        let mut is_doubtful = false;
        let mut has_hard_link = false;
        walk_selected(&root, &events.touched, |path, selected| {
            match selected {
                Selected::Directory(_) | Selected::Whole(Step::Leave) => {}
                Selected::Missing => is_doubtful |= !is_expected(path, None),
                // It may have taken the place of a directory with other entries.
                Selected::Whole(Step::Enter(directory)) => {
                    self.watcher.mark(path, directory);
                    is_doubtful = true;
                }
                Selected::File(file)
                | Selected::Whole(Step::File(file) | Step::Special(file, _) | Step::HardLink(file, _)) => {
                    self.watcher.found(file);
                    self.suspects.insert(path.to_vec());
                    has_hard_link |= file.stat.st_nlink > 1;
                    is_doubtful |= !is_expected(path, Some(&file.stat));
                }
            }
            Ok(())
        })?;
        // A write under one name of a file raises no event for its others.
        Ok(if has_hard_link || self.watcher.has_missed_files(&root) {
            Finding::Lost
        } else if is_doubtful {
            Finding::Doubtful
        } else {
            Finding::AsExpected
        })
    }
}
