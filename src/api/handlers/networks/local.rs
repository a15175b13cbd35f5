//! Networks of this host, and containers that come to one or leave it.

use super::{is_predefined, known};
use crate::backend::{ContainerRecord, Failure};
use crate::handlers::containers;
use crate::json::{Fields, Object, read_endpoint};
use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, created, empty};
use api_types::warnings::texts;
use axum::http::StatusCode;
use ipnet::IpNet;
use serde_json::Value;
use std::sync::Arc;
use swarm_core::WallTime;
use swarm_core::model::{Network, NetworkDriver, NetworkSpec};
use swarm_core::spec::ignored_in_network;
use swarm_core::standalone::networks::Taken;

/// Those that the caller may know of: whoever is held to stacks has nothing to do with a host.
pub async fn all(call: &Call) -> Result<Vec<Arc<Network>>, ApiError> {
    match call.scope.stacks() {
        Some(_) => Ok(Vec::new()),
        None => Ok(call.ports.local.networks().await?),
    }
}

/// Whether a container is there now: one that does not run has no address.
pub fn is_used(network: &Network, containers: &[ContainerRecord]) -> bool {
    let id = network.id.to_string();
    let places = containers.iter().flat_map(|container| &container.networks);
    places.into_iter().any(|place| place.id == id && !place.addr.is_unspecified())
}

pub async fn create(call: Call, spec: NetworkSpec) -> Outcome {
    if call.scope.stacks().is_some() {
        return Err(call.scope.outside(&format!("the local network {}", spec.name)).into());
    }
    let mut taken = Taken::default();
    if let Some(view) = call.ports.cluster.known() {
        if view.network_by_name(&spec.name).is_some() {
            return Err(name_taken(&spec.name));
        }
        taken.subnets = view.networks().flat_map(|network| network.subnets()).map(|subnet| subnet.net).collect();
        let pools = view.cluster().map(|cluster| cluster.spec.address_pools.clone()).unwrap_or_default();
        taken.pools = pools.into_iter().map(IpNet::V4).collect();
    }
    let warning = texts(&ignored_in_network(&spec)).join("; ");
    let id = call.ports.local.create_network(spec, taken).await?;
    created(Fields::new().set("Id", id.to_string()).set("Warning", warning))
}

pub fn name_taken(name: &str) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, format!("network with name {name} already exists"))
}

/// Removes the network that is meant, if it is of this host; `None` when that is for the cluster to do.
pub async fn remove(call: &Call, name: &str) -> Result<Option<()>, ApiError> {
    let own = all(call).await?;
    if lookup::network_among(&own, name).is_err() {
        return Ok(None);
    }
    let (networks, _) = known(call).await?;
    let network = lookup::network_among(&networks, name)?;
    match network.spec.driver.is_of_host() {
        true => Ok(Some(call.ports.local.remove_network(network.id).await?)),
        false => Ok(None),
    }
}

/// Removes those that no container is on; gives back their names.
pub async fn prune(call: &Call, filters: &Filters, until: Option<WallTime>) -> Result<Vec<String>, ApiError> {
    let (own, containers) = (all(call).await?, call.containers().await?);
    let mut deleted = Vec::new();
    for network in own.iter().filter(|network| !is_predefined(network) && !is_used(network, &containers)) {
        let wanted = filters.labels("label", &network.spec.labels)
            && filters.no_labels("label!", &network.spec.labels)
            && until.is_none_or(|until| network.meta.created.wall <= until);
        if !wanted {
            continue;
        }
        match call.ports.local.remove_network(network.id).await {
            Ok(()) => deleted.push(network.spec.name.clone()),
            // A container was faster, or somebody else removed it.
            Err(Failure::Forbidden(_) | Failure::NotFound(_)) => {}
            Err(failure) => return Err(failure.into()),
        }
    }
    call.ports.local.tell_pruned("network", 0);
    Ok(deleted)
}

/// The name of the network that is meant. A node that is no manager does not know all networks of its cluster: there the
/// text is passed on.
async fn name_of(call: &Call, text: &str) -> Result<String, ApiError> {
    let (networks, view) = known(call).await?;
    match lookup::network_among(&networks, text) {
        Ok(network) if matches!(network.spec.driver, NetworkDriver::Host | NetworkDriver::None) => {
            let name = &network.spec.name;
            Err(ApiError::bad(format!(
                "container cannot be disconnected from {name} network or connected to {name} network"
            )))
        }
        Ok(network) => Ok(network.spec.name.clone()),
        Err(error) if error.status == StatusCode::NOT_FOUND && view.is_none() && is_worker(call) => Ok(text.to_owned()),
        Err(error) => Err(error),
    }
}

fn is_worker(call: &Call) -> bool {
    let status = call.ports.cluster.status();
    status.state == crate::backend::SwarmState::Active && !status.manager
}

/// A container that has networks of its own choice.
async fn container(call: &Call, text: &str) -> Result<ContainerRecord, ApiError> {
    let container = containers::find(call, text).await?;
    match container.own {
        Some(_) => Ok(container),
        None => {
            let words =
                format!("container {} belongs to a service: change the networks of the service", container.name);
            Err(ApiError::new(StatusCode::FORBIDDEN, words))
        }
    }
}

/// API `NetworkConnectRequest`.
pub async fn connect(mut call: Call, network: &str) -> Outcome {
    let mut body = call.object().await?;
    let text = body.string("Container")?;
    let endpoint = match body.object("EndpointConfig")? {
        Some(endpoint) => endpoint,
        None => Object::root(Value::Null)?,
    };
    body.finish()?;
    let wish = read_endpoint(name_of(&call, network).await?, endpoint)?;
    let container = container(&call, &text).await?;
    // The response has no body to carry them.
    for warning in wish.interface.warnings() {
        tracing::warn!(container = container.id, network = wish.network, %warning, "ignored an endpoint driver option");
    }
    call.ports.local.connect(&container.id, wish).await?;
    empty(StatusCode::OK)
}

/// API `NetworkDisconnectRequest`.
pub async fn disconnect(mut call: Call, network: &str) -> Outcome {
    let mut body = call.object().await?;
    let text = body.string("Container")?;
    // Nothing keeps a container on a network but its own record.
    body.bool("Force")?;
    body.finish()?;
    let container = container(&call, &text).await?;
    let name = match name_of(&call, network).await {
        Ok(name) => name,
        // One that was removed may still be among the container's.
        Err(_) if container.networks.iter().any(|place| place.name == network) => network.to_owned(),
        Err(error) => return Err(error),
    };
    call.ports.local.disconnect(&container.id, &name).await?;
    empty(StatusCode::OK)
}
