//! `swarm compose ps`, `ls` and `config`.

use super::super::location::Location;
use super::super::summary;
use super::services::{Services, key, tasks_of};
use crate::client::{Client, decode};
use crate::commands::common::image_name;
use crate::commands::service::{self, one_off::has_ended};
use crate::commands::stack::{deploy, record};
use crate::commands::{node, tasks};
use crate::error::Result;
use crate::json::{int, text};
use crate::output::table::{Output, Table, write_out};
use crate::output::warnings::{show_all, warn};
use api_types::services::Service;
use clap::Args;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::warning::WarningCode;

const CONTAINERS: Table = Table {
    headers: &[
        ("ID", "ID"),
        ("Name", "NAME"),
        ("Image", "IMAGE"),
        ("Project", "PROJECT"),
        ("Service", "SERVICE"),
        ("Node", "NODE"),
        ("State", "STATE"),
        ("Health", "HEALTH"),
        ("ExitCode", "EXIT CODE"),
        ("Status", "STATUS"),
        ("Ports", "PORTS"),
    ],
    template: "{{.Name}}\t{{.Image}}\t{{.Service}}\t{{.Node}}\t{{.Status}}\t{{.Ports}}",
    ..Table::OURS
};
const HEALTH: &str = "/Status/ContainerStatus/Health";
const PROJECTS: Table = Table {
    headers: &[("Name", "NAME"), ("Status", "STATUS")],
    template: "{{.Name}}\t{{.Status}}",
    quiet: "Name",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct LsArgs {
    /// Also list what is stopped or has exited
    #[arg(short, long)]
    all: bool,
    /// Print only the IDs of containers, or the names of projects
    #[arg(short, long)]
    quiet: bool,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
}

#[derive(Debug, Args)]
pub struct PsArgs {
    #[command(flatten)]
    list: LsArgs,
    /// Print only the services
    #[arg(long = "services")]
    only_services: bool,
    /// List only containers in this state (repeatable)
    #[arg(long, value_name = "STATE", value_parser = ["created", "running", "paused", "exited", "unknown"])]
    status: Vec<String>,
    /// Services [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

#[derive(Debug, Args)]
pub struct ConfigArgs {
    /// Only check the files
    #[arg(short, long)]
    quiet: bool,
    /// Print the services
    #[arg(long)]
    services: bool,
    /// Print the images
    #[arg(long)]
    images: bool,
    /// Do not substitute variables
    #[arg(long)]
    no_interpolate: bool,
}

fn print_lines<'a>(lines: impl Iterator<Item = &'a str>) {
    BTreeSet::from_iter(lines).iter().for_each(|line| write_out(&format!("{line}\n")));
}

/// Compose's state and a description. `task` is null for a service without one.
fn state(service: &Service, task: &Value, alive: &BTreeSet<String>) -> (&'static str, String) {
    let since = crate::units::ago(text(task, "/Status/Timestamp"), time::OffsetDateTime::now_utc());
    let error = task["Status"]["Err"].as_str().map(|error| format!(": {error}")).unwrap_or_default();
    let health = Some(text(task, HEALTH)).filter(|it| !it.is_empty()).map(|it| format!(" ({it})")).unwrap_or_default();
    match text(task, "/Status/State") {
        "" => ("exited", if service.is_stopped() { "Stopped" } else { "No task" }.to_owned()),
        _ if has_ended(task) => {
            ("exited", format!("Exited ({}) {since}{error}", int(task, "/Status/ContainerStatus/ExitCode")))
        }
        _ if task["NodeID"].as_str().is_some_and(|node| !alive.contains(node)) => {
            ("unknown", "Unknown: its node is down".to_owned())
        }
        _ if text(task, "/Status/Pause") == "paused" => ("paused", "Paused".to_owned()),
        "running" => ("running", format!("Up {}{health}{error}", since.trim_end_matches(" ago"))),
        "starting" => ("running", format!("Starting{error}")),
        other => ("created", format!("Waiting ({other}){error}")),
    }
}

/// What a task shares with its successors: its slot, or in a global service its node.
pub(super) fn place(task: &Value) -> (i64, &str) {
    let slot = tasks::slot(task);
    (slot, if slot == 0 { text(task, "/NodeID") } else { "" })
}

pub async fn ps(client: &Client, location: &Location, args: PsArgs) -> Result<()> {
    let project = location.name()?;
    let (services, all, nodes, alive, ()) = tokio::try_join!(
        Services::fetch(client, &project),
        tasks_of(client, &project),
        node::names(client),
        node::alive(client),
        warn_of_rollback(client, &project)
    )?;
    let mut rows = Vec::new();
    for service in services.select_declared(&args.services, location)? {
        let mut seen = BTreeSet::new();
        let own = all.iter().filter(|task| task["ServiceID"] == service.id);
        let own = own.filter(|task| seen.insert(place(task)) || !has_ended(task));
        let mut own: Vec<_> = own.map(|task| (tasks::slot(task).max(1), task)).collect();
        // The tasks of a stopped service are deleted.
        let expected = if own.is_empty() || service.is_stopped() {
            i64::try_from(service.replicas().unwrap_or(1).max(1)).unwrap_or(i64::MAX)
        } else {
            0
        };
        let listed: BTreeSet<i64> = own.iter().map(|(slot, _)| *slot).collect();
        own.extend((1..=expected).filter(|slot| !listed.contains(slot)).map(|slot| (slot, &Value::Null)));
        own.sort_by_key(|(slot, _)| *slot);
        for (slot, task) in own {
            let (state, status) = state(service, task, &alive);
            let is_wanted = if args.status.is_empty() {
                args.list.all || state != "exited"
            } else {
                args.status.iter().any(|it| it == state)
            };
            let image =
                if task.is_null() { &service.container().image } else { text(task, "/Spec/ContainerSpec/Image") };
            rows.extend(is_wanted.then(|| {
                json!({
                    "ID": text(task, "/Status/ContainerStatus/ContainerID"),
                    "Name": services.container_name(service, slot),
                    "Image": image_name(image),
                    "Project": services.project,
                    "Service": key(service),
                    "Node": nodes.get(text(task, "/NodeID")).map_or(text(task, "/NodeID"), String::as_str),
                    "State": state,
                    "Health": if state == "running" { text(task, HEALTH) } else { "" },
                    "ExitCode": int(task, "/Status/ContainerStatus/ExitCode"),
                    "Status": status,
                    "Ports": service::list::ports(&service.endpoint.ports),
                })
            }));
        }
    }
    if args.only_services {
        print_lines(rows.iter().map(|row| text(row, "/Service")));
        return Ok(());
    }
    rows.retain(|row| !args.list.quiet || row["ID"] != "");
    CONTAINERS.print(&rows, &Output { quiet: args.list.quiet, format: args.list.format.as_deref() })
}

/// `up` returns before its release has been watched, so this may be the first that its user hears of a failure.
async fn warn_of_rollback(client: &Client, project: &str) -> Result<()> {
    let Some(stack) = record(client, project).await? else { return Ok(()) };
    if let [newest, undone, ..] = &stack.revisions[..]
        && let Some(failure) = undone.failure.as_ref().filter(|_| newest.is_automatic)
    {
        let text = format!(
            "revision {} has failed and was rolled back: {}: {}",
            undone.revision, failure.service, failure.reason
        );
        warn(WarningCode::LeftUnchanged, text);
    }
    Ok(())
}

pub async fn ls(client: &Client, args: LsArgs) -> Result<()> {
    let services: Vec<Service> = decode(service::list::fetch(client, None).await?.into())?;
    let mut running: BTreeMap<&str, u64> = BTreeMap::new();
    for service in &services {
        if let Some(project) = service.stack() {
            *running.entry(project).or_default() += service.service_status.running_tasks;
        }
    }
    let status = |count: u64| if count > 0 { format!("running({count})") } else { "exited".to_owned() };
    let listed = running.into_iter().filter(|(_, count)| args.all || *count > 0);
    let rows = Vec::from_iter(listed.map(|(name, count)| json!({ "Name": name, "Status": status(count) })));
    // Here Compose prints one array, and not a line for each row.
    if args.format.as_deref() == Some("json") {
        write_out(&format!("{}\n", Value::from(rows)));
        return Ok(());
    }
    PROJECTS.print(&rows, &Output { quiet: args.quiet, format: args.format.as_deref() })
}

pub fn config(location: &Location, args: &ConfigArgs) -> Result<()> {
    let mut project = location.open()?;
    if args.quiet || args.services || args.images {
        let stack = project.outline()?;
        let specs = stack.services.iter().map(|service| &service.spec).filter(|_| !args.quiet);
        print_lines(specs.map(|spec| if args.services { summary::key(spec) } else { &spec.task.container.image }));
        return Ok(());
    }
    project.sources.env.insert("COMPOSE_PROJECT_NAME".to_owned(), project.name);
    let canonical = deploy::canonical(&project.sources, !args.no_interpolate)?;
    show_all(&canonical.warnings);
    write_out(&canonical.yaml);
    Ok(())
}
