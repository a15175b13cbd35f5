//! `swarm cp`: files between a container, on whatever node it is, and this host.
//!
//! The API knows tar archives that are packed from a path and unpacked into a directory. Where a copy ends up and what
//! it is called then depends on what is at its destination: [`destination`] decides it, as `cp -a` does.

mod destination;
mod pack;
mod unpack;

use crate::client::{Client, Upload, segment};
use crate::error::{CliError, Result};
use crate::json::{int, text};
use crate::output::archive;
use crate::output::terminal;
use crate::units::human_size;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::Args;
pub use destination::clean;
use destination::{Found, Source, join, split};
use futures_util::StreamExt as _;
use hyper::HeaderMap;
use serde_json::Value;
use std::io::IsTerminal as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use tokio_util::io::ReaderStream;

/// Bytes of standard input that are sent at a time.
const CHUNK_BYTES: usize = 64 << 10;
/// Bits of Go's `fs.FileMode`, in which the API tells what a file is.
const GO_DIR: i64 = 1 << 31;
const GO_SYMLINK: i64 = 1 << 27;
/// Devices, pipes, sockets and what has no name.
const GO_SPECIAL: i64 = 1 << 26 | 1 << 25 | 1 << 24 | 1 << 21 | 1 << 19;

#[derive(Clone, Debug, Args)]
pub struct CopyArgs {
    /// Make the container's user the owner of files copied into it
    #[arg(short, long)]
    pub(crate) archive: bool,
    /// If the source is a symbolic link, copy its target
    #[arg(short = 'L', long)]
    pub(crate) follow_link: bool,
    /// Do not print the amount copied [default: print it only on a terminal]
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) quiet: Option<bool>,
    /// Source: CONTAINER:PATH, a local path, or - to read a tar archive from standard input
    #[arg(value_name = "FROM")]
    pub(crate) from: String,
    /// Destination: CONTAINER:PATH, a local path, or - to write a tar archive to standard output
    #[arg(value_name = "TO")]
    pub(crate) to: String,
}

/// `CONTAINER:PATH`. A path here with a colon in it is absolute or begins with a dot.
pub(crate) fn in_container(word: &str) -> Option<(&str, &str)> {
    let (container, path) = word.split_once(':').filter(|_| !Path::new(word).has_root())?;
    (!container.starts_with('.')).then_some((container, path))
}

pub async fn run(client: &Client, args: CopyArgs) -> Result<()> {
    for (word, name) in [(&args.from, "source"), (&args.to, "destination")] {
        if word.is_empty() {
            return Err(CliError::usage(format!("{name} can not be empty")));
        }
    }
    let quiet = args.quiet.unwrap_or_else(|| !std::io::stdout().is_terminal());
    let count = Arc::new(AtomicI64::new(0));
    match (in_container(&args.from), in_container(&args.to)) {
        (Some((container, path)), None) if args.to == "-" => {
            let (path, _) = followed(client, container, path, args.follow_link).await?;
            let taken = client.take(&archive_of(container), &[("path", Some(&path))]).await?;
            return archive::write(taken.body, None).await;
        }
        (Some((container, path)), None) => fetch(client, container, path, &args, count.clone()).await?,
        (None, Some((container, path))) => send(client, container, path, &args, count.clone()).await?,
        (Some(_), Some(_)) => return Err(CliError::usage("copying between containers is not supported")),
        (None, None) => return Err(CliError::usage("must specify at least one container source")),
    }
    if !quiet {
        eprintln!("Successfully copied {} to {}", human_size(count.load(Ordering::Relaxed), 3), args.to);
    }
    Ok(())
}

fn archive_of(container: &str) -> String {
    format!("/containers/{}/archive", segment(container))
}

/// API `ContainerPathStat`, from the answer's header.
fn stat(headers: &HeaderMap) -> Result<Value> {
    let decoded = headers.get("x-docker-container-path-stat").and_then(|value| STANDARD.decode(value).ok());
    let read = decoded.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    read.ok_or_else(|| CliError::usage("the daemon returned no file information for that path"))
}

async fn stat_of(client: &Client, container: &str, path: &str) -> Result<Value> {
    stat(&client.head(&archive_of(container), &[("path", Some(path))]).await?)
}

/// Follows a symbolic link.
pub(crate) async fn is_directory(client: &Client, container: &str, path: &str) -> Result<bool> {
    Ok(is(&stat_of(client, container, &followed(client, container, path, true).await?.0).await?, GO_DIR))
}

fn is(stat: &Value, kind: i64) -> bool {
    int(stat, "/mode") & kind != 0
}

