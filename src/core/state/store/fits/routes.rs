//! Admission of a service's HTTP routes: who owns a host name, and who has ports 80 and 443.
//!
//! A host name belongs to the stack that routes it, and a wildcard claims every name that it matches. Services outside
//! stacks count as one owner, because only administrators can write them.

use crate::model::*;
use crate::spec::{Refusal, invalid};
use crate::store::View;
use crate::{ServiceId, feature};

/// Routes of all services. Every node holds all of them.
const CLUSTER_ROUTES_MAX: usize = 5000;

/// `id` is the service itself, whose stored routes and ports do not count as taken.
pub(in crate::state::store) fn routes(view: &View, spec: &ServiceSpec, id: ServiceId) -> Result<(), Refusal> {
    let routes = &spec.endpoint.routes;
    if routes.is_empty() {
        return proxy_keeps_its_ports(view, spec, id);
    }
    feature::require(view, "Swarm.Routes")?;
    reachable(view, spec)?;
    ports_are_free(view, id)?;
    let own = view.service(id).map_or(0, |old| old.spec.endpoint.routes.len());
    if view.routes.len().saturating_sub(own) + routes.len() > CLUSTER_ROUTES_MAX {
        return invalid(format!(
            "Swarm.Routes: the cluster can have at most {CLUSTER_ROUTES_MAX} routes: remove some, or use wildcards"
        ));
    }
    for (at, route) in routes.iter().enumerate() {
        if let Some(secret) = route.tls.secrets().find(|secret| view.secret(secret.id).is_none()) {
            return invalid(format!("Swarm.Routes[{at}]: secret not found: {}", secret.name));
        }
        for (other, theirs) in view.routes_sharing_host(route).into_iter().filter(|(other, _)| other.id != id) {
            coexist((spec, route), (&other.spec, theirs))
                .map_err(|why| Refusal::Exists(format!("Swarm.Routes[{at}]: {why}")))?;
        }
    }
    Ok(())
}

/// Why two services cannot have these routes, which share a host name.
fn coexist((spec, ours): (&ServiceSpec, &Route), (other, theirs): (&ServiceSpec, &Route)) -> Result<(), String> {
    let (host, service) = (&ours.host, &other.name);
    let stack = stack_of(&other.labels);
    if stack != stack_of(&spec.labels) {
        let owner = match stack {
            Some(stack) => format!("stack {stack} (service {service})"),
            None => format!("service {service}, which is in no stack"),
        };
        let overlap = if *host == theirs.host { String::new() } else { format!(" overlaps {}, which", theirs.host) };
        return Err(format!(
            "host name {host}{overlap} already belongs to {owner}: use another name, or remove that route first"
        ));
    }
    if *host == theirs.host && ours.path == theirs.path {
        let prune = if stack.is_some() { " (--prune removes services that the stack file no longer has)" } else { "" };
        return Err(format!(
            "{ours} is already routed to service {service}: use another path, or remove that route{prune}"
        ));
    }
    if *host == theirs.host && ours.tls != theirs.tls {
        return Err(format!(
            "route {ours} has tls \"{}\" and route {theirs} of service {service} has \"{}\": all routes of a host need \
             the same setting",
            ours.tls, theirs.tls
        ));
    }
    Ok(())
}

/// The proxy reaches tasks on the ingress network.
fn reachable(view: &View, spec: &ServiceSpec) -> Result<(), Refusal> {
    let mut networks = spec.task.networks.iter().filter_map(|to| view.network(to.target));
    if let Some(network) = networks.find(|network| !network.spec.driver.is_of_cluster()) {
        return invalid(format!(
            "Swarm.Routes: the proxy cannot reach a task on network {}: use an overlay network, or remove the routes",
            network.spec.name
        ));
    }
    Ok(())
}

/// A port that is allocated but no longer in a spec is about to be released, and does not count.
fn ports_are_free(view: &View, id: ServiceId) -> Result<(), Refusal> {
    for number in HTTP_PORTS {
        let asks = |port: &PortConfig| port.is_http_port() && port.published_port == number;
        let mut others = view.publishers(Protocol::Tcp, number).filter(|other| other.id != id && !other.removing);
        if let Some(other) = others.find(|other| other.spec.endpoint.ports.iter().any(asks)) {
            return invalid(format!(
                "Swarm.Routes: routes need ports 80 and 443 on every node, but service {} publishes port {number}: \
                 give it a route or another port instead",
                other.spec.name
            ));
        }
    }
    Ok(())
}

fn proxy_keeps_its_ports(view: &View, spec: &ServiceSpec, id: ServiceId) -> Result<(), Refusal> {
    let Some((at, port)) = spec.endpoint.ports.iter().enumerate().find(|(_, port)| port.is_http_port()) else {
        return Ok(());
    };
    match view.routes().find(|(other, _)| other.id != id) {
        Some((other, _)) => invalid(format!(
            "EndpointSpec.Ports[{at}].PublishedPort: port '{}' is already in use by the proxy, because service {} has \
             a route: give this service a route or another port instead",
            port.published_port, other.spec.name
        )),
        None => Ok(()),
    }
}
