//! Decides which snapshots stay.
//!
//! A policy's `keep` takes the last snapshot of each period, as restic's `forget` does. The last one is the worst when
//! data has just been lost, so some others are [protected].

use super::log::chain;
use super::snapshot::Snapshot;
use crate::WallTime;
use crate::model::Retention;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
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
    /// The log up to the next one can be replayed on no other.
    BeginsChain,
}

/// The IDs of those among a cluster's snapshots in one repository that are not [`kept`].
pub fn expired<'a>(snapshots: impl Iterator<Item = &'a Snapshot>, keep: Retention, now: WallTime) -> Vec<String> {
    let all: Vec<&Snapshot> = snapshots.collect();
    let kept = kept(&all, keep, now);
    all.iter().filter(|one| !kept.contains(&*one.id)).map(|one| one.id.clone()).collect()
}

/// As [`expired`], without the snapshots that manifests have `named`. The request may arrive late, so one that is newer
/// than all of those may be named by now.
pub fn removable(snapshots: &[&Snapshot], keep: Retention, named: &[String], now: WallTime) -> Vec<String> {
    let known = snapshots.iter().filter(|one| named.contains(&one.id)).map(|one| one.order()).max();
    let may_be_named = |one: &Snapshot| named.contains(&one.id) || one.stack().is_some() && Some(one.order()) > known;
    let mut expired = expired(snapshots.iter().copied(), keep, now);
    expired.retain(|id| !snapshots.iter().any(|one| one.id == *id && may_be_named(one)));
    expired
}

/// The snapshots that stay although `keep` does not select them, each with the reason. `None`: a manifest needs it.
pub fn spared<'a>(
    snapshots: &[&'a Snapshot],
    keep: Retention,
    removed: &[String],
    now: WallTime,
) -> Vec<(&'a str, Option<Protection>)> {
    let (selected, protected) = (selected(snapshots, keep), protected(snapshots, keep, now));
    let left = snapshots.iter().filter(|one| !selected.contains(&*one.id) && !removed.contains(&one.id));
    left.map(|one| (one.id.as_str(), protected.get(&*one.id).copied())).collect()
}

/// The IDs of the snapshots that `keep` selects, of the protected ones, and of the newest.
pub fn kept<'a>(snapshots: &[&'a Snapshot], keep: Retention, now: WallTime) -> BTreeSet<&'a str> {
    let mut kept = selected(snapshots, keep);
    kept.extend(protected(snapshots, keep, now).into_keys());
    kept
}

/// The IDs of the snapshots that `keep` selects, and of the newest.
fn selected<'a>(snapshots: &[&'a Snapshot], keep: Retention) -> BTreeSet<&'a str> {
    let mut series = snapshots.to_vec();
    series.sort_by_key(|one| Reverse(one.order()));
    let mut kept: BTreeSet<&str> = series.first().map(|newest| newest.id.as_str()).into_iter().collect();
    series.retain(|one| !one.is_incidental());
    for (rule, (_, count)) in keep.counts().enumerate() {
        let periods: Vec<_> = (0..).zip(&series).map(|(place, one)| periods(place, one.time)[rule]).collect();
        // The oldest also counts as the last of a period, so that a young repository reaches back as far as it can.
        let is_last = |at: &usize| *at == 0 || periods[at - 1] != periods[*at] || at + 1 == series.len();
        kept.extend((0..series.len()).filter(is_last).take(count as usize).map(|at| series[at].id.as_str()));
    }
    kept
}

/// Numbers the periods of [`Retention::NAMES`] that a snapshot is in, in UTC. `place` is its place in the series.
fn periods(place: i64, time: WallTime) -> [i64; 6] {
    let (hour, day) = (time.0.div_euclid(3_600_000), time.0.div_euclid(86_400_000));
    let date = jiff::tz::Offset::UTC.to_datetime(jiff::Timestamp::from_millisecond(time.0).unwrap_or_default());
    let (year, month) = (i64::from(date.year()), i64::from(date.month()));
    // Weeks begin on Monday, and day 0 was a Thursday.
    [place, hour, day, (day + 3).div_euclid(7), year * 12 + month, year]
}

/// The IDs of the protected ones among a cluster's snapshots in one repository.
fn protected<'a>(snapshots: &[&'a Snapshot], keep: Retention, now: WallTime) -> BTreeMap<&'a str, Protection> {
    let mut all = snapshots.to_vec();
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
    let bases = chain_bases(snapshots, keep, now).into_iter().map(|one| (one, Protection::BeginsChain));
    let found = bases.chain(manual.map(|one| (one, Protection::Manual))).chain(around);
    found.map(|(one, why)| (one.id.as_str(), why)).collect()
}

