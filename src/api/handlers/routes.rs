//! `GET /routes`, an extension: the HTTP routes with their backends and certificates, and the nodes that fail to serve
//! them.

use crate::json::{Fields, certificate_status, write_proxy, write_route};
use crate::server::filters::Filters;
use crate::server::request::{Call, Outcome, ok};
use std::collections::BTreeMap;
use swarm_core::WallTime;
use swarm_core::certificate;
use swarm_core::dispatch::conditions::proxy_fault;
use swarm_core::health::progress::are_proxies_starting;
use swarm_core::model::{NodeState, stack_of};
use swarm_core::route::{self, Backend, Entry};
use swarm_core::store::View;

const FILTERS: [&str; 4] = ["host", "service", "stack", "tls"];

pub async fn list(call: Call) -> Outcome {
    let filters = Filters::read(&call.query, &FILTERS)?;
    filters.words("tls", &["acme", "internal", "off", "secret"])?;
    let view = call.view().await?;
    let services: BTreeMap<_, _> = view.routes().map(|(service, _)| (service.id, service)).collect();
    let mut found = Vec::new();
    for (id, service) in services {
        let stack = stack_of(&service.spec.labels).unwrap_or_default();
        let is_service = |name: &str| service.spec.name == name || id.to_string() == name;
        if filters.any("service", is_service) && filters.any("stack", |name| name == stack) {
            found.extend(route::stored(&view, service).into_iter().map(|entry| (entry, stack)));
        }
    }
    found.retain(|(Entry { route, .. }, _)| {
        filters.any("host", |host| route.host.starts_with(&host.to_ascii_lowercase()))
            && filters.any("tls", |tls| route.tls.name() == tls)
    });
    found.sort_by(|(a, _), (b, _)| (&a.route.host, &a.route.path).cmp(&(&b.route.host, &b.route.path)));
    let now = call.ports.cluster.now();
    let routes = found.iter().map(|(entry, stack)| {
        let status = certificate::status(&view, &entry.route.host, &entry.route.tls, now);
        write_route(&entry.route)
            .set("ServiceID", entry.service.to_string())
            .set("Service", entry.service_name.as_str())
            .filled("Stack", *stack)
            .filled("ScalesToZero", entry.wake)
            .set("Backends", entry.backends.iter().map(write_backend).collect::<Vec<_>>())
            .opt("Certificate", status.map(|status| serde_json::json!(certificate_status(status))))
    });
    ok(Fields::new().set("Routes", routes.collect::<Vec<_>>()).set("Proxies", write_proxies(&view, now)))
}

fn write_backend(backend: &Backend) -> Fields {
    Fields::new()
        .set("TaskID", backend.task.to_string())
        .set("NodeID", backend.node.to_string())
        .set("Address", backend.address.to_string())
        .set("Weight", backend.weight)
}

/// What a node that is down last reported says nothing about the present.
fn write_proxies(view: &View, now: WallTime) -> Fields {
    let settings = view.proxy_settings();
    let nodes = || view.nodes().filter(|node| node.status.state != NodeState::Down && settings.runs_on(node));
    let errors = nodes().filter_map(|node| {
        let fields = Fields::new().set("Message", proxy_fault(node)?);
        Some(fields.set("NodeID", node.id.to_string()).set("Node", node.display_name()))
    });
    Fields::new()
        .filled("Starting", are_proxies_starting(view, now))
        .opt("Settings", write_proxy(&settings))
        .set("Nodes", nodes().count())
        .set("Errors", errors.collect::<Vec<_>>())
}
