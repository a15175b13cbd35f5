//! `swarm compose top`, `stats`, `port`, `images`, `events` and `wait`: what the containers of services do and have.

use super::super::urls;
use super::lifecycle::Names;
use super::services::{Services, key, name, nothing_runs};
use crate::client::filter;
use crate::commands::containers::{details, stats};
use crate::commands::stack::{list, of_stack};
use crate::commands::{events, tasks};
use crate::error::{CliError, Result};
use crate::json::{int, list as items, object, text};
use crate::output::escape;
use crate::output::table::{Output, Table, write_out};
use crate::units::short_id;
use api_types::services::Service;
use clap::Args;
use futures_util::TryStreamExt as _;
use serde_json::{Value, json};
use swarm_model::store::images::Parts;

const SERVICE_NAME_LABEL: &str = "com.docker.swarm.service.name";
const IMAGES: Table = Table {
    headers: &[("Service", "SERVICE"), ("Repository", "REPOSITORY"), ("Tag", "TAG"), ("Digest", "DIGEST")],
    template: "{{.Service}}\t{{.Repository}}\t{{.Tag}}\t{{.Digest}}",
    quiet: "Digest",
    ..Table::OURS
};

#[derive(Debug, Args)]
pub struct StatsArgs {
    #[command(flatten)]
    options: stats::StatsOptions,
    #[command(flatten)]
    names: Names,
}

#[derive(Debug, Args)]
pub struct PortArgs {
    /// Number of the replica, for a port in host mode [default: the first that runs]
    #[arg(long, value_name = "NUMBER")]
    index: Option<i64>,
    /// Protocol of the port
    #[arg(long, value_name = "PROTOCOL", value_parser = ["tcp", "udp", "sctp"], default_value = "tcp")]
    protocol: String,
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Port in the container
    #[arg(value_name = "PRIVATE_PORT")]
    port: u16,
}

#[derive(Debug, Args)]
pub struct ImagesArgs {
    /// Print only the digests
    #[arg(short, long)]
    quiet: bool,
    /// Output format: table, "table TEMPLATE", json, or a Go template
    #[arg(long, value_name = "TEMPLATE")]
    format: Option<String>,
    #[command(flatten)]
    names: Names,
}

#[derive(Debug, Args)]
pub struct EventsArgs {
    /// Print each event as a line of JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    period: events::Period,
    #[command(flatten)]
    names: Names,
}

#[derive(Debug, Args)]
pub struct WaitArgs {
    #[command(flatten)]
    names: Names,
}

pub async fn top(services: &Services, args: &Names) -> Result<()> {
    for container in services.running(&services.select_some(&args.services)?).await? {
        write_out(&format!("{}\n", container.name));
        details::print_processes(&services.client, &container.id, None).await?;
        write_out("\n");
    }
    Ok(())
}

pub async fn stats(services: &Services, args: StatsArgs) -> Result<()> {
    let running = services.running(&services.select_some(&args.names.services)?).await?;
    if running.is_empty() {
        return Err(nothing_runs());
    }
    let containers = running.iter().map(|container| short_id(&container.id).to_owned()).collect();
    stats::run(&services.client, stats::StatsArgs { options: args.options, containers }).await
}

/// Prints an address that this client can use, where Compose prints `0.0.0.0`.
pub async fn port(services: &Services, args: &PortArgs) -> Result<()> {
    let client = &services.client;
    let service = services.get(&args.service)?;
    let unpublished = || {
        let message = format!("service {} does not publish port {}/{}", args.service, args.port, args.protocol);
        CliError::hinted(message, "reach it with \"swarm port-forward\", or list it under the service's ports")
    };
    let mut ports = service.endpoint.ports.iter();
    let port = ports.find(|port| port.target_port == args.port && port.protocol == args.protocol);
    let port = port.ok_or_else(unpublished)?;
    let bound = port.host_ip.filter(|address| !address.is_unspecified()).map(|address| address.to_string());
    let (host, number) = if port.is_host_mode() {
        let task = services.replicas(&args.service, args.index).await?.swap_remove(0).task;
        let is_it = |it: &&Value| it["TargetPort"] == args.port && it["Protocol"] == args.protocol;
        let published = items(&task, "/Status/PortStatus/Ports").iter().find(is_it).ok_or_else(unpublished)?;
        let node = client.get(&format!("/nodes/{}", text(&task, "/NodeID"))).await?;
        (urls::bracketed(text(&node, "/Status/Addr")), int(published, "/PublishedPort"))
    } else {
        (urls::host(client).await, port.published_port.into())
    };
    write_out(&format!("{}:{number}\n", bound.map_or(host, |address| urls::bracketed(&address))));
    Ok(())
}

