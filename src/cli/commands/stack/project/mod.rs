//! `swarm deploy`: deploys a project with Compose's meaning.
//!
//! It finds the files, loads them in [`Dialect::Compose`], adapts the stack to a cluster and hands it to
//! [`super::deploy`], which `swarm stack deploy` uses too.

mod attributes;
mod checkout;
mod defaults;
mod deployed;
mod discover;
pub mod git;
mod ignored;
mod mounts;
mod summary;
mod table;
mod urls;
mod warnings;

use super::deploy::{self, DeployArgs};
use super::files::{FileArgs, warn};
use super::images::ImageArgs;
use super::{build, path};
use crate::Context;
use crate::client::Client;
use crate::commands::build::BuildOptions;
use crate::commands::build::process::interruptible;
use crate::commands::dry_run::{DRY_RUN, DryRunOptions};
use crate::commands::image::cluster;
use crate::commands::service::stall::TimeoutOption;
use crate::commands::token::lifetime;
use crate::error::Result;
use crate::output::prompt::confirm;
use crate::output::table::write_out;
use clap::Args;
use compose::{Dialect, Loaded, Places, Stack};
use futures_util::future::try_join_all;
use serde_json::Value;
use std::collections::BTreeSet;
use std::io::{IsTerminal as _, stderr, stdin};
use std::path::PathBuf;

/// Of ignored paths in one deploy. The rest draw a warning.
const QUESTIONS_MAX: usize = 10;

#[derive(Debug, Args)]
pub struct ProjectArgs {
    /// Compose file; later files override earlier ones (repeatable) [default: $COMPOSE_FILE, else compose.yaml or
    /// docker-compose.yml and its override file, in this directory or above]
    #[arg(short, long = "file", value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Name of the stack [default: $COMPOSE_PROJECT_NAME, else the name in the files, else that of their directory]
    #[arg(short, long, value_name = "NAME")]
    project_name: Option<String>,
    /// File of variables to substitute in the compose files (repeatable) [default: .env next to the first one]
    #[arg(long = "env-file", value_name = "FILE")]
    env_files: Vec<PathBuf>,
    /// Enable a compose profile, or * for all (repeatable) [default: $COMPOSE_PROFILES]
    #[arg(long = "profile", value_name = "NAME")]
    profiles: Vec<String>,
    /// Let the compose files run the programs that their secrets name in x-command
    #[arg(long)]
    allow_commands: bool,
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
}

