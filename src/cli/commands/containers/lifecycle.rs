//! What is done to containers as a whole: kill, stop, restart, rm, pause, unpause, wait, rename.

use crate::client::{Client, Query, segment};
use crate::commands::common::tell;
use crate::error::{CliError, Result};
use crate::json::int;
use crate::output::table::write_out;
use clap::Args;
use futures_util::{StreamExt as _, stream};

/// Containers that are acted on at the same time, as many as docker's client does.
const AT_ONCE: usize = 50;

#[derive(Debug, Args)]
pub struct Names {
    #[arg(required = true, value_name = "CONTAINER")]
    containers: Vec<String>,
}

#[derive(Debug, Args)]
pub struct KillArgs {
    /// Signal to send [default: KILL]
    #[arg(short, long, value_name = "SIGNAL")]
    signal: Option<String>,
    #[command(flatten)]
    names: Names,
}

/// How containers are stopped.
#[derive(Debug, Args)]
pub struct StopArgs {
    /// Stop signal to send [default: the container's stop signal]
    #[arg(short, long, value_name = "SIGNAL")]
    signal: Option<String>,
    /// Seconds to wait before killing the container (-1 waits forever)
    #[arg(short, long, alias = "time", value_name = "SECONDS")]
    timeout: Option<i64>,
    #[command(flatten)]
    names: Names,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Kill and remove a running container
    #[arg(short, long)]
    force: bool,
    /// Remove a link instead of the container (not supported)
    #[arg(short, long)]
    link: bool,
    /// Also remove the container's anonymous volumes
    #[arg(short, long)]
    volumes: bool,
    #[command(flatten)]
    names: Names,
}

#[derive(Debug, Args)]
pub struct RenameArgs {
    #[arg(value_name = "CONTAINER")]
    container: String,
    #[arg(value_name = "NEW_NAME")]
    name: String,
}

fn path(container: &str, act: &str) -> String {
    format!("/containers/{}/{act}", segment(container))
}

/// Acts on all containers at once. Names are printed in the order in which they were given, then what went wrong.
async fn each<F: Future<Output = Result<bool>>>(names: &Names, act: impl Fn(String) -> F) -> Result<()> {
    let acts = names.containers.iter().map(|name| {
        let done = act(name.clone());
        async move { (name, done.await) }
    });
    let mut done = stream::iter(acts).buffered(AT_ONCE);
    let mut failures = Vec::new();
    while let Some((name, result)) = done.next().await {
        match result {
            Ok(true) => write_out(&format!("{name}\n")),
            Ok(false) => {}
            Err(error @ CliError::Connect { .. }) => return Err(error),
            Err(error) => failures.push(error),
        }
    }
    tell(failures)
}

async fn post(client: &Client, names: &Names, act: &str, query: Query<'_>) -> Result<()> {
    each(names, |name| async move { client.post(&path(&name, act), query, None).await.map(|_| true) }).await
}

pub async fn kill(client: &Client, args: KillArgs) -> Result<()> {
    post(client, &args.names, "kill", &[("signal", args.signal.as_deref())]).await
}

pub async fn pause(client: &Client, names: Names) -> Result<()> {
    post(client, &names, "pause", &[]).await
}

pub async fn unpause(client: &Client, names: Names) -> Result<()> {
    post(client, &names, "unpause", &[]).await
}

/// Stops containers, or also starts them again.
pub async fn stop(client: &Client, act: &str, args: StopArgs) -> Result<()> {
    let timeout = args.timeout.map(|seconds| seconds.to_string());
    post(client, &args.names, act, &[("signal", args.signal.as_deref()), ("t", timeout.as_deref())]).await
}

pub async fn remove(client: &Client, args: RemoveArgs) -> Result<()> {
    let flag = |given: bool| given.then_some("1");
    let query = [("force", flag(args.force)), ("link", flag(args.link)), ("v", flag(args.volumes))];
    each(&args.names, |name| async move {
        match client.delete(&format!("/containers/{}", segment(name.trim_matches('/'))), &query).await {
            // What is to be gone is gone.
            Err(error) if args.force && error.is_not_found() => {
                eprintln!("{error}");
                Ok(false)
            }
            done => done.map(|_| true),
        }
    })
    .await
}

/// Waits for one after the other and prints their exit codes.
pub async fn wait(client: &Client, names: Names) -> Result<()> {
    let mut failures = Vec::new();
    for name in &names.containers {
        match client.post(&path(name, "wait"), &[], None).await {
            Ok(ended) => write_out(&format!("{}\n", int(&ended, "/StatusCode"))),
            Err(error @ CliError::Connect { .. }) => return Err(error),
            Err(error) => failures.push(error),
        }
    }
    tell(failures)
}

pub async fn rename(client: &Client, args: RenameArgs) -> Result<()> {
    client.post(&path(&args.container, "rename"), &[("name", Some(&args.name))], None).await.map(drop)
}
