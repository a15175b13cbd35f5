//! `swarm image outdated`.

use crate::client::{Client, decode};
use crate::error::{CliError, Result};
use crate::output::table::{Output, Table};
use api_types::images::{CheckedTag, TagStatus};
use clap::Args;
use serde_json::json;

const TAGS: Table = Table {
    headers: &[
        ("Image", "IMAGE"),
        ("Status", "STATUS"),
        ("Services", "SERVICES"),
        ("Digest", "DIGEST"),
        ("NewDigest", "NEW DIGEST"),
        ("Error", "ERROR"),
    ],
    template: "{{.Image}}\t{{.Status}}\t{{.Services}}",
    quiet: "Image",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct OutdatedArgs {
    /// Print only the outdated tags
    #[arg(short, long)]
    quiet: bool,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
}

pub async fn run(client: &Client, args: &OutdatedArgs) -> Result<()> {
    let all: Vec<CheckedTag> = match client.get("/outdated-images").await {
        Err(error) if error.is_not_found() => {
            Err(CliError::hinted("this manager cannot look up outdated images", "upgrade swarm on it"))
        }
        response => decode(response?),
    }?;
    let with = |status: TagStatus| all.iter().filter(move |tag| tag.status == status);
    let mut shown: Vec<&CheckedTag> =
        all.iter().filter(|tag| !args.quiet || tag.status == TagStatus::Outdated).collect();
    shown.dedup_by(|a, b| args.quiet && a.image == b.image);
    let rows = shown.iter().map(|tag| {
        let mut row = json!(tag);
        row["Services"] = tag.services.join(", ").into();
        row
    });
    TAGS.print(&rows.collect::<Vec<_>>(), &Output { quiet: args.quiet, format: args.format.as_deref() })?;
    if !args.quiet && with(TagStatus::Outdated).next().is_some() {
        eprintln!("To update, deploy again as you did before. \"swarm deploy\" needs --pull for that.");
    }
    with(TagStatus::Unknown).for_each(|tag| eprintln!("cannot check {}: {}", tag.image, tag.error));
    match with(TagStatus::Unknown).count() {
        0 => Ok(()),
        count => Err(CliError::usage(format!("{count} of {} images could not be checked", all.len()))),
    }
}
