//! The numbers that shards know peers by. Pure.
//!
//! One client may call two nodes from one port, and both may pass it on to one task, which would see two connections as one.
//! So a slot also names a *door*. The shard writes the door into the hop limit of what a peer passes on, the network's rules
//! track each door in a zone of its own, and the kernel gives the second connection another port. Replies name their door
//! in the same way. A connection ends if its door changes, so slots are kept over a restart of the daemon.

use crate::shard::SLOT_BITS;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use swarm_model::NodeId;

/// Hop limits that are doors: none that runs out on a usual way, and not the 255 that only neighbours may have (RFC 5082).
pub(crate) const DOORS: Range<u8> = 64..192;

/// Of the peer in `slot`. Peers share doors only where they are more.
pub(crate) fn door(slot: u32) -> u8 {
    DOORS.start + (slot % DOORS.len() as u32) as u8
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Slots {
    taken: BTreeMap<NodeId, u32>,
    last: u32,
}

impl Slots {
    pub fn of(&self, node: NodeId) -> Option<u32> {
        self.taken.get(&node).copied()
    }

    /// Those of `nodes` alone, each of which keeps the one it has.
    pub fn next(&self, nodes: impl Iterator<Item = NodeId> + Clone) -> Self {
        let mut taken: BTreeMap<_, _> = nodes.clone().filter_map(|node| Some((node, self.of(node)?))).collect();
        let (mut used, mut users, mut last) = (BTreeSet::from_iter(taken.values().copied()), [0; 256], self.last);
        used.iter().for_each(|slot| users[usize::from(door(*slot))] += 1);
        for node in nodes.filter(|node| self.of(*node).is_none()) {
            // Of those that have been free for longest: routes and flows may still lead to that of a peer that just went.
            let free = (last + 1..1 << SLOT_BITS).chain(0..last).filter(|slot| !used.contains(slot));
            last = free.take(DOORS.len()).min_by_key(|slot| users[usize::from(door(*slot))]).unwrap_or(0);
            users[usize::from(door(last))] += 1;
            used.insert(last);
            taken.insert(node, last);
        }
        Self { taken, last }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_keep_their_slots_and_have_doors_of_their_own_however_many_have_come_and_gone() {
        let staying = || (0..100).map(NodeId);
        let first = Slots::default().next(staying());
        let (mut slots, mut given) = (first.clone(), BTreeSet::new());
        for guest in (1000..1300).map(NodeId) {
            slots = slots.next(staying().chain([guest]));
            assert!(staying().all(|node| slots.of(node) == first.of(node)));
            assert_eq!(slots.taken.values().map(|slot| door(*slot)).collect::<BTreeSet<_>>().len(), 101);
            assert!(given.insert(slots.of(guest)), "a slot is given twice");
        }
    }

    #[test]
    fn they_are_read_as_they_were_written() {
        let slots = Slots::default().next([NodeId(1), NodeId(u128::MAX)].into_iter());
        assert_eq!(serde_json::from_slice::<Slots>(&serde_json::to_vec(&slots).expect("JSON")).expect("read"), slots);
    }
}
