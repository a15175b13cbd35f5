//! `/networks`: those of the cluster, and those that every node has of its own: bridges, `host` and `none`.
//!
//! A node that is no manager answers with what it has itself, as Docker does: of the cluster's networks those that its
//! containers are on.

pub mod denied;
pub mod local;
pub mod overlay;
pub mod trace;

use crate::backend::{ContainerNetwork, ContainerRecord, ContainerState, SwarmState};
use crate::handlers::services;
use crate::json::{
    Fields, parse_moment_ns, read_network_spec, scope_name, write_endpoint_id, write_mac, write_network,
    write_network_data_path,
};
use crate::server::compat::{Answer, Request};
use crate::server::error::ApiError;
use crate::server::filters::Filters;
use crate::server::lookup;
use crate::server::request::{Call, Outcome, created, empty, ok};
use api_types::warnings::texts;
use axum::http::StatusCode;
use ipnet::IpNet;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_core::control;
use swarm_core::model::{Family, Network, NetworkAllocation, NetworkDriver, PublishMode, Service, Subnet};
use swarm_core::standalone::networks::{BRIDGE, HOST, NONE};
use swarm_core::store::View;
use swarm_core::{NetworkId, WallTime, model};

const FILTERS: [&str; 7] = ["dangling", "driver", "id", "label", "name", "scope", "type"];

fn is_predefined(network: &Network) -> bool {
    match network.spec.driver {
        NetworkDriver::Overlay => network.spec.ingress,
        NetworkDriver::Host | NetworkDriver::None => true,
        NetworkDriver::Bridge => network.id == BRIDGE,
        NetworkDriver::Macvlan
        | NetworkDriver::LocalMacvlan
        | NetworkDriver::Ipvlan
        | NetworkDriver::LocalIpvlan
        | NetworkDriver::Cni => false,
    }
}

fn is_used(network: &Network, view: &View) -> bool {
    let by_service = |spec: &model::ServiceSpec| spec.task.networks.iter().any(|target| target.target == network.id);
    view.services().any(|service| by_service(&service.spec))
        || view.attachments_to(network.id).next().is_some()
        || view
            .tasks()
            .any(|task| !task.status.state.is_terminal() && task.attachments.iter().any(|a| a.network == network.id))
}

/// The networks that can be seen from here, and the cluster's state on a manager.
async fn known(call: &Call) -> Result<(Vec<Arc<Network>>, Option<View>), ApiError> {
    let status = call.ports.cluster.status();
    let is_worker = match status.state {
        SwarmState::Inactive | SwarmState::Locked => true,
        SwarmState::Active | SwarmState::Pending | SwarmState::Error => !status.manager && status.error.is_empty(),
    };
    let view = if is_worker { None } else { Some(call.view().await?) };
    let mut networks = local::all(call).await?;
    match &view {
        Some(view) => networks.extend(view.networks().filter(|network| !network.removing).cloned()),
        None => {
            let of_cluster = of_containers(&call.containers().await?).into_iter();
            let is_own = |id| networks.iter().any(|own| own.id == id);
            let others: Vec<_> = of_cluster.filter(|network| !is_own(network.id)).collect();
            networks.extend(others);
        }
    }
    for own in own_networks() {
        if networks.iter().all(|network| network.spec.name != own.spec.name) {
            networks.push(Arc::new(own));
        }
    }
    Ok((networks, view))
}

/// `host` and `none`, where no cluster has them: each node has its own, so their ids need not differ.
fn own_networks() -> [Network; 2] {
    let [_, host, none] = control::predefined_networks([BRIDGE, HOST, NONE]);
    [host, none]
}

fn of_containers(containers: &[ContainerRecord]) -> Vec<Arc<Network>> {
    let networks = containers.iter().flat_map(|container| &container.networks);
    let found: BTreeMap<NetworkId, &ContainerNetwork> =
        networks.filter_map(|network| Some((network.id.parse().ok()?, network))).collect();
    let described = found.into_iter().map(|(id, network)| {
        let subnet = IpNet::new(network.addr, network.prefix_len).ok().map(|subnet| subnet.trunc());
        let (name, ingress) = (network.name.clone(), network.name == "ingress");
        let (further, ipv6_only) = (Vec::from_iter(network.addr6.map(|(_, subnet)| subnet)), network.addr.is_ipv6());
        let spec = model::NetworkSpec {
            name,
            ingress,
            ipv6: ipv6_only || !further.is_empty(),
            ipv6_only,
            ..model::NetworkSpec::default()
        };
        let known = subnet.zip(network.gateway);
        let allocation = known.map(|(subnet, gateway)| NetworkAllocation { subnet, gateway, overlay_id: 0, further });
        let (meta, pending_reason) = (model::Meta::default(), String::new());
        Arc::new(Network { id, meta, spec, allocation, pending_reason, removing: false })
    });
    described.collect()
}