/// The first snapshot of each chain of a database's log. None is older than all that `keep` selects.
fn chain_bases<'a>(snapshots: &[&'a Snapshot], keep: Retention, now: WallTime) -> Vec<&'a Snapshot> {
    let selected = selected(snapshots, keep);
    let times = snapshots.iter().filter(|one| selected.contains(&*one.id)).map(|one| one.time);
    let start = chain::window_start(times, now);
    snapshots.iter().copied().filter(|one| one.begins_chain() && Some(one.time) >= start).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::snapshot::{BEGINS_CHAIN, SCHEDULED};

    /// The hours of the snapshots that are left after hourly backups of these sizes, with `keep: {last: 1}`.
    fn left(sizes: &[u64], manual: &[i64]) -> Vec<i64> {
        let mut all: Vec<Snapshot> = Vec::new();
        for (hour, size_bytes) in (0..).zip(sizes.iter().copied()) {
            let time = WallTime(hour * 3_600_000);
            let tags = Vec::from_iter((!manual.contains(&hour)).then(|| SCHEDULED.to_owned()));
            all.push(Snapshot { id: hour.to_string(), time, size_bytes, tags });
            let expired = expired(all.iter(), Retention::of([1, 0, 0, 0, 0, 0]), time);
            all.retain(|one| !expired.contains(&one.id));
        }
        all.iter().map(|one| one.id.parse().unwrap()).collect()
    }

    #[test]
    fn keep_takes_the_last_of_each_period() {
        // Noon of each of 400 days from Thursday, 1 January 1970.
        let time = |day: i64| WallTime(day * 86_400_000 + 43_200_000);
        let one =
            |day: i64| Snapshot { id: day.to_string(), time: time(day), size_bytes: 1, tags: vec![SCHEDULED.into()] };
        let all: Vec<Snapshot> = (0..400).map(one).collect();
        let days = |counts| {
            let kept = kept(&Vec::from_iter(&all), Retention::of(counts), time(400));
            Vec::from_iter(kept.iter().map(|id| id.parse::<i64>().unwrap()).collect::<BTreeSet<_>>())
        };
        assert_eq!(days([2, 0, 3, 0, 0, 0]), [397, 398, 399]);
        assert_eq!(days([0, 0, 0, 3, 0, 0]), [388, 395, 399]);
        assert_eq!(days([0, 0, 0, 0, 3, 0]), [364, 395, 399]);
        assert_eq!(days([0, 0, 0, 0, 0, 5]), [0, 364, 399]);
        assert_eq!(days([u32::MAX, 0, 0, 0, 0, 0]).len(), 400);
    }

    #[test]
    fn a_late_request_removes_nothing_that_a_newer_manifest_may_name() {
        let tags = vec![SCHEDULED.to_owned(), "stack=shop".to_owned()];
        let all =
            [1, 2, 3, 4].map(|n| Snapshot { id: n.to_string(), time: WallTime(n), size_bytes: 1, tags: tags.clone() });
        let removed =
            |named: &str| removable(&all.each_ref(), Retention::of([1, 0, 0, 0, 0, 0]), &[named.into()], WallTime(5));
        assert_eq!(removed("2"), ["1"]);
        assert_eq!(removed("4"), ["1", "2", "3"]);
        let keep = Retention::of([1, 0, 0, 0, 0, 0]);
        assert_eq!(spared(&all.each_ref(), keep, &removed("2"), WallTime(5)), [("2", None), ("3", None)]);
    }

    #[test]
    fn the_first_snapshot_after_each_restore_stays_while_its_log_is_within_the_window() {
        // The volume is restored in hour 5, and again in hour 6.
        let left_after = |hours: i64, counts| {
            let mut all: Vec<Snapshot> = Vec::new();
            for hour in 0..=hours {
                let time = WallTime(hour * 3_600_000);
                let begins = [0, 5, 6].contains(&hour).then_some(BEGINS_CHAIN);
                let tags = begins.into_iter().chain([SCHEDULED]).map(str::to_owned).collect();
                all.push(Snapshot { id: hour.to_string(), time, size_bytes: 1, tags });
                let expired = expired(all.iter(), Retention::of(counts), time);
                all.retain(|one| !expired.contains(&one.id));
            }
            Vec::from_iter(all.iter().map(|one| one.id.parse::<i64>().unwrap()))
        };
        let daily = [1, 0, 30, 0, 0, 0];
        assert_eq!(left_after(8, daily), [0, 5, 6, 8]);
        assert_eq!(left_after(22 + 7 * 24, daily)[..4], [0, 5, 6, 23]);
        assert_eq!(left_after(23 + 7 * 24, daily)[..2], [0, 23]);
        assert_eq!(left_after(8, [2, 0, 0, 0, 0, 0]), [7, 8], "the user keeps no older data");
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
