//! `swarm volume`: the volumes of this host, and those of the cluster.

mod archive;
mod backups;
pub mod cluster;
mod files;
pub mod moving;
mod standby;
mod trash;

use crate::Context;
use crate::client::filter;
use crate::client::{Client, segment};
use crate::commands::common::{InspectArgs, ListArgs, each, label_map, labels, natural, pairs};
use crate::commands::prune;
use crate::commands::unsupported::Unserved;
use crate::error::{CliError, Result};
use crate::json::{flag, list, text};
use crate::output::go_names::Object;
use crate::output::prompt::confirm;
use crate::output::table::{LABEL, Table, write_out};
use crate::units::human_size;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::io::IsTerminal as _;

pub const VOLUMES: Table = Table {
    headers: &[
        ("Driver", "DRIVER"),
        ("Name", "VOLUME NAME"),
        ("Scope", "SCOPE"),
        ("Mountpoint", "MOUNTPOINT"),
        ("Labels", "LABELS"),
        ("Availability", "AVAILABILITY"),
        ("Group", "GROUP"),
        ("Links", "LINKS"),
        ("Size", "SIZE"),
        ("Status", "STATUS"),
    ],
    template: "{{.Driver}}\t{{.Name}}",
    quiet: "Name",
    row: "*formatter.volumeContext",
    raw: "name: {{.Name}}\ndriver: {{.Driver}}\n",
    configured: "volumesFormat",
};

#[derive(Debug, Subcommand)]
pub enum VolumeCommand {
    /// List volumes
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Create a volume
    Create(CreateArgs),
    /// Show details of volumes
    Inspect(InspectArgs),
    /// Remove volumes; the trash keeps a service's data for seven days
    #[command(visible_alias = "remove")]
    Rm(RemoveArgs),
    /// Bring volumes back from the trash
    Undelete(trash::UndeleteArgs),
    /// Remove volumes that no container uses
    Prune(PruneArgs),
    /// Move a volume and its tasks to another node
    Move(moving::MoveArgs),
    /// Make one node's copy of a volume the one that tasks use
    Adopt(cluster::AdoptArgs),
    /// Unpin a volume from its node, abandoning its data, so that its tasks can start on any node
    Release(cluster::ReleaseArgs),
    /// List the standbys of volumes, with the age of each copy
    Standbys(standby::ListArgs),
    /// Replace a lost volume by its standby, giving up the writes since the last copy
    Promote(standby::PromoteArgs),
    /// Back up a volume that has x-backup now
    Backup(backups::RunArgs),
    /// List the backups of a volume
    Snapshots(backups::SnapshotsArgs),
    /// List the files of a volume's checkpoint or backup, or copy one out
    Files(files::FilesArgs),
    /// Restore volumes from their backups, keeping the copies that they replace
    Restore(super::backup::recover::VolumeArgs),
    /// Run a volume's verify command on its last backup now
    Verify(backups::RunArgs),
    /// Write a volume's content to a tar archive
    Export(archive::ExportArgs),
    /// Fill a new or empty volume from a tar archive
    Import(archive::ImportArgs),
    Update(Unserved),
}

#[derive(Debug, Args)]
pub struct LsArgs {
    #[command(flatten)]
    list: ListArgs,
    /// List the named volumes of all nodes, with their size and users
    #[arg(long)]
    cluster: bool,
    /// List the removed volumes, replaced copies and checkpoints that the nodes keep
    #[arg(long, conflicts_with = "cluster")]
    trash: bool,
}

#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Volume driver
    #[arg(short, long, default_value = "local")]
    driver: String,
    /// Driver option, KEY=VALUE (repeatable)
    #[arg(short, long = "opt", value_name = "OPTION")]
    options: Vec<String>,
    /// Set a label, KEY=VALUE (repeatable)
    #[arg(long = "label", value_name = "LABEL")]
    labels: Vec<String>,
    #[arg(value_name = "VOLUME")]
    name: Option<String>,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Ignore volumes that do not exist, and delete a service's or a project's data without asking
    #[arg(short, long)]
    force: bool,
    /// Free the space at once: skip the trash, or delete the entry of the trash with this name or ID
    #[arg(long)]
    now: bool,
    /// Remove the copy on this node, with the containers of ended tasks that used it
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
}

#[derive(Debug, Args)]
pub struct PruneArgs {
    /// Remove unused named volumes too, not only anonymous ones
    #[arg(short, long)]
    all: bool,
    /// Remove only what matches a filter, such as label=KEY=VALUE (repeatable)
    #[arg(long = "filter", value_name = "FILTER")]
    filters: Vec<String>,
    /// Skip the confirmation prompt
    #[arg(short, long)]
    force: bool,
}