pub async fn list(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &FILTERS)?;
    filters.words("scope", &["swarm", "global", "local"])?;
    filters.words("type", &["custom", "builtin"])?;
    let dangling = filters.flag("dangling")?;
    let (networks, view) = known(&call).await?;
    // Who is on a network was part of the list once.
    let has_containers = !call.version.has(28);
    let containers = if has_containers || dangling.is_some() { call.containers().await? } else { Vec::new() };
    let in_use = |network: &Network| match network.spec.driver.is_of_host() {
        true => local::is_used(network, &containers),
        false => view.as_ref().is_none_or(|view| is_used(network, view)),
    };
    let found = networks.iter().filter(|network| {
        let builtin = is_predefined(network);
        filters.any("id", |id| network.id.to_string().starts_with(id))
            && filters.any("name", |name| network.spec.name.contains(name))
            && filters.any("driver", |driver| network.spec.driver.name() == driver)
            && filters.any("scope", |scope| scope_name(network.spec.driver) == scope)
            && filters.any("type", |kind| (kind == "builtin") == builtin)
            && filters.labels("label", &network.spec.labels)
            && dangling.is_none_or(|wanted| (!builtin && !in_use(network)) == wanted)
    });
    let written = found.map(|network| {
        let mut fields = write_network(network, None);
        if has_containers {
            fields = fields.set("Containers", containers_on(network, &containers));
        }
        call.write(Answer::Network, fields)
    });
    ok(written.collect::<Vec<_>>())
}

pub async fn create(mut call: Call) -> Outcome {
    let spec = read_network_spec(call.fitting(Request::NetworkCreate).await?)?;
    if spec.driver.is_of_host() {
        return local::create(call, spec).await;
    }
    if local::all(&call).await?.iter().any(|own| own.spec.name == spec.name && !is_predefined(own)) {
        return Err(local::name_taken(&spec.name));
    }
    let view = call.view().await?;
    let id = NetworkId(call.ports.cluster.random());
    let warning = texts(&swarm_core::spec::ignored_in_network(&spec)).join("; ");
    let txn = control::create_network(&view, spec, id, call.ports.cluster.now())?;
    call.submit(txn).await?;
    created(Fields::new().set("Id", id.to_string()).set("Warning", warning))
}

pub async fn inspect(call: Call, name: &str) -> Outcome {
    let scope = call.query.text("scope").to_owned();
    let verbose = call.query.strict_flag("verbose")?;
    let (networks, view) = known(&call).await?;
    let network = lookup::network_among(&networks, name)?;
    // Services may use `host` and `none`, so these are of the swarm as well as of the node.
    if !matches!(scope.as_str(), "" | "swarm") && scope_name(network.spec.driver) != scope {
        return Err(ApiError::not_found(format!("network {name} not found")));
    }
    let id = network.id.to_string();
    let is_on_it = |container: &ContainerRecord| container.networks.iter().any(|place| place.id == id);
    let containers = call.select_containers(crate::backend::Selection::Where(&is_on_it)).await?;
    let data_path =
        if verbose && network.spec.driver == NetworkDriver::Overlay { call.data_path().await? } else { None };
    let data_path = data_path.map(|status| write_network_data_path(&status, network.id));
    let mut fields = write_network(network, data_path).set("Containers", containers_on(network, &containers));
    if let Some(view) = view.filter(|_| network.spec.driver.is_of_cluster()) {
        fields = fields.filled("Peers", peers(network, &view)).opt("Status", status(network, &view));
        fields = fields.opt("Services", verbose.then(|| services_on(network, &view)));
    }
    ok(call.write(Answer::Network, fields))
}

/// API `NetworkInspect.Containers`: those of this host. One that does not run keeps in mind where it was, and is not there.
fn containers_on(network: &Network, containers: &[ContainerRecord]) -> Value {
    let id = network.id.to_string();
    let gone =
        |container: &&ContainerRecord| matches!(container.state, ContainerState::Exited | ContainerState::Restarting);
    let on_it = containers.iter().filter(|container| !gone(container)).filter_map(|container| {
        let place = container.networks.iter().find(|place| place.id == id && !place.addr.is_unspecified())?;
        let [v4, v6] = Family::BOTH.map(|family| {
            let (addr, prefix_len, _) = place.of_family(family);
            if addr.is_empty() { addr } else { format!("{addr}/{prefix_len}") }
        });
        let written = json!({
            "Name": container.name, "EndpointID": write_endpoint_id(&container.id, place),
            "MacAddress": write_mac(place), "IPv4Address": v4, "IPv6Address": v6,
        });
        Some((container.id.clone(), written))
    });
    Value::Object(on_it.collect())
}

/// API `PeerInfo`: the nodes that have a task or another container on the network.
fn peers(network: &Network, view: &View) -> Vec<Value> {
    let on_it = view.tasks().filter(|task| {
        !task.status.state.is_terminal() && task.attachments.iter().any(|place| place.network == network.id)
    });
    let of_containers = view.attachments_to(network.id).map(|container| container.node);
    let nodes: BTreeSet<_> = on_it.filter_map(|task| task.node).chain(of_containers).collect();
    let addr = |id| view.node(id).and_then(|node| node.status.addr);
    let written =
        nodes.into_iter().filter_map(|id| Some(json!({ "Name": id.to_string(), "IP": addr(id)?.to_string() })));
    written.collect()
}

