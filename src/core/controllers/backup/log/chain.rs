//! Finds the snapshots of the log that continue a snapshot of the volume, and those that nothing needs any more.
//!
//! A snapshot of the log has all segments since its batch began, so each round's snapshot supersedes the one before. A
//! replay then downloads one snapshot for each batch, and not one for each round.

use crate::WallTime;
use crate::backup::snapshot::Snapshot;
use std::collections::BTreeSet;
use std::time::Duration;

/// A restore reaches any second of this time, unless the volume's snapshots are not kept for that long.
pub const WINDOW: Duration = Duration::from_secs(7 * 24 * 3600);

/// The log after one snapshot of the volume, without a gap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chain<'a> {
    /// In order. A later one replaces the segment that an earlier one ends in.
    pub parts: Vec<&'a Snapshot>,
    /// The offset at which the last one ends.
    pub end: u64,
    /// It has every commit that was acknowledged before this time.
    pub reached: WallTime,
}

/// The chain from `base` to the time `until`, or else as far as the log goes. `None` if it has nothing after `base`.
pub fn follow<'a>(base: &Snapshot, logs: &'a [Snapshot], until: Option<WallTime>) -> Option<Chain<'a>> {
    let history = base.log_history()?;
    let own = logs.iter().filter(|part| part.log_history() == Some(history));
    let ranges: Vec<_> = own.filter_map(|part| Some((part.log_start()?, part.log_end()?, part))).collect();

    let mut chain = Chain { parts: Vec::new(), end: base.log_start()?, reached: WallTime(0) };
    while until.is_none_or(|until| chain.reached < until) {
        let adjoining = ranges.iter().filter(|(start, ..)| *start <= chain.end);
        let furthest = adjoining.max_by_key(|(_, end, part)| (*end, part.time));
        let Some((_, end, part)) = furthest.filter(|(_, end, part)| (*end, part.time) > (chain.end, chain.reached))
        else {
            break;
        };
        chain.parts.push(part);
        chain.end = *end;
        chain.reached = part.time;
    }
    (chain.reached > base.time).then_some(chain)
}

/// The time of the first of these snapshots that a restore within the [`WINDOW`] needs.
pub fn window_start(times: impl Iterator<Item = WallTime> + Clone, now: WallTime) -> Option<WallTime> {
    times.clone().filter(|time| now.since(*time) >= WINDOW).max().or(times.min())
}

/// The IDs of the snapshots among `logs` that no restore within the [`WINDOW`] needs. Both lists are of one cluster.
pub fn expired(bases: &[Snapshot], logs: &[Snapshot], now: WallTime) -> Vec<String> {
    let first = window_start(bases.iter().map(|base| base.time), now);
    let chains = bases.iter().filter(|base| Some(base.time) >= first).filter_map(|base| follow(base, logs, None));
    let needed: BTreeSet<&String> = chains.flat_map(|chain| chain.parts).map(|part| &part.id).collect();

    // A backup that is still being uploaded may need any recent batch.
    let is_recent = |part: &Snapshot| first.map_or(now.since(part.time) < WINDOW, |first| part.time >= first);
    let mut batches = BTreeSet::new();
    let mut furthest_first: Vec<&Snapshot> = logs.iter().collect();
    furthest_first.sort_by_key(|part| std::cmp::Reverse((part.log_end(), part.time)));
    let mut expired = Vec::new();
    for part in furthest_first {
        let is_last_of_batch = batches.insert((part.log_history(), part.log_start()));
        if !(needed.contains(&part.id) || is_last_of_batch && is_recent(part)) {
            expired.push(part.id.clone());
        }
    }
    expired
}
