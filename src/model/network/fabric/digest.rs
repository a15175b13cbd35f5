//! Digests of the large tables of a network state, by which a new leader sees that a node already has them.
//!
//! A table's digest is the sum of its entries' digests. So the leader hashes the entries that all nodes share once, and
//! corrects the sum for each node.

use super::FabricState;
use sha2::{Digest, Sha256};
use std::hash::{Hash, Hasher};

/// Each is 0 for an empty table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digests {
    pub peers: u128,
    pub endpoints: u128,
}

/// The tables of a complete state that are left empty, because the node has them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Omitted {
    pub peers: bool,
    pub endpoints: bool,
}

impl Digests {
    pub fn of(state: &FabricState) -> Self {
        Self { peers: sum(state.peers.iter().map(of_entry)), endpoints: sum(state.endpoints.iter().map(of_entry)) }
    }
}

pub(super) fn sum(digests: impl Iterator<Item = u128>) -> u128 {
    digests.fold(0, u128::wrapping_add)
}

/// [`Hash`] covers every field. Its encoding may differ between builds, and then the table is sent.
pub(super) fn of_entry(entry: impl Hash) -> u128 {
    let mut encoder = Encoder(Sha256::new());
    entry.hash(&mut encoder);
    let digest = encoder.0.finalize();
    u128::from_le_bytes(std::array::from_fn(|at| digest[at]))
}

struct Encoder(Sha256);

impl Hasher for Encoder {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Not called: the bytes go to SHA-256.
    fn finish(&self) -> u64 {
        0
    }
}
