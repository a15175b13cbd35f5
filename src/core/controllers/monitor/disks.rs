//! The result of a node's test write to a file system, what it means, and the forecast of when that will be full.

use super::observer::of_node;
use crate::dispatch::conditions::{Capacity, scarcity};
use crate::health::Problem;
use crate::model::{Advice, Node, Severity, advise};
use crate::units::rough_duration;
use crate::{Mono, WallTime};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// A busy disk can take seconds for a sync. After twice this time, databases have long failed their clients.
const WRITE_DEADLINE: Duration = Duration::from_secs(15);
/// File systems refuse writes a little before their last block.
const FULL_BYTES: u64 = 1 << 20;
/// Space must have fallen in each of these periods, so that one image pull or import predicts nothing.
const PERIODS: usize = 3;
const PERIOD: Duration = Duration::from_secs(600);
const FORECAST_TIME: Duration = Duration::from_secs(12 * 3600);

/// One file system with a node's data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskCheck {
    pub path: String,
    /// It has the data directory, and so a manager's store.
    pub has_data_dir: bool,
    /// Of the last write that ended, unless that only lacked space.
    pub error: Option<String>,
    pub lacks_space: bool,
    /// How long the current write has taken so far.
    pub pending: Duration,
    pub bytes: Capacity,
    pub inodes: Capacity,
    /// See [`Forecast`].
    pub full_in: Option<Duration>,
    /// Measured only while [`Self::is_short`].
    pub volume: Option<VolumeUsage>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeUsage {
    pub name: String,
    pub bytes: u64,
    pub is_growing: bool,
}

impl VolumeUsage {
    /// The volume that has grown most between two measurements, or else the largest.
    pub fn foremost(before: &BTreeMap<String, u64>, after: &BTreeMap<String, u64>) -> Option<Self> {
        let growth = |name: &String, bytes: u64| before.get(name).map_or(0, |old| bytes.saturating_sub(*old) >> 20);
        let (growth, bytes, name) = after.iter().map(|(name, bytes)| (growth(name, *bytes), *bytes, name)).max()?;
        (bytes >> 20 > 0).then(|| Self { name: name.clone(), bytes, is_growing: growth > 0 })
    }
}

impl DiskCheck {
    /// Why it takes no writes, apart from a lack of space.
    pub fn failure(&self) -> Option<String> {
        let (path, seconds) = (&self.path, self.pending.as_secs());
        let hang =
            || (self.pending >= WRITE_DEADLINE).then(|| format!("a write to {path} has not finished in {seconds} s"));
        self.error.as_ref().map(|error| format!("cannot write to {path}: {error}")).or_else(hang)
    }

    /// Whether it rejects writes, or has hung for so long that databases have failed their clients.
    pub fn has_failed(&self) -> bool {
        self.error.is_some() || self.pending >= 2 * WRITE_DEADLINE
    }

    /// Whether it is full, low on space or inodes, or filling up.
    pub fn is_short(&self) -> bool {
        self.shortage().is_some()
    }

    fn lacks_inodes(&self) -> bool {
        self.inodes.total > 0 && self.inodes.free == 0
    }

    /// Root's reserve does not count, because databases cannot use it.
    fn is_full(&self) -> bool {
        self.lacks_space || self.lacks_inodes() || self.bytes.total > 0 && self.bytes.free < FULL_BYTES
    }

    fn shortage(&self) -> Option<String> {
        Some(match self.full_in {
            _ if self.lacks_inodes() => "has no inodes left".to_owned(),
            _ if self.is_full() => "is full".to_owned(),
            Some(left) => format!("will be full in about {} at its present rate", rough_duration(left)),
            None => format!("is low on {}", scarcity(self.bytes, self.inodes, |limit| limit)?),
        })
    }

    pub(super) fn problems(&self, node: &Node, now: WallTime) -> impl Iterator<Item = Problem> + use<> {
        let failed = self.failure().map(|message| {
            let remedy = "if it is a network share, check its server; otherwise see the kernel's log there, and repair or \
                          replace the disk";
            let problem = of_node(node, "disk", now, message, remedy);
            Problem { severity: Severity::Unknown, ..problem }.critical_if(self.has_failed())
        });
        // Otherwise the condition DiskPressure says the same.
        let is_news = !self.has_data_dir || self.is_full() || self.full_in.is_some() || self.volume.is_some();
        let short = self.shortage().filter(|_| is_news).map(|shortage| {
            let volume = self.volume.as_ref().map(|VolumeUsage { name, bytes, is_growing }| {
                let rank = if *is_growing { "grows fastest" } else { "is the largest" };
                format!("; volume {name} {rank}, and has {} MiB", bytes >> 20)
            });
            let message = format!("the file system of {} {shortage}{}", self.path, volume.unwrap_or_default());
            let remedy = match self.inodes.free < self.inodes.total / 20 {
                true => "delete small files, such as old sessions; \"du --inodes -x\" there finds them".into(),
                false if self.has_data_dir || self.volume.is_some() => {
                    advise!("enlarge it or free some space; {} on that node shows what uses it", Advice::system_df())
                }
                false => "enlarge it or free some space; \"du -x\" there shows what uses it".into(),
            };
            let problem = of_node(node, "disk-space", now, message, remedy).critical_if(self.is_full());
            // In the group of an earlier DiskPressure, no message would name the volume.
            Problem { group: problem.id(), ..problem }
        });
        failed.into_iter().chain(short)
    }
}

/// Follows the free space of one file system.
#[derive(Debug, Default)]
pub struct Forecast(VecDeque<(Mono, u64)>);

impl Forecast {
    /// Takes a reading. Returns when the file system will be full, if it is half full and that is soon.
    pub fn update(&mut self, now: Mono, bytes: Capacity) -> Option<Duration> {
        if self.0.back().is_none_or(|(at, _)| now.since(*at) >= PERIOD) {
            self.0.push_back((now, bytes.free));
            self.0.drain(..self.0.len().saturating_sub(PERIODS + 1));
        }
        let periods = self.0.iter().zip(self.0.iter().skip(1));
        let rates =
            periods.map(|((start, before), (end, after))| before.saturating_sub(*after) / end.since(*start).as_secs());
        let left = Duration::from_secs(bytes.free.checked_div(rates.min()?)?);
        (self.0.len() > PERIODS && left < FORECAST_TIME && bytes.free < bytes.total / 2).then_some(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steady_growth_predicts_a_full_disk() {
        let minutes_left = |free: &[u64]| {
            let mut forecast = Forecast::default();
            let update = |(at, free): (u32, &u64)| {
                forecast.update(Mono(0) + PERIOD * at, Capacity { free: free << 30, total: 500 << 30 })
            };
            (0..).zip(free).map(update).collect::<Vec<_>>().pop()?.map(|left| left.as_secs() / 60)
        };
        assert_eq!(minutes_left(&[50, 50, 49, 47, 45]), Some(450));
        for free in [&[50, 40, 30][..], &[50, 20, 20, 19], &[200, 199, 198, 197], &[490, 480, 470, 460]] {
            assert_eq!(minutes_left(free), None, "{free:?}");
        }
    }

    #[test]
    fn the_volume_that_grows_is_named_before_the_largest() {
        let sizes = |logs: u64| BTreeMap::from([("db".to_owned(), 900 << 20), ("logs".to_owned(), logs << 20)]);
        assert_eq!(VolumeUsage::foremost(&sizes(5), &sizes(9)).unwrap().name, "logs");
        assert_eq!(VolumeUsage::foremost(&BTreeMap::new(), &sizes(9)).unwrap().name, "db");
    }
}
