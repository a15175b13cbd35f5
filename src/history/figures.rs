//! What is recorded of one stack, and how its values add up. The order of the fields is part of the stored format.

use api_types::report::MarkKind;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The slowest paths that are kept for each step.
pub const PATHS_PER_STEP: usize = 5;
/// Of one stack in one hour. Those beyond are dropped.
const MARKS_MAX: usize = 200;
const RESTARTS_MAX: usize = 5000;

/// Finished requests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub errors: u64,
    /// A histogram of all of them: the typical microseconds of a bucket, in rising order, and its count.
    pub latency: Vec<(u32, u64)>,
}

impl Traffic {
    pub fn add(&mut self, other: &Self) {
        self.errors = self.errors.saturating_add(other.errors);
        // The periods of a busy route have the same buckets.
        let same = self.latency.iter().zip(&other.latency).take_while(|(own, other)| own.0 == other.0).count();
        for ((_, sum), (_, count)) in self.latency.iter_mut().zip(&other.latency[..same]) {
            *sum = sum.saturating_add(*count);
        }
        let mut at = same;
        for &(micros, count) in &other.latency[same..] {
            at += self.latency[at..].iter().take_while(|(known, _)| *known < micros).count();
            match self.latency.get_mut(at) {
                Some((known, sum)) if *known == micros => *sum = sum.saturating_add(count),
                _ => self.latency.insert(at, (micros, count)),
            }
        }
    }

    pub fn requests(&self) -> u64 {
        self.latency.iter().fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    /// The microseconds within which `percent` of the requests got a response. `None` without requests.
    pub fn percentile(&self, percent: u64) -> Option<u32> {
        let mut left = self.requests().saturating_mul(percent).div_ceil(100);
        let reaches = |(_, count): &&(u32, u64)| {
            left = left.saturating_sub(*count);
            left == 0
        };
        self.latency.iter().find(reaches).map(|(micros, _)| *micros)
    }
}

/// The slow requests to one path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowRequests {
    pub count: u64,
    pub total_ms: u64,
    pub longest_ms: u64,
}

impl SlowRequests {
    pub fn add(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.total_ms = self.total_ms.saturating_add(other.total_ms);
        self.longest_ms = self.longest_ms.max(other.longest_ms);
    }
}

/// What the tasks of a service use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// The minutes in which a task ran.
    pub minutes: u32,
    /// The sum of those minutes' means, in millionths of a core.
    pub cpu: u64,
    /// The highest sample.
    pub memory_kib: u64,
}

impl Load {
    /// Adds another node's share of the same minute.
    pub fn add_beside(&mut self, other: Self) {
        self.minutes = 1;
        self.cpu = self.cpu.saturating_add(other.cpu);
        self.memory_kib = self.memory_kib.saturating_add(other.memory_kib);
    }

    /// Adds a later period.
    pub fn add_after(&mut self, other: Self) {
        self.minutes = self.minutes.saturating_add(other.minutes);
        self.cpu = self.cpu.saturating_add(other.cpu);
        self.memory_kib = self.memory_kib.max(other.memory_kib);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RouteKey {
    /// Its host and path, as in `shop.example/api`.
    pub route: String,
    pub service: String,
}

/// Values by the number of their step.
pub type Series<T> = BTreeMap<u32, T>;

/// A stack's series. Services and volumes are named without the stack, so that a rename interrupts none of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Figures {
    pub routes: BTreeMap<RouteKey, Series<Traffic>>,
    pub services: BTreeMap<String, Series<Load>>,
    /// In KiB. A step of several minutes has the largest size.
    pub volumes: BTreeMap<String, Series<u64>>,
    /// By host and path.
    pub paths: Series<BTreeMap<String, SlowRequests>>,
}

impl Figures {
    /// Adds what another node has recorded of the same minutes.
    pub fn add_beside(&mut self, other: Self) {
        self.add(other, Some, Load::add_beside, |sum, size| *sum = sum.saturating_add(size));
    }

    /// Adds another period. `step_of` gives the step that each of its steps belongs to, or `None` to leave it out.
    pub fn add_after(&mut self, other: Self, step_of: impl Fn(u32) -> Option<u32>) {
        self.add(other, step_of, Load::add_after, |largest, size| *largest = size.max(*largest));
    }

