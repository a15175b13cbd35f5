//! `swarm stack ls`, `ps`, `services`, `rm`.

use super::{LABEL_NAMESPACE, of_stack, path};
use crate::client::filter;
use crate::client::{Client, decode, segment};
use crate::commands::common::{ListArgs, natural, tell};
use crate::commands::service::converge::{self, Waiting};
use crate::commands::service::list as service_list;
use crate::commands::service::stall::TimeoutOption;
use crate::commands::tasks::{self, TaskListArgs};
use crate::error::{CliError, Result};
use crate::json::text;
use crate::output::table::{Output, Table, write_out};
use api_types::progress::{Goal, ProgressQuery};
use api_types::services::Service;
use clap::Args;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::progress::Verdict;

const STACKS: Table = Table {
    headers: &[("Name", "NAME"), ("Services", "SERVICES")],
    template: "{{.Name}}\t{{.Services}}",
    quiet: "Name",
    row: "*formatter.stackContext",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct LsArgs {
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
}

#[derive(Debug, Args)]
pub struct PsArgs {
    #[command(flatten)]
    list: TaskListArgs,
    #[command(flatten)]
    stack: super::StackName,
}

#[derive(Debug, Args)]
pub struct ServicesArgs {
    #[command(flatten)]
    list: ListArgs,
    #[command(flatten)]
    stack: super::StackName,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    /// Return at once, without waiting for the tasks to stop
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_missing_value = "true", default_value_t = true,
        action = clap::ArgAction::Set)]
    detach: bool,
    #[arg(required = true, value_name = "STACK")]
    stacks: Vec<String>,
}

pub async fn ls(client: &Client, args: LsArgs) -> Result<()> {
    let filters = filter::with(&[], &[("label", LABEL_NAMESPACE)])?;
    let services = client.list("/services", &[("filters", filters.as_deref())]).await?;
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for name in decode::<Vec<Service>>(services.into())?.iter().filter_map(Service::stack) {
        *counts.entry(name.to_owned()).or_default() += 1;
    }
    let mut counts: Vec<(String, usize)> = counts.into_iter().collect();
    counts.sort_by(|(a, _), (b, _)| natural(a, b));
    let row = |(name, count): &(String, usize)| json!({ "Name": name, "Services": count.to_string() });
    let rows: Vec<Value> = counts.iter().map(row).collect();
    STACKS.print(&rows, &Output { quiet: false, format: args.format.as_deref() })
}

pub async fn ps(client: &Client, args: PsArgs) -> Result<()> {
    let stack = args.stack.get()?;
    let label = of_stack(&stack);
    let filters = filter::with(&args.list.filters, &[("label", label.as_str())])?;
    let found = client.list("/tasks", &[("filters", filters.as_deref())]).await?;
    if found.is_empty() {
        return Err(CliError::usage(format!("nothing found in stack: {stack}")));
    }
    tasks::print(client, found, &args.list).await
}

pub async fn services(client: &Client, args: ServicesArgs) -> Result<()> {
    let stack = args.stack.get()?;
    let label = of_stack(&stack);
    let filters = filter::with(&args.list.filters, &[("label", label.as_str())])?;
    let found = service_list::fetch(client, filters.as_deref()).await?;
    if found.is_empty() {
        // As docker: no error.
        eprintln!("Nothing found in stack: {stack}");
        return Ok(());
    }
    service_list::print(found, &args.list.output())
}

/// What belongs to a stack, of one kind.
struct Part {
    word: &'static str,
    path: &'static str,
    id: &'static str,
    name: &'static str,
}

/// In the order in which they can be removed: services use the others.
const PARTS: [Part; 4] = [
    Part { word: "service", path: "/services", id: "/ID", name: "/Spec/Name" },
    Part { word: "secret", path: "/secrets", id: "/ID", name: "/Spec/Name" },
    Part { word: "config", path: "/configs", id: "/ID", name: "/Spec/Name" },
    Part { word: "network", path: "/networks", id: "/Id", name: "/Name" },
];