/// The path that is to be packed, and the name that the copy has: a link's own, also when what it leads to is copied.
async fn followed(client: &Client, container: &str, path: &str, follow: bool) -> Result<(String, String)> {
    let name = split(path).1;
    if follow
        && let Ok(found) = stat_of(client, container, path).await
        && is(&found, GO_SYMLINK)
    {
        return Ok((join(&split(path).0, text(&found, "/linkTarget")), name));
    }
    Ok((path.to_owned(), name))
}

/// From a container to this host.
async fn fetch(client: &Client, container: &str, path: &str, args: &CopyArgs, count: Arc<AtomicI64>) -> Result<()> {
    let destination = destination::local(&args.to)?;
    let (path, name) = followed(client, container, path, args.follow_link).await?;
    let taken = client.take(&archive_of(container), &[("path", Some(&path))]).await?;
    let is_dir = is(&stat(&taken.headers)?, GO_DIR);
    let put = destination::put(&Source { name, is_dir }, &destination)?;
    let body = taken.body.map(move |chunk| {
        count.fetch_add(chunk.as_ref().map_or(0, Bytes::len) as i64, Ordering::Relaxed);
        chunk.map_err(std::io::Error::other)
    });
    unpack::unpack(body.boxed(), split(&path).1, put).await
}

/// From this host to a container.
async fn send(client: &Client, container: &str, path: &str, args: &CopyArgs, count: Arc<AtomicI64>) -> Result<()> {
    let destination = there(client, container, path).await?;
    let shown = format!("{container}:{path}");
    let (folder, upload, packing): (String, Upload, _) = if args.from == "-" {
        if !matches!(destination.is_dir, Some(true)) {
            return Err(CliError::usage(format!("destination \"{shown}\" must be a directory")));
        }
        (destination.path, ReaderStream::with_capacity(terminal::own(&std::io::stdin())?, CHUNK_BYTES).boxed(), None)
    } else {
        let (source, from) = destination::source(&args.from, args.follow_link)?;
        let put = destination::put(&source, &destination);
        if put.is_err() && destination.is_dir.is_none() {
            // The directory also seems to be missing if the container is.
            client.get(&format!("/containers/{}/json", segment(container))).await?;
        }
        let put = put?;
        let (upload, packing) = pack::pack(from, put.name);
        (put.folder, upload, Some(packing))
    };
    let upload = upload.map(move |chunk| {
        count.fetch_add(chunk.as_ref().map_or(0, Bytes::len) as i64, Ordering::Relaxed);
        chunk
    });
    let query = [
        ("copyUIDGID", args.archive.then_some("true")),
        ("noOverwriteDirNonDir", Some("true")),
        ("path", Some(folder.as_str())),
    ];
    let sent = client.put(&archive_of(container), &query, upload.boxed()).await;
    match packing {
        // What could not be packed is why it broke; a daemon that refused has said why itself.
        Some(packing) if matches!(sent, Err(CliError::Broken { .. })) => match packing.await {
            Ok(Err(error)) if error.kind() != std::io::ErrorKind::BrokenPipe => Err(CliError::usage(error.to_string())),
            Ok(_) | Err(_) => sent,
        },
        Some(_) | None => sent,
    }
}

/// What is at the destination in a container. What cannot be learned counts as not there: then the copy itself fails
/// with the reason, or there is none.
async fn there(client: &Client, container: &str, path: &str) -> Result<Found> {
    let mut found = Found { path: path.to_owned(), is_dir: None };
    let Ok(mut stat) = stat_of(client, container, path).await else { return Ok(found) };
    if is(&stat, GO_SYMLINK) {
        found.path = join(&split(path).0, text(&stat, "/linkTarget"));
        match stat_of(client, container, &found.path).await {
            Ok(target) => stat = target,
            Err(_) => return Ok(found),
        }
    }
    if is(&stat, GO_SPECIAL) {
        let shown = format!("{container}:{path}");
        return Err(CliError::usage(format!("destination \"{shown}\" must be a directory or a regular file")));
    }
    found.is_dir = Some(is(&stat, GO_DIR));
    Ok(found)
}

/// An error of a file here.
fn fault(doing: &str, path: &Path, error: &std::io::Error) -> CliError {
    CliError::file(doing, path, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_is_before_the_colon_unless_it_is_a_path() {
        assert_eq!(in_container("web:/etc"), Some(("web", "/etc")));
        assert_eq!(in_container("web:"), Some(("web", "")));
        for here in ["/a:b", "./a:b", "../a:b", "a", "-"] {
            assert_eq!(in_container(here), None, "{here}");
        }
    }
}
