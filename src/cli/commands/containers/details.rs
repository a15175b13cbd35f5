//! What containers have: their processes, ports, changes, and all their files.

use crate::client::{Client, segment};
use crate::commands::common::natural;
use crate::error::{CliError, Result};
use crate::json::{int, list, object, text, texts};
use crate::output::archive;
use crate::output::table::{align_from, write_out};
use clap::Args;
use serde_json::Value;
use std::path::PathBuf;

/// Least width of a column of processes, as docker prints them.
const PROCESS_WIDTH_MIN: usize = 20;

#[derive(Debug, Args)]
pub struct TopArgs {
    /// Container, followed by ps(1) options that select the columns: -ef, aux, -o pid,comm
    #[arg(required = true, num_args = 1.., trailing_var_arg = true, value_names = ["CONTAINER", "OPTION"])]
    words: Vec<String>,
}

#[derive(Debug, Args)]
pub struct PortArgs {
    #[arg(value_name = "CONTAINER")]
    container: String,
    /// Show only the mapping of this container port
    #[arg(value_name = "PORT[/PROTOCOL]")]
    port: Option<String>,
}

#[derive(Debug, Args)]
pub struct DiffArgs {
    #[arg(value_name = "CONTAINER")]
    container: String,
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Write the archive to this file [default: standard output]
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[arg(value_name = "CONTAINER")]
    container: String,
}

pub async fn top(client: &Client, args: TopArgs) -> Result<()> {
    let (container, options) = args.words.split_first().map_or(("", [].as_slice()), |(name, rest)| (name, rest));
    let options = (!options.is_empty()).then(|| options.join(" "));
    print_processes(client, container, options.as_deref()).await
}

/// `options` are those of ps(1).
pub async fn print_processes(client: &Client, container: &str, options: Option<&str>) -> Result<()> {
    let path = format!("/containers/{}/top", segment(container));
    let found = client.get_with(&path, &[("ps_args", options)]).await?;
    let mut lines = vec![texts(&found, "/Titles").join("\t")];
    lines.extend(list(&found, "/Processes").iter().map(|process| texts(process, "").join("\t")));
    write_out(&align_from(&lines, PROCESS_WIDTH_MIN));
    Ok(())
}

pub async fn port(client: &Client, args: PortArgs) -> Result<()> {
    let container = client.get(&format!("/containers/{}/json", segment(&args.container))).await?;
    let wanted = args.port.as_ref().map(|port| if port.contains('/') { port.clone() } else { format!("{port}/tcp") });
    let mut lines = Vec::new();
    for (port, places) in object(&container, "/NetworkSettings/Ports").into_iter().flatten() {
        if wanted.as_ref().is_some_and(|wanted| wanted != port) {
            continue;
        }
        for place in list(places, "") {
            let (ip, number) = (text(place, "/HostIp"), text(place, "/HostPort"));
            let address = if ip.contains(':') { format!("[{ip}]:{number}") } else { format!("{ip}:{number}") };
            lines.push(if wanted.is_some() { address } else { format!("{port} -> {address}") });
        }
    }
    if let (Some(port), true) = (&args.port, lines.is_empty()) {
        return Err(CliError::usage(format!("no public port '{port}' published for {}", args.container)));
    }
    lines.sort_by(|a, b| natural(a, b));
    lines.iter().for_each(|line| write_out(&format!("{line}\n")));
    Ok(())
}

pub async fn diff(client: &Client, args: DiffArgs) -> Result<()> {
    let changes = client.list(&format!("/containers/{}/changes", segment(&args.container)), &[]).await?;
    let line = |change: &Value| {
        let kind = match int(change, "/Kind") {
            0 => "C",
            1 => "A",
            _ => "D",
        };
        format!("{kind} {}\n", text(change, "/Path"))
    };
    write_out(&changes.iter().map(line).collect::<String>());
    Ok(())
}

pub async fn export(client: &Client, args: ExportArgs) -> Result<()> {
    archive::check(args.output.as_deref())?;
    let taken = client.take(&format!("/containers/{}/export", segment(&args.container)), &[]).await?;
    archive::write(taken.body, args.output.as_deref()).await
}
