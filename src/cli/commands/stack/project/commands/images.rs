//! `swarm compose build` and `pull`.
//!
//! Under Compose, a tag means the image that the host has, until a pull. Here it means the deployed digest. So `pull` and
//! `down` note a digest on the client, and the next `up` takes it.

use super::super::location::Location;
use super::super::memory;
use super::services::{self, Services};
use super::{announced, select};
use crate::Context;
use crate::client::Client;
use crate::commands::build::process::interruptible;
use crate::commands::build::{BuildOptions, images};
use crate::commands::image::cluster;
use crate::commands::service::pin;
use crate::commands::stack::build;
use crate::error::{CliError, Result};
use crate::output::warnings::warn;
use api_types::services::Service;
use clap::Args;
use compose::{Stack, StackService};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use swarm_model::model::{LABEL_IMAGE, PullPolicy};
use swarm_model::warning::WarningCode;

const KIND: &str = "images";

#[derive(Debug, Args)]
pub struct BuildArgs {
    #[command(flatten)]
    options: BuildOptions,
    /// Do not print progress
    #[arg(short, long)]
    quiet: bool,
    /// Services [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct PullArgs {
    /// Go on if an image cannot be looked up
    #[arg(long)]
    ignore_pull_failures: bool,
    /// Do not print the digests
    #[arg(short, long)]
    quiet: bool,
    /// Services [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

pub async fn build(context: &Context, location: &Location, args: BuildArgs) -> Result<()> {
    let stack = location.open()?.enabling(&args.services).outline()?;
    let (names, mut building) = (select::names(&stack, &args.services)?, build::to_build(&stack, true));
    building.retain(|service| names.contains(&service.spec.name));
    if building.is_empty() {
        warn(WarningCode::LikelyMistake, "none of these services has build:, so there is nothing to build");
        return Ok(());
    }
    let client = &announced(context, &stack.name).await?;
    interruptible(async {
        images::publish_and_print(client, &build::build(client, &stack, &building, &args.options, args.quiet).await?)
            .await
    })
    .await
}

pub async fn pull(context: &Context, location: &Location, args: PullArgs) -> Result<()> {
    let stack = location.open()?.enabling(&args.services).outline()?;
    let stack = select::part(&stack, &select::names(&stack, &args.services)?);
    let client = &announced(context, &stack.name).await?;
    let (deployed, mut remembered) =
        (Services::fetch(client, &stack.name).await?, Remembered::read(client, &stack.name)?);
    for spec in stack.services.iter().map(|service| &service.spec) {
        let tag = &spec.task.container.image;
        let is_built = build::to_build(&stack, true).iter().any(|it| it.spec.task.container.image == *tag);
        if is_built
            || tag.contains('@')
            || spec.task.container.pull_policy == PullPolicy::Never
            || cluster::lookup(client, tag).await?.is_some()
        {
            eprintln!("{}: skipped, because {tag} does not follow a registry", spec.name);
            continue;
        }
        let running = running(&deployed.all, &spec.name);
        let (reference, replaces) =
            match pin::look_up(client, tag, running.and_then(|it| pin::digest_of(it, tag))).await {
                Ok(pinned) => (pinned.image, running.map(str::to_owned)),
                Err(error) if args.ignore_pull_failures => {
                    warn(WarningCode::Incomplete, format!("cannot look up {tag}: {error}"));
                    continue;
                }
                Err(error) => return Err(CliError::usage(format!("cannot look up {tag}: {error}"))),
            };
        if !args.quiet {
            let state = if replaces.as_ref() == Some(&reference) { "runs" } else { "the next \"up\" deploys" };
            eprintln!("{}: {state} {reference}", spec.name);
        }
        remembered.0.insert(spec.name.clone(), Note { tag: tag.clone(), reference, replaces });
    }
    remembered.write(client, &stack.name)
}

fn running<'a>(deployed: &'a [Service], name: &str) -> Option<&'a str> {
    deployed.iter().find(|it| services::name(it) == name).map(|it| it.container().image.as_str())
}

/// By the name of the service.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Remembered(BTreeMap<String, Note>);

#[derive(Debug, Serialize, Deserialize)]
struct Note {
    tag: String,
    reference: String,
    /// What the service ran then. Once somebody has deployed another image, the note is void.
    replaces: Option<String>,
}

impl Remembered {
    pub fn read(client: &Client, project: &str) -> Result<Self> {
        let Ok(file) = memory::file(project, KIND, &client.selected_host().to_string()) else {
            return Ok(Self::default());
        };
        Ok(memory::read(&file)?.unwrap_or_default())
    }

    fn write(&self, client: &Client, project: &str) -> Result<()> {
        memory::write(&memory::file(project, KIND, &client.selected_host().to_string())?, self)
    }

    fn valid(&self, service: &str, deployed: &[Service]) -> Option<&Note> {
        self.0.get(service).filter(|note| note.replaces.as_deref() == running(deployed, service))
    }

    /// By the name of the service.
    pub fn images(&self, stack: &Stack, deployed: &[Service]) -> BTreeMap<String, String> {
        let pinnable = stack.services.iter().filter(|it| it.spec.task.container.pull_policy != PullPolicy::Always);
        let noted = |StackService { spec, .. }: &StackService| {
            let note = self.valid(&spec.name, deployed).filter(|note| note.tag == spec.task.container.image)?;
            Some((spec.name.clone(), note.reference.clone()))
        };
        pinnable.filter_map(noted).collect()
    }

    /// Before `removed` are removed. A database could not open its data with whatever `latest` has become.
    pub async fn keep(services: &Services, removed: &[&Service]) -> Result<()> {
        let mut all = Self::read(&services.client, &services.project)?;
        let tag_of = |service: &Service| compose::image_name(service.label(LABEL_IMAGE).unwrap_or_default());
        let follows_registry = async |service: &&Service| {
            let tag = tag_of(service);
            let is_pinned = pin::digest_of(&service.container().image, &tag).is_some();
            Ok::<_, CliError>(is_pinned && cluster::lookup(&services.client, &tag).await?.is_none())
        };
        let following = futures_util::future::try_join_all(removed.iter().map(follows_registry)).await?;
        for (service, follows_registry) in removed.iter().zip(following) {
            let name = services::name(service);
            let (tag, reference) = match (all.valid(name, &services.all), running(&services.all, name)) {
                (Some(pulled), _) => (pulled.tag.clone(), pulled.reference.clone()),
                (None, Some(image)) if follows_registry => (tag_of(service), image.to_owned()),
                (None, _) => continue,
            };
            all.0.insert(name.to_owned(), Note { tag, reference, replaces: None });
        }
        if all.0.is_empty() { Ok(()) } else { all.write(&services.client, &services.project) }
    }

    /// After these services were deployed.
    pub fn forget<'a>(client: &Client, project: &str, services: impl Iterator<Item = &'a StackService>) -> Result<()> {
        let mut all = Self::read(client, project)?;
        let used = services.filter_map(|service| all.0.remove(&service.spec.name)).count();
        if used == 0 { Ok(()) } else { all.write(client, project) }
    }
}
