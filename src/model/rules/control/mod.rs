//! The transactions that create objects. The compose loader tries them on an empty store, and `swarm-core` adds the rest.

pub mod conflicts;
mod content;
mod network;
pub mod new_service;
pub mod reach;
pub mod references;

pub use content::{
    ContentWish, create_config, create_secret, remove_config, remove_secret, update_config, update_secret,
};
pub use network::{
    attach_container, create_network, keep_containers, predefined_networks, remove_network, set_network_policy,
    without_containers,
};

pub use crate::spec::Refusal;

use crate::WallTime;
use crate::spec::{RULES, invalid};
use crate::store::{Change, Precondition, Txn, fits};

/// Why nothing of a stack was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{part}{refusal}")]
pub struct Refused {
    /// What of it was refused, ending with a colon; empty when it is the whole.
    pub part: String,
    /// Why.
    pub refusal: Refusal,
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self { part: String::new(), refusal }
    }
}

/// Why a call was not carried out: in words for the caller, who learns what his token lacks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Denied(pub String);

/// Specifications it writes are checked again when it is applied, on the state there is then.
pub fn txn(now: WallTime, mut preconditions: Vec<Precondition>, changes: Vec<Change>) -> Txn {
    if changes.iter().any(fits::writes_spec) {
        preconditions.push(Precondition::Rules(RULES));
    }
    Txn { term: None, wall: now, preconditions, changes }
}

pub fn check_version(given: u64, stored: u64) -> Result<(), Refusal> {
    if given == stored { Ok(()) } else { Err(Refusal::OutOfSequence { given, stored }) }
}
