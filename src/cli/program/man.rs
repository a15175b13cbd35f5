//! `swarm man`: the manual pages, made of the same words as `--help`.

use super::Program;
use crate::error::{CliError, Result};
use clap::Args;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct ManArgs {
    /// Directory to write the pages to; created if it does not exist
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
}

pub fn run(program: &Program, args: &ManArgs) -> Result<()> {
    let written =
        std::fs::create_dir_all(&args.dir).and_then(|()| clap_mangen::generate_to(program.command(), &args.dir));
    written.map_err(|error| CliError::file("write man pages to", &args.dir, &error))
}
