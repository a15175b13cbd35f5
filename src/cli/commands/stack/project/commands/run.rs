//! `swarm compose run`: a one-off task from the files. It creates what is missing, and changes nothing that is deployed.

use super::super::location::Location;
use super::super::rollout::Rollout;
use super::services::{self, Services};
use super::up::StartOptions;
use super::{announced, lifecycle, select};
use crate::Context;
use crate::client::registry_auth;
use crate::commands::build::process::interruptible;
use crate::commands::service::one_off::{self, CommandOptions};
use crate::commands::service::options::CONTAINER;
use crate::error::{CliError, Result};
use crate::json::text;
use crate::output::warnings::{show, warn};
use clap::Args;
use serde_json::Value;
use std::collections::BTreeSet;
use swarm_model::warning::WarningCode;

#[derive(Debug, Args)]
pub struct RunArgs {
    /// Print the job's name, and leave it running
    #[arg(short, long)]
    detach: bool,
    #[command(flatten)]
    start: StartOptions,
    #[command(flatten)]
    options: CommandOptions,
    /// Service, optionally followed by a command in place of its own
    #[arg(required = true, trailing_var_arg = true, num_args = 1.., value_names = ["SERVICE"])]
    words: Vec<String>,
}

pub async fn run(context: &Context, location: &Location, args: RunArgs) -> Result<()> {
    let (key, command) = args.words.split_at_checked(1).ok_or_else(|| CliError::usage("name a service"))?;
    let project = location.open()?.enabling(key).load()?;
    let own = select::names(&project.stack, key)?;
    let all = if args.start.no_deps { own.clone() } else { select::with_dependencies(&project.stack, &own) };
    let client = &announced(context, &project.stack.name).await?;
    let (mut rollout, mut spec) = (args.start.rollout(client, &project).await?, Value::Null);
    interruptible(async {
        if own.iter().any(|name| rollout.deployed.service(name).is_none()) {
            show(&rollout.plan.warnings);
        }
        warn_of_shared_files(&rollout, &own);
        let alone = select::part(&rollout.stack, &own);
        rollout.stack = select::part(&rollout.stack, &all);
        provide(&mut rollout, &(&all - &own), &args.start).await?;
        rollout.stack = alone;
        spec = rollout.prepare(&args.start.building(client, &rollout.stack).await?).await?.into_spec(client).await?;
        Ok(())
    })
    .await?;
    let image = text(&spec, &format!("{CONTAINER}/Image"));
    let headers = if rollout.options.with_registry_auth { registry_auth::auth_header(image).await } else { Vec::new() };
    one_off::run_spec(client, spec, (&args.options, command), &headers, args.detach).await
}

/// A writable mount is one volume for all its containers, so it has one version of the files at a time.
fn warn_of_shared_files(rollout: &Rollout<'_>, own: &BTreeSet<String>) {
    for service in rollout.stack.services.iter().filter(|service| own.contains(&service.spec.name)) {
        let container = &service.spec.task.container;
        for files in container.mounts.iter().filter_map(|mount| container.files_at(&mount.target)) {
            if rollout.deployed.files(&files.source).is_some_and(|it| it.image != files.image) {
                let path = files.source.escape_debug();
                warn(
                    WarningCode::SharedDirectory,
                    format!("until the command ends, running containers see your undeployed changes in {path}"),
                );
            }
        }
    }
}

/// Creates the networks, secrets, configs and `dependencies` that the cluster lacks, and waits for all dependencies.
/// Standard output is left to the command.
async fn provide(rollout: &mut Rollout<'_>, dependencies: &BTreeSet<String>, options: &StartOptions) -> Result<()> {
    let (client, Rollout { stack, deployed, .. }) = (rollout.client, &mut *rollout);
    let existing = async |path: &str, field: &str| -> Result<BTreeSet<String>> {
        Ok(client.list(path, &[]).await?.iter().map(|it| text(it, field).to_owned()).collect())
    };
    let (networks, secrets, configs) = tokio::try_join!(
        existing("/networks", "/Name"),
        existing("/secrets", "/Spec/Name"),
        existing("/configs", "/Spec/Name")
    )?;
    stack.external_networks.extend(stack.networks.extract_if(.., |it| networks.contains(&it.name)).map(|it| it.name));
    stack.external_secrets.extend(stack.secrets.extract_if(.., |it| secrets.contains(&it.name)).map(|it| it.name));
    stack.external_configs.extend(stack.configs.extract_if(.., |it| configs.contains(&it.name)).map(|it| it.name));
    stack.services.retain(|it| dependencies.contains(&it.spec.name) && deployed.service(&it.spec.name).is_none());
    if stack.services.len() + stack.networks.len() + stack.secrets.len() + stack.configs.len() > 0 {
        let mut request = rollout.prepare(&options.building(client, &rollout.stack).await?).await?;
        eprint!("{}", request.changes(client).await?);
        request.submit(client).await?;
        // Only a dry run follows, which this deploy must not make conflict.
        rollout.options.extras.planned_on = None;
    }
    let services = Services::fetch(client, &rollout.stack.name).await?;
    let needed = Vec::from_iter(services.all.iter().filter(|it| dependencies.contains(services::name(it))));
    lifecycle::resume(&services, &needed).await
}
