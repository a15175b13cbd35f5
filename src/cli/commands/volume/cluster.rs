//! `swarm volume ls --cluster`, `swarm volume adopt` and `swarm volume release`.

use crate::client::{Client, decode, filter, segment};
use crate::commands::common::{ListArgs, natural};
use crate::error::{CliError, Result};
use crate::json::text;
use crate::output::prompt::confirm;
use crate::output::table::{Table, write_out};
use crate::output::warnings::{show, warn};
use crate::units::human_size;
use api_types::volumes::{ClusterVolume, ClusterVolumes, NodeCopy};
use clap::Args;
use serde_json::{Value, json};
use swarm_model::model::CopyState;
use swarm_model::warning::WarningCode;

const COPIES: Table = Table {
    headers: &[("Name", "VOLUME NAME"), ("Node", "NODE"), ("Size", "SIZE"), ("Users", "USERS"), ("Status", "STATUS")],
    template: "{{.Name}}\t{{.Node}}\t{{.Size}}\t{{.Users}}\t{{.Status}}",
    quiet: "Name",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct ReleaseArgs {
    /// Skip the confirmation prompt
    #[arg(short, long)]
    force: bool,
    #[arg(value_name = "VOLUME")]
    name: String,
}

#[derive(Debug, Args)]
pub struct AdoptArgs {
    #[arg(value_name = "VOLUME")]
    name: String,
    /// The node whose copy to use
    #[arg(value_name = "NODE")]
    node: String,
}

/// The volumes that the store records on the node `id`. A record outlives a prune, but then there is nothing to move or lose.
pub async fn held_by(client: &Client, id: &str) -> Result<Vec<ClusterVolume>> {
    Ok(listed_on(&decode(client.get("/cluster-volumes").await?)?, id))
}

/// As [`held_by`], from the response of `/cluster-volumes`.
pub fn listed_on(response: &ClusterVolumes, id: &str) -> Vec<ClusterVolume> {
    let is_gone = |volume: &ClusterVolume| volume.removed && volume.tasks.is_empty();
    response.volumes.iter().filter(|volume| volume.node_id == id && !is_gone(volume)).cloned().collect()
}

pub async fn inspect(client: &Client, name: &str) -> Result<ClusterVolume> {
    decode(client.get(&format!("/cluster-volumes/{}", segment(name))).await?)
}

pub async fn ls(client: &Client, args: ListArgs) -> Result<()> {
    let filters = filter::encode(&args.filters)?;
    let query = [("copies", Some("1")), ("filters", filters.as_deref())];
    let mut all: ClusterVolumes = decode(client.get_with("/cluster-volumes", &query).await?)?;
    all.volumes.sort_by(|a, b| natural(&a.name, &b.name));
    let shown = if args.quiet { 1 } else { usize::MAX };
    let rows = all.volumes.iter().flat_map(|volume| volume.copies.iter().take(shown).map(|copy| row(volume, copy)));
    COPIES.print(&rows.collect::<Vec<_>>(), &args.output())?;
    show(&all.warnings.0);
    Ok(())
}

fn row(volume: &ClusterVolume, copy: &NodeCopy) -> Value {
    let standby = volume.standby_node.as_deref().unwrap_or_default();
    // The record outlives the data. That is a problem only if something needs the volume.
    let is_removed = copy.state == CopyState::Missing && volume.removed && copy.users.is_empty();
    let state = if is_removed { "removed" } else { copy.state.as_str() };
    let status = match &volume.moving {
        _ if copy.node_id != volume.node_id => state.to_owned(),
        Some(moving) if moving.is_promotion => format!("{state}, its standby on {standby} is being promoted"),
        Some(moving) if moving.snapshot.is_some() => format!("{state}, being restored on {}", moving.node),
        Some(moving) => format!("{state}, moving to {}", moving.node),
        None if !volume.error.is_empty() => format!("{state}, last move failed: {}", volume.error),
        None if !standby.is_empty() => format!("{state}, standby on {standby}"),
        None => state.to_owned(),
    };
    json!({
        "Name": volume.name,
        "Node": copy.node,
        "Size": if copy.size < 0 { "N/A".to_owned() } else { human_size(copy.size, 4) },
        "Users": copy.users.join(","),
        "Status": status,
    })
}

pub async fn adopt(client: &Client, args: AdoptArgs) -> Result<()> {
    let path = format!("/cluster-volumes/{}/adopt", segment(&args.name));
    client.post(&path, &[("node", Some(args.node.as_str()))], None).await?;
    write_out(&format!("{}\n", args.name));
    Ok(())
}

/// What to ask before the copy on `node` is deleted.
pub async fn removal_question(client: &Client, name: &str, node: &str) -> String {
    let volume = inspect(client, name).await.unwrap_or_default();
    let found = client.get(&format!("/nodes/{}", segment(node))).await.unwrap_or_default();
    let note = match volume.node_id.as_str() {
        "" => String::new(),
        holder if holder == text(&found, "/ID") => "This is the copy that tasks use. ".to_owned(),
        _ => format!("Tasks use the copy on {}. ", volume.node),
    };
    format!("{note}Delete the data of volume {name} on {node}?")
}

pub async fn release(client: &Client, args: ReleaseArgs) -> Result<()> {
    let path = format!("/cluster-volumes/{}", segment(&args.name));
    let volume = inspect(client, &args.name).await?;
    let question = format!(
        "Tasks that use volume {} will no longer stay with its data on {}. On another node they start with an empty \
         volume or an old copy. Continue?",
        args.name, volume.node
    );
    if let Some(node) = &volume.standby_node {
        warn(
            WarningCode::DataNotKept,
            format!("its standby on {node} has recent data; \"swarm volume promote {}\" uses that", args.name),
        );
    }
    if !args.force && !confirm(&question)? {
        return Err(CliError::hinted(format!("volume {} was not released", args.name), "answer y, or pass --force"));
    }
    // Names the node that the user agreed to, in case the volume has moved meanwhile.
    client.post(&format!("{path}/release"), &[("node", Some(volume.node_id.as_str()))], None).await?;
    write_out(&format!("{}\n", args.name));
    Ok(())
}
