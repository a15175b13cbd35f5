//! `swarm compose`: the commands of Docker Compose, as layers over a deploy and the commands for services.

pub mod db;
pub(super) mod down;
pub(super) mod images;
mod inside;
mod inspect;
mod lifecycle;
mod list;
pub(crate) mod rejected;
mod run;
pub(super) mod select;
pub(super) mod services;
mod up;

use super::location::Location;
use crate::Context;
use crate::client::Client;
use crate::commands::unsupported::Unserved;
use crate::error::Result;
use crate::output::table::write_out;
use clap::{Args, Subcommand};
use services::Services;

#[derive(Debug, Args)]
pub struct ComposeArgs {
    #[command(flatten)]
    location: Location,
    #[command(subcommand)]
    command: ComposeCommand,
}

#[derive(Debug, Subcommand)]
enum ComposeCommand {
    /// Deploy services with their dependencies, and follow their logs; Ctrl-C leaves them running
    Up(up::UpArgs),
    /// Remove the project's services and networks
    Down(down::DownArgs),
    /// List the project's containers
    Ps(list::PsArgs),
    /// Show the logs of services
    Logs(inside::LogsArgs),
    /// Run a command in a running container of a service
    Exec(inside::ExecArgs),
    /// Run a command in a new container, with the settings that the files give a service
    Run(run::RunArgs),
    /// Replace the containers of services, without applying changes of the files
    Restart(lifecycle::Names),
    /// Stop services, and keep their data and settings
    Stop(lifecycle::Names),
    /// Start stopped services with their dependencies
    Start(lifecycle::Names),
    /// Kill the containers of services, or send them another signal
    Kill(lifecycle::KillArgs),
    /// Remove stopped services, and keep their data
    Rm(down::RemoveArgs),
    /// Freeze the containers of services
    Pause(lifecycle::Names),
    /// Resume paused services
    Unpause(lifecycle::Names),
    /// Set the number of a service's replicas
    Scale(lifecycle::ScaleArgs),
    /// Wait until services have exited, and exit with their code
    Wait(inspect::WaitArgs),
    /// List the processes of services
    Top(lifecycle::Names),
    /// Show live resource usage of the project's containers
    Stats(inspect::StatsArgs),
    /// Print the address at which a service's port is published
    Port(inspect::PortArgs),
    /// List the images that services run
    Images(inspect::ImagesArgs),
    /// Follow the events of the project's containers
    Events(inspect::EventsArgs),
    /// Build images and upload them to the cluster
    Build(images::BuildArgs),
    /// Look up the newest image of each tag, for the next "up" or "run"
    Pull(images::PullArgs),
    /// Copy files between a service and this machine; write SERVICE:PATH
    Cp(inside::CopyArgs),
    /// Check and print the merged compose files
    Config(list::ConfigArgs),
    /// List the cluster's projects
    Ls(list::LsArgs),
    /// Print the version
    Version {
        /// Print only the number
        #[arg(long)]
        short: bool,
    },
    Attach(Unserved),
    Bridge(Unserved),
    Commit(Unserved),
    Create(Unserved),
    Export(Unserved),
    Publish(Unserved),
    Push(Unserved),
    Volumes(Unserved),
    Watch(Unserved),
}

pub async fn run(context: &Context, ComposeArgs { location, command }: ComposeArgs) -> Result<()> {
    let to_read = async || {
        let name = location.name()?;
        Services::fetch(&context.client().await?, &name).await
    };
    let to_change = async || {
        let name = location.name()?;
        Services::fetch(&announced(context, &name).await?, &name).await
    };
    match command {
        ComposeCommand::Up(args) => up::run(context, &location, args).await,
        ComposeCommand::Down(args) => down::run(context, &location, args).await,
        ComposeCommand::Ps(args) => list::ps(&context.client().await?, &location, args).await,
        ComposeCommand::Logs(args) => inside::logs(&to_read().await?, args).await,
        ComposeCommand::Exec(args) => inside::exec(&to_change().await?, args).await,
        ComposeCommand::Run(args) => run::run(context, &location, args).await,
        ComposeCommand::Restart(args) => lifecycle::restart(&to_change().await?, &args).await,
        ComposeCommand::Stop(args) => lifecycle::stop(&to_change().await?, &location, &args).await,
        ComposeCommand::Start(args) => lifecycle::start(&to_change().await?, &args).await,
        ComposeCommand::Kill(args) => lifecycle::kill(&to_change().await?, &location, &args).await,
        ComposeCommand::Rm(args) => down::remove(&to_change().await?, &location, &args).await,
        ComposeCommand::Pause(args) => lifecycle::pause(&to_change().await?, &location, &args, true).await,
        ComposeCommand::Unpause(args) => lifecycle::pause(&to_change().await?, &location, &args, false).await,
        ComposeCommand::Scale(args) => lifecycle::scale(&to_change().await?, &location, &args).await,
        ComposeCommand::Wait(args) => inspect::wait(&to_read().await?, &args).await,
        ComposeCommand::Top(args) => inspect::top(&to_read().await?, &args).await,
        ComposeCommand::Stats(args) => inspect::stats(&to_read().await?, args).await,
        ComposeCommand::Port(args) => inspect::port(&to_read().await?, &args).await,
        ComposeCommand::Images(args) => inspect::images(&to_read().await?, &args),
        ComposeCommand::Events(args) => inspect::events(&to_read().await?, &args).await,
        ComposeCommand::Build(args) => images::build(context, &location, args).await,
        ComposeCommand::Pull(args) => images::pull(context, &location, args).await,
        ComposeCommand::Cp(args) => inside::copy(&to_change().await?, args).await,
        ComposeCommand::Config(args) => list::config(&location, &args),
        ComposeCommand::Ls(args) => list::ls(&context.client().await?, args).await,
        ComposeCommand::Version { short } => {
            let title = if short { "" } else { "swarm compose version " };
            write_out(&format!("{title}{}\n", env!("CARGO_PKG_VERSION")));
            Ok(())
        }
        ComposeCommand::Attach(words)
        | ComposeCommand::Bridge(words)
        | ComposeCommand::Commit(words)
        | ComposeCommand::Create(words)
        | ComposeCommand::Export(words)
        | ComposeCommand::Publish(words)
        | ComposeCommand::Push(words)
        | ComposeCommand::Volumes(words)
        | ComposeCommand::Watch(words) => words.answer(context),
    }
}

/// Connects and names the cluster, because habit says that these commands act on one's own machine.
pub(super) async fn announced(context: &Context, project: &str) -> Result<Client> {
    let client = context.client().await?;
    eprintln!("Project {project} on the cluster at {} (context {})", client.host(), context.name);
    Ok(client)
}
