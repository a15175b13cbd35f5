//! What nodes need to know of a service to route HTTP requests to its tasks.

use crate::model::{ContainerSpec, Route, Service};
use serde::{Deserialize, Serialize};

/// A service's routes. Versions are compared with `FabricEndpoint::spec_version`, and are 0 while they do not matter,
/// so an ordinary update changes nothing here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Routing {
    pub routes: Vec<Route>,
    /// The service scales to zero, and a request starts a task.
    pub wake: bool,
    /// Tasks of this version are canaries, and together get `canary_weight` percent of the requests.
    pub canary_version: u64,
    pub canary_weight: u32,
    /// Tasks of this version are being replaced, and listen on `earlier_ports`: one for each route.
    pub earlier_version: u64,
    pub earlier_ports: Vec<u16>,
}

impl Routing {
    pub fn of(service: &Service) -> Self {
        let spec = &service.spec;
        if service.removing || spec.endpoint.routes.is_empty() {
            return Self::default();
        }
        let canary_weight = service.canaries().and(spec.update.as_ref()).map_or(0, |update| update.canary_weight);
        let canary_version = if canary_weight > 0 { service.spec_version } else { 0 };
        let (earlier_version, earlier_ports) = earlier(service).unwrap_or_default();
        Self {
            routes: spec.endpoint.routes.clone(),
            wake: service.wakes() && service.paused.is_none(),
            canary_version,
            canary_weight,
            earlier_version,
            earlier_ports,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }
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
