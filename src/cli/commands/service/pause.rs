//! `swarm service pause` and `unpause`.

use super::options::WaitOptions;
use super::{converge, find, path};
use crate::client::Client;
use crate::commands::common::tell;
use crate::error::{CliError, Result};
use crate::json::text;
use crate::output::escape;
use crate::output::table::write_out;
use crate::output::warnings::show;
use api_types::progress::{Goal, ProgressQuery};
use clap::Args;
use serde_json::Value;
use std::time::{Duration, Instant};
use swarm_model::Cause;
use swarm_model::progress::Progress;

/// Nodes that confirm within this time are not mentioned.
const QUIET_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub struct PauseArgs {
    #[command(flatten)]
    wait: WaitOptions,
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
}

impl PauseArgs {
    pub fn of(services: Vec<String>) -> Self {
        Self { wait: WaitOptions { detach: false, quiet: false, timeout: Default::default() }, services }
    }
}

/// Whether a service, as the API shows it, is paused.
pub fn is_paused(service: &Value) -> bool {
    !text(service, "/PausedAt").is_empty()
}

fn verb(paused: bool) -> &'static str {
    if paused { "pause" } else { "unpause" }
}

/// Sends all requests before it waits, so that the services stop at about the same time.
pub async fn run(client: &Client, args: PauseArgs, paused: bool) -> Result<()> {
    args.wait.check(client)?;
    let (mut requested, mut failures) = (Vec::new(), Vec::new());
    for name in &args.services {
        let request = async {
            let id = text(&find(client, name).await?, "/ID").to_owned();
            client.post(&format!("{}/{}", path(&id), verb(paused)), &[], None).await.map(|_| id)
        };
        match request.await {
            Ok(id) => requested.push((name, id)),
            Err(error @ CliError::Connect { .. }) => return Err(error),
            Err(error) => failures.push(error),
        }
    }
    for (name, id) in requested {
        let confirmed = if args.wait.detach { Ok(()) } else { wait(client, (name, &id), paused, args.wait).await };
        match confirmed {
            Ok(()) => write_out(&format!("{name}\n")),
            Err(error) => failures.push(error),
        }
    }
    tell(failures)
}

async fn wait(client: &Client, (name, id): (&str, &str), paused: bool, options: WaitOptions) -> Result<()> {
    let began = Instant::now();
    let mut shown = None;
    let render = async |progress: &Progress| {
        let is_news = !options.quiet && began.elapsed() >= QUIET_TIME && shown != progress.waiting;
        if let Some(waiting) = progress.waiting.as_ref().filter(|_| is_news) {
            eprintln!("{}", escape::line(&waiting.reason.text));
            shown = Some(waiting.clone());
        }
    };
    let query = ProgressQuery::of(if paused { Goal::Paused } else { Goal::Unpaused });
    let ending = converge::follow(client, &path(id), query, options.into(), render).await?;
    show(&ending.response.warnings.0);
    let progress = ending.response.progress;
    let Some(found) = progress.failures.into_iter().next().or(progress.waiting) else { return Ok(()) };
    let message = escape::line(&found.reason.text);
    if ending.expired.is_none() && found.reason.cause != Cause::NodeDown {
        return Err(CliError::usage(message));
    }
    let verb = verb(paused);
    let hint = format!(
        "it stays in force, and nodes apply it when they can; run \"swarm service {verb} {name}\" to wait again"
    );
    Err(CliError::hinted(message, hint))
}
