//! A whole virtual cluster over `core`, on one event queue: managers, nodes, users and everything that can go wrong.
//!
//! Owns the shells around core's state machines (the daemon's are in `node`; these are written after them and must
//! follow them), a network, disks and engines that fail, and the invariants. Never: threads within a run, a clock, or
//! a second source of randomness. The same seed and code give the same log, line for line.
#![forbid(unsafe_code)]

mod agent;
mod attempts;
mod binding;
mod ca;
mod call;
mod ceilings;
mod check;
mod check_nodes;
pub mod command;
mod contents;
mod controllers;
mod converge;
mod data;
mod disk;
mod effects;
mod elected;
mod engine;
mod exemptions;
mod faults;
mod gossip;
mod host;
mod leader;
mod log;
mod maintenance;
mod manager;
pub mod many;
mod members;
mod mutate;
#[cfg(test)]
mod nat;
mod net;
mod operation;
mod pauses;
mod places;
mod probing;
mod record;
mod recovery;
mod removals;
pub mod replay;
mod role;
mod run;
mod runs;
mod scaling;
pub mod scenarios;
mod script;
mod session;
mod sessions;
mod settings;
mod shim;
mod spec;
mod stream;
mod submit;
mod table;
#[cfg(test)]
mod tests;
mod user;
mod volumes;
mod world;

pub use log::Sink;
pub use mutate::Mutation;
pub use run::{Outcome, run, run_until};
pub use settings::Settings;
