//! `swarm volume files`: lists the files of a checkpoint or a backup, and copies one out.

use crate::client::{Client, decode, segment};
use crate::commands::backup::recover::moment;
use crate::commands::backup::scheduled::seconds;
use crate::commands::backup::target::FormatArgs;
use crate::error::{CliError, Result};
use crate::output::table::Table;
use crate::output::warnings::warn;
use crate::output::{archive, escape};
use crate::units::{ago, human_size};
use api_types::volumes::{SavedCopy, VolumeFile, VolumeFiles};
use clap::Args;
use serde_json::json;
use std::path::{Path, PathBuf};
use swarm_model::volume_files::FileKind;
use swarm_model::warning::WarningCode;
use time::OffsetDateTime;

const FILES: Table = Table {
    headers: &[("Name", "NAME"), ("Type", "TYPE"), ("Size", "SIZE"), ("Modified", "MODIFIED")],
    template: "{{.Name}}\t{{.Type}}\t{{.Size}}\t{{.Modified}}",
    quiet: "Name",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct FilesArgs {
    /// Read the checkpoint with this number [default: the newest checkpoint or backup]
    #[arg(long, value_name = "NUMBER", conflicts_with_all = ["at", "snapshot", "target"])]
    checkpoint: Option<u64>,
    /// Read the last backup up to this time, such as 2h or 2026-01-02T13:00:00Z
    #[arg(long, value_name = "TIME", conflicts_with = "snapshot")]
    at: Option<String>,
    /// Read the backup whose ID starts with this
    #[arg(long, value_name = "ID")]
    snapshot: Option<String>,
    /// Backup target to read [default: the volume's, else the only one]
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
    /// Copy PATH to this file, or to standard output if it is "-"; a directory becomes a tar archive
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    format: FormatArgs,
    #[arg(value_name = "VOLUME")]
    name: String,
    /// A directory or a file, from the root of the volume
    #[arg(value_name = "PATH")]
    path: Option<String>,
}

pub async fn run(client: &Client, args: FilesArgs) -> Result<()> {
    client.require_progress()?;
    let route = format!("/cluster-volumes/{}", segment(&args.name));
    let checkpoint = args.checkpoint.map(|number| number.to_string());
    let at = moment(args.at.as_deref())?;
    let query = [
        ("path", args.path.as_deref()),
        ("checkpoint", checkpoint.as_deref()),
        ("at", at.as_deref()),
        ("snapshot", args.snapshot.as_deref()),
        ("target", args.target.as_deref()),
    ];
    let listed: VolumeFiles = decode(client.get_with(&format!("{route}/files"), &query).await?)?;
    let age = ago(&listed.time, OffsetDateTime::now_utc());
    eprintln!("{}", escape::line(&format!("From {} of {} ({age})", listed.source, seconds(&listed.time))));
    match &args.output {
        Some(output) => copy(client, &route, &args, &listed, output).await,
        None => print(&listed, &args.format),
    }
}

async fn copy(client: &Client, route: &str, args: &FilesArgs, listed: &VolumeFiles, output: &Path) -> Result<()> {
    let output = Some(output).filter(|path| *path != Path::new("-"));
    // It may be the very file that the user wants to compare with.
    if let Some(path) = output.filter(|path| path.is_file()) {
        return Err(CliError::hinted(format!("{} exists", path.display()), "remove it, or choose another name"));
    }
    if listed.kind == FileKind::Directory {
        archive::check(output)?;
        eprintln!("It is a directory, so it is written as a tar archive.");
    }
    // A newer copy may have been made since the listing.
    let (key, source) = match &listed.source {
        SavedCopy::Checkpoint(number) => ("checkpoint", number.to_string()),
        SavedCopy::Snapshot(id) => ("snapshot", id.clone()),
    };
    let query = [("path", args.path.as_deref()), (key, Some(source.as_str())), ("target", args.target.as_deref())];
    archive::write(client.take(&format!("{route}/file"), &query).await?.body, output).await
}

fn print(listed: &VolumeFiles, format: &FormatArgs) -> Result<()> {
    let row = |file: &VolumeFile| {
        let size = (file.kind == FileKind::File).then(|| human_size(file.size.cast_signed(), 3));
        json!({ "Name": file.name, "Type": file.kind, "Size": size.unwrap_or_default(), "Modified": seconds(&file.modified) })
    };
    FILES.print(&listed.files.iter().map(row).collect::<Vec<_>>(), &format.output())?;
    if listed.is_truncated {
        warn(WarningCode::Incomplete, format!("only {} files are listed; --output copies all", listed.files.len()));
    }
    Ok(())
}
