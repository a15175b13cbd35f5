//! Runs the daemon's background work: [`Tasks`] supervises long-lived tasks, and [`run()`] connects a pure
//! [`Controller`](swarm_core::controller::Controller) to the store, the clock and its executor.
#![forbid(unsafe_code)]

mod run;
mod tasks;

pub use run::{Leader, run};
pub use tasks::{TaskStatus, Tasks};
