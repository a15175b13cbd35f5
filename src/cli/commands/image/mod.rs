//! `swarm image`: the images of this host and of the cluster.

pub mod cluster;
mod history;
pub mod list;
mod outdated;
mod prune;
mod save;
pub mod transfer;
mod tree;

use super::build;
use crate::Context;
use crate::client::{Client, image_segment};
use crate::commands::common::{InspectArgs, tell};
use crate::error::{CliError, Result};
use crate::json::{list as items, text};
use crate::output::go_names::Object;
use crate::output::table::write_out;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum ImageCommand {
    /// List images on this host
    #[command(visible_alias = "list")]
    Ls(list::LsArgs),
    /// Show details of images
    Inspect(ImageInspectArgs),
    /// Remove images from this host
    #[command(visible_alias = "remove")]
    Rm(RemoveArgs),
    /// Remove images that no container uses
    Prune(prune::PruneArgs),
    /// List the tags of services that have moved in their registries; changes nothing
    Outdated(outdated::OutdatedArgs),
    #[command(flatten)]
    Top(TopImageCommand),
}

/// Those that docker also has at the top.
#[derive(Debug, Subcommand)]
pub enum TopImageCommand {
    /// Pull an image from a registry
    Pull(transfer::PullArgs),
    /// Load images from a "docker save" or OCI archive
    Load(transfer::LoadArgs),
    /// Create an image from a tar archive of a root filesystem
    Import(transfer::ImportArgs),
    /// Add a name and tag to an image
    Tag(TagArgs),
    /// Build an image, or those of a compose file, with buildx, podman or buildah, and upload it to the cluster
    Build(Box<build::BuildArgs>),
    /// Show the layers of an image and how they were built
    History(history::HistoryArgs),
    /// Push an image to a registry
    Push(transfer::PushArgs),
    /// Write images to an archive for "swarm load" or "docker load"
    Save(save::SaveArgs),
}

#[derive(Debug, Args)]
pub struct TagArgs {
    #[arg(value_name = "IMAGE")]
    image: String,
    #[arg(value_name = "NAME[:TAG]")]
    name: String,
}

#[derive(Debug, Args)]
pub struct ImageInspectArgs {
    /// Fail unless the image is for this platform, such as linux/arm64
    #[arg(long, value_name = "PLATFORM")]
    platform: Option<String>,
    #[command(flatten)]
    inspect: InspectArgs,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Remove images even if they are in use
    #[arg(short, long)]
    force: bool,
    /// Remove cluster images; content that a service can run or roll back to stays
    #[arg(long, conflicts_with = "platforms")]
    cluster: bool,
    /// Accepted for compatibility; parent images are never removed
    #[arg(long)]
    no_prune: bool,
    /// Remove the image only if it is for this platform, such as linux/arm64 (repeatable)
    #[arg(long = "platform", value_name = "PLATFORM", value_delimiter = ',')]
    platforms: Vec<String>,
    #[arg(required = true, value_name = "IMAGE")]
    images: Vec<String>,
}

pub async fn run(context: &Context, command: ImageCommand) -> Result<()> {
    match command {
        ImageCommand::Ls(args) => list::run(context, args).await,
        ImageCommand::Inspect(args) => {
            let (client, platform) = (context.client().await?, transfer::platform(args.platform.as_deref())?);
            let query = [("platform", platform.as_deref())];
            let fetch =
                async |name: String| client.get_with(&format!("/images/{}/json", image_segment(&name)), &query).await;
            args.inspect.run_with(Object::Image, fetch).await
        }
        ImageCommand::Rm(args) => remove(&context.client().await?, args).await,
        ImageCommand::Prune(args) => prune::run(context, args).await,
        ImageCommand::Outdated(args) => outdated::run(&context.client().await?, &args).await,
        ImageCommand::Top(command) => run_top(context, command).await,
    }
}

async fn run_top(context: &Context, command: TopImageCommand) -> Result<()> {
    use TopImageCommand as C;
    match command {
        C::Pull(args) => transfer::pull(&context.client().await?, args).await,
        C::Load(args) => transfer::load(&context.client().await?, args).await,
        C::Import(args) => transfer::import(&context.client().await?, args).await,
        C::Tag(args) => {
            let (repo, tag) = name_and_tag(&args.name);
            let repo = transfer::full_name(repo);
            let query = [("repo", Some(repo.as_str())), ("tag", Some(tag.unwrap_or("latest")))];
            let path = format!("/images/{}/tag", image_segment(&args.image));
            context.client().await?.post(&path, &query, None).await.map(drop)
        }
        C::History(args) => history::run(&context.client().await?, args).await,
        C::Save(args) => save::run(&context.client().await?, args).await,
        C::Push(args) => transfer::push(&context.client().await?, args).await,
        C::Build(args) => build::run(context, *args).await,
    }
}

/// `host:5000/redis:7` -> (`host:5000/redis`, `7`).
pub fn name_and_tag(name: &str) -> (&str, Option<&str>) {
    match name.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => (repository, Some(tag)),
        Some(_) | None => (name, None),
    }
}

async fn remove(client: &Client, args: RemoveArgs) -> Result<()> {
    let mut failures = Vec::new();
    let platforms = args.platforms.iter().map(|text| transfer::platform(Some(text))).collect::<Result<Vec<_>>>()?;
    let mut query = vec![("force", args.force.then_some("1")), ("noprune", args.no_prune.then_some("1"))];
    query.extend(platforms.iter().map(|platform| ("platforms", platform.as_deref())));
    let collection = if args.cluster { "cluster-images" } else { "images" };
    for image in &args.images {
        match client.delete(&format!("/{collection}/{}", image_segment(image)), &query).await {
            Ok(removed) => {
                for line in items(&removed, "") {
                    for (key, words) in [("/Untagged", "Untagged"), ("/Deleted", "Deleted")] {
                        if !text(line, key).is_empty() {
                            write_out(&format!("{words}: {}\n", text(line, key)));
                        }
                    }
                }
            }
            Err(error @ CliError::Connect { .. }) => return Err(error),
            Err(error) => failures.push(error),
        }
    }
    tell(failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_a_tag_after_its_last_slash_only() {
        assert_eq!(name_and_tag("host:5000/redis"), ("host:5000/redis", None));
        assert_eq!(name_and_tag("host:5000/redis:7"), ("host:5000/redis", Some("7")));
    }
}
