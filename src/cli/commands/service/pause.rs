//! `swarm service pause` and `unpause`.

use super::options::WaitOptions;
use super::stall::Stall;
use super::{find, path};
use crate::client::{Client, filter};
use crate::commands::common::tell;
use crate::commands::node;
use crate::error::{CliError, Result};
use crate::json::text;
use crate::output::escape;
use crate::output::table::write_out;
use crate::output::warnings::warn;
use clap::Args;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use swarm_model::warning::WarningCode;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Nodes that confirm within this time are not mentioned.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// Nodes named in one message at most.
const NAMED_MAX: usize = 10;
/// States in which a task's node has it, and may run it.
const LIVE: [&str; 6] = ["assigned", "accepted", "preparing", "ready", "starting", "running"];

#[derive(Debug, Args)]
pub struct PauseArgs {
    #[command(flatten)]
    wait: WaitOptions,
    #[arg(required = true, value_name = "SERVICE")]
    services: Vec<String>,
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
    let stall = Stall::new(args.wait.timeout, Instant::now());
    for (name, id) in requested {
        let confirmed =
            if args.wait.detach { Ok(()) } else { wait(client, &id, paused, args.wait.quiet, &stall).await };
        match confirmed {
            Ok(()) => write_out(&format!("{name}\n")),
            Err(error) => failures.push(error),
        }
    }
    tell(failures)
}

async fn wait(client: &Client, id: &str, paused: bool, quiet: bool, stall: &Stall) -> Result<()> {
    let (filters, verb) = (filter::with(&[], &[("service", id)])?, verb(paused));
    let (began, mut shown) = (Instant::now(), String::new());
    loop {
        let tasks = client.list("/tasks", &[("filters", filters.as_deref())]).await?;
        let service = find(client, id).await?;
        let name = text(&service, "/Spec/Name");
        if is_paused(&service) != paused {
            return Err(CliError::usage(format!("the {verb} of {name} was undone by another request")));
        }
        let pending = Pending::of(&tasks, &node::alive(client).await?, paused);
        if pending.nodes.is_empty() && pending.lost.is_empty() {
            return Ok(());
        }
        let names = node::names(client).await?;
        if pending.nodes.is_empty() {
            let nodes = describe(&pending.lost, &names);
            warn(
                WarningCode::Incomplete,
                format!("tasks of {name} that were replaced may still be running on {nodes}"),
            );
            return Ok(());
        }
        let (nodes, now) = (describe(&pending.nodes, &names), Instant::now());
        stall.observe([format!("{id} {}", pending.tasks)], Duration::ZERO, now);
        if !pending.can_confirm || stall.expired(now).is_some() {
            return Err(CliError::hinted(
                format!("the {verb} of {name} is not confirmed by {nodes}"),
                format!(
                    "it stays in force, and nodes apply it when they can; run \"swarm service {verb} {name}\" to wait again"
                ),
            ));
        }
        if !quiet && began.elapsed() >= QUIET_TIME && shown != nodes {
            eprintln!("{name}: waiting for {nodes}");
            shown = nodes;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The nodes that have not confirmed, by ID, each with the reason if one is known.
#[derive(Debug, Default, PartialEq, Eq)]
struct Pending<'a> {
    nodes: BTreeMap<&'a str, &'a str>,
    tasks: usize,
    /// Not all of `nodes` are down.
    can_confirm: bool,
    /// Nodes that are down and have only tasks that the cluster has given up.
    lost: BTreeMap<&'a str, &'a str>,
}

impl<'a> Pending<'a> {
    fn of(tasks: &'a [Value], alive: &BTreeSet<String>, paused: bool) -> Self {
        let mut pending = Self::default();
        for task in tasks.iter().filter(|task| LIVE.contains(&text(task, "/Status/State"))) {
            let (node, state) = (text(task, "/NodeID"), text(task, "/Status/Pause"));
            let is_stopping = matches!(text(task, "/DesiredState"), "shutdown" | "remove");
            // A task is thawed in order to stop, so a pause waits for its end.
            let is_done = if paused { state == "paused" && !is_stopping } else { state.is_empty() || is_stopping };
            let reason = match (is_done, alive.contains(node), is_stopping) {
                (true, ..) => continue,
                (false, false, true) => {
                    pending.lost.insert(node, "down");
                    continue;
                }
                (false, false, false) => "down",
                (false, true, true) => "a task is stopping",
                (false, true, false) if state == "changing" => text(task, "/Status/Err"),
                (false, true, false) => "",
            };
            pending.tasks += 1;
            pending.can_confirm |= alive.contains(node);
            let known = pending.nodes.entry(node).or_default();
            *known = reason.max(known);
        }
        pending
    }
}

fn describe(nodes: &BTreeMap<&str, &str>, names: &BTreeMap<String, String>) -> String {
    let named = nodes.iter().take(NAMED_MAX).map(|(id, reason)| {
        let name = names.get(*id).map_or(*id, String::as_str);
        if reason.is_empty() { name.to_owned() } else { format!("{name} ({reason})") }
    });
    let more = nodes.len().saturating_sub(NAMED_MAX);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    let noun = if nodes.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}{more}", escape::line(&named.collect::<Vec<_>>().join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn task(node: &str, desired: &str, state: &str, pause: &str) -> Value {
        json!({"NodeID": node, "DesiredState": desired, "Status": {"State": state, "Pause": pause, "Err": "stuck"}})
    }

    #[test]
    fn nodes_are_named_until_they_have_confirmed_every_task_that_could_run() {
        let tasks = [
            task("a", "running", "running", "paused"),
            task("a", "shutdown", "failed", ""),
            task("", "running", "pending", ""),
            task("b", "running", "ready", ""),
            task("c", "running", "running", "changing"),
            task("d", "shutdown", "running", "paused"),
            task("e", "running", "running", ""),
            task("f", "shutdown", "running", ""),
        ];
        let alive = ["a", "b", "c", "d"].map(str::to_owned).into();
        let names = [("b".to_owned(), "host2".to_owned())].into();
        let pausing = Pending::of(&tasks, &alive, true);
        assert_eq!(describe(&pausing.nodes, &names), "nodes host2, c (stuck), d (a task is stopping), e (down)");
        assert_eq!(describe(&pausing.lost, &names), "node f (down)");
        assert_eq!(describe(&Pending::of(&tasks, &alive, false).nodes, &names), "nodes a, c (stuck)");
        assert!(pausing.can_confirm && !Pending::of(&tasks[6..], &alive, true).can_confirm);
    }
}
