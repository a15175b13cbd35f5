//! `swarm service`.

mod autoscale;
mod canary;
mod cancel;
pub mod converge;
pub mod create;
mod extensions;
pub mod forward;
mod history;
mod inspect;
mod last_lines;
pub mod list;
mod lists;
mod logs;
pub mod one_off;
pub mod options;
pub mod parse;
pub mod pause;
pub mod pin;
mod placement;
mod probes;
mod release;
mod report;
pub(crate) mod route_options;
pub mod routes;
mod run;
mod schedule;
pub mod stall;
pub mod update;

use crate::Context;
use crate::client::filter;
use crate::client::{Client, segment};
use crate::commands::common::{ListArgs, each, tell};
use crate::commands::containers::exec;
use crate::commands::tasks::{self, TaskListArgs};
use crate::commands::top;
use crate::error::{CliError, Result};
use crate::json::text;
use clap::{Args, Subcommand};
use serde_json::Value;

#[derive(Debug, Subcommand)]
pub enum ServiceCommand {
    /// Create a service
    Create(Box<create::CreateArgs>),
    /// List services
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// List the tasks of services
    Ps(PsArgs),
    /// Show the CPU, memory, network and disk usage of services
    Top(top::ServiceTopArgs),
    /// Show details of services
    Inspect(inspect::ServiceInspectArgs),
    /// Change a service with a rolling update
    Update(Box<update::UpdateArgs>),
    /// Set the number of replicas of services
    Scale(update::ScaleArgs),
    /// Roll a service back to its previous spec, or to an earlier version
    Rollback(update::RollbackArgs),
    /// List a service's versions
    History(history::HistoryArgs),
    /// Promote a canary update to the remaining tasks
    Promote(canary::PromoteArgs),
    /// Run a job now, or a command in a one-off task with a service's settings, and wait for the result
    Run(run::RunArgs),
    /// Stop a running job or one-shot, and count the run as failed
    Cancel(cancel::CancelArgs),
    /// Freeze all tasks of services
    Pause(pause::PauseArgs),
    /// Resume the tasks of paused services
    Unpause(pause::PauseArgs),
    /// Let a service start without the host directories that it has on a lost node
    Release(release::ReleaseArgs),
    /// Show the logs of a service or task
    Logs(logs::LogsArgs),
    /// Remove services
    #[command(visible_alias = "remove")]
    Rm(Names),
    /// Run a command in one of a service's running tasks, on any node
    Exec(Box<exec::ServiceExecArgs>),
}

#[derive(Debug, Args)]
pub struct Names {
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct PsArgs {
    #[command(flatten)]
    list: TaskListArgs,
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

pub async fn run(context: &Context, command: ServiceCommand) -> Result<()> {
    let client = async || context.client().await;
    match command {
        ServiceCommand::Exec(args) => exec::in_service(&client().await?, *args).await,
        ServiceCommand::Create(args) => create::run(&client().await?, *args).await,
        ServiceCommand::Ls(args) => list::run(&client().await?, args).await,
        ServiceCommand::Ps(args) => ps(&client().await?, args).await,
        ServiceCommand::Top(args) => top::services(&client().await?, args).await,
        ServiceCommand::Inspect(args) => inspect::run(&client().await?, args).await,
        ServiceCommand::Update(args) => update::run(&client().await?, *args).await,
        ServiceCommand::Scale(args) => update::scale(&client().await?, args).await,
        ServiceCommand::Rollback(args) => update::rollback(&client().await?, args).await,
        ServiceCommand::History(args) => history::run(&client().await?, args).await,
        ServiceCommand::Promote(args) => canary::promote(&client().await?, args).await,
        ServiceCommand::Run(args) => run::run(&client().await?, args).await,
        ServiceCommand::Cancel(args) => cancel::run(&client().await?, args).await,
        ServiceCommand::Pause(args) => pause::run(&client().await?, args, true).await,
        ServiceCommand::Unpause(args) => pause::run(&client().await?, args, false).await,
        ServiceCommand::Release(args) => release::run(&client().await?, args).await,
        ServiceCommand::Logs(args) => logs::run(&client().await?, args).await,
        ServiceCommand::Rm(args) => {
            let client = &client().await?;
            each(&args.services, |name| async move { client.delete(&path(&name), &[]).await.map(drop) }).await
        }
    }
}

pub(super) fn path(name: &str) -> String {
    format!("/services/{}", segment(name))
}

/// The service of that name or id.
pub async fn find(client: &Client, name: &str) -> Result<Value> {
    client.get(&path(name)).await.map_err(|error| no_such(name, error))
}

/// The object version of a service as the API shows it.
pub fn version(service: &Value) -> u64 {
    service["Version"]["Index"].as_u64().unwrap_or(0)
}

pub fn is_stopped(service: &Value) -> bool {
    service["StoppedAt"].is_string()
}

fn no_such(name: &str, error: CliError) -> CliError {
    if error.is_not_found() { CliError::usage(format!("no such service: {name}")) } else { error }
}

async fn ps(client: &Client, args: PsArgs) -> Result<()> {
    let (mut services, mut failures) = (Vec::new(), Vec::new());
    for name in &args.services {
        match find(client, name).await {
            Ok(service) => services.push(service),
            Err(error @ CliError::Connect { .. }) => return Err(error),
            Err(error) => failures.push(error),
        }
    }
    if services.is_empty() {
        return tell(failures);
    }
    let own: Vec<(&str, &str)> = services.iter().map(|service| ("service", text(service, "/ID"))).collect();
    let filters = filter::with(&args.list.filters, &own)?;
    let found = client.list("/tasks", &[("filters", filters.as_deref())]).await?;
    // Alone of the three lists of tasks, docker's ids are whole here when nothing else is asked for.
    let list = TaskListArgs { no_trunc: args.list.no_trunc || args.list.quiet, ..args.list };
    tasks::print(client, found, &list).await?;
    // A service can stand still without a task that says why.
    for service in services.iter().filter(|service| !text(service, "/Waiting").is_empty()) {
        eprintln!("{}: {}", text(service, "/Spec/Name"), text(service, "/Waiting"));
    }
    tell(failures)
}
