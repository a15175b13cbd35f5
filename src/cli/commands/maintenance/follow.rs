//! Follows a run by polling, through leader changes and restarts of the manager that this client talks to.

use super::summary;
use crate::client::Client;
use crate::error::{CliError, Result};
use crate::json::{list, text};
use crate::output::escape;
use crate::output::table::write_out;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_model::maintenance::TIMEOUT_DEFAULT;
use tokio::time::{Instant, sleep, timeout};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A host that reboots leaves its connections open.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// An election is over sooner, and is not worth a message.
const QUIET: Duration = Duration::from_secs(3);

/// Prints the run's progress, and returns the run once it has completed.
///
/// # Errors
/// If it pauses, fails or is cancelled.
pub async fn follow(client: &Client, id: &str) -> Result<Value> {
    until(client, id, write_out, |run| text(run, "/State") == "completed").await
}

pub(super) fn is_cancelled(run: &Value) -> bool {
    matches!(text(run, "/State"), "cancelled" | "completed")
}

/// Prints each change of a node's state. Returns the run once `is_done`, and fails if it stops running before.
pub(super) async fn until(client: &Client, id: &str, print: fn(&str), is_done: fn(&Value) -> bool) -> Result<Value> {
    let mut shown = BTreeMap::new();
    loop {
        let run = retried(async || client.get_with("/maintenance", &[("id", Some(id))]).await).await?;
        for node in list(&run, "/Nodes").iter().filter(|node| text(node, "/State") != "pending") {
            let line = match text(node, "/Message") {
                "" => format!("{}: {}", text(node, "/Name"), text(node, "/State")),
                message => format!("{}: {} ({message})", text(node, "/Name"), text(node, "/State")),
            };
            // A phase that has stopped waiting is no news.
            let last: &mut String = shown.entry(text(node, "/ID").to_owned()).or_default();
            if !last.starts_with(&line) {
                print(&format!("{}\n", escape::line(&line)));
                *last = line;
            }
        }
        match text(&run, "/State") {
            _ if is_done(&run) => return Ok(run),
            "running" => sleep(POLL_INTERVAL).await,
            "paused" if text(&run, "/Kind") != "lock" => {
                let hint = "fix the cause and run \"swarm node maintain --resume\", or use --skip or --cancel";
                return Err(CliError::hinted(summary(&run), hint));
            }
            _ => return Err(CliError::usage(summary(&run))),
        }
    }
}

/// Repeats a request, which must be idempotent, while the daemon is away or has no leader.
pub(super) async fn retried(request: impl AsyncFn() -> Result<Value>) -> Result<Value> {
    let (started, mut is_announced) = (Instant::now(), false);
    loop {
        let error = match timeout(REQUEST_TIMEOUT, request()).await {
            Ok(Err(error @ (CliError::Connect { .. } | CliError::Broken { .. }))) => error,
            Ok(Err(error @ CliError::Daemon { status: 500 | 502..=504, .. })) => error,
            Ok(response) => return response,
            Err(_) => CliError::usage("the daemon does not respond"),
        };
        if started.elapsed() > TIMEOUT_DEFAULT {
            return Err(error);
        }
        if started.elapsed() > QUIET && !std::mem::replace(&mut is_announced, true) {
            eprintln!("Retrying: {}", escape::line(&error.to_string()));
        }
        sleep(POLL_INTERVAL).await;
    }
}
