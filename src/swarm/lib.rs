//! The binary `swarm`: command line, daemon, and a cluster on one machine.

// First, because its macro applies to the modules below.
#[macro_use]
mod escape;

mod archive;
mod attached;
mod cli;
mod client;
mod commands;
mod completion;
mod config_file;
mod contexts;
mod credentials;
pub mod daemon;
pub mod dev;
mod difference;
mod endpoint;
mod error;
mod filter;
mod json;
mod logs;
mod names;
mod progress;
mod prompt;
mod registry;
mod signals;
mod ssh;
mod start;
mod table;
mod template;
mod terminal;
mod tls;
mod tree;
mod units;

pub use cli::run;
pub use commands::stack::{config_of as stack_config, load_of as stack_load};
pub use daemon::backend as bind;

/// Version of this binary.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
