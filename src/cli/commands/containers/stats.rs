//! `swarm stats`: what containers use, as a table that is kept up to date.

mod row;

use crate::client::filter;
use crate::client::{Client, segment};
use crate::commands::common::tell;
use crate::error::Result;
use crate::json::text;
use crate::output::table::{Output, Table, write_out};
use crate::units::short_id;
use clap::Args;
use futures_util::stream::{BoxStream, SelectAll};
use futures_util::{StreamExt as _, stream};
use hyper::Method;
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

/// Between two pictures.
const PICTURE_PERIOD: Duration = Duration::from_millis(500);
/// Figures that are older are not shown: the daemon sends them each second.
const FIGURES_AGE_MAX: Duration = Duration::from_secs(2);
/// Containers asked at the same time for one look.
const AT_ONCE: usize = 50;
/// Containers that are followed; each has a connection, and nobody reads longer tables.
const FOLLOWED_MAX: usize = 500;

const STATS: Table = Table {
    headers: &[
        ("Container", "CONTAINER"),
        ("Name", "NAME"),
        ("ID", "CONTAINER ID"),
        ("CPUPerc", "CPU %"),
        ("MemUsage", "MEM USAGE / LIMIT"),
        ("MemPerc", "MEM %"),
        ("NetIO", "NET I/O"),
        ("BlockIO", "BLOCK I/O"),
        ("PIDs", "PIDS"),
    ],
    template: "{{.ID}}\t{{.Name}}\t{{.CPUPerc}}\t{{.MemUsage}}\t{{.MemPerc}}\t{{.NetIO}}\t{{.BlockIO}}\t{{.PIDs}}",
    quiet: "ID",
    row: "*container.statsContext",
    raw: "",
    configured: "statsFormat",
};

#[derive(Debug, Args)]
pub struct StatsOptions {
    /// Include stopped containers
    #[arg(short, long)]
    all: bool,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
    /// Print one sample and exit
    #[arg(long)]
    no_stream: bool,
    /// Do not truncate IDs
    #[arg(long)]
    no_trunc: bool,
}

#[derive(Debug, Args)]
pub struct StatsArgs {
    #[command(flatten)]
    pub options: StatsOptions,
    /// Containers to show [default: all running containers]
    #[arg(value_name = "CONTAINER")]
    pub containers: Vec<String>,
}

/// A container as it is followed.
struct Followed {
    /// As it was named: what its figures come under.
    name: String,
    /// The last figures, and when they came.
    last: Option<(Value, Instant)>,
}

type Figures = (String, Option<Result<Value>>);

pub async fn run(client: &Client, args: StatsArgs) -> Result<()> {
    if args.options.no_stream { once(client, &args).await } else { follow(client, &args).await }
}

/// The containers that are meant, by the words their figures come under.
async fn names(client: &Client, args: &StatsArgs) -> Result<Vec<String>> {
    if !args.containers.is_empty() {
        return Ok(args.containers.clone());
    }
    let found = client.list("/containers/json", &[("all", args.options.all.then_some("1"))]).await?;
    Ok(found.iter().map(|container| short_id(text(container, "/Id")).to_owned()).collect())
}

async fn once(client: &Client, args: &StatsArgs) -> Result<()> {
    let names = names(client, args).await?;
    let ask = async |name: &String| {
        client.get_with(&format!("/containers/{}/stats", segment(name)), &[("stream", Some("0"))]).await
    };
    let asked: Vec<Result<Value>> = stream::iter(names.iter().map(ask)).buffered(AT_ONCE).collect().await;
    let (mut rows, mut failures) = (Vec::new(), Vec::new());
    for (name, found) in names.iter().zip(asked) {
        match found {
            Ok(found) => rows.push(row::row(name, Some(&found), args.options.no_trunc)),
            Err(error) => failures.push(error),
        }
    }
    if !args.containers.is_empty() && !failures.is_empty() {
        return tell(failures);
    }
    // One of all that is gone meanwhile is no fault.
    write_out(&render(args, &rows)?);
    Ok(())
}

fn render(args: &StatsArgs, rows: &[Value]) -> Result<String> {
    let configured = crate::client::config_file::setting(STATS.configured);
    let format = args.options.format.as_deref().filter(|format| !format.is_empty()).or(configured.as_deref());
    STATS.render(rows, &Output { quiet: false, format })
}

