//! Image distribution: which node pulls from the registry, which nodes the others fetch from, and who may fetch what.
//!
//! Nodes report their images to the leader's [`Tracker`], and ask it before each step of a download. Nothing here is
//! stored: nodes report again to a new leader. The tracker only names sources; the fetching node verifies all content.

mod inventory;
mod name;
mod sources;
#[cfg(test)]
mod tests;
mod tracker;

pub use swarm_model::distribution::*;
pub use tracker::{SOURCES_MAX, STALL_TIMEOUT, Tracker, UPLOADS_MAX};