pub async fn remove(client: &Client, args: RemoveArgs) -> Result<()> {
    let mut failures = Vec::new();
    for stack in &args.stacks {
        match remove_one(client, stack, args.detach).await {
            Ok(()) => {}
            Err(error @ CliError::Connect { .. }) => return Err(error),
            Err(error) => failures.push(error),
        }
    }
    tell(failures)
}

pub(super) async fn remove_one(client: &Client, stack: &str, detach: bool) -> Result<()> {
    if !detach {
        client.require_progress()?;
    }
    let label = of_stack(stack);
    let filters = filter::with(&[], &[("label", label.as_str())])?;
    let query = [("filters", filters.as_deref())];
    let list_parts = || futures_util::future::try_join_all(PARTS.iter().map(|part| client.list(part.path, &query)));
    let (mut found, record) = tokio::try_join!(list_parts(), super::record(client, stack))?;
    let revisions = record.map_or(0, |record| record.revisions.len());
    if found.iter().all(Vec::is_empty) && revisions == 0 {
        // As docker: what is not there needs no removing.
        eprintln!("Nothing found in stack: {stack}");
        return Ok(());
    }
    if !found.iter().all(Vec::is_empty) {
        remove_in_batches(client, stack).await?;
    }
    let mut failures = Vec::new();
    // What is left gets a request of its own: a host's own networks, and failures.
    for ((part, objects), left) in PARTS.iter().zip(&mut found).zip(list_parts().await?) {
        let left: BTreeSet<&str> = left.iter().map(|object| text(object, part.id)).collect();
        objects.sort_by(|a, b| natural(text(a, part.name), text(b, part.name)));
        for object in objects.iter() {
            write_out(&format!("Removing {} {}\n", part.word, text(object, part.name)));
            if !left.contains(text(object, part.id)) {
                continue;
            }
            let path = format!("{}/{}", part.path, segment(text(object, part.id)));
            if let Err(error) = client.delete(&path, &[]).await {
                let name = text(object, part.name);
                failures.push(CliError::usage(format!("failed to remove {} {name}: {error}", part.word)));
            }
        }
    }
    if failures.is_empty() && revisions > 0 {
        write_out(&format!("Removing history of stack {stack} ({revisions} revisions)\n"));
        forget(client, stack).await?;
    }
    if failures.is_empty() && !detach && !wait_until_ended(client, stack, Vec::new()).await? {
        failures.push(unconfirmed());
    }
    tell(failures)
}

/// Has the manager remove what it can. What is in use stays, and is reported by its own request.
async fn remove_in_batches(client: &Client, stack: &str) -> Result<()> {
    match client.post(&path(stack, "/remove"), &[], None).await {
        Ok(_) | Err(CliError::Daemon { status: 404 | 409, .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

/// The cluster forgets a stack of which nothing is left by itself, maybe before.
async fn forget(client: &Client, stack: &str) -> Result<()> {
    match client.delete(&path(stack, ""), &[]).await {
        Err(error) if !error.is_not_found() => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Waits until the tasks of these services have ended, or of all services if none is named. Returns false if tasks are
/// left on nodes that are down, which cannot say whether they still run.
pub(super) async fn wait_until_ended(client: &Client, stack: &str, services: Vec<String>) -> Result<bool> {
    let query = ProgressQuery { services, ..ProgressQuery::of(Goal::Ended) };
    let waiting = Waiting { timeout: TimeoutOption::NONE, ..Waiting::default() };
    let ending = converge::follow(client, &path(stack, ""), query, waiting, async |_| ()).await?;
    Ok(ending.response.progress.verdict == Verdict::Done)
}

pub(super) fn unconfirmed() -> CliError {
    CliError::hinted(
        "tasks on a node that is down may still be running",
        "they stop when it returns; see \"swarm node ls\"",
    )
}
