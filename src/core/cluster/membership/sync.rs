//! Repair of lost updates: members compare digests of what they know, and who differs gets a list.
//!
//! Updates ride on probes a limited number of times; with hundreds of members that start at once,
//! some miss some. A random comparison now and then finds that out (anti-entropy), and gives a new
//! member the whole list at once.
//!
//! While a large cluster changes, nearly all digests differ, and nearly all of each list would be known already. A
//! member whose list has changed recently therefore sends a Bloom filter of it, and gets only what is not in there. It
//! returns to digests afterwards, which catch the filter's false positives and which earlier releases answer.

use serde::{Deserialize, Serialize};

use crate::Mono;

use super::random::Sequence;
use super::timing::{SYNC_ANSWERS_MAX, SYNC_WINDOW};
use super::view::{MemberState, Members};
use super::{Member, MemberIdentity};

/// Shorter lists take a few packets, and are always compared by digest.
const FILTER_FROM_MEMBERS: usize = 32;
/// Comparisons by filter after the last change.
const FILTER_ROUNDS: u8 = 3;
/// Two bytes per member, up to what a packet holds: under 2% false positives at 1,000 members.
const FILTER_BYTES_MAX: usize = 1_152;
const FILTER_HASHES: usize = 5;

fn active<'a>(own: &'a MemberIdentity, members: &'a Members) -> impl Iterator<Item = &'a MemberIdentity> {
    let active = |member: &&Member| member.state != MemberState::Down;
    members.values().filter(active).map(|member| &member.identity).chain([own])
}

/// A number that is equal for members that know the same lives of the same active members.
/// Whatever order they are in, as every member counts itself among them.
#[derive(Debug, Default)]
pub(super) struct Digest {
    others: u64,
    /// Its value at the last comparison, and the comparisons by filter that are left.
    compared: u64,
    filter_rounds: u8,
}

impl Digest {
    pub(super) fn value(&self, own: &MemberIdentity) -> u64 {
        self.others.wrapping_add(mixed(own))
    }

    pub(super) fn replace(&mut self, old: Option<&Member>, new: &Member) {
        let share = |member: &Member| if member.state == MemberState::Down { 0 } else { mixed(&member.identity) };
        self.others = self.others.wrapping_sub(old.map_or(0, share)).wrapping_add(share(new));
    }

    /// Whether the comparison that begins now uses a filter.
    pub(super) fn wants_filter(&mut self, members: usize) -> bool {
        let has_changed = std::mem::replace(&mut self.compared, self.others) != self.others;
        self.filter_rounds = if has_changed { FILTER_ROUNDS } else { self.filter_rounds.saturating_sub(1) };
        self.filter_rounds > 0 && members >= FILTER_FROM_MEMBERS
    }
}

/// A Bloom filter of the generations of the active members. Each has another salt, and so other false positives.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Filter {
    salt: u64,
    bits: Vec<u8>,
}

impl Filter {
    pub(super) fn of(own: &MemberIdentity, members: &Members, salt: u64) -> Self {
        let mut filter = Self { salt, bits: vec![0; (2 * members.len()).clamp(1, FILTER_BYTES_MAX)] };
        for identity in active(own, members) {
            for (byte, mask) in filter.positions(identity) {
                filter.bits[byte] |= mask;
            }
        }
        filter
    }

    pub(super) fn contains(&self, identity: &MemberIdentity) -> bool {
        self.positions(identity).all(|(byte, mask)| self.bits.get(byte).is_some_and(|bits| bits & mask != 0))
    }

    fn positions(&self, identity: &MemberIdentity) -> impl Iterator<Item = (usize, u8)> + use<> {
        let (mut hashes, bytes) = (Sequence::new(mixed(identity) ^ self.salt), self.bits.len() as u64);
        let position = move |hash: u64| ((((hash >> 32) * bytes) >> 32) as usize, 1 << (hash & 7));
        std::iter::repeat_with(move || position(hashes.next())).take(FILTER_HASHES)
    }
}

fn mixed(identity: &MemberIdentity) -> u64 {
    let node = identity.node.0;
    let mut mix = Sequence::new(node as u64);
    let high = mix.next() ^ (node >> 64) as u64;
    let mut mix = Sequence::new(high ^ identity.generation.rotate_left(32));
    mix.next()
}

/// How many lists were sent lately.
#[derive(Debug, Default)]
pub(super) struct Answers {
    window: Mono,
    count: u32,
}

impl Answers {
    /// Whether one more may be sent now; if so it is counted.
    pub(super) fn allow(&mut self, now: Mono) -> bool {
        if now.since(self.window) >= SYNC_WINDOW {
            *self = Self { window: now, count: 0 };
        }
        self.count += 1;
        self.count <= SYNC_ANSWERS_MAX
    }
}
