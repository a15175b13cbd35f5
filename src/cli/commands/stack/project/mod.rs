//! `swarm deploy`: deploys a project with Compose's meaning.
//!
//! It finds the files, loads them in [`compose::Dialect::Compose`], adapts the stack to a cluster and hands it to
//! [`super::deploy`], which `swarm stack deploy` uses too.

mod attributes;
mod bundle;
mod checkout;
pub mod commands;
mod copies;
pub mod current;
mod deployed;
mod discover;
pub mod git;
mod ignored;
mod location;
pub(crate) mod memory;
mod mounts;
mod move_in;
mod rollout;
mod source;
mod summary;
mod table;
mod trial;
mod urls;
mod warnings;

use super::build;
use super::deploy::DeployArgs;
use crate::Context;
use crate::commands::build::BuildOptions;
use crate::commands::build::process::interruptible;
use crate::commands::dry_run::DryRunOptions;
use crate::commands::service::stall::TimeoutOption;
use crate::commands::token::lifetime;
use crate::error::Result;
use crate::output::table::write_out;
use clap::Args;
use location::Location;
use rollout::Rollout;

#[derive(Debug, Args)]
pub struct ProjectArgs {
    #[command(flatten)]
    location: Location,
    /// Build the images, which is the default
    #[arg(long, conflicts_with = "no_build")]
    build: bool,
    /// Use the last builds instead of building
    #[arg(long)]
    no_build: bool,
    #[command(flatten)]
    build_options: BuildOptions,
    /// Remove the stack's services that are no longer in the compose files or whose profile is not enabled
    #[arg(long, visible_alias = "remove-orphans")]
    prune: bool,
    /// Remove the stack after this time, such as 12h or 2d; each deploy sets it anew, and one without it ends the expiry
    #[arg(long, value_name = "DURATION", value_parser = lifetime)]
    ttl: Option<i64>,
    /// Replace the stack's data by a copy of this other stack's; it then has no backups, standbys or schedules
    #[arg(long, value_name = "STACK", value_parser = clap::builder::NonEmptyStringValueParser::new(), conflicts_with_all = ["from", "undo"])]
    data_from: Option<String>,
    /// Convert this database's data for the new major version of its image; the project is stopped meanwhile
    #[arg(long, value_name = "SERVICE", conflicts_with_all = ["data_from", "rehearse", "from", "undo"])]
    upgrade_data: Option<String>,
    /// Run the deploy's migrations on a copy of the stack's data, and change nothing
    #[arg(long, conflicts_with_all = ["data_from", "dry_run", "detach", "from", "undo"])]
    rehearse: bool,
    /// Send your registry credentials to the cluster so that nodes can pull the images
    #[arg(long)]
    with_registry_auth: bool,
    #[command(flatten)]
    dry_run: DryRunOptions,
    /// Return at once, without waiting for the services to converge
    #[arg(short, long)]
    detach: bool,
    /// Show what each mount becomes, and each step of a dry run
    #[arg(long)]
    verbose: bool,
    /// Do not print progress
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    timeout: TimeoutOption,
    #[command(flatten)]
    move_in: move_in::MoveArgs,
}

pub async fn run(context: &Context, args: ProjectArgs) -> Result<()> {
    if args.move_in.undo {
        return move_in::undo(context, &args.location.name()?, &args.move_in).await;
    }
    let project = args.location.open()?.load()?;
    let defaults = project.files.options(args.build_options.pulls());
    let mut options = DeployArgs {
        build: !args.no_build,
        build_options: args.build_options,
        prune: args.prune,
        detach: args.detach,
        quiet: args.quiet,
        timeout: args.timeout,
        with_registry_auth: args.with_registry_auth,
        ttl: args.ttl,
        ..defaults
    };
    options.extras.data_from = args.data_from;
    if let Some(key) = args.upgrade_data {
        options.extras.upgrade_data = commands::select::names(&project.stack, &[key])?.pop_first();
    }
    if !args.move_in.from.is_empty() {
        let client = &commands::announced(context, &project.stack.name).await?;
        let mut rollout = Rollout::new(client, &project, options).await?;
        rollout.options.extras.is_moving_in = true;
        return Box::pin(move_in::run(rollout, &args.move_in, args.dry_run.dry_run, args.verbose)).await;
    }
    let client = &context.client().await?;
    move_in::check_none_unfinished(client, &project.stack.name).await?;
    let mut rollout = Rollout::new(client, &project, options).await?;
    if !rollout.options.build_options.pulls() {
        rollout.recall_images()?;
    }
    rollout.checkout.note_destination(client, args.ttl.is_some());
    rollout.adapt(!args.dry_run.dry_run)?;
    if args.rehearse {
        return Box::pin(trial::run(&rollout)).await;
    }
    let mut revision = None;
    let result = interruptible(async {
        rollout.describe(args.verbose)?;
        if args.dry_run.dry_run {
            let report = rollout.dry_run(&rollout.stack).await?;
            write_out(&summary::hosts(client, &rollout.stack, &report.tasks).await?);
            return args.dry_run.print_report(&report, args.verbose);
        }
        let response = rollout.submit(&build::to_build(&rollout.stack, rollout.options.build)).await?;
        revision = Some(response.revision);
        let finished = rollout.finish(&response).await;
        revision = None;
        finished
    })
    .await;
    // Only a signal ends the work while a revision is noted.
    if let Some(revision) = revision {
        eprintln!(
            "\nStopped waiting. The cluster goes on with revision {revision}; \"swarm stack history\" shows its outcome."
        );
    }
    result
}
