//! `swarm stack rename`.

use super::runs::{self, Mode};
use crate::client::Client;
use crate::error::Result;
use crate::output::escape;
use crate::output::table::write_out;
use api_types::backups::{Restore, RestoreRequest, RestoredStack};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use swarm_model::model::RestoreStep;

#[derive(Debug, Args)]
pub struct RenameArgs {
    /// Show what would be renamed, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Start the rename and do not wait for it
    #[arg(short, long)]
    detach: bool,
    #[arg(value_name = "STACK", value_parser = NonEmptyStringValueParser::new())]
    stack: String,
    #[arg(value_name = "NEW_NAME", value_parser = NonEmptyStringValueParser::new())]
    new_name: String,
}

pub async fn run(client: &Client, args: RenameArgs) -> Result<()> {
    client.require_progress()?;
    let request = RestoreRequest { stack: args.stack, copy: args.new_name, rename: true, ..RestoreRequest::default() };
    show(&runs::post(client, "/restores/plan", &request).await?);
    if args.dry_run {
        return Ok(());
    }
    Mode { dry_run: false, detach: args.detach }.run(client, &request, true).await
}

fn show(plan: &Restore) {
    let RestoreRequest { stack: from, copy: to, .. } = &plan.request;
    let mut lines =
        vec![format!("{from} becomes {to}. From then on, deploy it with \"name: {to}\" at the top of its file.")];
    for stack in &plan.stacks {
        lines.extend(stack.volumes.iter().map(|volume| format!("{} gets its data on {}", volume.name, volume.node)));
        lines.extend(
            (!stack.restarts.is_empty()).then(|| format!("Stopped and started again: {}", stack.restarts.join(", "))),
        );
    }
    lines.iter().for_each(|line| write_out(&format!("{}\n", escape::line(line))));
}

/// What a rename is doing, where that differs from a restore.
pub(super) fn describe(stack: &RestoredStack) -> Option<&'static str> {
    match stack.step {
        RestoreStep::Queued => Some("stopping its services and copying its volumes"),
        RestoreStep::Downloading | RestoreStep::Stopping => Some("putting its volumes in place"),
        RestoreStep::Installing | RestoreStep::Starting | RestoreStep::Done | RestoreStep::Failed => None,
    }
}
