//! Rate limiter of the log: a few lines per window for each message about each object, then one line with the count.

use super::record::Record;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

pub(super) const WINDOW: Duration = Duration::from_secs(60);
/// Lines per window with the same message and subject.
const REPEATS_MAX: u32 = 5;
/// Lines per window from one statement, whatever they are about.
const SITE_LINES_MAX: u32 = 100;
/// Subjects that are counted separately. Further ones are only counted with their statement.
const SUBJECTS_MAX: usize = 512;
/// The fields that say what a line is about. `task` is not among them, because every restart has a new one.
const SUBJECT_FIELDS: [&str; 8] = ["service", "node", "image", "container", "volume", "network", "host", "warning"];

#[derive(Default)]
struct Count {
    passed: u32,
    /// How many, and the last.
    suppressed: Option<(u64, Record)>,
}

impl Count {
    fn suppress(&mut self, record: Record) -> Option<Record> {
        self.suppressed = Some((self.suppressed.as_ref().map_or(1, |(count, _)| count + 1), record));
        None
    }
}

#[derive(Default)]
pub(super) struct Limiter {
    subjects: HashMap<u64, Count>,
    /// Bounded by the number of log statements in the program.
    sites: HashMap<&'static str, Count>,
}

impl Limiter {
    /// Returns the record if it is to be written.
    pub fn admit(&mut self, record: Record) -> Option<Record> {
        let mut hasher = DefaultHasher::new();
        (record.site, &record.message).hash(&mut hasher);
        for (_, value) in record.fields.iter().filter(|(name, _)| SUBJECT_FIELDS.contains(name)) {
            value.as_str().hash(&mut hasher);
        }
        let (key, site) = (hasher.finish(), self.sites.entry(record.site).or_default());
        if let Some(subject) = self.subjects.get_mut(&key).filter(|subject| subject.passed >= REPEATS_MAX) {
            return subject.suppress(record);
        }
        if site.passed >= SITE_LINES_MAX {
            return site.suppress(record);
        }
        site.passed += 1;
        if self.subjects.len() < SUBJECTS_MAX || self.subjects.contains_key(&key) {
            self.subjects.entry(key).or_default().passed += 1;
        }
        Some(record)
    }

    /// The summaries of what was suppressed, in order of time. What was repeating gets one line in the next window.
    pub fn end_window(&mut self) -> Vec<Record> {
        let mut suppressed: Vec<_> = self.sites.drain().filter_map(|(_, site)| site.suppressed).collect();
        self.subjects.retain(|_, subject| {
            subject.passed = REPEATS_MAX - 1;
            subject.suppressed.take().map(|last| suppressed.push(last)).is_some()
        });
        suppressed.sort_by_key(|(_, record)| record.time);
        suppressed.into_iter().map(|(count, record)| record.summary(count)).collect()
    }

    #[cfg(test)]
    pub fn size(&self) -> usize {
        self.subjects.len() + self.sites.len()
    }
}
