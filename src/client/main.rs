//! `swarm` without the daemon, for macOS, Windows and Linux without glibc.

use api_types::browser::Page;
use cli::program::Program;
use std::process::ExitCode;

static PROGRAM: Program = Program { dashboard: Page(include!(concat!(env!("OUT_DIR"), "/dashboard.rs"))), node: None };

/// As on Linux. The main thread has only 1 or 2 MB on Windows, too little to build the command tree without optimisation.
const STACK_BYTES: usize = 8 << 20;

fn main() -> ExitCode {
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(|| PROGRAM.run());
    // A panic has printed its message.
    thread.expect("the first thread can be started").join().unwrap_or(ExitCode::FAILURE)
}
