//! `swarm image ls --cluster` and `swarm image prune --cluster`.

use super::reference;
use crate::client::Client;
use crate::commands::common::natural;
use crate::commands::image::list::LsArgs;
use crate::commands::image::name_and_tag;
use crate::error::Result;
use crate::json::{flag, int, list, text, texts};
use crate::output::table::{Table, write_out};
use crate::output::warnings::relay;
use crate::units::{human_size, short_id};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const VERSIONS: Table = Table {
    headers: &[
        ("Name", "NAME"),
        ("ID", "ID"),
        ("Platforms", "PLATFORMS"),
        ("Size", "SIZE"),
        ("Copies", "COPIES"),
        ("InUse", "IN USE"),
        ("Current", "CURRENT"),
        ("Reference", "REFERENCE"),
        ("Nodes", "NODES"),
        ("Stacks", "STACKS"),
        ("UploadedAt", "UPLOADED AT"),
    ],
    template: "{{.Name}}\t{{.ID}}\t{{.Platforms}}\t{{.Size}}\t{{.Copies}}\t{{.InUse}}",
    quiet: "Reference",
    ..Table::OURS
};

pub async fn ls(client: &Client, args: &LsArgs) -> Result<()> {
    let mut versions = client.list("/cluster-images", &[]).await?;
    versions.retain(|version| {
        let name = text(version, "/Name");
        (args.all || flag(version, "/Current") || flag(version, "/InUse"))
            && args.name.as_deref().is_none_or(|wanted| wanted == name || wanted == name_and_tag(name).0)
    });
    versions.sort_by(|a, b| {
        natural(text(a, "/Name"), text(b, "/Name")).then(flag(b, "/Current").cmp(&flag(a, "/Current")))
    });
    let rows: Vec<Value> = versions.iter().map(|version| row(version, args.no_trunc || args.digests)).collect();
    VERSIONS.print(&rows, &args.list.output())
}

fn row(version: &Value, whole: bool) -> Value {
    let (images, digest, name) = (list(version, "/Images"), text(version, "/Digest"), text(version, "/Name"));
    let nodes: BTreeSet<String> = images.iter().flat_map(|image| texts(image, "/Nodes")).collect();
    let in_use = match texts(version, "/Services") {
        services if !services.is_empty() => services.join(","),
        _ if flag(version, "/InUse") => "history".to_owned(),
        _ => "no".to_owned(),
    };
    let (shown, reference) = match name.split_once('@').filter(|_| flag(version, "/Kept")) {
        Some((repository, _)) => (format!("{repository}:<kept>"), name.to_owned()),
        None if flag(version, "/Current") => (name.to_owned(), reference(version)),
        None => (format!("{}:<none>", name_and_tag(name).0), reference(version)),
    };
    json!({
        "Name": shown,
        "ID": if whole { digest.to_owned() } else { short_id(digest).to_owned() },
        "Platforms": images.iter().map(|image| text(image, "/Platform")).collect::<Vec<_>>().join(","),
        "Size": human_size(images.iter().map(|image| int(image, "/Size")).sum(), 3),
        "Copies": int(version, "/Copies").to_string(),
        "InUse": in_use,
        "Current": flag(version, "/Current").to_string(),
        "Reference": reference,
        "Nodes": nodes.into_iter().collect::<Vec<_>>().join(","),
        "Stacks": texts(version, "/Stacks").join(","),
        "UploadedAt": text(version, "/UploadedAt"),
    })
}

pub async fn prune(client: &Client, dry_run: bool) -> Result<()> {
    let pruned = client.post("/cluster-images/prune", &[("dryRun", dry_run.then_some("1"))], None).await;
    let pruned = pruned?;
    let verb = if dry_run { "Would delete" } else { "Deleted" };
    for version in texts(&pruned, "/Versions") {
        write_out(&format!("{verb} from the cluster: {version}\n"));
    }
    for image in list(&pruned, "/Images") {
        let name = texts(image, "/Names").into_iter().next().unwrap_or_else(|| "<none>".to_owned());
        write_out(&format!("{verb} on {}: {} {name}\n", text(image, "/Node"), short_id(text(image, "/ID"))));
    }
    let total = if dry_run { "Would reclaim up to" } else { "Total reclaimed space:" };
    write_out(&format!("{total} {}\n", human_size(int(&pruned, "/SpaceReclaimed"), 4)));
    relay(&pruned);
    Ok(())
}
