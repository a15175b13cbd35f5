//! Moves volumes between nodes, and protects them from pruning.

pub mod plan;
mod protocol;

pub use protocol::{Arrival, Expected, Inventory, NeededImage, Pass, VolumeCopy};
