//! Which peer a flow from outside came through, so that its replies go back the same way.
//!
//! A published port keeps the client's address. A reply names its door (`slots`), but in a large cluster several
//! peers have that, so the data path remembers. Each packet of a client renews the memory; after a restart of the
//! daemon a flow is known again with the client's next packet.
//!
//! A reply may be read by another shard than the one that saw the request, so all share one table of atomic words. It is
//! a cache: what a race or a full row loses is searched for, and learnt again.

use super::SLOT_BITS;
use super::packet::{Fragment, Inner};
use crate::slots::door;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// With 8 entries each: 256 Ki flows in 2 MiB, as many as conntrack holds by default on a large host.
const ROWS: usize = 1 << 15;
const ROW_ENTRIES: usize = 8;
/// An entry has, from its highest bits: 36 of its key's hash, the epoch of its last use, and the slot.
const HASH_SHIFT: u32 = SLOT_BITS + u8::BITS;

/// The memory of one network: flow to peer slot.
pub(super) struct Flows {
    rows: Box<[[AtomicU64; ROW_ENTRIES]]>,
    /// With a key, so that clients cannot choose whom they push out.
    hasher: RandomState,
    /// Entries made so far: one for each row is an epoch.
    made: AtomicU64,
}

impl Flows {
    pub fn new() -> Self {
        let rows = std::iter::repeat_with(Default::default).take(ROWS).collect();
        Self { rows, hasher: RandomState::new(), made: AtomicU64::new(0) }
    }

    /// A client's packet came from the peer in `slot`.
    pub fn learn(&self, packet: &Inner<'_>, slot: u32) {
        if let Some(key) = packet.request() {
            self.touch((key, door(slot)), Some(slot));
        }
    }

    /// Where a task's packet to a client must go; its hop limit is a door.
    pub fn find(&self, packet: &Inner<'_>) -> Option<u32> {
        let by_ports = || self.touch((packet.reply()?, packet.hop_limit), None);
        match packet.fragment {
            Fragment::Whole => by_ports(),
            Fragment::First(id) => self.touch((packet.src, packet.dst, id), by_ports()),
            Fragment::Later(id) => self.touch((packet.src, packet.dst, id), None),
        }
    }

    /// The slot of `key`, which is `new` from now on if that is given.
    fn touch(&self, key: impl Hash, new: Option<u32>) -> Option<u32> {
        let hash = self.hasher.hash_one(key);
        // Never 0, which is an entry that is free.
        let (row, mark) = (&self.rows[hash as usize % ROWS], hash >> HASH_SHIFT | 1);
        let epoch = (self.made.load(Relaxed) / ROWS as u64) as u8;
        let entries = || row.iter().map(|entry| (entry, entry.load(Relaxed)));
        let found = entries().find(|(_, word)| word >> HASH_SHIFT == mark);
        let slot = new.or(found.map(|(_, word)| word as u32 % (1 << SLOT_BITS)))?;
        let (entry, old) = found.or_else(|| {
            self.made.fetch_add(1, Relaxed);
            entries().max_by_key(|(_, word)| (*word == 0, epoch.wrapping_sub((word >> SLOT_BITS) as u8)))
        })?;
        let word = mark << HASH_SHIFT | u64::from(epoch) << SLOT_BITS | u64::from(slot);
        // Mostly the same, and then the row stays in the caches of all cores.
        if word != old {
            entry.store(word, Relaxed);
        }
        Some(slot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn udp(src: [u8; 4], dst: [u8; 4], ports: (u16, u16), fragment: u16) -> Vec<u8> {
        let mut p = vec![0x45, 0, 0, 28, 0, 9, 0, 0, door(7), 17, 0, 0];
        p[6..8].copy_from_slice(&fragment.to_be_bytes());
        p.extend(src);
        p.extend(dst);
        p.extend(ports.0.to_be_bytes());
        p.extend(ports.1.to_be_bytes());
        p.extend([0, 8, 0, 0]);
        p
    }

    const CLIENT: [u8; 4] = [192, 0, 2, 1];
    const TASK: [u8; 4] = [10, 0, 0, 2];

    #[test]
    fn a_reply_finds_the_peer_of_the_request_and_nothing_else_does() {
        let flows = Flows::new();
        flows.learn(&Inner::parse(&udp(CLIENT, TASK, (5000, 80), 0)).expect("IPv4"), 7);
        let reply = udp(TASK, CLIENT, (80, 5000), 0);
        assert_eq!(flows.find(&Inner::parse(&reply).expect("IPv4")), Some(7));
        let other = udp(TASK, CLIENT, (80, 5001), 0);
        assert_eq!(flows.find(&Inner::parse(&other).expect("IPv4")), None);
    }

    #[test]
    fn every_fragment_of_a_reply_takes_the_way_of_the_first() {
        let flows = Flows::new();
        flows.learn(&Inner::parse(&udp(CLIENT, TASK, (5000, 80), 0)).expect("IPv4"), 7);
        let later = udp(TASK, CLIENT, (0xdead, 0xbeef), 185);
        assert_eq!(flows.find(&Inner::parse(&later).expect("IPv4")), None);
        let first = udp(TASK, CLIENT, (80, 5000), 0x2000);
        assert_eq!(flows.find(&Inner::parse(&first).expect("IPv4")), Some(7));
        assert_eq!(flows.find(&Inner::parse(&later).expect("IPv4")), Some(7));
    }

    #[test]
    fn a_full_memory_forgets_the_unused_first() {
        let flows = Flows::new();
        let known = |keys: std::ops::Range<usize>| keys.filter(|key| flows.touch(key, None) == Some(7)).count();
        for key in 0..3 * ROWS * ROW_ENTRIES {
            flows.touch(key, Some(7));
            flows.touch(key % 100, None);
        }
        let (used, unused) = (known(0..100), known(100..200));
        assert!(used > 95 && unused < 5, "{used} and {unused} of 100");
    }
}
