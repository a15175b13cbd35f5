//! `swarm image prune`: removing what nobody uses.

use crate::Context;
use crate::client::filter;
use crate::commands::prune;
use crate::error::Result;
use crate::output::prompt::confirm;
use clap::Args;

#[derive(Debug, Args)]
pub struct PruneArgs {
    /// All that no container uses, not only those without a name
    #[arg(short, long)]
    all: bool,
    /// Only what matches, KEY=VALUE (may be repeated)
    #[arg(long = "filter", value_name = "FILTER")]
    filters: Vec<String>,
    /// Do not ask
    #[arg(short, long)]
    force: bool,
}

pub async fn run(context: &Context, args: PruneArgs) -> Result<()> {
    filter::encode(&args.filters)?;
    let question = match args.all {
        true => "All images that no container uses are removed. Go on?",
        false => "All images without a name that no container uses are removed. Go on?",
    };
    if args.force || confirm(question)? {
        prune::images(&context.client().await?, args.all, &args.filters).await?.tell();
    }
    Ok(())
}
