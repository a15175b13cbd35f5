//! `swarm container commit`: an image made of a container.

use crate::client::Client;
use crate::commands::image::name_and_tag;
use crate::error::Result;
use crate::json::text;
use crate::output::table::write_out;
use clap::Args;

#[derive(Debug, Args)]
pub struct CommitArgs {
    /// Author of the image, such as "Ann <ann@host.example>"
    #[arg(short, long, value_name = "AUTHOR")]
    author: Option<String>,
    /// Dockerfile instruction to apply to the new image, such as "ENV A=b" (repeatable)
    #[arg(short, long = "change", value_name = "CHANGE")]
    changes: Vec<String>,
    /// Comment to record in the image's history
    #[arg(short, long, value_name = "MESSAGE")]
    message: Option<String>,
    /// Pause the container while the image is created
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value_t = true,
        action = clap::ArgAction::Set)]
    pause: bool,
    #[arg(value_name = "CONTAINER")]
    container: String,
    #[arg(value_name = "NAME[:TAG]")]
    name: Option<String>,
}

pub async fn run(client: &Client, args: CommitArgs) -> Result<()> {
    let (repo, tag) = args.name.as_deref().map(name_and_tag).unzip();
    let mut query = vec![("author", args.author.as_deref())];
    query.extend(args.changes.iter().map(|change| ("changes", Some(change.as_str()))));
    query.extend([("comment", args.message.as_deref()), ("container", Some(args.container.as_str()))]);
    query.extend([("pause", (!args.pause).then_some("0")), ("repo", repo), ("tag", tag.flatten())]);
    let made = client.post("/commit", &query, None).await?;
    write_out(&format!("{}\n", text(&made, "/Id")));
    Ok(())
}
