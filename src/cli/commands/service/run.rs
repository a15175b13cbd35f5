//! `swarm service run`: runs a job now, and waits for the result. With a command, see [`one_off`].

use super::options::WaitOptions;
use super::schedule::is_scheduled;
use super::stall::Stall;
use super::{converge, find, one_off, path};
use crate::client::{Client, filter};
use crate::error::{CliError, Result};
use crate::json::{int, list, text};
use crate::output::table::write_out;
use crate::output::warnings::relay;
use clap::Args;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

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
    let service = find(client, &args.service).await?;
    let id = text(&service, "/ID");
    let started = client.post(&format!("{}/run", path(id)), &[], None).await?;
    relay(&started);
    write_out(&format!("{}\n", args.service));
    if args.wait.detach || !is_scheduled(&service) {
        return converge::wait(client, id, args.wait).await;
    }
    let (iteration, name) = (int(&started, "/Iteration"), text(&service, "/Spec/Name"));
    let progress = |state: &str| {
        if !args.wait.quiet {
            eprintln!("run {iteration} {state}");
        }
    };
    progress("started");
    let stall = Stall::new(args.wait.timeout, Instant::now());
    let failure = loop {
        let service = client.get(&path(id)).await?;
        let runs = list(&service, "/ScheduleStatus/Active").iter().chain(list(&service, "/ScheduleStatus/Ended"));
        let Some(run) = runs.into_iter().find(|run| int(run, "/Iteration") == iteration) else {
            break "is no longer recorded, so its result is unknown".to_owned();
        };
        match text(run, "/State") {
            "running" => {}
            "succeeded" => {
                progress("succeeded");
                return Ok(());
            }
            "replaced" => break "was replaced by a later run".to_owned(),
            _ => break format!("failed: {}", text(run, "/Error")),
        }
        if let Some(reason) = stalled(client, id, iteration, &stall).await? {
            return Err(CliError::hinted(
                format!("run {iteration} of {name} makes no progress: {reason}"),
                format!(
                    "the run stays active; see \"swarm service ps --no-trunc {name}\", or wait longer with --timeout"
                ),
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    Err(CliError::hinted(
        format!("run {iteration} of {name} {failure}"),
        format!("\"swarm service logs {name}\" shows its tasks' output"),
    ))
}

/// What the run waits for, once none of its tasks has run or changed for the length of `--timeout`.
async fn stalled(client: &Client, id: &str, iteration: i64, stall: &Stall) -> Result<Option<String>> {
    let filters = filter::with(&[], &[("service", id), ("desired-state", "running")])?;
    let mut tasks = client.list("/tasks", &[("filters", filters.as_deref())]).await?;
    tasks.retain(|task| int(task, "/JobIteration/Index") == iteration);
    let now = Instant::now();
    let facts = tasks.iter().map(|task| ["/ID", "/Status/State", "/Status/Message"].map(|at| text(task, at)).join(" "));
    stall.observe(facts, Duration::ZERO, now);
    if tasks.iter().any(|task| matches!(text(task, "/Status/State"), "starting" | "running")) {
        stall.restart(now);
    }
    let reason = tasks.iter().map(|task| text(task, "/Status/Err")).find(|reason| !reason.is_empty());
    Ok(stall.expired(now).map(|_| reason.unwrap_or("its tasks do not start").to_owned()))
}
