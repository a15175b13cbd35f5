//! Where a deployed stack can be reached: its routes and its published ports.

use super::super::images;
use crate::client::endpoint::Host;
use crate::client::{Client, decode};
use crate::json::text;
use api_types::services::{Port, Service};
use compose::Stack;
use serde_json::Value;
use std::collections::BTreeSet;
use swarm_model::model::RouteTls;

/// Ports of well-known servers that do not speak HTTP.
const NOT_HTTP: [u16; 12] = [22, 25, 53, 1433, 1883, 3306, 5432, 5672, 6379, 9092, 11211, 27017];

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
            let urls = service.endpoint.ports.iter().filter_map(|port| url(port, &host));
            lines.extend(urls.map(|url| (service.spec.name.clone(), url)));
        }
    }
    let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    lines.iter().map(|(name, url)| format!("{name:width$}  {url}\n")).collect()
}

/// The address at which this client reaches a node. Over SSH that may be an alias, so the node's own is used.
async fn host(client: &Client) -> String {
    if let Host::Tcp(address) = client.host()
        && let Some((host, _port)) = address.rsplit_once(':')
    {
        return host.to_owned();
    }
    match text(&client.get("/info").await.unwrap_or_default(), "/Swarm/NodeAddr") {
        "" => "localhost".to_owned(),
        address if address.contains(':') => format!("[{address}]"),
        address => address.to_owned(),
    }
}

fn url(port: &Port, host: &str) -> Option<String> {
    let published = Some(port.published_port).filter(|number| *number > 0)?;
    let scheme = match (port.protocol.as_str(), port.target_port) {
        ("tcp", 443 | 8443) => "https",
        ("tcp", target) if !NOT_HTTP.contains(&target) => "http",
        (protocol, _) => protocol,
    };
    Some(match port.host_ip.filter(|address| !address.is_unspecified()) {
        None if port.is_host_mode() => format!("port {published} of each node that runs it"),
        None => format!("{scheme}://{host}:{published}"),
        Some(address) => format!("port {published} at {address} on the nodes"),
    })
}
