//! Rate limit for the records of rejected requests: a token bucket for each source. What exceeds it is counted, and
//! reported as one record for each source and [`FOLD_INTERVAL`].

use super::{Outcome, Record, User, UserKind};
use crate::Mono;
use std::collections::BTreeMap;
use std::time::Duration;

/// The time between two calls of [`Limiter::flush`], and in which a bucket regains one token.
pub const FOLD_INTERVAL: Duration = Duration::from_secs(10);
/// The size of a bucket.
const BURST: u32 = 100;
const ANONYMOUS_BURST: u32 = 10;
/// With this many sources, new ones are told apart only by their user.
const ADDRESSES_MAX: usize = 16;
/// With this many, all new ones share a bucket.
const SOURCES_MAX: usize = 64;
/// In a folded record, stands for texts that differed.
const VARIOUS: &str = "*";

#[derive(Debug)]
struct Bucket {
    /// Tokens that were taken and have not been regained.
    taken: u32,
    refilled: Mono,
    folded: Option<Record>,
}

/// The limiter of one node.
#[derive(Debug, Default)]
pub struct Limiter {
    /// By outcome, user and address.
    buckets: BTreeMap<(Outcome, User, String), Bucket>,
}

impl Limiter {
    /// Returns the record if it is within its source's limit, and otherwise counts it.
    pub fn admit(&mut self, record: Record, now: Mono) -> Option<Record> {
        let mut source = (record.outcome, record.user.clone(), record.address.clone());
        if self.buckets.len() >= ADDRESSES_MAX && !self.buckets.contains_key(&source) {
            source.2.clear();
        }
        if self.buckets.len() >= SOURCES_MAX && !self.buckets.contains_key(&source) {
            source.1 = User::default();
        }
        let burst = if source.1.kind == UserKind::Anonymous { ANONYMOUS_BURST } else { BURST };
        let bucket = self.buckets.entry(source).or_insert(Bucket { taken: 0, refilled: now, folded: None });
        if bucket.taken < burst {
            bucket.taken += 1;
            return Some(record);
        }
        match &mut bucket.folded {
            Some(folded) => fold(folded, &record),
            None => bucket.folded = Some(record),
        }
        None
    }

    /// Refills the buckets, and returns one record for each source that exceeded its limit since the last call.
    pub fn flush(&mut self, now: Mono) -> Vec<Record> {
        let mut folded = Vec::new();
        self.buckets.retain(|_, bucket| {
            folded.extend(bucket.folded.take());
            while bucket.taken > 0 && now.since(bucket.refilled) >= FOLD_INTERVAL {
                (bucket.taken, bucket.refilled) = (bucket.taken - 1, bucket.refilled + FOLD_INTERVAL);
            }
            bucket.taken > 0
        });
        folded
    }
}

fn fold(into: &mut Record, other: &Record) {
    into.count = into.count.saturating_add(other.count);
    into.dashboard &= other.dashboard;
    if into.status != other.status {
        into.status = 0;
    }
    if into.fields != other.fields {
        into.fields.clear();
    }
    let texts = [
        (&mut into.user.name, &other.user.name),
        (&mut into.user.login, &other.user.login),
        (&mut into.address, &other.address),
        (&mut into.action, &other.action),
        (&mut into.object, &other.object),
        (&mut into.stack, &other.stack),
        (&mut into.detail, &other.detail),
    ];
    for (text, other) in texts {
        if text != other {
            VARIOUS.clone_into(text);
        }
    }
}
