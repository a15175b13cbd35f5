//! `swarm deploy --from HOST --undo`: removes the project from the cluster, and then starts it under Docker again.

use super::super::commands::services::Services;
use super::super::commands::{announced, down};
use super::super::copies::Inventory;
use super::MoveArgs;
use super::docker::Docker;
use super::journal::{self, Journal, Phase, Store};
use crate::Context;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::output::prompt;
use crate::output::table::write_out;
use crate::output::warnings::warn;
use swarm_model::warning::WarningCode;

const OLDER_DATA: &str =
    "Docker has the data as it was before the move. What was written since stays in the cluster's volumes.";

pub async fn undo(context: &Context, project: &str, args: &MoveArgs) -> Result<()> {
    let from = match (args.hosts(), &journal::all(project)?[..]) {
        (named, [only]) if named.is_empty() => only.from.clone(),
        (named, _) => named,
    };
    let (store, mut journal) = Store::open(project, &from)?;
    if journal.phase == Phase::Idle {
        return Err(CliError::hinted(
            format!("no move of {project} has stopped anything, as far as this user on this machine has recorded"),
            "run this where the move began, with the same --from",
        ));
    }
    // The new side must not stop unless the old one can start.
    let docker = Docker::connect(project, &from).await?;
    if journal.before.services.is_empty() {
        journal.before = docker.survey().await?.after(&journal.before);
    }
    for container in journal.before.containers.iter().filter(|it| it.is_running && !it.is_task) {
        let gone = |error| {
            CliError::hinted(
                format!("cannot find Docker's container of {}: {error}", container.key),
                "run \"docker compose create\" there",
            )
        };
        docker.hosts[container.host].get(&format!("/containers/{}/json", container.id)).await.map_err(gone)?;
    }
    let cluster = async {
        let client = announced(context, project).await?;
        journal.bind_to(&client).await?;
        Services::fetch(&client, project).await
    };
    let cluster = cluster.await;
    let agree = |risk: String| {
        eprintln!("{risk}");
        match args.yes || prompt::is_possible() && prompt::confirm("Go back to Docker?")? {
            true => Ok(()),
            false => Err(CliError::hinted("nothing was changed", "to go back all the same, add --yes")),
        }
    };
    match &cluster {
        Ok(services) if !services.all.is_empty() => {
            agree(OLDER_DATA.to_owned())?;
            down::remove_project(services).await?;
        }
        Ok(services) => {
            let inventory = Inventory::fetch(&services.client, false).await.ok();
            if journal.may_have_newer_data(inventory.as_ref()) {
                agree(format!(
                    "{OLDER_DATA}\nThe cluster has no stack {project}. If it runs under another name, both sides will run."
                ))?;
            }
        }
        Err(error) if journal.may_have_newer_data(None) => {
            agree(format!("The cluster's side cannot be stopped, so both sides may then run: {error}"))?;
        }
        Err(_) => {}
    }
    journal.phase = Phase::Undoing;
    store.write(&journal)?;
    docker.start(&journal.before, &journal.order).await?;
    docker.remove_readers().await;
    if let Err(error) = async { remove_unused(&cluster?.client, &journal).await }.await {
        warn(WarningCode::Incomplete, format!("outdated copies of the data may be left in the cluster: {error}"));
    }
    std::fs::remove_file(&store.path).map_err(|error| CliError::file("remove", &store.path, &error))?;
    write_out(&format!("Project {project} runs under Docker again\n"));
    Ok(())
}

/// A later deploy would start on such a copy, which is outdated from now on.
async fn remove_unused(client: &Client, journal: &Journal) -> Result<()> {
    let inventory = Inventory::fetch(client, false).await?;
    for volume in journal.transfers.keys().filter_map(|name| inventory.get(name)) {
        if journal.owns_unused(volume) {
            volume.delete_import(client, &journal.id).await?;
        } else {
            eprintln!("Keeping volume {} on {}, because it may have newer data", volume.name, volume.copies[0].node);
        }
    }
    Ok(())
}
