//! Images to and from elsewhere: `swarm image pull`, `push`, `load`, `import`.

use super::cluster::{self, ClusterArgs};
use super::name_and_tag;
use crate::client::registry_auth;
use crate::client::{Client, Upload, image_segment};
use crate::error::{CliError, Result};
use crate::json::{int, text};
use crate::output::progress::{Board, bar};
use crate::output::table::write_out;
use crate::platform;
use crate::units::human_size;
use clap::Args;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use hyper::Method;
use serde_json::{Value, json};
use std::fs::File;
use std::path::{Path, PathBuf};
use tokio_util::io::ReaderStream;

/// Bytes of a file that are sent at a time: large enough that the copying costs little.
const CHUNK_BYTES: usize = 128 << 10;
const BAR_WIDTH: usize = 50;

#[derive(Debug, Args)]
pub struct PullArgs {
    /// Pull every tag of the repository
    #[arg(short, long)]
    all_tags: bool,
    /// Image platform, such as linux/arm64
    #[arg(long, value_name = "PLATFORM")]
    platform: Option<String>,
    /// Print only the image name
    #[arg(short, long)]
    quiet: bool,
    #[arg(value_name = "NAME[:TAG|@DIGEST]")]
    image: String,
}

#[derive(Debug, Args)]
pub struct PushArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Push every tag of the repository
    #[arg(short, long, conflicts_with = "cluster")]
    all_tags: bool,
    /// Push the image only if it is for this platform, such as linux/arm64
    #[arg(long, value_name = "PLATFORM", conflicts_with = "cluster")]
    platform: Option<String>,
    /// Print only the image name
    #[arg(short, long)]
    quiet: bool,
    #[arg(value_name = "IMAGE[:TAG]")]
    image: String,
}

#[derive(Debug, Args)]
pub struct LoadArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// With --cluster: store the image under this name instead of those in the archive
    #[arg(short, long, value_name = "NAME[:TAG]", requires = "cluster")]
    pub(super) tag: Option<String>,
    /// Read the archive from this file [default: standard input]
    #[arg(short, long, value_name = "FILE")]
    pub(super) input: Option<PathBuf>,
    /// Load only this platform, such as linux/arm64
    #[arg(long, value_name = "PLATFORM")]
    pub(super) platform: Option<String>,
    /// Print only the loaded images
    #[arg(short, long)]
    pub(super) quiet: bool,
}

#[derive(Debug, Args)]
pub struct ImportArgs {
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
    /// Dockerfile instruction to apply to the new image, such as "ENV A=b" (repeatable)
    #[arg(short, long = "change", value_name = "CHANGE")]
    pub(super) changes: Vec<String>,
    /// Comment to record in the image's history
    #[arg(short, long, value_name = "MESSAGE")]
    pub(super) message: Option<String>,
    /// Image platform, such as linux/arm64
    #[arg(long, value_name = "PLATFORM")]
    pub(super) platform: Option<String>,
    /// Archive file, - for standard input, or an HTTP(S) URL that the daemon downloads
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,
    #[arg(value_name = "NAME[:TAG]")]
    pub(super) name: Option<String>,
}

impl ImportArgs {
    /// The URL, if the daemon is to download the archive.
    pub(super) fn address(&self) -> Option<&str> {
        self.file.to_str().filter(|file| file.starts_with("http://") || file.starts_with("https://"))
    }
}

/// Name, and tag or digest; what has neither is the latest.
fn parted(image: &str) -> (&str, &str) {
    let (name, tag) = match image.split_once('@') {
        Some((name, digest)) => (name, Some(digest)),
        None => name_and_tag(image),
    };
    (name, tag.unwrap_or("latest"))
}

/// The image with the tag that is meant when it has none.
pub fn tagged(image: &str) -> String {
    let (name, tag) = parted(image);
    if tag.contains(':') { image.to_owned() } else { format!("{name}:{tag}") }
}

/// Pulls an image, and tells how it goes on standard error.
pub async fn download(client: &Client, image: &str, platform: Option<&str>, quiet: bool) -> Result<()> {
    let (name, tag) = parted(image);
    fetch(client, name, Some(tag), platform, quiet).await
}

