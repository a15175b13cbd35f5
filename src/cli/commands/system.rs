//! `swarm system`: docker's group for what is asked of the host as a whole.

use super::{dial, events, info, prune, usage};
use crate::Context;
use crate::error::Result;
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum SystemCommand {
    /// Print the space that is used on this host
    Df(usage::UsageArgs),
    /// Print what happens, as it happens
    Events(events::EventsArgs),
    /// Print what this host and its cluster are
    Info(info::InfoArgs),
    /// Remove all that nobody uses: containers, networks, images
    Prune(prune::PruneArgs),
    /// Connect to the daemon by standard input and output, for clients that come over ssh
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