fn figures_of(client: &Client, name: &str) -> BoxStream<'static, Figures> {
    let (client, name) = (client.clone(), name.to_owned());
    let path = format!("/containers/{}/stats", segment(&name));
    let opened = async move { client.objects(Method::GET, &path, &[("stream", Some("1"))], &[], None).await };
    let ended = stream::once(std::future::ready((name.clone(), None)));
    let figures = stream::once(opened).flat_map(|opened| match opened {
        Ok(objects) => objects,
        Err(error) => stream::once(std::future::ready(Err(error))).boxed(),
    });
    figures.map(move |found| (name.clone(), Some(found))).chain(ended).boxed()
}

/// What containers do meanwhile: those that start come into the table, those that end leave it.
async fn events(client: &Client) -> Result<BoxStream<'static, Result<Value>>> {
    let filters = filter::encode(&["type=container".to_owned()])?;
    client.objects(Method::GET, "/events", &[("filters", filters.as_deref())], &[], None).await
}

async fn follow(client: &Client, args: &StatsArgs) -> Result<()> {
    let is_of_all = args.containers.is_empty();
    // Before the list: what starts between the two is in one of them.
    let mut events = if is_of_all { events(client).await? } else { stream::pending().boxed() };
    let (mut followed, mut all) = (Vec::new(), SelectAll::new());
    for name in names(client, args).await? {
        add(client, &name, &mut followed, &mut all);
    }
    let begun = Instant::now();
    let mut pictures = tokio::time::interval(PICTURE_PERIOD);
    pictures.tick().await;
    loop {
        tokio::select! {
            // The first picture waits for figures, but not for ever.
            _ = pictures.tick() => if begun.elapsed() > FIGURES_AGE_MAX || followed.iter().all(|known| known.last.is_some()) {
                crate::output::table::write_raw(&picture(args, &followed)?);
            },
            Some((name, found)) = all.next() => match found {
                Some(Ok(found)) => set(&mut followed, &name, found),
                Some(Err(error)) if !is_of_all => return Err(error),
                Some(Err(_)) => {}
                None => followed.retain(|known: &Followed| known.name != name),
            },
            event = events.next() => match event.transpose()? {
                Some(event) => note(client, args, &event, &mut followed, &mut all),
                None => return Ok(()),
            },
        }
        if !is_of_all && followed.is_empty() {
            return Ok(());
        }
    }
}

fn add(client: &Client, name: &str, followed: &mut Vec<Followed>, all: &mut SelectAll<BoxStream<'static, Figures>>) {
    if followed.len() < FOLLOWED_MAX && !followed.iter().any(|known| known.name == name) {
        followed.push(Followed { name: name.to_owned(), last: None });
        all.push(figures_of(client, name));
    }
}

fn set(followed: &mut [Followed], name: &str, found: Value) {
    if let Some(known) = followed.iter_mut().find(|known| known.name == name) {
        known.last = Some((found, Instant::now()));
    }
}

fn note(
    client: &Client,
    args: &StatsArgs,
    event: &Value,
    followed: &mut Vec<Followed>,
    all: &mut SelectAll<BoxStream<'static, Figures>>,
) {
    let name = short_id(text(event, "/Actor/ID"));
    match text(event, "/Action") {
        "start" => add(client, name, followed, all),
        "create" if args.options.all => add(client, name, followed, all),
        "die" if !args.options.all => followed.retain(|known| known.name != name),
        "destroy" => followed.retain(|known| known.name != name),
        _ => {}
    }
}

/// The table over the one before it: each line clears what was longer, and the end what was below.
fn picture(args: &StatsArgs, followed: &[Followed]) -> Result<String> {
    let row = |known: &Followed| {
        let fresh = known.last.as_ref().filter(|(_, at)| at.elapsed() < FIGURES_AGE_MAX);
        row::row(&known.name, fresh.map(|(found, _)| found), args.options.no_trunc)
    };
    let rows: Vec<Value> = followed.iter().map(row).collect();
    let lines: String =
        crate::output::escape::text(&render(args, &rows)?).lines().map(|line| format!("{line}\x1b[K\n")).collect();
    Ok(format!("\x1b[H{lines}\x1b[J"))
}
