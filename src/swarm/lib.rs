//! The binary `swarm`: the client commands, the daemon, and a cluster on one machine.

/// Shadows the standard macro in this crate, as [`cli::output::escape`] does in its own.
macro_rules! eprintln {
    ($($arg:tt)*) => { ::cli::output::escape::write_error_line(&format!($($arg)*)) };
}

pub mod daemon;
pub mod dev;
mod doctor;
#[cfg(test)]
mod help;

use clap::{Args as _, FromArgMatches as _};
use cli::program::{NodeCommand, NodeCommands, Program};
use std::process::ExitCode;

pub use cli::commands::stack::{config_of as stack_config, load_of as stack_load};

/// Version of this binary.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The dashboard's files, from `build.rs`.
static DASHBOARD: api::browser::Page = api::browser::Page(include!(concat!(env!("OUT_DIR"), "/dashboard.rs")));

static PROGRAM: Program = Program {
    dashboard: DASHBOARD,
    node: Some(NodeCommands {
        daemon: NodeCommand {
            arguments: daemon::DaemonArgs::augment_args,
            run: |matches| daemon::DaemonArgs::from_arg_matches(matches).map(daemon::run),
        },
        dev: NodeCommand {
            arguments: dev::DevArgs::augment_args,
            run: |matches| dev::DevArgs::from_arg_matches(matches).map(run_dev),
        },
        examine: |request| Box::pin(doctor::examine_here(request)),
    }),
};

/// Runs the program. The hidden commands of helper processes are not handled here: see `main.rs`.
pub fn run() -> ExitCode {
    PROGRAM.run()
}

fn run_dev(args: dev::DevArgs) -> ExitCode {
    dev::run(args).unwrap_or_else(|error| {
        eprintln!("swarm dev: {}", swarm_core::error::chain(&error));
        ExitCode::FAILURE
    })
}