/// One tag or digest of a name, or all tags.
async fn fetch(client: &Client, name: &str, tag: Option<&str>, platform: Option<&str>, quiet: bool) -> Result<()> {
    let (headers, name) = (registry_auth::auth_header(name).await, full_name(name));
    let query = [("fromImage", Some(name.as_str())), ("platform", platform), ("tag", tag)];
    let lines = client.objects(Method::POST, "/images/create", &query, &headers, None).await?;
    show(lines, quiet).await
}

pub async fn pull(client: &Client, args: PullArgs) -> Result<()> {
    let (name, tag) = parted(&args.image);
    let is_bare = !args.image.contains('@') && name_and_tag(&args.image).1.is_none();
    if args.all_tags {
        if !is_bare {
            return Err(CliError::usage("tag can't be used with --all-tags/-a"));
        }
        fetch(client, name, None, args.platform.as_deref(), args.quiet).await?;
        write_out(&format!("{}\n", full_name(name)));
        return Ok(());
    }
    if !args.quiet && is_bare {
        write_out("Using default tag: latest\n");
    }
    fetch(client, name, Some(tag), args.platform.as_deref(), args.quiet).await?;
    let separator = if tag.contains(':') { "@" } else { ":" };
    write_out(&format!("{}{separator}{tag}\n", full_name(name)));
    Ok(())
}

pub async fn push(client: &Client, args: PushArgs) -> Result<()> {
    if args.cluster.cluster {
        return cluster::push(client, &args.image, &args.cluster, args.quiet).await;
    }
    let (name, tag) = name_and_tag(&args.image);
    let tag = match (args.all_tags, tag) {
        (true, Some(_)) => return Err(CliError::usage("tag can't be used with --all-tags/-a")),
        (true, None) => None,
        (false, Some(tag)) => Some(tag),
        (false, None) => {
            if !args.quiet {
                write_out("Using default tag: latest\n");
            }
            Some("latest")
        }
    };
    let headers = registry_auth::auth_header(&args.image).await;
    let platform = platform(args.platform.as_deref())?;
    let query = [("tag", tag), ("platform", platform.as_deref())];
    let path = format!("/images/{}/push", image_segment(name));
    show(client.objects(Method::POST, &path, &query, &headers, None).await?, args.quiet).await?;
    if args.quiet {
        let tag = tag.map(|tag| format!(":{tag}")).unwrap_or_default();
        write_out(&format!("{}{tag}\n", full_name(name)));
    }
    Ok(())
}

/// With the default registry and its folder, as docker prints it.
pub fn full_name(name: &str) -> String {
    match name.split_once('/') {
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => name.to_owned(),
        Some(_) => format!("docker.io/{name}"),
        None => format!("docker.io/library/{name}"),
    }
}

/// A platform as the API takes it where there may be several: as JSON.
pub fn platform(text: Option<&str>) -> Result<Option<String>> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(None) };
    let platform = swarm_model::platform::ImagePlatform::parse(text);
    let platform = platform.map_err(|error| CliError::usage(format!("invalid platform: {error}")))?;
    let mut object = json!({ "architecture": platform.architecture, "os": platform.os });
    if !platform.variant.is_empty() {
        object["variant"] = platform.variant.into();
    }
    Ok(Some(object.to_string()))
}

/// Shows progress: on a terminal each layer keeps its line; elsewhere a line is printed when its words change.
async fn show(mut lines: BoxStream<'static, Result<Value>>, quiet: bool) -> Result<()> {
    let mut board = Board::new();
    let mut done = Ok(());
    loop {
        let line = match next(&mut lines).await {
            Ok(Some(line)) => line,
            Ok(None) => break,
            Err(error) => {
                done = Err(error);
                break;
            }
        };
        if quiet {
            continue;
        }
        let (id, status) = (text(&line, "/id"), text(&line, "/status"));
        let (current, total) = (int(&line, "/progressDetail/current"), int(&line, "/progressDetail/total"));
        let words =
            if id.is_empty() { format!("{status}{}", text(&line, "/stream")) } else { format!("{id}: {status}") };
        let words = words.trim_end();
        if total > 0 && board.is_live() {
            let bar = bar(current.unsigned_abs(), total.unsigned_abs(), BAR_WIDTH);
            board.set(id, &format!("{words} {bar} {}/{}", human_size(current, 4), human_size(total, 4)));
        } else if !words.is_empty() {
            board.set(if id.is_empty() { words } else { id }, words);
        }
    }
    board.finish();
    done
}

