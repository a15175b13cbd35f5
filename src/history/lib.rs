//! The last 30 days of each stack: requests, resource usage, volume sizes and events. None of it is in Raft.
//!
//! Each node writes one [`NodeMinute`] a minute to its [`Spool`]. Each manager adds those of all nodes up in its own
//! [`Archive`], which has one file for each [`Hour`]. An hour knows which minutes of which nodes it contains, so adding a
//! minute twice changes nothing, and two copies of an hour can be merged in any order.
//!
//! The crate has no clock and no network. Its functions block on the disk.
#![forbid(unsafe_code)]

mod archive;
mod codec;
mod figures;
mod hour;
mod report;
mod spool;
#[cfg(test)]
mod tests;

pub use archive::{Archive, Contribution, Limits};
pub use figures::{Events, Figures, Load, RouteKey, SlowRequests, Traffic};
pub use hour::{Extent, Hour};
pub use report::{Query, Resolution};
pub use spool::{NodeMinute, RouteMinute, SPOOL_MINUTES, Spool, Wanted};

use swarm_model::WallTime;

pub const MINUTES_PER_HOUR: i64 = 60;

/// The number of the minute since 1970.
pub fn minute_of(time: WallTime) -> i64 {
    time.0.div_euclid(60_000)
}

/// The number of the hour since 1970, and the minute within it.
pub fn split_minute(minute: i64) -> (i64, u8) {
    (minute.div_euclid(MINUTES_PER_HOUR), minute.rem_euclid(MINUTES_PER_HOUR) as u8)
}
