//! `swarm service run`: runs a job now, and waits for the result. With a command, see [`one_off`].

use super::options::WaitOptions;
use super::schedule::is_scheduled;
use super::{converge, find, one_off, path};
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::json::{int, text};
use crate::output::table::write_out;
use crate::output::warnings::relay;
use api_types::progress::{Goal, ProgressQuery};
use clap::Args;

#[derive(Debug, Args)]
pub struct RunArgs {
    #[command(flatten)]
    wait: WaitOptions,
    #[command(flatten)]
    options: one_off::CommandOptions,
    /// Remove a one-off task when it has ended, which is the default
    #[arg(long)]
    rm: bool,
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Command and its arguments, in place of the service's own
    #[arg(trailing_var_arg = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub async fn run(client: &Client, args: RunArgs) -> Result<()> {
    if !args.command.is_empty() || args.options.is_given() {
        if args.command.is_empty() && !args.options.has_entrypoint() {
            return Err(CliError::flag("--env, --user and --workdir need a COMMAND"));
        }
        let WaitOptions { detach, timeout, .. } = args.wait;
        return one_off::run(client, &args.service, (&args.options, &args.command), detach, timeout).await;
    }
    args.wait.check(client)?;
    let service = find(client, &args.service).await?;
    let id = text(&service, "/ID");
    let started = client.post(&format!("{}/run", path(id)), &[], None).await?;
    relay(&started);
    write_out(&format!("{}\n", args.service));
    if args.wait.detach || !is_scheduled(&service) {
        return converge::wait(client, id, super::version(&service), args.wait).await;
    }
    let (iteration, name) = (int(&started, "/Iteration"), text(&service, "/Spec/Name"));
    let progress = |state: &str| {
        if !args.wait.quiet {
            eprintln!("run {iteration} {state}");
        }
    };
    progress("started");
    let query = ProgressQuery::of(Goal::Run(iteration.unsigned_abs()));
    let result = converge::follow(client, &path(id), query, args.wait.into(), async |_| ()).await?.response.progress;
    if let Some(failure) = result.failures.into_iter().next() {
        let hint = format!("\"swarm service logs {name}\" shows its tasks' output");
        return Err(CliError::hinted(failure.reason.text, hint));
    }
    if let Some(waiting) = result.waiting {
        return Err(CliError::hinted(
            format!("run {iteration} of {name} makes no progress: {}", waiting.reason),
            format!("the run stays active; see \"swarm service ps --no-trunc {name}\", or wait longer with --timeout"),
        ));
    }
    progress("succeeded");
    Ok(())
}
