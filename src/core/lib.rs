//! Pure decisions of the cluster: what is wanted, what is there, what to do next.
//!
//! Nothing here reads a clock, a file, a socket or a global random source: time, randomness and ids
//! come in as arguments, so that the same inputs give the same outputs on every manager and in the
//! simulator. The shells around it live in the crates `node`, `overlay` and `runtime`.
#![forbid(unsafe_code)]

pub mod agent;
pub mod cluster;
pub mod controllers;
pub mod invariants;
pub mod orchestration;
pub mod requests;

// Code names a module by its short path, without the directory.
pub use agent::worker;
pub use cluster::{consensus, membership};
pub use controllers::{
    autoscale, backup, canary, certificate, controller, distribution, image, maintenance, managers, monitor, notify,
    releases, standby, volume_move,
};
pub use invariants::audit;
pub use orchestration::{
    allocator, copies, dependency, dispatch, group, leader, plan, pod, schedule, scheduler, unit, volume,
};
pub use requests::{access, control, hazard, health, rehearsal, restore};

// A module above that has the name of one in the model re-exports that one's items.
#[doc(no_inline)]
pub use swarm_model::*;
