//! What makes hosts one cluster: Raft, gossip and node certificates.

pub mod consensus;
pub mod membership;
pub mod trust;
