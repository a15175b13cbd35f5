//! Where a deployed stack can be reached: its routes and its published ports.

use super::super::images;
use crate::client::endpoint::Host;
use crate::client::{Client, decode};
use crate::json::text;
use api_types::services::Service;
use api_types::summary::Address;
use compose::Stack;
use serde_json::Value;
use std::collections::BTreeSet;
use swarm_model::model::RouteTls;

/// One line for each URL. The deploy has succeeded, so what cannot be found out is left out.
pub async fn page(client: &Client, stack: &Stack) -> String {
    let mut lines = BTreeSet::new();
    let has_routes = stack.services.iter().any(|service| !service.spec.endpoint.routes.is_empty());
    let listed = if has_routes { client.get("/routes").await.unwrap_or_default() } else { Value::Null };
    for spec in stack.services.iter().map(|service| &service.spec) {
        for route in &spec.endpoint.routes {
            let origin = crate::commands::route::origin(&listed["Proxies"], &route.host, route.tls == RouteTls::Off);
            lines.insert((spec.name.clone(), origin + &route.path));
        }
    }
    if stack.services.iter().any(|service| !service.spec.endpoint.ports.is_empty()) {
        let (services, host) = tokio::join!(images::services(client, &stack.name), host(client));
        let services: Vec<Service> = services.and_then(|services| decode(services.into())).unwrap_or_default();
        for service in services {
            let addresses =
                service.endpoint.ports.iter().filter_map(|port| Address::of(&service.spec.name, port, &host));
            lines.extend(addresses.map(|address| (address.service, address.text)));
        }
    }
    let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    lines.iter().map(|(name, url)| format!("{name:width$}  {url}\n")).collect()
}

/// The address at which this client reaches a node. Over SSH that may be an alias, so the node's own is used.
pub async fn host(client: &Client) -> String {
    if let Host::Tcp(address) = client.host()
        && let Some((host, _port)) = address.rsplit_once(':')
    {
        return host.to_owned();
    }
    match text(&client.get("/info").await.unwrap_or_default(), "/Swarm/NodeAddr") {
        "" => "localhost".to_owned(),
        address => bracketed(address),
    }
}

/// An IP address as it stands before a port.
pub fn bracketed(address: &str) -> String {
    if address.contains(':') { format!("[{address}]") } else { address.to_owned() }
}
