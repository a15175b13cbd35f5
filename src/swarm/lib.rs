//! The binary `swarm`: the top-level command tree, the daemon, and a cluster on one machine.

/// Shadows the standard macro in this crate, as [`cli::output::escape`] does in its own.
macro_rules! eprintln {
    ($($arg:tt)*) => { ::cli::output::escape::write_error_line(&format!($($arg)*)) };
}

mod command_line;
mod completion;
pub mod daemon;
pub mod dev;
mod doctor;
mod help;
mod man;
mod tree;

pub use cli::commands::stack::{config_of as stack_config, load_of as stack_load};
pub use command_line::run;
pub use daemon::backend as bind;

/// Version of this binary.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The dashboard's files, from `build.rs`.
static DASHBOARD: api::browser::Page = api::browser::Page(include!(concat!(env!("OUT_DIR"), "/dashboard.rs")));
