//! The snapshots that stay whatever a policy's `keep` says.
//!
//! `keep` takes the last snapshot of each period, and the last one is the worst when data has just been lost.

use super::snapshot::Snapshot;
use crate::WallTime;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

const MANUAL_TIME: Duration = Duration::from_secs(24 * 3600);
/// Data that was deleted on purpose must leave the backups some day.
const SHRINK_TIME: Duration = Duration::from_secs(30 * 24 * 3600);
/// Besides the latest one. A queue may shrink after every other backup.
const LARGEST_SHRINKS: usize = 2;

/// Why a snapshot stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// A user asked for it within the last day.
    Manual,
    /// The next one has less than half its size.
    BeforeShrink,
    /// Without it, the shrink would no longer show once the volume has grown again.
    AfterShrink,
}

/// The IDs of the protected ones among a cluster's snapshots in one repository.
pub fn protected<'a>(snapshots: impl Iterator<Item = &'a Snapshot>, now: WallTime) -> BTreeMap<&'a str, Protection> {
    let mut all: Vec<&Snapshot> = snapshots.collect();
    all.sort_by_key(|one| one.time);
    let pairs = all.windows(2).map(|pair| (pair[0], pair[1])).filter(|(_, after)| now.since(after.time) <= SHRINK_TIME);
    let mut shrinks: Vec<_> =
        pairs.filter(|(before, after)| after.size_bytes < before.size_bytes.div_ceil(2)).collect();
    let latest = shrinks.pop();
    shrinks.sort_by_key(|(before, _)| Reverse((before.size_bytes, before.time)));
    let shrinks = shrinks.into_iter().take(LARGEST_SHRINKS).chain(latest);
    let around =
        shrinks.flat_map(|(before, after)| [(before, Protection::BeforeShrink), (after, Protection::AfterShrink)]);
    let manual = all.into_iter().filter(|one| !one.is_scheduled() && now.since(one.time) <= MANUAL_TIME);
    manual.map(|one| (one, Protection::Manual)).chain(around).map(|(one, why)| (one.id.as_str(), why)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::snapshot::SCHEDULED;

    /// The hours of the snapshots that are left after hourly backups of these sizes, with `keep: {last: 1}`.
    fn left(sizes: &[u64], manual: &[i64]) -> Vec<i64> {
        let mut all: Vec<Snapshot> = Vec::new();
        for (hour, size_bytes) in (0..).zip(sizes.iter().copied()) {
            let time = WallTime(hour * 3_600_000);
            let tags = Vec::from_iter((!manual.contains(&hour)).then(|| SCHEDULED.to_owned()));
            all.push(Snapshot { id: hour.to_string(), time, size_bytes, tags });
            let kept = protected(all.iter(), time);
            all = all.iter().filter(|one| one.time == time || kept.contains_key(&*one.id)).cloned().collect();
        }
        all.iter().map(|one| one.id.parse().unwrap()).collect()
    }

    #[test]
    fn a_manual_snapshot_stays_for_a_day() {
        assert_eq!(left(&[5; 25], &[0, 1]), [0, 1, 24]);
        assert_eq!(left(&[5; 26], &[0, 1]), [1, 25]);
    }

    #[test]
    fn the_snapshot_before_a_shrink_stays_for_a_month_although_the_volume_grows_or_shrinks_again() {
        assert_eq!(left(&[100, 50, 50], &[]), [2]);
        assert_eq!(left(&[100, 100, 49, 100, 100], &[]), [1, 2, 4]);
        assert_eq!(left(&[100, 0, 1, 0, 1, 0, 1, 0, 1, 0, 0], &[]), [0, 1, 6, 7, 8, 9, 10]);
        assert_eq!(left(&[&[1][..], &[0; 721]].concat(), &[]), [0, 1, 721]);
        assert_eq!(left(&[&[1][..], &[0; 722]].concat(), &[]), [722]);
    }
}
