//! `swarm container`, and the same commands at the top: at a manager, containers of all nodes.

pub mod attach;
mod commit;
pub(crate) mod copy;
mod create;
pub(crate) mod details;
pub mod exec;
pub mod lifecycle;
pub mod list;
mod run;
pub(crate) mod stats;
mod update;

use super::common::InspectArgs;
use crate::Context;
use crate::client::segment;
use crate::error::Result;
use crate::output::go_names::Object;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum ContainerCommand {
    /// List containers
    #[command(visible_aliases = ["list", "ps"])]
    Ls(list::PsArgs),
    /// Show details of containers
    Inspect(ContainerInspectArgs),
    /// Remove every stopped container
    Prune(update::PruneArgs),
    /// Change the resource limits or restart policy of containers
    Update(Box<update::UpdateArgs>),
    #[command(flatten)]
    Top(TopContainerCommand),
}

#[derive(Debug, Args)]
pub struct ContainerInspectArgs {
    /// Include the size of each container's writable layer
    #[arg(short, long)]
    size: bool,
    #[command(flatten)]
    inspect: InspectArgs,
}

/// Those that docker also has at the top.
#[derive(Debug, Subcommand)]
pub enum TopContainerCommand {
    /// Show a container's logs
    Logs(list::LogsArgs),
    /// Attach this terminal to a running container
    Attach(attach::AttachArgs),
    /// Create an image from a container
    Commit(commit::CommitArgs),
    /// Copy files between a container and this host
    Cp(copy::CopyArgs),
    /// Create a container without starting it
    #[command(disable_help_flag = true)]
    Create(Box<create::CreateArgs>),
    /// List the files a container has added, changed or deleted
    Diff(details::DiffArgs),
    /// Run a command in a running container, on any node
    Exec(Box<exec::ExecArgs>),
    /// Write a container's filesystem to a tar archive
    Export(details::ExportArgs),
    /// Send a signal to containers (KILL by default)
    Kill(lifecycle::KillArgs),
    /// Freeze all processes in containers
    Pause(lifecycle::Names),
    /// List a container's published ports
    Port(details::PortArgs),
    /// Change a container's name
    Rename(lifecycle::RenameArgs),
    /// Restart containers
    Restart(lifecycle::StopArgs),
    /// Remove containers
    #[command(alias = "remove")]
    Rm(lifecycle::RemoveArgs),
    /// Create and start a container
    #[command(disable_help_flag = true)]
    Run(Box<run::RunArgs>),
    /// Start stopped containers
    Start(attach::StartArgs),
    /// Show live resource usage of containers
    Stats(stats::StatsArgs),
    /// Stop containers
    Stop(lifecycle::StopArgs),
    /// List a container's processes
    Top(details::TopArgs),
    /// Resume paused containers
    Unpause(lifecycle::Names),
    /// Wait for containers to exit and print their exit codes
    Wait(lifecycle::Names),
}

pub async fn run(context: &Context, command: ContainerCommand) -> Result<()> {
    match command {
        ContainerCommand::Ls(args) => list::ps(context, args).await,
        ContainerCommand::Inspect(args) => {
            let client = context.client().await?;
            let size = [("size", args.size.then_some("1"))];
            let fetch =
                async |name: String| client.get_with(&format!("/containers/{}/json", segment(&name)), &size).await;
            args.inspect.run_with(Object::Container, fetch).await
        }
        ContainerCommand::Prune(args) => update::prune(&context.client().await?, args).await,
        ContainerCommand::Update(args) => update::update(&context.client().await?, *args).await,
        ContainerCommand::Top(command) => run_top(context, command).await,
    }
}

pub async fn run_top(context: &Context, command: TopContainerCommand) -> Result<()> {
    use TopContainerCommand as C;
    let client = async || context.client().await;
    match command {
        C::Logs(args) => list::logs(context, args).await,
        C::Attach(args) => attach::attach(&client().await?, args).await,
        C::Diff(args) => details::diff(&client().await?, args).await,
        C::Exec(args) => exec::run(&client().await?, *args).await,
        C::Export(args) => details::export(&client().await?, args).await,
        C::Kill(args) => lifecycle::kill(&client().await?, args).await,
        C::Pause(names) => lifecycle::pause(&client().await?, names).await,
        C::Port(args) => details::port(&client().await?, args).await,
        C::Rename(args) => lifecycle::rename(&client().await?, args).await,
        C::Restart(args) => lifecycle::stop(&client().await?, "restart", args).await,
        C::Rm(args) => lifecycle::remove(&client().await?, args).await,
        C::Start(args) => attach::start(&client().await?, args).await,
        C::Stop(args) => lifecycle::stop(&client().await?, "stop", args).await,
        C::Top(args) => details::top(&client().await?, args).await,
        C::Unpause(names) => lifecycle::unpause(&client().await?, names).await,
        C::Wait(names) => lifecycle::wait(&client().await?, names).await,
        C::Cp(args) => copy::run(&client().await?, args).await,
        C::Stats(args) => stats::run(&client().await?, args).await,
        C::Create(args) => create::run(&client().await?, *args).await,
        C::Run(args) => run::run(&client().await?, *args).await,
        C::Commit(args) => commit::run(&client().await?, args).await,
    }
}
