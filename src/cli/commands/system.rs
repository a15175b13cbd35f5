//! `swarm system`: docker's group for what is asked of the host as a whole.

use super::{dial, events, info, prune, usage};
use crate::Context;
use crate::error::Result;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum SystemCommand {
    /// Show disk usage on this host
    Df(usage::UsageArgs),
    /// Stream events as they happen
    Events(events::EventsArgs),
    /// Show information about this host and its cluster
    Info(info::InfoArgs),
    /// Remove unused containers, networks and images
    Prune(prune::PruneArgs),
    /// Proxy standard input and output to the daemon, for clients that connect over ssh
    #[command(hide = true)]
    DialStdio,
}

pub async fn run(context: &Context, command: SystemCommand) -> Result<()> {
    match command {
        SystemCommand::Events(args) => events::run(context, args).await,
        SystemCommand::Info(args) => info::run(context, args).await,
        SystemCommand::Df(args) => usage::run(context, args).await,
        SystemCommand::Prune(args) => prune::run(context, args).await,
        SystemCommand::DialStdio => dial::run(context).await,
    }
}
