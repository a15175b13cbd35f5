//! What makes hosts one cluster: Raft and gossip.

pub mod consensus;
pub mod membership;
