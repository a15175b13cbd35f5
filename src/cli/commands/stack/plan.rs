//! `swarm stack plan`: what `stack deploy` would do, asked of the cluster in the same request and not done.

use super::deploy::{DeployArgs, explained, loaded};
use super::path;
use crate::Context;
use crate::commands::dry_run::{DRY_RUN, EndOptions};
use crate::commands::stack::files::FileArgs;
use crate::commands::stack::images::ImageArgs;
use crate::error::Result;
use crate::output::warnings::show;
use clap::Args;
use compose::Loaded;

#[derive(Debug, Args)]
pub struct PlanArgs {
    #[command(flatten)]
    files: FileArgs,
    /// Include the services that "swarm stack deploy --prune" would remove
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    images: ImageArgs,
    #[command(flatten)]
    end: EndOptions,
    /// Stack name [default: $COMPOSE_PROJECT_NAME, else the name in the compose files]
    #[arg(value_name = "STACK")]
    stack: Option<String>,
}

pub async fn run(context: &Context, args: PlanArgs) -> Result<()> {
    let PlanArgs { files, prune, images, end, stack } = args;
    let Loaded { stack, places, warnings } = loaded(&files.read()?, stack.as_deref())?;
    let args = DeployArgs::planned(files, prune, images, None);
    let plan = async {
        let client = &context.client().await?;
        let body = args.planned_body(client, &stack).await?;
        let report = client.post(&path(&stack.name, "/deploy"), &[DRY_RUN], Some(&body)).await;
        end.print(report.map_err(|error| explained(&places, error))?)
    };
    let result = plan.await;
    // Last, so that a long plan does not push them off the screen.
    show(&warnings);
    result
}
