//! A node's part in moving volumes and protecting them from pruning.

mod guards;
pub mod project_data;
mod protocol;

pub use guards::{Reservations, TicketError, TicketSlot};
pub use protocol::{Arrival, Expected, ExpiredCopy, Inventory, ListVersion, NeededImage, Pass, Seal, VolumeCopy};
