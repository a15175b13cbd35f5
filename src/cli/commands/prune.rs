//! Removing what nobody uses, kind by kind, and `swarm system prune`, which is all of them after one question.

use crate::Context;
use crate::client::Client;
use crate::client::filter;
use crate::error::{CliError, Result};
use crate::json::{int, list, text, texts};
use crate::output::prompt::confirm;
use crate::output::table::write_out;
use crate::units::human_size;
use clap::Args;

/// What was removed of one kind.
#[derive(Debug)]
pub struct Pruned {
    /// With a line that stays empty at the end; nothing when nothing was removed.
    words: String,
    bytes: i64,
}

impl Pruned {
    fn new(what: &str, names: &[String], bytes: i64) -> Self {
        let words = if names.is_empty() { String::new() } else { format!("Deleted {what}:\n{}\n\n", names.join("\n")) };
        Self { words, bytes }
    }

    /// Prints what is gone, and for all but networks how much came free.
    pub fn tell(&self) {
        write_out(&format!("{}{}", self.words, total(self.bytes)));
    }

    /// Networks take no space.
    pub fn tell_names(&self) {
        write_out(&self.words);
    }
}

fn total(bytes: i64) -> String {
    format!("Total reclaimed space: {}\n", human_size(bytes, 4))
}

pub async fn containers(client: &Client, filters: &[String]) -> Result<Pruned> {
    let query = [("filters", filter::encode(filters)?)];
    let pruned = client.post("/containers/prune", &query.each_ref().map(given), None).await?;
    Ok(Pruned::new("Containers", &texts(&pruned, "/ContainersDeleted"), int(&pruned, "/SpaceReclaimed")))
}

pub async fn networks(client: &Client, filters: &[String]) -> Result<Pruned> {
    let query = [("filters", filter::encode(filters)?)];
    let pruned = client.post("/networks/prune", &query.each_ref().map(given), None).await?;
    Ok(Pruned::new("Networks", &texts(&pruned, "/NetworksDeleted"), 0))
}

/// `all`: also those that have a name.
pub async fn volumes(client: &Client, all: bool, filters: &[String]) -> Result<Pruned> {
    let more: &[(&str, &str)] = if all { &[("all", "true")] } else { &[] };
    let query = [("filters", filter::with(filters, more)?)];
    let pruned = client.post("/volumes/prune", &query.each_ref().map(given), None).await?;
    Ok(Pruned::new("Volumes", &texts(&pruned, "/VolumesDeleted"), int(&pruned, "/SpaceReclaimed")))
}

/// `all`: also those that have a name.
pub async fn images(client: &Client, all: bool, filters: &[String]) -> Result<Pruned> {
    let dangling = if all { "false" } else { "true" };
    let query = [("filters", filter::with(filters, &[("dangling", dangling)])?)];
    let pruned = client.post("/images/prune", &query.each_ref().map(given), None).await?;
    let line = |image| match text(image, "/Untagged") {
        "" => format!("deleted: {}", text(image, "/Deleted")),
        name => format!("untagged: {name}"),
    };
    let lines: Vec<String> = list(&pruned, "/ImagesDeleted").iter().map(line).collect();
    Ok(Pruned::new("Images", &lines, int(&pruned, "/SpaceReclaimed")))
}

fn given<'a>((name, value): &'a (&'a str, Option<String>)) -> (&'a str, Option<&'a str>) {
    (name, value.as_deref())
}

#[derive(Debug, Args)]
pub struct PruneArgs {
    /// Remove all unused images, not only untagged ones
    #[arg(short, long)]
    all: bool,
    /// Remove only what matches a filter, such as until=24h or label=KEY (repeatable)
    #[arg(long = "filter", value_name = "FILTER")]
    filters: Vec<String>,
    /// Skip the confirmation prompt
    #[arg(short, long)]
    force: bool,
    /// Also remove unused anonymous volumes
    #[arg(long)]
    volumes: bool,
}

/// In docker's order: what a container held is free for those after it.
pub async fn run(context: &Context, args: PruneArgs) -> Result<()> {
    if args.volumes && args.filters.iter().any(|filter| filter.trim_start().starts_with("until")) {
        return Err(CliError::usage("ERROR: The \"until\" filter is not supported with \"--volumes\""));
    }
    filter::encode(&args.filters)?;
    if !args.force && !confirm(&question(&args))? {
        return Ok(());
    }
    let client = &context.client().await?;
    let mut bytes = 0;
    let mut done = |pruned: Pruned| {
        write_out(&pruned.words);
        bytes += pruned.bytes;
    };
    done(containers(client, &args.filters).await?);
    done(networks(client, &args.filters).await?);
    if args.volumes {
        done(volumes(client, false, &args.filters).await?);
    }
    done(images(client, args.all, &args.filters).await?);
    write_out(&total(bytes));
    Ok(())
}

/// Docker's words, without its cache of builds, which there is none of.
fn question(args: &PruneArgs) -> String {
    let mut gone = vec!["all stopped containers", "all networks not used by at least one container"];
    if args.volumes {
        gone.push("all anonymous volumes not used by at least one container");
    }
    gone.push(match args.all {
        true => "all images without at least one container associated to them",
        false => "all dangling images",
    });
    let mut words = format!("WARNING! This will remove:\n{}\n", items(gone.into_iter()));
    if !args.filters.is_empty() {
        let filters = items(args.filters.iter().map(String::as_str));
        words += &format!("  Items to be pruned will be filtered with:\n{filters}\n");
    }
    words + "Are you sure you want to continue?"
}

fn items<'a>(items: impl Iterator<Item = &'a str>) -> String {
    items.map(|item| format!("  - {item}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_said_what_goes_before_it_does() {
        let args = PruneArgs { all: true, filters: vec!["label=a=b".to_owned()], force: false, volumes: true };
        let expected = "\
WARNING! This will remove:
  - all stopped containers
  - all networks not used by at least one container
  - all anonymous volumes not used by at least one container
  - all images without at least one container associated to them

  Items to be pruned will be filtered with:
  - label=a=b

Are you sure you want to continue?";
        assert_eq!(question(&args), expected);
    }
}
