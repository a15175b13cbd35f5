//! Moves volumes between nodes, and protects them from pruning.

pub mod mover;
pub mod plan;
pub mod previews;
pub mod reserver;
#[cfg(test)]
mod tests;

pub use swarm_model::volume_move::*;
