//! A node's part in standby volumes.

mod generations;
mod protocol;

pub use generations::{Generations, Manifest, Published};
pub use protocol::{Captured, Listing, Operation, Reply, Transfer};
