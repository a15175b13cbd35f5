//! `swarm volume backup`, `verify` and `snapshots`.

use crate::client::{Client, segment};
use crate::commands::backup::scheduled;
use crate::commands::backup::target::FormatArgs;
use crate::error::Result;
use clap::Args;

#[derive(Debug, Args)]
pub struct RunArgs {
    /// Start it and do not wait
    #[arg(short, long)]
    detach: bool,
    #[arg(value_name = "VOLUME")]
    name: String,
}

#[derive(Debug, Args)]
pub struct SnapshotsArgs {
    #[command(flatten)]
    format: FormatArgs,
    /// Backup target to read [default: the volume's, else the only one]
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
    #[arg(value_name = "VOLUME")]
    name: String,
}

fn path(name: &str, verb: &str) -> String {
    format!("/cluster-volumes/{}/{verb}", segment(name))
}

pub async fn backup(client: &Client, args: RunArgs) -> Result<()> {
    scheduled::run(client, &path(&args.name, "backup"), scheduled::Work::Backup, args.detach).await
}

pub async fn verify(client: &Client, args: RunArgs) -> Result<()> {
    scheduled::run(client, &path(&args.name, "verify"), scheduled::Work::Verification, args.detach).await
}

pub async fn snapshots(client: &Client, args: SnapshotsArgs) -> Result<()> {
    scheduled::snapshots(client, &path(&args.name, "snapshots"), &[("target", args.target.as_deref())], &args.format)
        .await
}
