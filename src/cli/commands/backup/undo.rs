//! `swarm undo` and `swarm stack checkpoint`.

use super::runs::{self, Mode};
use crate::client::{Client, decode};
use crate::commands::stack::path;
use crate::commands::stack::project::current::StackName;
use crate::error::{CliError, Result};
use crate::output::table::write_out;
use crate::output::{escape, prompt};
use api_types::backups::{RestoreRequest, TakenCheckpoint};
use clap::Args;
use std::time::Duration;
use swarm_model::units::format_duration;

#[derive(Debug, Args)]
pub struct UndoArgs {
    /// Do not ask before replacing the stack's data
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    mode: Mode,
    #[command(flatten)]
    stack: StackName,
}

pub async fn run(client: &Client, args: UndoArgs) -> Result<()> {
    client.require_progress()?;
    let wish = RestoreRequest { stack: args.stack.get()?, last_checkpoint: true, ..RestoreRequest::default() };
    let plan = runs::post(client, "/restores/plan", &wish).await?;
    runs::show(&plan);
    if args.mode.dry_run {
        return Ok(());
    }
    // A script is asked too: the last checkpoint may be days older than the last deploy.
    if !args.yes && !prompt::confirm("Continue?")? {
        return Err(CliError::hinted("nothing was undone", "answer y, or pass --yes"));
    }
    args.mode.run(client, &plan.request, true).await
}

pub async fn checkpoint(client: &Client, stack: &str) -> Result<()> {
    client.require_progress()?;
    write_out(&describe(&decode(client.post(&path(stack, "/checkpoint"), &[], None).await?)?));
    Ok(())
}

/// One line, with its end.
pub fn describe(checkpoint: &TakenCheckpoint) -> String {
    let frozen = match checkpoint.frozen.div_ceil(1_000_000) {
        0 => String::new(),
        milliseconds => format!(" (frozen for {})", format_duration(Duration::from_millis(milliseconds))),
    };
    format!("Checkpoint {}: {}{frozen}\n", checkpoint.number, escape::line(&checkpoint.volumes.join(", ")))
}
