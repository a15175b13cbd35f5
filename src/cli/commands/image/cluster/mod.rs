//! `swarm image load|import|push --cluster`: uploads to the cluster, which keeps the image without a registry.
//!
//! An upload adds a version of a name, and a second request moves the name to it. So several uploads can all succeed
//! before any name moves.

mod archive;
pub(super) mod manage;
mod send;

use super::transfer::open_archive;
use crate::client::{Client, Query, Upload};
use crate::error::{CliError, Result};
use crate::json::{flag, int, list, text, texts};
use crate::output::table::write_out;
use crate::output::warnings::relay;
use crate::units::{human_size, short_id};
use api_types::ErrorCode;
use archive::{Image, Layer};
use clap::Args;
use futures_util::StreamExt as _;
use hyper::Method;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use swarm_model::platform::ImagePlatform;

#[derive(Debug, Args)]
pub struct ClusterArgs {
    /// Store the image in the cluster, so that services can run it on every node without a registry
    #[arg(long)]
    pub(super) cluster: bool,
    /// With --cluster: the stack that owns the image; other stacks' tokens cannot use it
    #[arg(long, value_name = "STACK", requires = "cluster")]
    stack: Option<String>,
}

/// The diff ID of each layer, by the digest of the file that it came in.
pub type BlobDigests = BTreeMap<String, String>;

/// A version of a cluster image that has its copies.
#[derive(Clone, Debug, Default)]
pub struct Uploaded {
    pub name: String,
    /// `NAME:TAG@sha256:...`
    pub reference: String,
    /// The stack whose files have built it.
    pub built_for: Option<String>,
    /// Each with its image ID.
    pub platforms: Vec<(String, String)>,
    pub copies: i64,
    pub layers_sent: usize,
    pub layers_total: usize,
    pub bytes_sent: u64,
    pub blobs: BlobDigests,
}

impl Uploaded {
    fn read(response: &Value) -> Self {
        relay(response);
        let platform = |image| (text(image, "/Platform").to_owned(), text(image, "/ID").to_owned());
        Self {
            name: text(response, "/Name").to_owned(),
            reference: reference(response),
            platforms: list(response, "/Images").iter().map(platform).collect(),
            copies: int(response, "/Copies"),
            ..Self::default()
        }
    }

    /// `sent 1 of 4 layers (1.2kB)`
    pub fn summary(&self) -> String {
        format!("sent {} of {} layers ({})", self.layers_sent, self.layers_total, size(self.bytes_sent))
    }

    /// `app:1@sha256:... (linux/amd64) on 2 nodes`
    fn location(&self) -> String {
        let platforms: Vec<&str> = self.platforms.iter().map(|(platform, _)| platform.as_str()).collect();
        let nodes = if self.copies == 1 { "node" } else { "nodes" };
        format!("{} ({}) on {} {nodes}", self.reference, platforms.join(", "), self.copies)
    }
}

/// Of a version as the API lists it.
pub fn reference(version: &Value) -> String {
    format!("{}@{}", text(version, "/Name"), text(version, "/Digest"))
}

fn size(bytes: u64) -> String {
    human_size(i64::try_from(bytes).unwrap_or(i64::MAX), 4)
}

async fn post(client: &Client, path: &str, query: Query<'_>, body: Option<Upload>) -> Result<Uploaded> {
    let headers = [("content-type", "application/x-tar".to_owned())];
    let mut lines = client.objects(Method::POST, path, query, &headers, body).await?;
    let response = lines.next().await.ok_or_else(|| CliError::usage(format!("the response to {path} is empty")))?;
    Ok(Uploaded::read(&response?))
}

async fn read_archive(path: Option<&Path>) -> Result<Vec<Image>> {
    let file = open_archive(path)?;
    let shown = path.filter(|path| *path != Path::new("-"));
    let shown = shown.map_or_else(|| "on standard input".to_owned(), |path| path.display().to_string());
    let read = tokio::task::spawn_blocking(move || archive::read(file, &shown)).await;
    read.map_err(|error| CliError::usage(error.to_string()))?
}

async fn read_layout(directory: &Path) -> Result<Vec<Image>> {
    let directory = directory.to_owned();
    let read = tokio::task::spawn_blocking(move || archive::read_layout(&directory)).await;
    read.map_err(|error| CliError::usage(error.to_string()))?
}

