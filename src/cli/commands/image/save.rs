//! `swarm image save`: images as an archive.

use super::transfer::platform;
use crate::client::Client;
use crate::error::Result;
use crate::output::archive;
use clap::Args;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct SaveArgs {
    /// Write the archive to this file [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Save only this platform, such as linux/arm64
    #[arg(long, value_name = "PLATFORM")]
    platform: Option<String>,
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

pub async fn run(client: &Client, args: SaveArgs) -> Result<()> {
    archive::check(args.output.as_deref())?;
    let platform = platform(args.platform.as_deref())?;
    let mut query: Vec<(&str, Option<&str>)> =
        args.images.iter().map(|image| ("names", Some(image.as_str()))).collect();
    query.push(("platform", platform.as_deref()));
    archive::write(client.bytes("/images/get", &query).await?.stream, args.output.as_deref()).await
}
