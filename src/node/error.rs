//! Errors as one line.

pub use swarm_core::error::chain;
