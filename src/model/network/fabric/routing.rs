//! What nodes need to know of a service to route HTTP requests to its tasks.

use crate::NodeId;
use crate::model::{ContainerSpec, ProxySettings, Route, RouteTls, Service};
use crate::store::View;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A service's routes. Versions are compared with `FabricEndpoint::spec_version`, and are 0 while they do not matter,
/// so an ordinary update changes nothing here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Routing {
    pub routes: Vec<Route>,
    /// The service scales to zero, and a request starts a task.
    pub wake: bool,
    /// It is meant to have tasks, so requests may wait for a replacement when the last one has gone.
    pub holds: bool,
    /// Tasks of this version are canaries, and together get `canary_weight` percent of the requests.
    pub canary_version: u64,
    pub canary_weight: u32,
    /// Tasks of this version are being replaced, and listen on `earlier_ports`: one for each route.
    pub earlier_version: u64,
    pub earlier_ports: Vec<u16>,
    /// A leader of 0.4.0 gives a route with options port 0 in both lists above, and puts its ports here, at the route's
    /// position. Nodes also have that form in their saved state.
    pub hidden_ports: Vec<u16>,
    pub hidden_earlier_ports: Vec<u16>,
    /// Hosts that had `tls: off` in an earlier spec. They stay on HTTP until they have a certificate.
    pub were_plain: Vec<String>,
    /// The proxies count the canaries' requests, and those that take longer than `max_latency`.
    pub is_analysed: bool,
    pub max_latency: Option<std::time::Duration>,
}

impl Routing {
    pub fn of(service: &Service) -> Self {
        let spec = &service.spec;
        if service.removing || spec.endpoint.routes.is_empty() {
            return Self::default();
        }
        let (analysis, fixed) = (service.canary_analysis(), service.canaries().and(spec.update.as_ref()));
        let stepped = analysis.zip(service.update_status.as_ref()).map(|(it, status)| it.weight(status.canary_step));
        let (earlier_version, earlier_ports) = earlier(service).unwrap_or_default();
        Self {
            routes: spec.endpoint.routes.clone(),
            wake: service.wakes() && !service.is_halted(),
            holds: service.wanted_replicas() != Some(0) && !service.is_halted(),
            canary_version: fixed.map_or(0, |_| service.spec_version),
            canary_weight: stepped.or(fixed.map(|update| update.canary_weight)).unwrap_or(0),
            earlier_version,
            earlier_ports,
            were_plain: were_plain(service),
            is_analysed: analysis.is_some(),
            max_latency: analysis.and_then(|analysis| analysis.max_latency),
            ..Self::default()
        }
    }

    /// Each route as its service has it, with the port of the tasks that are being replaced.
    pub fn revealed(&self) -> impl Iterator<Item = (Route, Option<u16>)> {
        self.routes.iter().enumerate().map(|(at, route)| {
            let earlier = self.hidden_earlier_ports.get(at).or(self.earlier_ports.get(at)).copied();
            (Route { port: self.hidden_ports.get(at).copied().unwrap_or(route.port), ..route.clone() }, earlier)
        })
    }

    pub fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }
}

/// The cluster's settings for a node's proxy, and for its other traffic with the outside.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeProxy {
    pub settings: Arc<ProxySettings>,
    /// The node is not among those that serve routes.
    pub is_excluded: bool,
    /// See [`crate::readiness::leaving`]. Feature level 4.
    #[serde(default)]
    pub is_leaving: bool,
    /// See [`crate::model::Cluster::is_isolated`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_isolated: bool,
}

impl NodeProxy {
    pub fn of(view: &View, node: NodeId) -> Self {
        let settings = view.proxy_settings();
        let is_leaving = crate::readiness::leaving(view) == Some(node);
        let is_excluded = view.node(node).is_some_and(|node| !settings.runs_on(node));
        Self { settings, is_excluded, is_leaving, is_isolated: view.is_isolated() }
    }
}

fn were_plain(service: &Service) -> Vec<String> {
    let earlier = service.previous_spec.iter().chain(service.history.iter().map(|record| &record.spec));
    let routes = earlier.flat_map(|spec| &spec.endpoint.routes).filter(|route| route.tls == RouteTls::Off);
    let plain: BTreeSet<&String> = routes.map(|route| &route.host).collect();
    let now = service.spec.endpoint.routes.iter().filter(|route| route.tls != RouteTls::Off);
    now.map(|route| &route.host).filter(|host| plain.contains(host)).cloned().collect()
}

/// When an update changes a route's port along with the container, the old tasks keep the old port until they are
/// replaced. A port that changes alone is a correction, and applies to the running tasks.
fn earlier(service: &Service) -> Option<(u64, Vec<u16>)> {
    let previous = service.previous_spec.as_ref().filter(|_| service.previous_spec_version != service.spec_version)?;
    let port = |route: &Route| {
        let same = previous.endpoint.routes.iter().find(|old| old.host == route.host && old.path == route.path);
        same.unwrap_or(route).port
    };
    let (routes, old) = (&service.spec.endpoint.routes, &previous.task.container);
    let is_replaced =
        || ContainerSpec { pull_auth: old.pull_auth.clone(), ..service.spec.task.container.clone() } != *old;
    (routes.iter().any(|route| port(route) != route.port) && is_replaced())
        .then(|| (service.previous_spec_version, routes.iter().map(port).collect()))
}
