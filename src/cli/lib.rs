//! The client commands of `swarm`. They reach a daemon through the Docker Engine API only.
//!
//! - [`commands`] holds the flags and the logic of each command.
//! - [`client`] finds the daemon and sends requests to it.
//! - [`output`] prints tables, templates and progress.
//! - [`program`] is the entry and the command tree of both binaries.
//! - [`platform`] holds what differs between Linux, macOS and Windows.

// First, because its `eprintln!` applies to the modules below.
#[macro_use]
pub mod output;

pub mod client;
pub mod commands;
mod context;
pub mod error;
pub mod json;
pub mod platform;
pub mod program;
mod secret_text;
pub mod tls;
mod units;

pub use context::Context;

/// The version that commands report. All crates of the workspace share it.
const VERSION: &str = env!("CARGO_PKG_VERSION");