    fn add(
        &mut self,
        other: Self,
        step_of: impl Fn(u32) -> Option<u32>,
        add_load: fn(&mut Load, Load),
        add_size: fn(&mut u64, u64),
    ) {
        add_all(&mut self.routes, other.routes, &step_of, |sum, traffic| sum.add(&traffic));
        add_all(&mut self.services, other.services, &step_of, add_load);
        add_all(&mut self.volumes, other.volumes, &step_of, add_size);
        for (step, paths) in other.paths.into_iter().filter_map(|(step, paths)| Some((step_of(step)?, paths))) {
            let sums = self.paths.entry(step).or_default();
            paths.into_iter().for_each(|(path, slow)| sums.entry(path).or_default().add(slow));
        }
    }

    /// Keeps the paths of each step at which clients have waited longest in total.
    pub fn trim_paths(&mut self) {
        for paths in self.paths.values_mut().filter(|paths| paths.len() > PATHS_PER_STEP) {
            *paths = slowest(std::mem::take(paths), PATHS_PER_STEP).into_iter().collect();
        }
    }
}

fn add_all<K: Ord, T>(
    sums: &mut BTreeMap<K, Series<T>>,
    others: BTreeMap<K, Series<T>>,
    step_of: impl Fn(u32) -> Option<u32>,
    add: impl Fn(&mut T, T),
) {
    for (key, series) in others {
        let mut values = series.into_iter().filter_map(|(step, value)| Some((step_of(step)?, value))).peekable();
        if values.peek().is_some() {
            let sum = sums.entry(key).or_default();
            for (step, value) in values {
                match sum.entry(step) {
                    Entry::Vacant(entry) => drop(entry.insert(value)),
                    Entry::Occupied(entry) => add(entry.into_mut(), value),
                }
            }
        }
    }
}

/// The `count` paths with the highest total time, the highest first.
pub fn slowest(paths: BTreeMap<String, SlowRequests>, count: usize) -> Vec<(String, SlowRequests)> {
    let mut sorted = Vec::from_iter(paths);
    sorted.sort_by_key(|(_, slow)| Reverse(slow.total_ms));
    sorted.truncate(count);
    sorted
}

/// Tells whether two sets of events differ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    pub count: u64,
    checksum: i64,
}

impl Tally {
    pub(crate) fn plus(self, other: Self) -> Self {
        Self { count: self.count.saturating_add(other.count), checksum: self.checksum.wrapping_add(other.checksum) }
    }
}

/// What has happened to a stack. Each manager finds the same events in the store, so they are sets. Times are Unix
/// milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Events {
    /// The text of each mark, by its time, kind and subject.
    pub marks: BTreeMap<(i64, MarkKind, String), String>,
    /// The time, the service and some bits of the task's ID.
    pub restarts: BTreeSet<(i64, String, u16)>,
}

impl Events {
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty() && self.restarts.is_empty()
    }

    pub(crate) fn tally(&self) -> Tally {
        let times = self.marks.keys().map(|mark| mark.0).chain(self.restarts.iter().map(|restart| restart.0));
        // A plain sum of times would be the same for too many sets.
        let of_one = |time: i64| Tally { count: 1, checksum: time.wrapping_mul(time) };
        times.map(of_one).fold(Tally::default(), Tally::plus)
    }

    /// The texts of `newer` win, because a release gets its outcome later.
    pub fn add(&mut self, mut newer: Self) {
        self.marks.append(&mut newer.marks);
        self.restarts.append(&mut newer.restarts);
    }

    /// Those that `known` lacks, or has with another text.
    #[must_use]
    pub fn beyond(&self, known: &Self) -> Self {
        let mut new = self.clone();
        new.marks.retain(|key, text| known.marks.get(key) != Some(text));
        new.restarts.retain(|restart| !known.restarts.contains(restart));
        new
    }

    /// By the number of their hour.
    pub(crate) fn by_hour(self) -> BTreeMap<i64, Self> {
        let hour_of = |time: i64| time.div_euclid(3_600_000);
        let mut hours = BTreeMap::<i64, Self>::new();
        for (key, text) in self.marks {
            hours.entry(hour_of(key.0)).or_default().marks.insert(key, text);
        }
        for restart in self.restarts {
            hours.entry(hour_of(restart.0)).or_default().restarts.insert(restart);
        }
        hours
    }

    /// Applies the limits of one hour. It keeps the earliest, so that all copies end up the same.
    pub(crate) fn trim(&mut self) {
        while self.marks.len() > MARKS_MAX {
            self.marks.pop_last();
        }
        while self.restarts.len() > RESTARTS_MAX {
            self.restarts.pop_last();
        }
    }
}