pub fn images(services: &Services, args: &ImagesArgs) -> Result<()> {
    let row = |service: &Service| {
        let Parts { repository, tag, digest } = Parts::of(&service.container().image);
        json!({
            "Service": key(service),
            "Repository": repository,
            "Tag": tag.unwrap_or_default(),
            "Digest": digest.unwrap_or_default(),
        })
    };
    let mut rows = Vec::from_iter(services.select(&args.names.services)?.into_iter().map(row));
    rows.retain(|row| !args.quiet || row["Digest"] != "");
    IMAGES.print(&rows, &Output { quiet: args.quiet, format: args.format.as_deref() })
}

pub async fn events(services: &Services, args: &EventsArgs) -> Result<()> {
    let chosen = services.select(&args.names.services)?;
    let filters = filter::with(&[], &[("type", "container"), ("label", &of_stack(&services.project))])?;
    let mut events = args.period.open(&services.client, filters.as_deref()).await?;
    while let Some(event) = events.try_next().await? {
        let attributes = object(&event, "/Actor/Attributes");
        let owner = event["Actor"]["Attributes"][SERVICE_NAME_LABEL].as_str().unwrap_or_default();
        let service = chosen.iter().find(|service| name(service) == owner);
        if service.is_none() && !args.names.services.is_empty() {
            continue;
        }
        let line = match args.json {
            // With the fields that Compose prints.
            true => json!({
                "action": event["Action"],
                "attributes": attributes,
                "id": event["Actor"]["ID"],
                "service": service.map_or_else(|| event["Actor"]["Attributes"]["com.docker.compose.service"].clone(), |it| key(it).into()),
                "time": events::time(&event),
                "type": event["Type"],
            })
            .to_string(),
            false => escape::line(&events::line(&event)).into_owned(),
        };
        write_out(&format!("{line}\n"));
    }
    Ok(())
}

/// Exits with the first exit code that is not 0.
pub async fn wait(services: &Services, args: &WaitArgs) -> Result<()> {
    let chosen = services.select_some(&args.names.services)?;
    services.wait_until_ended(&chosen).await?.then_some(()).ok_or_else(list::unconfirmed)?;
    let ended = services.tasks(&chosen).await?;
    let mut result = Ok(());
    for service in chosen {
        let mut places = std::collections::BTreeSet::new();
        let own = ended.iter().filter(|task| task["ServiceID"] == service.id);
        let newest: Vec<&Value> = own.filter(|task| places.insert(super::list::place(task))).collect();
        let codes: Option<Vec<i64>> = newest.iter().map(|task| exit_code(task)).collect();
        // A stop deletes the tasks, and with them their exit codes.
        let Some(codes) = codes.filter(|codes| !codes.is_empty()) else {
            let message = format!("service {} did not run to an end, so it has no exit code", key(service));
            result = result.and(Err(CliError::hinted(message, "see \"swarm compose ps --all\"")));
            continue;
        };
        for (task, code) in newest.into_iter().zip(codes) {
            write_out(&format!(
                "{} exited with status code {code}\n",
                services.container_name(service, tasks::slot(task))
            ));
            result = result.and(if code == 0 { Ok(()) } else { Err(CliError::exit(code)) });
        }
    }
    result
}

/// `None` if the task was rejected, stopped or lost.
fn exit_code(task: &Value) -> Option<i64> {
    let code = int(task, "/Status/ContainerStatus/ExitCode");
    match text(task, "/Status/State") {
        "complete" => Some(0),
        "failed" if code != 0 => Some(code),
        _ => None,
    }
}
