//! `swarm stack rollback`: the whole stack as it was.

use super::deploy::{lines, waited};
use super::{author, path};
use crate::client::Client;
use crate::commands::dry_run::{DRY_RUN, DryRunOptions};
use crate::commands::service::converge;
use crate::commands::service::stall::TimeoutOption;
use crate::error::Result;
use crate::json::int;
use crate::output::table::write_out;
use crate::output::warnings::relay;
use clap::Args;
use serde_json::json;

#[derive(Debug, Args)]
pub struct RollbackArgs {
    /// Revision to roll back to, from "swarm stack history" [default: the previous one]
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
    #[arg(value_name = "STACK")]
    stack: String,
}

pub async fn run(client: &Client, args: RollbackArgs) -> Result<()> {
    let to = args.to.map(|revision| revision.to_string());
    let path = path(&args.stack, "/rollback");
    let body = json!({ "Author": author() });
    if args.dry_run.dry_run {
        let told = client.post(&path, &[("to", to.as_deref()), DRY_RUN], Some(&body)).await?;
        return args.dry_run.print(&told);
    }
    let told = client.post(&path, &[("to", to.as_deref())], Some(&body)).await?;
    relay(&told);
    let (done, restored) = (lines(&told, true), int(&told, "/Restores"));
    if done.is_empty() {
        write_out(&format!("{} already matches revision {restored}\n", args.stack));
        return Ok(());
    }
    write_out(&done);
    write_out(&format!(
        "Rolling back {} to revision {restored}, as revision {}\n",
        args.stack,
        int(&told, "/Revision")
    ));
    if args.detach {
        return Ok(());
    }
    converge::wait_all(client, &waited(&told, true), args.quiet, args.timeout).await
}
