//! `swarm compose up`, and the options that `run` shares with it.

use super::super::location::{Location, Project};
use super::super::rollout::Rollout;
use super::images::Remembered;
use super::services::{self, Services};
use super::{announced, lifecycle, select};
use crate::Context;
use crate::client::Client;
use crate::commands::build::process::interruptible;
use crate::commands::log_options::TaskLogOptions;
use crate::commands::service::stall::TimeoutOption;
use crate::commands::stack::build;
use crate::error::{CliError, Result};
use api_types::stacks::Deployed;
use clap::Args;
use compose::{Stack, StackService};
use std::time::Duration;
use swarm_model::model::ServiceMode;

/// For the last lines of the containers that have exited.
const LOG_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub struct StartOptions {
    /// Build images even if they have been built before
    #[arg(long)]
    build: bool,
    /// Build no image, even if it is missing
    #[arg(long, conflicts_with = "build")]
    no_build: bool,
    /// With "always", take the newest image of each tag
    #[arg(long, value_name = "WHEN", value_parser = ["always", "missing", "policy"], default_value = "policy")]
    pull: String,
    /// Leave the dependencies as they are
    #[arg(long)]
    pub no_deps: bool,
    /// Send your registry credentials to the cluster so that nodes can pull the images
    #[arg(long)]
    with_registry_auth: bool,
}

#[derive(Debug, Args)]
pub struct UpArgs {
    /// Return when the services run, without following their logs
    #[arg(short, long, visible_alias = "wait")]
    detach: bool,
    #[command(flatten)]
    start: StartOptions,
    /// Replace containers even if nothing has changed
    #[arg(long)]
    force_recreate: bool,
    /// Do not change the services that are deployed already
    #[arg(long, conflicts_with_all = ["force_recreate", "scale"])]
    no_recreate: bool,
    /// Remove the services that are no longer in the files
    #[arg(long, visible_alias = "prune")]
    remove_orphans: bool,
    /// Set the number of a service's replicas (repeatable)
    #[arg(long, value_name = "SERVICE=NUMBER")]
    scale: Vec<String>,
    /// Fail after this many seconds without progress (0 for no limit) [default: 120]
    #[arg(long, value_name = "SECONDS")]
    wait_timeout: Option<u32>,
    /// Services to deploy [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

impl StartOptions {
    pub async fn rollout<'a>(&self, client: &'a Client, project: &'a Project) -> Result<Rollout<'a>> {
        super::super::move_in::check_none_unfinished(client, &project.stack.name).await?;
        let pulls = self.pull == "always";
        let mut rollout = Rollout::new(client, project, project.files.options(pulls)).await?;
        let Rollout { options, deployed, .. } = &mut rollout;
        options.with_registry_auth = self.with_registry_auth;
        // Compose has no flag for the time to live, and a preview must stay one.
        let left = deployed.expires.map(|at| (at - time::OffsetDateTime::now_utc()).whole_nanoseconds());
        options.ttl = left.map(|nanos| i64::try_from(nanos).unwrap_or(i64::MAX).max(1));

        options.extras.untouched = project.files.disabled();
        options.extras.untouched.extend(select::names(&project.stack, &[])?);
        if !pulls {
            rollout.recall_images()?;
        }
        rollout.checkout.note_destination(client, rollout.options.ttl.is_some());
        rollout.adapt(true)?;
        Ok(rollout)
    }

    pub async fn building<'a>(&self, client: &Client, stack: &'a Stack) -> Result<Vec<&'a StackService>> {
        let buildable = build::to_build(stack, true).into_iter().filter(|_| !self.no_build);
        let (mut always, others): (Vec<_>, _) =
            buildable.partition(|it| self.build || it.build.as_ref().is_some_and(|it| it.always));
        always.extend(build::never_built(client, others).await?);
        Ok(always)
    }
}

fn scale(stack: &mut Stack, setting: &str) -> Result<()> {
    let invalid = |why: &str| CliError::flag(format!("invalid --scale {setting:?}: {why}"));
    let parsed = setting.split_once('=').and_then(|(key, count)| Some((key, count.parse().ok()?)));
    let (key, count) = parsed.ok_or_else(|| invalid("write SERVICE=NUMBER"))?;
    let names = select::names(stack, &[key.to_owned()])?;
    for service in stack.services.iter_mut().filter(|service| names.contains(&service.spec.name)) {
        let ServiceMode::Replicated { replicas } = &mut service.spec.mode else {
            return Err(invalid("the service's mode is not replicated"));
        };
        (*replicas, service.has_replicas) = (count, true);
    }
    Ok(())
}

pub async fn run(context: &Context, location: &Location, args: UpArgs) -> Result<()> {
    let mut project = location.open()?.enabling(&args.services).load()?;
    args.scale.iter().try_for_each(|setting| scale(&mut project.stack, setting))?;
    let named = select::names(&project.stack, &args.services)?;
    let mut names = if args.start.no_deps { named.clone() } else { select::with_dependencies(&project.stack, &named) };
    let client = &announced(context, &project.stack.name).await?;
    let mut rollout = args.start.rollout(client, &project).await?;
    let before = Services::of(client, &project.stack.name, rollout.deployed.services.clone());
    let mut kept = Vec::new();
    for service in &before.all {
        let name = services::name(service);
        if args.no_recreate {
            kept.extend(names.remove(name).then_some(service));
        } else if named.contains(name)
            && (args.force_recreate || !args.services.is_empty() && before.has_completed(service).await?)
        {
            rollout.options.extras.recreate.push(name.to_owned());
        }
    }
    rollout.stack = select::part(&rollout.stack, &names);
    (rollout.options.prune, rollout.options.quiet) = (args.remove_orphans, !args.detach);
    rollout.options.timeout = TimeoutOption::of_seconds(args.wait_timeout);
    rollout.options.extras.skips_watch = true;
    let mut is_submitted = false;
    let result = interruptible(async {
        rollout.describe(false)?;
        let response = rollout.submit(&args.start.building(client, &rollout.stack).await?).await?;
        is_submitted = true;
        Remembered::forget(client, &rollout.stack.name, rollout.stack.services.iter())?;
        lifecycle::resume(&before, &kept).await?;
        if args.detach { rollout.finish(&response).await } else { attend(&rollout, &response, &args.services).await }
    });
    let result = result.await;
    if is_submitted && matches!(result, Err(CliError::Exit(_))) {
        eprintln!("\nDetached. The services keep running until \"swarm compose stop\".");
    }
    result
}

/// Prints the logs of these services until all their containers have exited.
async fn attend(rollout: &Rollout<'_>, response: &Deployed, keys: &[String]) -> Result<()> {
    let services = Services::fetch(rollout.client, &rollout.stack.name).await?;
    let (chosen, options) = (services.select(keys)?, TaskLogOptions::following(&response.time));
    let logs = async {
        super::inside::print_logs(&services, &chosen, &options).await?;
        std::future::pending().await
    };
    let exited = async {
        rollout.finish(response).await?;
        while !services.wait_until_ended(&chosen).await? {
            // A node that is down may return with its tasks.
            tokio::time::sleep(LOG_DELAY).await;
        }
        tokio::time::sleep(LOG_DELAY).await;
        Ok(())
    };
    tokio::select! {
        result = logs => result,
        result = exited => result,
    }
}