/// A file, or standard input for `-` and none, as a body.
pub fn upload(path: Option<&Path>) -> Result<Upload> {
    Ok(ReaderStream::with_capacity(tokio::fs::File::from_std(open_archive(path)?), CHUNK_BYTES).boxed())
}

/// A file, or standard input for `-` and none.
pub(super) fn open_archive(path: Option<&Path>) -> Result<File> {
    Ok(match path {
        Some(path) if path != Path::new("-") => {
            let file = File::open(path).map_err(|error| CliError::file("open", path, &error))?;
            // It opens, and the fault would look like one of the connection.
            if file.metadata().is_ok_and(|found| found.is_dir()) {
                return Err(CliError::usage(format!("cannot read {}: it is a directory", path.display())));
            }
            file
        }
        Some(_) | None => {
            if std::io::IsTerminal::is_terminal(&std::io::stdin()) {
                return Err(CliError::hinted(
                    "no archive: standard input is a terminal",
                    "specify a file with -i, or use < FILE",
                ));
            }
            let owned = platform::duplicate(&std::io::stdin());
            owned.map_err(|error| CliError::usage(format!("cannot read standard input: {error}")))?
        }
    })
}

pub async fn load(client: &Client, args: LoadArgs) -> Result<()> {
    if args.cluster.cluster {
        return cluster::load(client, &args).await;
    }
    let body = upload(args.input.as_deref())?;
    let headers = [("content-type", "application/x-tar".to_owned())];
    let platform = platform(args.platform.as_deref())?;
    let query = [("quiet", Some("1")), ("platform", platform.as_deref())];
    let mut lines = client.objects(Method::POST, "/images/load", &query, &headers, Some(body)).await?;
    while let Some(line) = next(&mut lines).await? {
        write_out(text(&line, "/stream"));
    }
    Ok(())
}

pub async fn import(client: &Client, args: ImportArgs) -> Result<()> {
    if args.cluster.cluster {
        return cluster::import(client, &args).await;
    }
    let address = args.address();
    let body = if address.is_some() { None } else { Some(upload(Some(&args.file))?) };
    let mut query: Vec<(&str, Option<&str>)> = Vec::new();
    query.extend(args.changes.iter().map(|change| ("changes", Some(change.as_str()))));
    query.extend([("fromSrc", address.or(Some("-"))), ("message", args.message.as_deref())]);
    query.extend([("platform", args.platform.as_deref()), ("repo", args.name.as_deref())]);
    let headers = [("content-type", "application/x-tar".to_owned())];
    let mut lines = client.objects(Method::POST, "/images/create", &query, &headers, body).await?;
    while let Some(line) = next(&mut lines).await? {
        write_out(&format!("{}\n", text(&line, "/status")));
    }
    Ok(())
}

/// The next line of a stream of progress; an error in it is the command's.
async fn next(lines: &mut BoxStream<'static, Result<Value>>) -> Result<Option<Value>> {
    let Some(line) = lines.next().await.transpose()? else { return Ok(None) };
    let message = match text(&line, "/errorDetail/message") {
        "" => text(&line, "/error"),
        message => message,
    };
    if message.is_empty() {
        return Ok(Some(line));
    }
    Err(CliError::Daemon { status: 500, code: None, message: message.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_says_its_registry_in_full() {
        assert_eq!(full_name("redis"), "docker.io/library/redis");
        assert_eq!(full_name("me/redis"), "docker.io/me/redis");
        assert_eq!(full_name("localhost/redis"), "localhost/redis");
    }
}
