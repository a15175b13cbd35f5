//! `swarm stack rollback`: the whole stack as it was.

use super::deploy::{lines, progress_query};
use super::project::current::StackName;
use super::{author, path};
use crate::client::{Client, decode};
use crate::commands::dry_run::{DRY_RUN, DryRunOptions};
use crate::commands::service::converge::{self, Waiting};
use crate::commands::service::stall::TimeoutOption;
use crate::error::Result;
use crate::output::table::write_out;
use crate::output::warnings::show;
use api_types::stacks::Deployed;
use clap::Args;
use serde_json::json;

#[derive(Debug, Args)]
pub struct RollbackArgs {
    /// Revision to roll back to, from "swarm stack history" [default: the last good one]
    #[arg(long, value_name = "REVISION")]
    to: Option<u64>,
    /// Return at once, without waiting for the services to converge
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value_t = false)]
    detach: bool,
    /// Do not print progress
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    timeout: TimeoutOption,
    #[command(flatten)]
    dry_run: DryRunOptions,
    #[command(flatten)]
    stack: StackName,
}

pub async fn run(client: &Client, args: RollbackArgs) -> Result<()> {
    let stack = args.stack.get()?;
    let to = args.to.map(|revision| revision.to_string());
    let path = path(&stack, "/rollback");
    let body = json!({ "Author": author() });
    if args.dry_run.dry_run {
        let told = client.post(&path, &[("to", to.as_deref()), DRY_RUN], Some(&body)).await?;
        return args.dry_run.print(told);
    }
    if !args.detach {
        client.require_progress()?;
    }
    let response: Deployed = decode(client.post(&path, &[("to", to.as_deref())], Some(&body)).await?)?;
    show(&response.warnings.0);
    let done = lines(&response, true);
    let restored = response.restores.unwrap_or(response.revision);
    if done.is_empty() {
        write_out(&format!("{stack} already matches revision {restored}\n"));
        return Ok(());
    }
    write_out(&done);
    write_out(&format!("Rolling back {stack} to revision {restored}, as revision {}\n", response.revision));
    let Some(query) = progress_query(&response).filter(|_| !args.detach) else { return Ok(()) };
    let waiting = Waiting { quiet: args.quiet, timeout: args.timeout, ..Waiting::default() };
    converge::wait_stack(client, &stack, query, waiting).await
}
