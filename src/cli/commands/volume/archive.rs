//! `swarm volume export` and `swarm volume import`.

use crate::client::{Client, segment};
use crate::commands::image::transfer::upload;
use crate::error::Result;
use crate::output::archive;
use crate::output::table::write_out;
use crate::output::warnings::warn;
use clap::Args;
use std::path::PathBuf;
use swarm_model::warning::WarningCode;

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Write to a file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Export this node's copy [default: the node that holds the volume, or else this one]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    #[arg(value_name = "VOLUME")]
    name: String,
}

#[derive(Debug, Args)]
pub struct ImportArgs {
    /// Read from a file instead of standard input (tar, optionally compressed with gzip, zstd or xz)
    #[arg(short, long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Import on this node [default: the node that holds the volume, or else this one]
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    #[arg(value_name = "VOLUME")]
    name: String,
}

fn path(name: &str) -> String {
    format!("/volumes/{}/archive", segment(name))
}

pub async fn export(client: &Client, args: ExportArgs) -> Result<()> {
    archive::check(args.output.as_deref())?;
    let response = client.take(&path(&args.name), &[("node", args.node.as_deref())]).await?;
    if response.headers.contains_key("swarm-volume-in-use") {
        warn(
            WarningCode::SharedDirectory,
            format!(
                "volume {} is in use, so the archive may be inconsistent; stop its containers for an exact copy",
                args.name
            ),
        );
    }
    archive::write(response.body, args.output.as_deref()).await
}

pub async fn import(client: &Client, args: ImportArgs) -> Result<()> {
    client.put(&path(&args.name), &[("node", args.node.as_deref())], upload(args.input.as_deref())?).await?;
    write_out(&format!("{}\n", args.name));
    Ok(())
}