pub async fn run(context: &Context, command: VolumeCommand) -> Result<()> {
    match command {
        VolumeCommand::Update(args) => args.answer(context),
        VolumeCommand::Prune(args) => prune(context, args).await,
        VolumeCommand::Ls(LsArgs { list, trash: true, .. }) => trash::ls(&context.client().await?, list).await,
        VolumeCommand::Undelete(args) => trash::undelete(&context.client().await?, args).await,
        VolumeCommand::Files(args) => files::run(&context.client().await?, args).await,
        VolumeCommand::Ls(LsArgs { list, cluster: false, .. }) => ls(&context.client().await?, list).await,
        VolumeCommand::Ls(LsArgs { list, cluster: true, .. }) => cluster::ls(&context.client().await?, list).await,
        VolumeCommand::Move(args) => moving::run(&context.client().await?, args).await,
        VolumeCommand::Release(args) => cluster::release(&context.client().await?, args).await,
        VolumeCommand::Standbys(args) => standby::ls(&context.client().await?, args).await,
        VolumeCommand::Promote(args) => standby::promote(&context.client().await?, args).await,
        VolumeCommand::Backup(args) => backups::backup(&context.client().await?, args).await,
        VolumeCommand::Verify(args) => backups::verify(&context.client().await?, args).await,
        VolumeCommand::Snapshots(args) => backups::snapshots(&context.client().await?, args).await,
        VolumeCommand::Restore(args) => super::backup::recover::volumes(&context.client().await?, args).await,
        VolumeCommand::Export(args) => archive::export(&context.client().await?, args).await,
        VolumeCommand::Import(args) => archive::import(&context.client().await?, args).await,
        VolumeCommand::Create(args) => create(&context.client().await?, args).await,
        VolumeCommand::Inspect(args) => args.run(&context.client().await?, Object::Volume, "/volumes").await,
        VolumeCommand::Adopt(args) => cluster::adopt(&context.client().await?, args).await,
        VolumeCommand::Rm(args) => {
            let (client, args) = (&context.client().await?, &args);
            each(&args.volumes, |name| async move { remove(client, &name, args).await }).await
        }
    }
}

async fn remove(client: &Client, name: &str, args: &RemoveArgs) -> Result<()> {
    let path = format!("/volumes/{}", segment(name));
    if args.now && args.node.is_none() && is_only_in_trash(client, name).await? {
        return match client.delete(&format!("/trash/{}", segment(name)), &[]).await {
            Err(error) if !(args.force && error.is_not_found()) => Err(error),
            _ => Ok(()),
        };
    }
    let mut is_confirmed = args.force;
    if !args.force && std::io::stdin().is_terminal() {
        let question = match &args.node {
            Some(node) => Some(cluster::removal_question(client, name, node).await),
            None => client.get(&path).await.ok().and_then(|volume| removal_question(name, &volume)),
        };
        if let Some(question) = question {
            is_confirmed = confirm(&question)?;
            if !is_confirmed {
                return Err(CliError::usage(format!("volume {name} was not removed")));
            }
        }
    }
    let force = ("force", is_confirmed.then_some("1"));
    let now = ("now", args.now.then_some("1"));
    let Some(node) = args.node.as_deref() else {
        return client.delete(&path, &[force, now]).await.map(drop);
    };
    // So that --force does not hide a mistyped node.
    client.get(&format!("/nodes/{}", segment(node))).await?;
    match client.delete(&format!("/cluster-volumes/{}/copy", segment(name)), &[("node", Some(node)), force, now]).await
    {
        Err(error) if !(args.force && error.is_not_found()) => Err(error),
        _ => Ok(()),
    }
}

/// Whether the host has no volume of this name, so that only an entry of the trash can be meant.
async fn is_only_in_trash(client: &Client, name: &str) -> Result<bool> {
    match client.get(&format!("/volumes/{}", segment(name))).await {
        Err(error) if error.is_not_found() => Ok(true),
        found => found.map(|_| false),
    }
}

/// `None` for a volume that the daemon removes without a confirmation.
fn removal_question(name: &str, volume: &Value) -> Option<String> {
    let fact = if flag(volume, "/Status/Reserved") {
        format!("A service of the cluster needs volume {name}")
    } else if volume["Status"]["ProjectData"].is_object() {
        format!("Volume {name} holds a mounted path of a project")
    } else {
        return None;
    };
    Some(format!("{fact}, and this may be its only copy. Delete its data?"))
}

async fn ls(client: &Client, args: ListArgs) -> Result<()> {
    let filters = filter::encode(&args.filters)?;
    let answer = client.get_with("/volumes", &[("filters", filters.as_deref())]).await?;
    let mut volumes = list(&answer, "/Volumes").to_vec();
    volumes.sort_by(|a, b| natural(text(a, "/Name"), text(b, "/Name")));
    let rows: Vec<Value> = volumes.iter().map(row).collect();
    VOLUMES.print(&rows, &args.output())
}

/// How much it holds and how many use it is told only with the space that is used on the host.
pub fn row(volume: &Value) -> Value {
    let used = |path: &str| volume.pointer(path).and_then(Value::as_i64).filter(|amount| *amount >= 0);
    let none = || "N/A".to_owned();
    json!({
        "Driver": text(volume, "/Driver"),
        "Name": text(volume, "/Name"),
        "Scope": text(volume, "/Scope"),
        "Mountpoint": text(volume, "/Mountpoint"),
        "Labels": labels(volume, "/Labels"),
        LABEL: label_map(volume, "/Labels"),
        "Links": used("/UsageData/RefCount").map_or_else(none, |count| count.to_string()),
        "Size": used("/UsageData/Size").map_or_else(none, |bytes| human_size(bytes, 4)),
        // Of volumes of the cluster, which there are none of.
        "Availability": "N/A",
        "Group": "N/A",
        "Status": "N/A",
    })
}

async fn prune(context: &Context, args: PruneArgs) -> Result<()> {
    filter::encode(&args.filters)?;
    let which = if args.all { "all volumes" } else { "all anonymous volumes" };
    let question = format!("This removes {which} that no container on this host uses, and their data. Continue?");
    if args.force || confirm(&question)? {
        prune::volumes(&context.client().await?, args.all, &args.filters).await?.tell();
    }
    Ok(())
}

async fn create(client: &Client, args: CreateArgs) -> Result<()> {
    let request = json!({
        "Name": args.name.unwrap_or_default(),
        "Driver": args.driver,
        "DriverOpts": pairs(&args.options),
        "Labels": pairs(&args.labels),
    });
    let created = client.post("/volumes/create", &[], Some(&request)).await?;
    write_out(&format!("{}\n", text(&created, "/Name")));
    Ok(())
}