async fn send(client: &Client, all: Vec<Image>, name: &str, stack: Option<&str>, quiet: bool) -> Result<Uploaded> {
    let mut images: Vec<Image> = Vec::new();
    for image in all {
        match images.iter().find(|other| other.platform == image.platform) {
            None => images.push(image),
            Some(other) if other.config == image.config => {}
            Some(_) => {
                let ImagePlatform { os, architecture, .. } = image.platform;
                return Err(CliError::usage(format!(
                    "cannot upload {name}: it has two images for {os}/{architecture}"
                )));
            }
        }
    }
    let mut seen = BTreeSet::new();
    let all_layers = || images.iter().flat_map(|image| &image.layers);
    let layers = all_layers().map(|layer| layer.diff_id.clone());
    let layers: Vec<String> = layers.filter(|layer| seen.insert(layer.clone())).collect();
    let blobs = all_layers().filter_map(|layer| Some((layer.digest.clone()?, layer.diff_id.clone()))).collect();
    let query = [("name", Some(name)), ("stack", stack)];
    let mut is_last_try = false;
    loop {
        let missing = missing_layers(client, name, stack, &layers).await?;
        let is_here = |diff_id: &String| all_layers().any(|layer| layer.diff_id == *diff_id && layer.content.is_some());
        if !missing.iter().all(is_here) {
            let message = format!("cannot upload {name}: the cluster no longer has one of its layers");
            return Err(CliError::hinted(message, "run the command again"));
        }
        for layer in layers.iter().filter(|layer| !quiet && !missing.contains(*layer)) {
            eprintln!("{}: already in the cluster", short_id(layer));
        }
        let report: fn(&str, u64) =
            if quiet { |_, _| () } else { |layer, bytes| eprintln!("{}: sent {}", short_id(layer), size(bytes)) };
        let layers_sent = missing.len();
        let (body, bytes) = send::archive(images.clone(), missing, report);
        match post(client, "/cluster-images/upload", &query, Some(body)).await {
            // A layer was removed since the daemon said that it had it.
            Err(CliError::Daemon { status: 409, .. }) if !is_last_try => is_last_try = true,
            result => {
                return Ok(Uploaded {
                    layers_sent,
                    layers_total: layers.len(),
                    bytes_sent: bytes.get(),
                    blobs,
                    ..result?
                });
            }
        }
    }
}

/// Those of the diff IDs that an upload must have. Fails if an upload under `name` would be refused, whatever its content.
pub async fn missing_layers(
    client: &Client,
    name: &str,
    stack: Option<&str>,
    layers: &[String],
) -> Result<BTreeSet<String>> {
    let query = [("name", Some(name)), ("stack", stack)];
    let response = client.post("/cluster-images/missing", &query, Some(&json!({ "Layers": layers }))).await?;
    Ok(texts(&response, "/Missing").into_iter().collect())
}

/// Uploads the images of the archives or OCI layouts, one for each platform, as a version of `name`. The name does not move.
/// `edit_config` may change each image's configuration first.
pub async fn upload(
    client: &Client,
    archives: &[PathBuf],
    name: &str,
    stack: Option<&str>,
    edit_config: fn(&mut Vec<u8>),
    quiet: bool,
) -> Result<Uploaded> {
    let mut images = Vec::new();
    for path in archives {
        images.extend(if path.is_dir() { read_layout(path).await? } else { read_archive(Some(path)).await? });
    }
    images.iter_mut().for_each(|image| edit_config(&mut image.config));
    send(client, images, name, stack, quiet).await
}

/// Uploads an image with the diff IDs `layers` as a version of `name`. `top` is the plain tar of the last one, and the cluster
/// has the others. The name does not move.
pub async fn upload_top_layer(
    client: &Client,
    name: &str,
    stack: &str,
    config: &[u8],
    layers: &[String],
    top: &std::fs::File,
) -> Result<()> {
    let top = archive::Member::whole(top).map_err(|error| CliError::usage(format!("cannot upload {name}: {error}")))?;
    let mut layers = Vec::from_iter(layers.iter().map(|id| Layer { diff_id: id.clone(), digest: None, content: None }));
    if let Some(last) = layers.last_mut() {
        last.content = Some(top);
    }
    let platform = ImagePlatform { os: "linux".to_owned(), architecture: String::new(), variant: String::new() };
    let image = Image { names: Vec::new(), platform, config: config.to_vec(), layers };
    send(client, vec![image], name, Some(stack), true).await.map(drop)
}

/// Points the name at the upload, and returns the reference that pins a service to it.
pub async fn publish(client: &Client, uploaded: &Uploaded) -> Result<String> {
    let digest = uploaded.reference.split_once('@').map(|(_, digest)| digest);
    let query =
        [("name", Some(uploaded.name.as_str())), ("digest", digest), ("builtFor", uploaded.built_for.as_deref())];
    client.post("/cluster-images/publish", &query, None).await?;
    Ok(uploaded.reference.clone())
}

