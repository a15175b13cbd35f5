//! Moves volumes between nodes, and protects them from pruning.

mod guards;
pub mod mover;
pub mod plan;
pub mod project_data;
mod protocol;
pub mod reserver;
#[cfg(test)]
mod tests;

pub use guards::{Reservations, TicketError, TicketSlot};
pub use protocol::{Arrival, Expected, Inventory, ListVersion, NeededImage, Pass, Seal, VolumeCopy};
