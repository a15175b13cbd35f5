//! `swarm volume ls --cluster`, `swarm volume adopt` and `swarm volume release`.

use crate::client::{Client, filter, segment};
use crate::commands::common::{ListArgs, natural};
use crate::error::{CliError, Result};
use crate::json::{int, list, object, text, texts};
use crate::output::prompt::confirm;
use crate::output::table::{Table, write_out};
use crate::output::warnings::{relay, warn};
use crate::units::human_size;
use clap::Args;
use serde_json::{Value, json};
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
pub async fn held_by(client: &Client, id: &str) -> Result<Vec<Value>> {
    Ok(listed_on(&client.get("/cluster-volumes").await?, id))
}

/// As [`held_by`], from the response of `/cluster-volumes`.
pub fn listed_on(response: &Value, id: &str) -> Vec<Value> {
    let is_gone = |volume: &Value| volume["Removed"] == true && list(volume, "/Tasks").is_empty();
    list(response, "/Volumes")
        .iter()
        .filter(|volume| text(volume, "/NodeID") == id && !is_gone(volume))
        .cloned()
        .collect()
}

pub async fn ls(client: &Client, args: ListArgs) -> Result<()> {
    let filters = filter::encode(&args.filters)?;
    let response =
        client.get_with("/cluster-volumes", &[("copies", Some("1")), ("filters", filters.as_deref())]).await?;
    let mut volumes = list(&response, "/Volumes").to_vec();
    volumes.sort_by(|a, b| natural(text(a, "/Name"), text(b, "/Name")));
    let shown = if args.quiet { 1 } else { usize::MAX };
    let rows =
        volumes.iter().flat_map(|volume| list(volume, "/Copies").iter().take(shown).map(|copy| row(volume, copy)));
    COPIES.print(&rows.collect::<Vec<_>>(), &args.output())?;
    relay(&response);
    Ok(())
}

fn row(volume: &Value, copy: &Value) -> Value {
    let (state, size) = (text(copy, "/State"), int(copy, "/Size"));
    let standby = text(volume, "/StandbyNode");
    let holds_it = text(copy, "/NodeID") == text(volume, "/NodeID");
    // The record outlives the data. That is a problem only if something needs the volume.
    let is_removed = state == "missing" && volume["Removed"] == true && list(copy, "/Users").is_empty();
    let state = if is_removed { "removed" } else { state };
    let status = match (object(volume, "/Move"), text(volume, "/Error")) {
        (Some(_), _) if holds_it && volume["Move"]["IsPromotion"] == true => {
            format!("{state}, its standby on {standby} is being promoted")
        }
        (Some(_), _) if holds_it && !text(volume, "/Move/Snapshot").is_empty() => {
            format!("{state}, being restored on {}", text(volume, "/Move/Node"))
        }
        (Some(_), _) if holds_it => format!("{state}, moving to {}", text(volume, "/Move/Node")),
        (None, error) if holds_it && !error.is_empty() => format!("{state}, last move failed: {error}"),
        _ if holds_it && !standby.is_empty() => format!("{state}, standby on {standby}"),
        _ => state.to_owned(),
    };
    json!({
        "Name": text(volume, "/Name"),
        "Node": text(copy, "/Node"),
        "Size": if size < 0 { "N/A".to_owned() } else { human_size(size, 4) },
        "Users": texts(copy, "/Users").join(","),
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
    let volume = client.get(&format!("/cluster-volumes/{}", segment(name))).await.unwrap_or_default();
    let found = client.get(&format!("/nodes/{}", segment(node))).await.unwrap_or_default();
    let note = match text(&volume, "/NodeID") {
        "" => String::new(),
        holder if holder == text(&found, "/ID") => "This is the copy that tasks use. ".to_owned(),
        _ => format!("Tasks use the copy on {}. ", text(&volume, "/Node")),
    };
    format!("{note}Delete the data of volume {name} on {node}?")
}

pub async fn release(client: &Client, args: ReleaseArgs) -> Result<()> {
    let path = format!("/cluster-volumes/{}", segment(&args.name));
    let volume = client.get(&path).await?;
    let question = format!(
        "Tasks that use volume {} will no longer stay with its data on {}. On another node they start with an empty \
         volume or an old copy. Continue?",
        args.name,
        text(&volume, "/Node")
    );
    if let Some(node) = volume["StandbyNode"].as_str() {
        warn(
            WarningCode::DataNotKept,
            format!("its standby on {node} has recent data; \"swarm volume promote {}\" uses that", args.name),
        );
    }
    if !args.force && !confirm(&question)? {
        return Err(CliError::hinted(format!("volume {} was not released", args.name), "answer y, or pass --force"));
    }
    // Names the node that the user agreed to, in case the volume has moved meanwhile.
    client.post(&format!("{path}/release"), &[("node", Some(text(&volume, "/NodeID")))], None).await?;
    write_out(&format!("{}\n", args.name));
    Ok(())
}
