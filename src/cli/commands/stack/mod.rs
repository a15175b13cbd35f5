//! `swarm stack`.

pub(super) mod build;
mod deploy;
mod diff;
mod existing;
pub(super) mod files;
mod history;
mod images;
mod list;
mod plan;
pub mod project;
mod quota;
mod report;
mod rollback;
mod secret_command;

use crate::Context;
use crate::client::{Query, segment};
use crate::commands::backup;
use crate::commands::log_options::TaskLogOptions;
use crate::error::Result;
use clap::{Args, Subcommand};
use compose::{Canonical, Loaded};
use project::current::StackName;
use std::collections::BTreeMap;
use std::path::PathBuf;
use swarm_model::model::LABEL_NAMESPACE;

/// Asks for a stack without the objects of its revisions.
const BRIEF: Query<'static> = &[("brief", Some("1"))];

#[derive(Debug, Subcommand)]
pub enum StackCommand {
    /// Create or update a stack from compose files
    #[command(visible_alias = "up")]
    Deploy(deploy::DeployArgs),
    /// Show what a deploy would do, without changing anything (dry run)
    Plan(plan::PlanArgs),
    /// Compare compose files with the running stack; exit with 1 if they differ
    Diff(diff::DiffArgs),
    /// Print the merged and interpolated compose files
    Config(deploy::ConfigArgs),
    /// List a stack's revisions
    History(history::HistoryArgs),
    /// Show a stack's requests, response times, usage and events of the last 30 days
    Report(report::ReportArgs),
    /// Roll a stack back to an earlier revision, including its networks, secrets and configs
    Rollback(rollback::RollbackArgs),
    /// Back up a stack's volumes now
    Backup {
        /// Start the backup and do not wait
        #[arg(short, long)]
        detach: bool,
        #[command(flatten)]
        stack: StackName,
    },
    /// Keep a local copy of a stack's volumes, which "swarm undo" returns to
    Checkpoint(StackName),
    /// Move a stack's volumes, and the tasks that use them, to another node
    Move(super::volume::moving::StackMoveArgs),
    /// Give a stack another name, and keep its data, history, backups and certificates
    Rename(backup::rename::RenameArgs),
    /// List the backups and checkpoints that a stack can go back to
    Snapshots {
        #[command(flatten)]
        format: backup::target::FormatArgs,
        #[command(flatten)]
        stack: StackName,
    },
    /// Replace a stack's data with a backup or a checkpoint, and wait until its services run on it
    Restore(backup::runs::StackArgs),
    /// List stacks
    #[command(visible_alias = "list")]
    Ls(list::LsArgs),
    /// List the tasks of a stack
    Ps(list::PsArgs),
    /// List the services of a stack
    Services(list::ServicesArgs),
    /// Show the logs of all services of a stack, merged by time
    Logs(LogsArgs),
    /// Limit the tasks, CPUs and memory of stacks
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Remove stacks
    #[command(visible_aliases = ["remove", "down"])]
    Rm(list::RemoveArgs),
}

#[derive(Debug, Args)]
pub struct LogsArgs {
    #[command(flatten)]
    options: TaskLogOptions,
    #[command(flatten)]
    stack: StackName,
}

pub async fn run(context: &Context, command: StackCommand) -> Result<()> {
    match command {
        StackCommand::Deploy(args) => deploy::run(context, &args).await,
        StackCommand::Plan(args) => plan::run(context, args).await,
        StackCommand::Diff(args) => diff::run(context, args).await,
        StackCommand::Config(args) => deploy::config(&args),
        StackCommand::History(args) => history::run(&context.client().await?, args).await,
        StackCommand::Report(args) => report::run(&context.client().await?, args).await,
        StackCommand::Rollback(args) => rollback::run(&context.client().await?, args).await,
        StackCommand::Backup { detach, stack } => {
            backup::scheduled::run(
                &context.client().await?,
                &path(&stack.get()?, "/backup"),
                backup::scheduled::Work::Backup,
                detach,
            )
            .await
        }
        StackCommand::Checkpoint(stack) => backup::undo::checkpoint(&context.client().await?, &stack.get()?).await,
        StackCommand::Move(args) => super::volume::moving::run_for_stack(&context.client().await?, args).await,
        StackCommand::Rename(args) => backup::rename::run(&context.client().await?, args).await,
        StackCommand::Snapshots { format, stack } => {
            backup::runs::snapshots(&context.client().await?, &stack.get()?, &format).await
        }
        StackCommand::Restore(args) => backup::runs::stack(&context.client().await?, args).await,
        StackCommand::Ls(args) => list::ls(&context.client().await?, args).await,
        StackCommand::Ps(args) => list::ps(&context.client().await?, args).await,
        StackCommand::Services(args) => list::services(&context.client().await?, args).await,
        StackCommand::Logs(args) => {
            args.options.print(&context.client().await?, &path(&args.stack.get()?, "/logs"), 1, false).await
        }
        StackCommand::Quota(command) => quota::run(&context.client().await?, command).await,
        StackCommand::Rm(args) => list::remove(&context.client().await?, args).await,
    }
}

/// What `swarm stack config` makes of the files in the environment `env`; the error is what it prints.
pub fn config_of(files: &[PathBuf], env: &BTreeMap<String, String>) -> std::result::Result<Canonical, String> {
    let sources = files::FileArgs::of(files).read_in(env.clone());
    sources.and_then(|sources| deploy::canonical(&sources, true)).map_err(|error| error.to_string())
}

/// The stack `name` that the files are in the environment `env`, as `swarm stack deploy` makes it; the error is what it prints.
pub fn load_of(name: &str, files: &[PathBuf], env: &BTreeMap<String, String>) -> std::result::Result<Loaded, String> {
    let sources = files::FileArgs::of(files).read_in(env.clone());
    sources.and_then(|sources| deploy::loaded(&sources, Some(name))).map_err(|error| error.to_string())
}

/// `LABEL=NAME`, the filter for what belongs to a stack.
fn of_stack(name: &str) -> String {
    format!("{LABEL_NAMESPACE}={name}")
}

/// Where a stack is as a whole; `below` begins with a slash.
pub(crate) fn path(name: &str, below: &str) -> String {
    format!("/stacks/{}{below}", segment(name))
}

/// The stack's record, without the objects of its revisions. `None` if it has none.
async fn record(client: &crate::client::Client, name: &str) -> Result<Option<api_types::stacks::StackRecord>> {
    match client.get_with(&path(name, ""), BRIEF).await {
        Ok(found) => crate::client::decode(found).map(Some),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Who uses this program, for the history: `ann@host`; whoever became root with sudo is named by the name of before.
fn author() -> String {
    let user = std::env::var("SUDO_USER").ok().filter(|user| !user.is_empty()).or_else(crate::platform::user_name);
    [user, crate::platform::host_name()].into_iter().flatten().collect::<Vec<_>>().join("@")
}