/// API `NetworkStatus`: how full each subnet is. Its own address, the last one and the gateway's are not given out.
fn status(network: &Network, view: &View) -> Option<Value> {
    let tasks = view.tasks().filter(|task| !task.status.state.is_terminal());
    let of_containers = view.attachments().flat_map(|container| &container.addresses);
    let places = tasks.flat_map(|task| &task.attachments).chain(of_containers);
    let attached = places.filter(|place| place.network == network.id).flat_map(|place| place.addrs());
    let vips = view.services().flat_map(|service| service.endpoint.all_vips()).filter(|vip| vip.network == network.id);
    let held: Vec<_> = attached.chain(vips.flat_map(|vip| vip.addrs())).collect();
    let subnets = network.allocation.as_ref()?.subnets().map(|Subnet { net, .. }| {
        let used = held.iter().filter(|addr| net.contains(*addr)).count() as u64 + 3;
        let all = 1u64.checked_shl(u32::from(net.max_prefix_len() - net.prefix_len())).unwrap_or(u64::MAX);
        (net.to_string(), json!({ "IPsInUse": used, "DynamicIPsAvailable": all.saturating_sub(used) }))
    });
    Some(json!({ "IPAM": { "Subnets": subnets.collect::<Value>() } }))
}

/// API `Network.Services`: each service on the network with its address and tasks.
fn services_on(network: &Network, view: &View) -> Value {
    let on_it = view.services().filter_map(|service| {
        let vip = service.endpoint.vips.iter().find(|vip| vip.network == network.id);
        let tasks: Vec<_> = view
            .tasks_of_service(service.id)
            .filter(|task| !task.status.state.is_terminal())
            .filter_map(|task| {
                let attachment = view.addresses(task).find(|a| a.network == network.id)?;
                let node = task.node.and_then(|id| view.node(id)).and_then(|node| node.status.addr);
                Some(json!({
                    "Name": task.name(), "EndpointID": task.id.to_string(), "EndpointIP": attachment.addr.to_string(),
                    "Info": { "Host IP": node.map(|addr| addr.to_string()).unwrap_or_default() },
                }))
            })
            .collect();
        if vip.is_none() && tasks.is_empty() {
            return None;
        }
        let vip = vip.map(|vip| vip.addr.to_string()).unwrap_or_default();
        let ports = published(network, service);
        let written = json!({ "VIP": vip, "Ports": ports, "LocalLBIndex": 0, "Tasks": tasks });
        Some((service.spec.name.clone(), written))
    });
    Value::Object(on_it.collect())
}

/// Ports that lead to the service through this network: that is `ingress` alone.
fn published(network: &Network, service: &Service) -> Vec<String> {
    let through =
        service.endpoint.ports.iter().filter(|port| network.spec.ingress && port.mode == PublishMode::Ingress);
    through.map(|port| format!("Target: {}, Publish: {}", port.target_port, port.published_port)).collect()
}

pub async fn remove(call: Call, name: &str) -> Outcome {
    if let Some(()) = local::remove(&call, name).await? {
        return empty(StatusCode::NO_CONTENT);
    }
    services::decide_and_submit(&call, |view, now| {
        let network = lookup::network(view, name)?;
        Ok(control::remove_network(view, network.id, now)?)
    })
    .await?;
    empty(StatusCode::NO_CONTENT)
}

pub async fn prune(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &["label", "label!", "until"])?;
    let until = until(&filters, call.ports.cluster.now())?;
    let mut deleted = local::prune(&call, &filters, until).await?;
    // `system prune` frees images after this, and must get there when a full disk has stopped the store.
    let view = known(&call).await.map(|(_, view)| view).unwrap_or_else(|error| {
        tracing::warn!(error = error.message, "cluster networks were not pruned");
        None
    });
    let Some(view) = view else { return ok(json!({ "NetworksDeleted": deleted })) };
    for network in view.networks() {
        let wanted = filters.labels("label", &network.spec.labels)
            && filters.no_labels("label!", &network.spec.labels)
            && until.is_none_or(|until| network.meta.created.wall <= until);
        if !wanted || is_predefined(network) || is_used(network, &view) {
            continue;
        }
        // Someone may have begun to use it: then it stays.
        let Ok(txn) = control::remove_network(&view, network.id, call.ports.cluster.now()) else {
            continue;
        };
        match call.try_submit(txn).await {
            Ok(()) => deleted.push(network.spec.name.clone()),
            Err(crate::backend::SubmitError::Conflict(_)) => {}
            Err(error) => {
                tracing::warn!(error = ApiError::from(error).message, "cluster networks were not pruned");
                break;
            }
        }
    }
    ok(json!({ "NetworksDeleted": deleted }))
}

/// The moment up to which something must have been made (API filter `until`).
fn until(filters: &Filters, now: WallTime) -> Result<Option<WallTime>, ApiError> {
    match filters.values("until") {
        [] => Ok(None),
        [text] => Ok(parse_moment_ns("until", text, now)?.map(|time_ns| WallTime(time_ns / 1_000_000))),
        _ => Err(ApiError::bad("more than one until filter specified")),
    }
}
