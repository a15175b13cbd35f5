//! `swarm container`, and the same commands at the top: at a manager, containers of all nodes.

pub mod attach;
mod commit;
mod copy;
mod create;
mod details;
pub mod exec;
pub mod lifecycle;
pub mod list;
mod run;
mod stats;
mod update;

use super::common::InspectArgs;
use crate::Context;
use crate::client::segment;
use crate::error::Result;
use crate::output::go_names::Object;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum ContainerCommand {
    /// List the containers
    #[command(visible_aliases = ["list", "ps"])]
    Ls(list::PsArgs),
    /// Print what is known of containers
    Inspect(ContainerInspectArgs),
    /// Remove all containers that are stopped
    Prune(update::PruneArgs),
    /// Change what containers may use
    Update(Box<update::UpdateArgs>),
    #[command(flatten)]
    Top(TopContainerCommand),
}

#[derive(Debug, Args)]
pub struct ContainerInspectArgs {
    /// Also how much they have written
    #[arg(short, long)]
    size: bool,
    #[command(flatten)]
    inspect: InspectArgs,
}

/// Those that docker also has at the top.
#[derive(Debug, Subcommand)]
pub enum TopContainerCommand {
    /// Print the log of a container
    Logs(list::LogsArgs),
    /// Join the input and output of a running container to those of this program
    Attach(attach::AttachArgs),
    /// Make an image of a container
    Commit(commit::CommitArgs),
    /// Copy files between a container and this host
    Cp(copy::CopyArgs),
    /// Make a container without starting it
    #[command(disable_help_flag = true)]
    Create(Box<create::CreateArgs>),
    /// List what a container has changed in the files of its image
    Diff(details::DiffArgs),
    /// Run a program in a running container, on any node
    Exec(Box<exec::ExecArgs>),
    /// Write all files of a container as a tar archive
    Export(details::ExportArgs),
    /// Send containers a signal, KILL unless another is named
    Kill(lifecycle::KillArgs),
    /// Halt all processes of containers
    Pause(lifecycle::Names),
    /// List the ports at which a container is reached
    Port(details::PortArgs),
    /// Give a container another name
    Rename(lifecycle::RenameArgs),
    /// Stop containers and start them again
    Restart(lifecycle::StopArgs),
    /// Remove containers
    #[command(alias = "remove")]
    Rm(lifecycle::RemoveArgs),
    /// Make a container of an image and start it
    #[command(disable_help_flag = true)]
    Run(Box<run::RunArgs>),
    /// Start containers that are stopped
    Start(attach::StartArgs),
    /// Show what containers use, as it changes
    Stats(stats::StatsArgs),
    /// Stop containers
    Stop(lifecycle::StopArgs),
    /// List the processes of a container
    Top(details::TopArgs),
    /// Let paused containers go on
    Unpause(lifecycle::Names),
    /// Wait until containers stop, and print their exit codes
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
