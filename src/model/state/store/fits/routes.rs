//! Admission of a service's HTTP routes: who owns a host name, and who has the proxy's ports.
//!
//! A host name belongs to the stack that routes it, and a wildcard claims every name that it matches. Services outside
//! stacks count as one owner, because only administrators can write them.

use crate::model::*;
use crate::spec::{Refusal, dns_variables, invalid, passwords};
use crate::store::{ObjectRef, View};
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
    let settings = view.proxy_settings();
    if let Some((at, port)) = spec.endpoint.ports.iter().enumerate().find(|(_, port)| settings.excludes(port)) {
        return invalid(format!(
            "EndpointSpec.Ports[{at}].PublishedPort: port {} is used by the proxy that serves the routes: remove it, \
             a route needs no published port",
            port.published_port
        ));
    }
    if spec.update.as_ref().is_some_and(|update| update.canary_analysis.is_some()) {
        feature::require_level(view, 3, "Swarm.Canary.Analysis")?;
    }
    reachable(view, spec)?;
    ports_are_free(view, &settings, id).or_else(|why| invalid(format!("Swarm.Routes: {why}")))?;
    let own = view.service(id).map_or(0, |old| old.spec.endpoint.routes.len());
    if view.routes.len().saturating_sub(own) + routes.len() > CLUSTER_ROUTES_MAX {
        return invalid(format!(
            "Swarm.Routes: the cluster can have at most {CLUSTER_ROUTES_MAX} routes: remove some, or use wildcards"
        ));
    }
    for (at, route) in routes.iter().enumerate() {
        let mut secrets = route.tls.secrets().chain(&route.options.basic_auth);
        if let Some(secret) = secrets.find(|secret| view.secret(secret.id).is_none()) {
            return invalid(format!("Swarm.Routes[{at}]: secret not found: {}", secret.name));
        }
        options(view, at, route)?;
        for (other, theirs) in view.routes_sharing_host(route).into_iter().filter(|(other, _)| other.id != id) {
            // The advice to remove the other route would take down the user's own site.
            let stack = stack_of(&spec.labels).filter(|stack| view.renamed_to(stack) == stack_of(&other.spec.labels));
            if let Some(notice) = stack.and_then(|stack| view.rename_notice(stack)) {
                return Err(Refusal::Exists(format!("Swarm.Routes[{at}]: {notice}")));
            }
            coexist((spec, route), (&other.spec, theirs))
                .map_err(|why| Refusal::Exists(format!("Swarm.Routes[{at}]: {why}")))?;
        }
    }
    Ok(())
}

fn options(view: &View, at: usize, route: &Route) -> Result<(), Refusal> {
    let needs_dns = route.is_wildcard() && route.tls == RouteTls::Acme;
    if !route.options.is_empty() || route.host == ANY_HOST || needs_dns {
        feature::require_level(view, 3, &format!("route {route} with these settings"))?;
    }
    if needs_dns && view.cluster().is_some_and(|cluster| cluster.spec.acme.dns.provider.is_empty()) {
        return invalid(format!(
            "Swarm.Routes[{at}].TLS: ACME cannot issue a certificate for the wildcard {} without a DNS provider: set \
             one with \"swarm update --acme-dns-provider\", set tls to internal or off, or take the certificate from secrets",
            route.host
        ));
    }
    let Some(secret) = route.options.basic_auth.as_ref().and_then(|secret| view.secret(secret.id)) else {
        return Ok(());
    };
    passwords(secret.spec.data.expose()).map(drop).or_else(|why| {
        invalid(format!("Swarm.Routes[{at}].BasicAuthSecret: cannot use secret {}: {why}", secret.spec.name))
    })
}

/// A secret that a route takes its passwords from must stay usable.
pub(super) fn secret_content(view: &View, old: &Secret, spec: &SecretSpec) -> Result<(), Refusal> {
    let mut routes = view.users(ObjectRef::Secret(old.id)).flat_map(|service| &service.spec.endpoint.routes);
    match routes.find(|route| route.options.basic_auth.as_ref().is_some_and(|secret| secret.id == old.id)) {
        Some(route) => passwords(spec.data.expose()).map(drop).or_else(|why| {
            invalid(format!("Data: secret {} has the passwords of route {route}, and {why}", spec.name))
        }),
        None => Ok(()),
    }
}

/// Of the cluster's settings for the proxy and for DNS-01.
pub(super) fn settings(view: &View, spec: &ClusterSpec) -> Result<(), Refusal> {
    if *spec.proxy != ProxySettings::default() {
        feature::require_level(view, 3, "Swarm.Proxy")?;
    }
    if !spec.proxy.ready_path.is_empty() {
        feature::require_level(view, 4, "Swarm.Proxy.ReadyPath")?;
    }
    let dns = &spec.acme.dns;
    if *dns != DnsSettings::default() {
        feature::require_level(view, 3, "a DNS provider")?;
    }
    if !dns.secret.is_empty() && view.cluster().is_none_or(|cluster| cluster.spec.acme.dns != *dns) {
        let missing = || format!("secret not found: {}; create it with \"swarm secret create\"", dns.secret);
        let variables = view.secret_by_name(&dns.secret).ok_or_else(missing).and_then(|secret| dns_variables(secret));
        variables.map(drop).or_else(|why| invalid(format!("Swarm.ACME.DNSSecret: {why}")))?;
    }
    if spec.proxy == view.proxy_settings() || view.routes().next().is_none() {
        return Ok(());
    }
    if !view.nodes().any(|node| spec.proxy.runs_on(node)) {
        return invalid("Swarm.Proxy.Nodes: no node matches, so no route would be served: label the nodes first");
    }
    ports_are_free(view, &spec.proxy, ServiceId(0)).or_else(|why| invalid(format!("Swarm.Proxy: {why}")))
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
fn ports_are_free(view: &View, settings: &ProxySettings, id: ServiceId) -> Result<(), String> {
    let [http, https] = settings.ports();
    for number in [http, https] {
        let asks = |port: &PortConfig| settings.excludes(port) && port.published_port == number;
        let mut others = view.publishers(Protocol::Tcp, number).filter(|other| other.id != id && !other.removing);
        if let Some(other) = others.find(|other| other.spec.endpoint.ports.iter().any(asks)) {
            return Err(format!(
                "routes need ports {http} and {https} on every node, but service {} publishes port {number}: give it a \
                 route or another port instead, or move the proxy with \"swarm update --proxy-http-port\"",
                other.spec.name
            ));
        }
    }
    Ok(())
}

fn proxy_keeps_its_ports(view: &View, spec: &ServiceSpec, id: ServiceId) -> Result<(), Refusal> {
    let settings = view.proxy_settings();
    let Some((at, port)) = spec.endpoint.ports.iter().enumerate().find(|(_, port)| settings.excludes(port)) else {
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
