//! `swarm volume ls --trash` and `swarm volume undelete`.

use crate::client::{Client, decode};
use crate::commands::backup::recover::wait_for_volumes;
use crate::commands::common::ListArgs;
use crate::error::{CliError, Result};
use crate::output::table::Table;
use crate::output::warnings::show;
use crate::units::{ago, human_size};
use api_types::volumes::{StartedRestore, Trash, TrashEntry};
use clap::Args;
use serde_json::json;
use time::OffsetDateTime;

const ENTRIES: Table = Table {
    headers: &[
        ("ID", "ID"),
        ("Name", "VOLUME NAME"),
        ("Node", "NODE"),
        ("Size", "SIZE"),
        ("Reason", "REASON"),
        ("Since", "SINCE"),
        ("Expires", "EXPIRES"),
    ],
    template: "{{.ID}}\t{{.Name}}\t{{.Node}}\t{{.Size}}\t{{.Reason}}\t{{.Since}}",
    quiet: "ID",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct UndeleteArgs {
    /// Bring it back as the volume of this name, and leave the present one alone
    #[arg(long = "as", value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    renamed: Option<String>,
    /// Start the restore and do not wait for it
    #[arg(short, long)]
    detach: bool,
    /// The name of a removed volume, or an ID from "swarm volume ls --trash"
    #[arg(required = true, value_name = "VOLUME")]
    keys: Vec<String>,
}

pub async fn ls(client: &Client, args: ListArgs) -> Result<()> {
    if !args.filters.is_empty() {
        return Err(CliError::flag("--trash takes no --filter"));
    }
    client.require_progress()?;
    let trash: Trash = decode(client.get("/trash").await?)?;
    let row = |entry: &TrashEntry| {
        json!({
            "ID": entry.id,
            "Name": entry.volume,
            "Node": entry.node,
            "Size": human_size(entry.size.cast_signed(), 4),
            "Reason": entry.reason,
            "Since": ago(&entry.time, OffsetDateTime::now_utc()),
            "Expires": entry.expires.as_deref().unwrap_or("never"),
        })
    };
    ENTRIES.print(&trash.entries.iter().map(row).collect::<Vec<_>>(), &args.output())?;
    show(&trash.warnings.0);
    Ok(())
}

pub async fn undelete(client: &Client, args: UndeleteArgs) -> Result<()> {
    client.require_progress()?;
    let keys = args.keys.iter().map(|key| ("name", Some(key.as_str())));
    let query: Vec<_> = keys.chain([("as", args.renamed.as_deref())]).collect();
    let started: Vec<StartedRestore> = decode(client.post("/trash/undelete", &query, None).await?)?;
    wait_for_volumes(client, &started, args.detach).await
}