pub async fn run(context: &Context, args: ProjectArgs) -> Result<()> {
    let files = FileArgs {
        compose_files: args.files,
        env_files: args.env_files,
        profiles: args.profiles,
        allow_commands: args.allow_commands,
    };
    let files = discover::complete(files)?;
    let mut sources = files.read_as(Dialect::Compose)?;
    sources.disk.fallback = git::pushed().map(|pushed| pushed.work_tree);
    let name = args.project_name.unwrap_or_else(|| compose::project_name(&sources.files, &sources.env, &sources.disk));
    let Loaded { mut stack, places, warnings } = deploy::loaded(&sources, Some(&name))?;
    warn(&warnings);
    let options = DeployArgs {
        build: !args.no_build,
        images: ImageArgs::as_compose(args.build_options.pulls()),
        files,
        build_options: args.build_options,
        prune: args.prune,
        detach: args.detach,
        quiet: args.quiet,
        timeout: args.timeout,
        with_registry_auth: args.with_registry_auth,
        stack: Some(name),
        ttl: args.ttl,
    };
    let client = &context.client().await?;
    let deployed = deployed::Deployed::fetch(client, &stack.name).await?;
    let mut checkout = checkout::Checkout::new(sources.disk.root());
    checkout.work_tree.clone_from(&sources.disk.fallback);
    let as_loaded = stack.clone();
    let mut plan = mounts::plan(&mut stack, &checkout, &deployed)?;
    if !args.dry_run.dry_run && stdin().is_terminal() && stderr().is_terminal() {
        checkout.accepted = ask_for_ignored(&plan.undecided)?;
    }
    if !checkout.accepted.is_empty() {
        stack = as_loaded;
        plan = mounts::plan(&mut stack, &checkout, &deployed)?;
    }
    // Not earlier, because Ctrl-C must end a question at once.
    interruptible(async {
        if deployed.is_older_release {
            stack.services.iter_mut().for_each(|service| service.spec.compose = None);
            eprintln!("{}", swarm_core::model::ComposeService::UNSUPPORTED);
        }
        defaults::apply(&mut stack);
        defaults::attach_backups(&mut stack)?;
        if let Some(backup) = stack.project_backup.take() {
            backup.attach(&mut stack.services, !deployed.is_older_release);
        }
        plan.warnings.extend(warnings::unreachable_addresses(&stack));
        plan.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
        if !options.prune {
            deployed.warn_of_orphans(&stack);
        }
        if deployed.is_preview && options.ttl.is_none() {
            eprintln!("warning: stack {} is a preview, and a deploy without --ttl makes it permanent", stack.name);
        }
        write_out(&summary::page(sources.disk.opened(), &stack, &plan, &deployed));
        if args.verbose {
            write_out(&plan.table(&stack)?);
        }
        if args.dry_run.dry_run {
            let report = dry_run(client, &options, &stack, &places).await?;
            write_out(&summary::hosts(client, &stack, &report).await?);
            return if args.verbose { args.dry_run.print(&report) } else { args.dry_run.print_abridged(&report) };
        }
        let uploads = try_join_all(plan.bundles.iter().map(|bundle| bundle.upload(client, &stack.name)));
        let building = build::to_build(&stack, options.build);
        let (request, _) = tokio::try_join!(deploy::prepare(client, &options, &stack, &places, &building), uploads)?;
        write_out(&request.changes(client).await?);
        let response = request.submit(client).await?;
        if !options.detach {
            deploy::wait(client, &options, &stack, &response).await?;
            match summary::hosts(client, &stack, &Value::Null).await {
                Ok(hosts) => write_out(&hosts),
                Err(error) => eprintln!("warning: the stack is deployed, but its hosts cannot be listed: {error}"),
            }
        }
        write_out(&urls::page(client, &stack).await);
        if let Some(expires) = response["ExpiresAt"].as_str() {
            write_out(&format!("Stack {} will be removed at {expires}\n", stack.name));
        }
        Ok(())
    })
    .await
}

/// Returns the paths that the user wants uploaded.
fn ask_for_ignored(paths: &BTreeSet<String>) -> Result<Vec<String>> {
    let mut accepted = Vec::new();
    for path in paths.iter().take(QUESTIONS_MAX) {
        let question = format!("git ignores {}, which is inside a mount. Upload it?", path.escape_debug());
        accepted.extend(confirm(&question)?.then(|| path.clone()));
    }
    Ok(accepted)
}

/// Asks what a deploy of the last builds would do. It builds and uploads nothing.
async fn dry_run(client: &Client, options: &DeployArgs, stack: &Stack, places: &Places) -> Result<Value> {
    let mut never_built = Vec::new();
    let building = build::to_build(stack, options.build);
    if let Some((first, others)) = building.split_first() {
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        write_out(&format!(
            "{}{more} would be built; a dry run does not show changes to the sources\n",
            first.spec.name
        ));
    }
    for service in building {
        let last = cluster::lookup(client, &service.spec.task.container.image).await?;
        never_built.extend(last.is_none().then_some(service));
    }
    let body = options.body(client, stack, &build::last_built(client, stack, &never_built, true).await?).await?;
    let report = client.post(&path(&stack.name, "/deploy"), &[DRY_RUN], Some(&body)).await;
    report.map_err(|error| deploy::explained(places, error))
}
