//! `swarm image prune`: removing what nobody uses.

use crate::Context;
use crate::client::filter;
use crate::commands::prune;
use crate::error::Result;
use crate::output::prompt::confirm;
use clap::Args;

#[derive(Debug, Args)]
pub struct PruneArgs {
    /// Remove all unused images, not only untagged ones
    #[arg(short, long)]
    all: bool,
    /// Remove only what matches a filter, KEY=VALUE (repeatable)
    #[arg(long = "filter", value_name = "FILTER")]
    filters: Vec<String>,
    /// Collect garbage on all nodes now, and remove unused earlier versions of cluster images
    #[arg(long, conflicts_with = "filters")]
    cluster: bool,
    /// With --cluster: only show what would be removed
    #[arg(long, requires = "cluster")]
    dry_run: bool,
    /// Skip the confirmation prompt
    #[arg(short, long)]
    force: bool,
}

pub async fn run(context: &Context, args: PruneArgs) -> Result<()> {
    if args.cluster {
        let question = "This removes unused earlier versions of cluster images, and on every node the unused images \
                        that a registry or two other nodes have. Continue?";
        if args.dry_run || args.force || confirm(question)? {
            super::cluster::manage::prune(&context.client().await?, args.dry_run).await?;
        }
        return Ok(());
    }
    filter::encode(&args.filters)?;
    let question = match args.all {
        true => "This removes all images that no container uses. Continue?",
        false => "This removes all untagged images that no container uses. Continue?",
    };
    if args.force || confirm(question)? {
        prune::images(&context.client().await?, args.all, &args.filters).await?.tell();
    }
    Ok(())
}
