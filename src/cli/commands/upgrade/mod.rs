//! `swarm upgrade`: installs a new binary on every node, one at a time.

mod file;

use super::maintenance::follow;
use crate::Context;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::json::{list, text};
use crate::output::table::{Output, Table, write_out};
use crate::output::warnings::relay;
use crate::units::{binary_size, parse_duration_ns};
use clap::Args;
use futures_util::{StreamExt as _, stream};
use hyper::Method;
use serde_json::Value;
use std::path::PathBuf;

const PLAN: Table = Table {
    headers: &[("Name", "NODE"), ("Action", "ACTION"), ("Reason", "REASON")],
    template: "{{.Name}}\t{{.Action}}\t{{.Reason}}",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct UpgradeArgs {
    /// Reject FILE unless it has this SHA-256 checksum
    #[arg(long, value_name = "HEX", value_parser = file::parse_checksum)]
    sha256: Option<String>,
    /// Return a node to its old binary if the new one is not ready within this time [default: 45s]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration_ns)]
    timeout: Option<i64>,
    /// Upgrade only this node (repeatable)
    #[arg(long = "node", value_name = "NODE")]
    nodes: Vec<String>,
    /// Upgrade the other nodes even if some decline
    #[arg(long)]
    partial: bool,
    /// Show what each node would do, without uploading anything
    #[arg(long)]
    dry_run: bool,
    /// Exit once the upgrade has started
    #[arg(short, long)]
    detach: bool,
    /// The new swarm binary, or a release tarball
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

pub async fn run(context: &Context, args: UpgradeArgs) -> Result<()> {
    let (offer, content) = file::read(&args.file, args.sha256.as_deref())?;
    let client = context.client().await?;
    let (size, timeout) = (offer.size.to_string(), args.timeout.map(|ns| (ns / 1_000_000_000).to_string()));
    let mut query =
        vec![("sha256", Some(&*offer.sha256)), ("size", Some(&*size)), ("architecture", Some(&*offer.architecture))];
    query.extend(args.nodes.iter().map(|node| ("node", Some(node.as_str()))));
    let plan = client.post("/swarm/upgrade/plan", &query, None).await?;
    if let Some(id) = Some(text(&plan, "/ID")).filter(|id| !id.is_empty()) {
        eprintln!("an upgrade to this binary is in progress");
        return if args.dry_run { Ok(()) } else { finish(&client, id, &args).await };
    }
    let nodes = list(&plan, "/Nodes");
    PLAN.print(nodes, &Output { quiet: false, format: None })?;
    let count = |action: &str| nodes.iter().filter(|node| text(node, "/Action") == action).count();
    if count("decline") > 0 && !args.partial {
        let message = format!("{} of {} nodes decline; no node was changed", count("decline"), nodes.len());
        return Err(match count("upgrade") {
            0 => CliError::usage(message),
            _ => CliError::hinted(message, "to upgrade only the others, add --partial"),
        });
    }
    if count("upgrade") == 0 {
        eprintln!("no node to upgrade");
        return Ok(());
    }
    if args.dry_run {
        eprintln!("the binary's version is not checked yet: a real run does that before it changes a node");
        return Ok(());
    }
    eprintln!("copying {} (SHA-256 {}) to the nodes", binary_size(offer.size.cast_signed()), offer.sha256);
    query.extend([("timeout", timeout.as_deref()), ("partial", args.partial.then_some("true"))]);
    let headers = [("content-type", "application/octet-stream".to_owned())];
    let content = stream::iter([Ok(content)]).boxed();
    let mut response = client.objects(Method::POST, "/swarm/upgrade", &query, &headers, Some(content)).await?;
    let started = response.next().await.ok_or_else(|| CliError::usage("the response to /swarm/upgrade is empty"))??;
    relay(&started);
    eprintln!("upgrading to version {}", text(&started, "/Version"));
    finish(&client, text(&started, "/ID"), &args).await
}

async fn finish(client: &Client, id: &str, args: &UpgradeArgs) -> Result<()> {
    if args.detach {
        write_out(&format!("{id}\n"));
        eprintln!("hint: \"swarm node maintain --status\" shows the progress");
        return Ok(());
    }
    let run = follow(client, id).await?;
    let is_left = |node: &&Value| text(node, "/State") != "succeeded";
    let left: Vec<_> = list(&run, "/Nodes").iter().filter(is_left).map(|node| text(node, "/Name")).collect();
    match left.is_empty() || args.partial {
        true => Ok(()),
        false => Err(CliError::usage(format!("these nodes were not upgraded: {}", left.join(", ")))),
    }
}
