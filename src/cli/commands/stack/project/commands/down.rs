//! `swarm compose down` and `rm`.

use super::super::copies::{Inventory, Volume};
use super::super::location::Location;
use super::super::source;
use super::announced;
use super::images::Remembered;
use super::lifecycle::Names;
use super::services::{self, Services};
use crate::Context;
use crate::client::decode;
use crate::commands::{service, stack};
use crate::error::{CliError, Result};
use crate::output::prompt;
use crate::output::warnings::warn;
use crate::units::human_size;
use api_types::services::Service;
use api_types::stacks::StackVolume;
use clap::Args;
use compose::Stack;
use swarm_model::model::{MountSource, ServiceSpec, kept_volume_path, stack_of};
use swarm_model::warning::WarningCode;

#[derive(Debug, Args)]
pub struct DownArgs {
    /// Also delete the named and anonymous volumes, but not external ones or the data of mounts such as ./data
    #[arg(short, long, conflicts_with = "services")]
    volumes: bool,
    /// Delete the volumes without asking
    #[arg(short, long)]
    yes: bool,
    /// Remove only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Do not ask for confirmation
    #[arg(short, long)]
    force: bool,
    /// Also remove services that run
    #[arg(short, long)]
    stop: bool,
    #[command(flatten)]
    names: Names,
}

/// Removes the services that are stopped or have exited. One that has completed goes only by name, since the next `up` would run it again.
pub async fn remove(services: &Services, location: &Location, args: &RemoveArgs) -> Result<()> {
    source::check_checkout(&services.client, location).await?;
    let mut chosen = Vec::new();
    for service in services.select_declared(&args.names.services, location)? {
        let is_meant = match services.has_completed(service).await? && !service.is_scheduled() {
            true => !args.names.services.is_empty(),
            false => args.stop || service.is_stopped() || services.has_exited(service).await?,
        };
        chosen.extend(is_meant.then_some(service));
    }
    if chosen.is_empty() {
        eprintln!("No stopped services");
        return Ok(());
    }
    let keys = Vec::from_iter(chosen.iter().map(|service| services::key(service))).join(", ");
    if !(args.force || prompt::is_possible() && prompt::confirm(&format!("Remove {keys}?"))?) {
        return Err(CliError::hinted("nothing was removed", "to remove them without a question, add --force"));
    }
    remember_images(services, &chosen).await;
    remove_services(services, &chosen).await
}

async fn remember_images(services: &Services, removed: &[&Service]) {
    if let Err(error) = Remembered::keep(services, removed).await {
        warn(WarningCode::Incomplete, format!("the next \"up\" will take the newest image of each tag: {error}"));
    }
}

/// Returns when their tasks have stopped. Their volumes stay.
async fn remove_services(services: &Services, chosen: &[&Service]) -> Result<()> {
    for service in chosen {
        eprintln!("Removing service {}", services::name(service));
        services.client.delete(&service::path(&service.id), &[]).await?;
    }
    services.wait_until_ended(chosen).await?.then_some(()).ok_or_else(stack::list::unconfirmed)
}

pub async fn run(context: &Context, location: &Location, args: DownArgs) -> Result<()> {
    let outline = args.volumes.then(|| location.open()?.outline()).transpose()?;
    let name = outline.as_ref().map_or_else(|| location.name(), |stack| Ok(stack.name.clone()))?;
    let services = Services::fetch(&announced(context, &name).await?, &name).await?;
    source::check_checkout(&services.client, location).await?;
    let (client, chosen) = (&services.client, services.select_declared(&args.services, location)?);
    let volumes = match &outline {
        Some(stack) => confirmed_volumes(&services, stack, args.yes).await?,
        None => Vec::new(),
    };
    remember_images(&services, &chosen).await;
    if args.services.is_empty() {
        remove_project(&services).await?;
    } else {
        remove_services(&services, &chosen).await?;
    }
    for volume in volumes {
        volume.delete(client).await?;
    }
    Ok(())
}

/// Returns when its tasks have stopped. Its volumes stay.
pub async fn remove_project(services: &Services) -> Result<()> {
    stack::list::remove_one(&services.client, &services.project, false).await
}

/// Whether Compose would delete this volume with the service. It never deletes a mounted directory.
fn is_declared(spec: &ServiceSpec, volume: &str) -> bool {
    let is_meant = |name: &str| match name.split_once("{{.Task.Slot}}") {
        Some((start, end)) => volume
            .strip_prefix(start)
            .and_then(|it| it.strip_suffix(end))
            .is_some_and(|slot| slot.parse::<u64>().is_ok()),
        None => name == volume,
    };
    // An external volume has no label of the stack.
    let declares = |source: &MountSource| matches!(source, MountSource::Volume { name, labels, .. } if stack_of(labels).is_some() && is_meant(name));
    spec.task.container.mounts.iter().any(|mount| declares(&mount.source))
        || kept_volume_path(&spec.name, volume).is_some()
}

async fn confirmed_volumes(services: &Services, stack: &Stack, yes: bool) -> Result<Vec<Volume>> {
    let own: Vec<StackVolume> = decode(services.client.get(&stack::path(&stack.name, "/volumes")).await?)?;
    let mut volumes = Vec::new();
    for volume in Inventory::fetch(&services.client, true).await?.volumes {
        let is_own = own.iter().any(|it| it.name == volume.name);
        let is_declared = stack.services.iter().any(|service| is_declared(&service.spec, &volume.name));
        let is_shared = volume
            .copies
            .iter()
            .flat_map(|copy| &copy.users)
            .any(|user| services.all.iter().chain(&services.one_offs).all(|it| services::name(it) != user));
        let is_deleted = is_own && is_declared && !is_shared;
        for copy in volume.copies.iter().filter(|_| is_own || is_declared) {
            let size = if copy.size < 0 { "size unknown".to_owned() } else { human_size(copy.size, 3) };
            let shared = if is_declared && !is_deleted { ", because something else uses it" } else { "" };
            eprintln!(
                "{} {} on {} ({size}){shared}",
                if is_deleted { "Deletes:" } else { "Keeps:  " },
                volume.name,
                copy.node
            );
        }
        volumes.extend(is_deleted.then_some(volume));
    }
    volumes.iter().try_for_each(Volume::check_reachable)?;
    if yes
        || volumes.iter().all(|it| it.copies.is_empty())
        || prompt::is_possible() && prompt::confirm("Delete this data?")?
    {
        return Ok(volumes);
    }
    Err(CliError::hinted("nothing was removed", "to delete these volumes without a question, add --yes"))
}
