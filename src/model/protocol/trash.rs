//! The trash: the copies of volumes that a node has set aside. This module has its rules, and the messages about it.
//!
//! An entry is a removed volume, a copy that was replaced or given up, or a part of a [`Checkpoint`].
//! Entries must not fill a disk, so the node deletes them on its own, also while no manager is reachable.

use crate::WallTime;
use crate::model::{Checkpoint, CurrentCopy};
use crate::volume_files::Listing;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use ts_rs::TS;

pub const RETENTION_DAYS: u64 = 7;
/// A copy that no deploy has taken by then is left over from one that was interrupted.
const FILL_RETENTION: Duration = Duration::from_secs(3600);
/// The copies that checkpoints keep of one volume.
const CHECKPOINTS_MAX: usize = 10;
/// Without reflinks each of them takes the volume's full size, so those before the newest share this much space.
const EARLIER_CHECKPOINTS_BYTES_MAX: u64 = 1 << 30;
const HEADROOM_BYTES_MIN: u64 = 256 << 20;
const HEADROOM_BYTES_MAX: u64 = 4 << 30;

/// When an ordinary entry from this time is deleted.
pub fn expiry(time: WallTime) -> WallTime {
    time + Duration::from_secs(RETENTION_DAYS * 24 * 3600)
}

impl Checkpoint {
    pub fn has_expired(&self, now: WallTime) -> bool {
        expiry(self.time) <= now
    }
}

/// The free space below which entries are evicted, on a file system of this size. Applications write into it while the
/// node is deleting.
pub fn headroom_bytes(total_bytes: u64) -> u64 {
    (total_bytes / 20).clamp(HEADROOM_BYTES_MIN, HEADROOM_BYTES_MAX)
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub id: String,
    /// The name that the volume had.
    pub volume: String,
    pub reason: Reason,
    pub time: WallTime,
    /// `None` if it was not measured, which takes long for many files.
    pub size_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, TS)]
#[serde(rename_all = "kebab-case")]
#[ts(rename = "TrashReason")]
pub enum Reason {
    Removed,
    /// A restore, a move or a user has put another copy in its place.
    Replaced,
    Checkpoint,
    /// It is about to become a volume of another stack.
    Fill,
    /// The cluster has gone on without it, as at a promotion. It may have writes that exist nowhere else, and no user has
    /// chosen to lose them, so it neither expires nor is evicted.
    GivenUp,
}

impl Entry {
    /// `None` if only a user deletes it.
    pub fn expiry(&self) -> Option<WallTime> {
        match self.reason {
            Reason::Removed | Reason::Replaced | Reason::Checkpoint => Some(expiry(self.time)),
            Reason::Fill => Some(self.time + FILL_RETENTION),
            Reason::GivenUp => None,
        }
    }
}

/// What becomes of the data of a volume that is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Disposal {
    /// A service's data goes into the trash. Any other volume is deleted, as in Docker.
    Trash,
    /// As `Trash`, for a copy that tasks do not use. Undeleting the volume by its name does not mean this one.
    TrashOtherCopy,
    Delete,
}

/// The earlier checkpoints' copies of a volume that are deleted now that `newest` is recorded.
pub fn retired_by<'a>(newest: &Entry, entries: &'a [Entry], has_reflinks: bool) -> Vec<&'a Entry> {
    let is_earlier = |entry: &&Entry| {
        entry.reason == Reason::Checkpoint && entry.volume == newest.volume && entry.time < newest.time
    };
    let mut earlier: Vec<&Entry> = entries.iter().filter(is_earlier).collect();
    earlier.sort_by_key(|entry| std::cmp::Reverse(entry.time));

    let mut kept_bytes: u64 = 0;
    let fits = |entry: &&&Entry| {
        kept_bytes = kept_bytes.saturating_add(entry.size_bytes.unwrap_or(u64::MAX));
        has_reflinks || kept_bytes <= EARLIER_CHECKPOINTS_BYTES_MAX
    };
    let kept = earlier.iter().take(CHECKPOINTS_MAX - 1).take_while(fits).count();
    earlier.split_off(kept)
}

/// What a manager asks of a node. It is sent as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Operation {
    /// With `sizes`, the node measures the entries that have none.
    List {
        sizes: bool,
    },
    /// Copies the volumes at one instant, for a checkpoint or a fill. Each has the copy that the node must have.
    Capture {
        volumes: Vec<(String, CurrentCopy)>,
        max_freeze: Duration,
        reason: Reason,
        /// The IDs of entries that must not give way to the copies.
        spared: Vec<String>,
    },
    /// Lists what is at `path` in the entry `id`.
    Files {
        id: String,
        path: String,
    },
    /// These copies are now part of a recorded checkpoint, so [earlier ones](retired_by) may go.
    Retire {
        ids: Vec<String>,
        spared: Vec<String>,
    },
    Delete {
        ids: Vec<String>,
    },
    /// Makes an entry the staged copy of the volume `name`. It is the pass of the move `move_id`.
    Stage {
        id: String,
        name: String,
        move_id: String,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// Also to `Stage`, if the move has already installed the volume.
    Done,
    /// Oldest first.
    Listed(Vec<Entry>),
    Captured(Captured),
    Files(Listing),
    Staged {
        ticket: String,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Captured {
    pub entries: Vec<Entry>,
    /// For how long containers were frozen.
    pub frozen: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(volume: &str, reason: Reason, time: i64, mebibytes: u64) -> Entry {
        let size_bytes = Some(mebibytes << 20);
        Entry { id: time.to_string(), volume: volume.to_owned(), reason, time: WallTime(time), size_bytes }
    }

    #[test]
    fn a_volume_keeps_ten_checkpoints_unless_they_are_large_and_full_copies() {
        for (mebibytes, has_reflinks, kept) in [(5000, true, 10), (100, false, 10), (400, false, 3), (5000, false, 1)] {
            let all: Vec<Entry> = (1..=12).map(|time| entry("db", Reason::Checkpoint, time, mebibytes)).collect();
            let retired = retired_by(&all[11], &all, has_reflinks);
            let expected: Vec<&Entry> = all[..12 - kept].iter().rev().collect();
            assert_eq!(retired, expected, "{mebibytes} MiB");
        }
    }

    #[test]
    fn a_checkpoint_retires_neither_other_data_nor_a_later_checkpoint() {
        let newest = entry("db", Reason::Checkpoint, 5, 5000);
        let all = [
            entry("db", Reason::Removed, 1, 5000),
            entry("db", Reason::Replaced, 2, 5000),
            entry("uploads", Reason::Checkpoint, 3, 5000),
            newest.clone(),
            entry("db", Reason::Checkpoint, 6, 5000),
        ];
        assert!(retired_by(&newest, &all, false).is_empty());
    }
}
