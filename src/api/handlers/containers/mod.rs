//! `/containers`: the containers of this host, and through [`crate::peer`] and [`cluster_list`] those of the others.

pub mod archive;
pub mod attach;
mod cluster_list;
mod commit;
mod filter;
pub mod forward;
pub mod inspect;
pub mod lifecycle;
pub mod list;
pub mod standalone;
pub mod stats;
pub mod top;
pub mod wait;

pub use commit::commit;
pub use filter::Wanted;
pub use list::write_summary;

use crate::backend::{ContainerMount, ContainerNetwork, ContainerRecord, ContainerState, Selection};
use crate::json::{Fields, write_asked, write_endpoint_id, write_mac};
use crate::server::alias;
use crate::server::error::ApiError;
use crate::server::request::Call;
use axum::http::StatusCode;
use serde_json::{Map, Value, json};
use std::net::Ipv4Addr;
use swarm_core::model::{Family, clean_path};
use swarm_core::standalone::networks::known_as;

fn state_word(state: ContainerState) -> &'static str {
    match state {
        ContainerState::Created => "created",
        ContainerState::Running => "running",
        ContainerState::Paused => "paused",
        ContainerState::Restarting => "restarting",
        ContainerState::Exited => "exited",
    }
}

/// API `NetworkMode`. Docker shows the default as `bridge`, also for a task.
fn network_mode(container: &ContainerRecord) -> &str {
    match container.host.network_mode.as_str() {
        "" | "default" => "bridge",
        mode => mode,
    }
}

/// API `Mounts`. `Mode` holds the options of a mount that was given as `-v`.
fn write_mounts(container: &ContainerRecord) -> Vec<Value> {
    let binds = container.own.as_ref().map_or(&[][..], |own| &own.binds);
    let mode = |mount: &ContainerMount| {
        let given = binds.iter().filter_map(|bind| bind.split_once(':')?.1.split_once(':'));
        given.into_iter().find(|(target, _)| clean_path(target) == mount.destination).map_or("", |(_, mode)| mode)
    };
    container.mounts.iter().map(|mount| write_mount(mount, mode(mount))).collect()
}

fn write_mount(mount: &ContainerMount, mode: &str) -> Value {
    Fields::new()
        .set("Type", mount.kind)
        .filled("Name", mount.name.as_str())
        .set("Source", mount.source.as_str())
        .set("Destination", mount.destination.as_str())
        .filled("Driver", if mount.kind == "volume" { "local" } else { "" })
        .set("Mode", mode)
        .set("RW", !mount.read_only)
        .set("Propagation", mount.propagation)
        .into()
}

/// API `EndpointSettings`.
fn write_network(container: &ContainerRecord, network: &ContainerNetwork) -> Value {
    // A task's hostname is no name of it for others.
    let hostname = container.own.as_ref().map_or("", |own| &own.container.hostname);
    let names = known_as(&container.name, &container.id, hostname, &network.aliases);
    // Of one that does not run there is none.
    let [v4, v6] = Family::BOTH.map(|family| network.of_family(family));
    let asked = match &container.own {
        // A client that makes it anew would ask for these.
        Some(own) => {
            own.networks.iter().find(|wish| wish.network == network.name).map(|wish| [wish.address, wish.address6])
        }
        None => Some([Some(network.addr), network.addr6.map(|(addr, _)| addr)]),
    };
    let interface = &network.interface;
    json!({
        "IPAMConfig": write_asked(asked.into_iter().flatten().flatten()),
        "Links": Some(&interface.links).filter(|links| !links.is_empty()),
        "Aliases": Some(&network.aliases).filter(|aliases| !aliases.is_empty()),
        "MacAddress": write_mac(network),
        "DriverOpts": Some(&interface.driver_options).filter(|options| !options.is_empty()),
        "GwPriority": interface.gateway_priority,
        "NetworkID": network.id,
        "EndpointID": write_endpoint_id(&container.id, network),
        "Gateway": v4.2,
        "IPAddress": v4.0,
        "IPPrefixLen": v4.1,
        "IPv6Gateway": v6.2,
        "GlobalIPv6Address": v6.0,
        "GlobalIPv6PrefixLen": v6.1,
        "DNSNames": (!matches!(network.name.as_str(), "bridge" | "host" | "none")).then_some(names),
    })
}

fn write_networks(container: &ContainerRecord) -> Value {
    let networks = container.networks.iter();
    let mut written: Map<String, Value> =
        networks.map(|network| (network.name.clone(), write_network(container, network))).collect();
    // On its host's network, or on none, it has no address; the network is named all the same.
    let mode = container.host.network_mode.as_str();
    if written.is_empty() && matches!(mode, "host" | "none") {
        let (addr, prefix_len) = (Ipv4Addr::UNSPECIFIED.into(), 0);
        let (name, id) = (mode.to_owned(), String::new());
        let place = ContainerNetwork {
            name,
            id,
            addr,
            prefix_len,
            gateway: None,
            aliases: Vec::new(),
            addr6: None,
            interface: Default::default(),
        };
        let mut settings = write_network(container, &place);
        (settings["IPAMConfig"], settings["IPAddress"]) = (Value::Null, Value::from(""));
        written.insert(place.name, settings);
    }
    Value::Object(written)
}

/// By full ID, name, unique start of the ID, or alias.
pub async fn find(call: &Call, text: &str) -> Result<ContainerRecord, ApiError> {
    // A user may give a container the ID of another as its name, or the name of a task.
    let named = call.select_containers(Selection::Named(text)).await?;
    if let Some(container) = named.into_iter().max_by_key(|it| (it.id == text, it.task.is_some())) {
        call.audit.container(text, &container);
        return Ok(container);
    }
    let containers = call.select_containers(Selection::Similar(text)).await?;
    let mut started: Vec<_> = containers.iter().filter(|container| container.id.starts_with(text)).collect();
    if (started.is_empty() || alias::beats_prefix(text))
        && let Some(found) = alias::on_node(&containers, text)?
    {
        started = vec![found];
    }
    match started.as_slice() {
        [one] if !text.is_empty() => {
            call.audit.container(text, one);
            Ok((*one).clone())
        }
        [] | [_] => Err(ApiError::not_found(format!("No such container: {text}"))),
        many => Err(ApiError::bad(format!("container {text} is ambiguous ({} matches found)", many.len()))),
    }
}

/// As `find`; 409 unless it runs.
pub async fn find_running(call: &Call, text: &str) -> Result<ContainerRecord, ApiError> {
    let container = find(call, text).await?;
    match container.state {
        ContainerState::Running => Ok(container),
        ContainerState::Paused => Err(ApiError::new(
            StatusCode::CONFLICT,
            format!("Container {text} is paused, unpause the container before exec"),
        )),
        ContainerState::Restarting => Err(ApiError::new(
            StatusCode::CONFLICT,
            format!("Container {text} is restarting, wait until the container is running"),
        )),
        ContainerState::Created | ContainerState::Exited => {
            Err(ApiError::new(StatusCode::CONFLICT, format!("container {} is not running", container.id)))
        }
    }
}

/// Whether it has processes.
fn is_active(container: &ContainerRecord) -> bool {
    matches!(container.state, ContainerState::Running | ContainerState::Paused)
}

/// As `find`; 409 unless it has processes.
async fn find_active(call: &Call, text: &str) -> Result<ContainerRecord, ApiError> {
    let container = find(call, text).await?;
    match is_active(&container) {
        true => Ok(container),
        false => Err(ApiError::new(StatusCode::CONFLICT, format!("container {} is not running", container.id))),
    }
}
