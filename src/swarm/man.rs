//! `swarm man`: the manual pages, made of the same words as `--help`.

use crate::command_line;
use clap::Args;
use cli::error::{CliError, Result};
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct ManArgs {
    /// Directory to write the pages to; created if it does not exist
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
}

pub fn run(args: &ManArgs) -> Result<()> {
    let written =
        std::fs::create_dir_all(&args.dir).and_then(|()| clap_mangen::generate_to(command_line::command(), &args.dir));
    written.map_err(|error| CliError::file("write man pages to", &args.dir, &error))
}