/// The reference that `name` stands for, if it is a cluster image.
pub async fn lookup(client: &Client, name: &str) -> Result<Option<String>> {
    lookup_for(client, name, None).await
}

/// As [`lookup`]. For a stack that builds the image, that is its own last build.
pub async fn lookup_for(client: &Client, name: &str, stack: Option<&str>) -> Result<Option<String>> {
    match client.list("/cluster-images", &[("name", Some(name)), ("builtFor", stack)]).await {
        Ok(versions) => Ok(versions.iter().find(|version| flag(version, "/Current")).map(reference)),
        Err(CliError::Daemon { status: 400 | 404, .. }) => Ok(None),
        Err(error) => Err(error),
    }
}

fn parse_platform(text: Option<&str>) -> Result<Option<ImagePlatform>> {
    text.map(ImagePlatform::parse).transpose().map_err(|error| CliError::usage(format!("invalid platform: {error}")))
}

pub(super) async fn load(client: &Client, args: &super::transfer::LoadArgs) -> Result<()> {
    let wanted = parse_platform(args.platform.as_deref())?;
    let mut images = read_archive(args.input.as_deref()).await?;
    if let Some(ImagePlatform { os, architecture, variant }) = &wanted {
        images.retain(|Image { platform, .. }| {
            (&platform.os, &platform.architecture) == (os, architecture)
                && (variant.is_empty() || platform.variant == *variant)
        });
        if images.is_empty() {
            return Err(CliError::usage(format!("the archive has no image for {os}/{architecture}")));
        }
    }
    let mut by_name: BTreeMap<String, Vec<Image>> = BTreeMap::new();
    for image in images {
        let names = if args.tag.is_some() { args.tag.as_slice() } else { &image.names };
        if names.is_empty() {
            return Err(CliError::hinted("an image in the archive has no name", "give it one with --tag NAME[:TAG]"));
        }
        for name in names {
            let name = swarm_model::image::parse_name(name).map_err(|error| CliError::usage(error.to_string()))?;
            by_name.entry(name).or_default().push(image.clone());
        }
    }
    let mut uploads = Vec::new();
    for (name, images) in by_name {
        uploads.push(send(client, images, &name, args.cluster.stack.as_deref(), args.quiet).await?);
    }
    for uploaded in uploads {
        publish(client, &uploaded).await?;
        write_out(&format!("Loaded cluster image: {}, {}\n", uploaded.location(), uploaded.summary()));
    }
    Ok(())
}

pub(super) async fn import(client: &Client, args: &super::transfer::ImportArgs) -> Result<()> {
    let name = args.name.as_deref().ok_or_else(|| CliError::usage("a cluster image needs a name: add NAME[:TAG]"))?;
    let mut query = vec![("name", Some(name)), ("stack", args.cluster.stack.as_deref()), ("fromSrc", args.address())];
    query.extend([("message", args.message.as_deref()), ("platform", args.platform.as_deref())]);
    query.extend(args.changes.iter().map(|change| ("changes", Some(change.as_str()))));
    let (body, bytes) = match args.address() {
        Some(_) => (None, None),
        None => {
            let opened = send::root_file_system(open_archive(Some(&args.file))?);
            Some(opened.map_err(|error| CliError::file("read", &args.file, &error))?).unzip()
        }
    };
    let uploaded = post(client, "/cluster-images/import", &query, body).await?;
    publish(client, &uploaded).await?;
    let sent = bytes.map(|bytes| format!(", sent 1 layer ({})", size(bytes.get()))).unwrap_or_default();
    write_out(&format!("Imported cluster image: {}{sent}\n", uploaded.location()));
    Ok(())
}

pub(super) async fn push(client: &Client, name: &str, args: &ClusterArgs, quiet: bool) -> Result<()> {
    let query = [("name", Some(name)), ("stack", args.stack.as_deref())];
    let uploaded = post(client, "/cluster-images/push", &query, None).await.map_err(|error| match error {
        CliError::Daemon { code: Some(ErrorCode::Worker), .. } => CliError::hinted(
            "a worker cannot add cluster images",
            "pipe \"swarm save IMAGE\" on this node to \"swarm load --cluster\" on a manager",
        ),
        CliError::Daemon { status: 404, code: None, .. } => CliError::hinted(
            format!("the node that you are connected to has no image {name}"),
            "for an image on this machine, pipe \"docker save IMAGE\" to \"swarm load --cluster\"",
        ),
        other => other,
    })?;
    let reference = publish(client, &uploaded).await?;
    write_out(&if quiet {
        format!("{reference}\n")
    } else {
        format!("Pushed cluster image: {}\n", uploaded.location())
    });
    Ok(())
}
