//! The daemon's cluster side: one node, its trust, its transport and gossip, its agent, and, when it is a
//! manager, its share of the log and of leading.
//!
//! Binds the pure machines of `core` to sockets, disks and clocks. It runs no container itself: the crate `engine`
//! implements the traits in [`agent::engine`]. The binary (crate `swarm`) connects what is exported here to the API.

pub mod agent;
pub mod audit;
pub mod backup;
pub mod carry;
pub mod certificates;
pub mod clock;
pub mod disk;
pub mod error;
pub mod gossip;
pub mod gossip_view;
pub mod logs;
pub mod maintenance;
pub mod manager;
pub mod managers;
mod member;
pub mod node;
pub mod oplog;
pub mod ports;
pub mod raft;
mod reserved;
mod resume;
pub mod storage;
#[cfg(test)]
mod testing;
pub mod tracker;
pub mod transport;

pub use member::MemberError;
pub use member::ask::{ask_leader, unexpected};

#[cfg(test)]
mod cluster_tests;

pub use member::conditions::capacity;
