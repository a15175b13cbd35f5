//! `swarm service release`.

use super::path;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::output::prompt::confirm;
use crate::output::table::write_out;
use clap::Args;

#[derive(Debug, Args)]
pub struct ReleaseArgs {
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
    #[arg(value_name = "SERVICE")]
    name: String,
}

pub async fn run(client: &Client, ReleaseArgs { force, name }: ReleaseArgs) -> Result<()> {
    let question = format!(
        "Service {name} and the rest of its project will start on another node, without the data in their host \
         directories. Continue?"
    );
    if !force && !confirm(&question)? {
        return Err(CliError::hinted(format!("service {name} was not released"), "answer y, or pass --force"));
    }
    client.post(&format!("{}/release", path(&name)), &[], None).await?;
    write_out(&format!("{name}\n"));
    Ok(())
}
