//! Port handover: within one deploy, a service may take a published port that another gives up, also in a cycle.
//!
//! The store checks each change of a transaction against the state that the changes before it left, so neither service
//! of a swap could be written first. The transaction therefore writes a service that gives up a port twice: first
//! without published ports, then as wanted. No reader sees the state in between, and managers of every version apply it
//! alike. The allocated ports move in the same transaction. HTTP routes change hands in the same way.

use super::Deployment;
use crate::ServiceId;
use crate::allocator::is_given_up;
use crate::control::txn;
use crate::model::*;
use crate::store::{Change, Object, ObjectRef, Precondition, Store, Txn, View};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The ports that change hands in a deployment.
#[derive(Debug, Default)]
pub(super) struct Handover {
    /// The services that give up a port, as they were but without its allocation.
    givers: BTreeMap<ServiceId, Arc<Service>>,
    /// The allocated ports that they gave up.
    released: Vec<PortConfig>,
}

impl Handover {
    /// Whether the service was written without its ports, so that it must be written again.
    pub(super) fn is_giver(&self, service: ServiceId) -> bool {
        self.givers.contains_key(&service)
    }

    /// Allocates released ports to the service that `update` writes, so that they are never unpublished. A service that
    /// is not on the ingress network yet is left to the allocator.
    pub(super) fn allocate(&self, mut update: Txn) -> Txn {
        let is_ingress = |port: &PortConfig| port.mode == PublishMode::Ingress;
        for change in &mut update.changes {
            let Change::Replace(Object::Service(service)) = change else { continue };
            let is_taken = |port: &&PortConfig| self.released.iter().any(|released| released.excludes(port));
            let taken: Vec<PortConfig> = service.spec.endpoint.ports.iter().filter(is_taken).cloned().collect();
            if !taken.is_empty() && service.endpoint.spec.ports.iter().any(is_ingress) {
                let ports = &mut Arc::make_mut(service).endpoint.ports;
                ports.retain(|held| !taken.iter().any(|port| port.meets(held)));
                ports.extend(taken);
            }
        }
        update
    }
}

/// Whether what a service gives up by changing from `old` to `new` may keep another of `wanted` from being written.
fn obstructs_routes(view: &View, old: &ServiceSpec, new: &ServiceSpec, wanted: &[&ServiceSpec]) -> bool {
    let is_taken = |port: &PortConfig| view.proxy_settings().excludes(port);
    let has_http_port = |spec: &ServiceSpec| spec.endpoint.ports.iter().any(is_taken);
    let mut others = wanted.iter().filter(|other| other.name != new.name);
    if has_http_port(old) {
        return !new.endpoint.routes.is_empty() && others.any(|other| !other.endpoint.routes.is_empty());
    }
    let given_up: Vec<&Route> = old.endpoint.routes.iter().filter(|own| !new.endpoint.routes.contains(own)).collect();
    let meets = |other: &ServiceSpec, own: &Route| {
        has_http_port(other) || other.endpoint.routes.iter().any(|theirs| theirs.shares_host(own))
    };
    !given_up.is_empty() && others.any(|other| given_up.iter().any(|own| meets(other, own)))
}

/// Removes routes and ports, and the settings that are invalid without them.
fn without_endpoint(spec: &mut ServiceSpec) {
    (spec.endpoint.routes, spec.endpoint.ports, spec.autoscale, spec.update) = Default::default();
}

impl Deployment {
    /// Frees the ports that one of `wanted` gives up and another takes.
    pub(super) fn release_ports(&mut self, wanted: &[&ServiceSpec]) {
        let mut view = self.view();
        for spec in wanted {
            let own = |old: &&Arc<Service>| !old.removing && stack_of(&old.spec.labels) == Some(self.name.as_str());
            let Some(old) = view.service_by_name(&spec.name).filter(own).cloned() else { continue };
            let ports = &spec.endpoint.ports;
            let moves = |port: &PortConfig| {
                let mut taken = wanted.iter().flat_map(|other| &other.endpoint.ports);
                !ports.iter().any(|own| own.meets(port)) && taken.any(|other| other.excludes(port))
            };
            let (released, kept): (Vec<_>, Vec<_>) =
                old.endpoint.ports.iter().cloned().partition(|port| is_given_up(&old, port, ports) && moves(port));
            let yields_routes = obstructs_routes(&view, &old.spec, spec, wanted);
            if released.is_empty() && !old.spec.endpoint.ports.iter().any(moves) && !yields_routes {
                continue;
            }
            let giver = Service { endpoint: Endpoint { ports: kept, ..old.endpoint.clone() }, ..(*old).clone() };
            // Without numbers the ports conflict with nothing, and rules that require a port still hold. Earlier specs
            // are left out for their size.
            let mut bare = Service { previous_spec: None, history: Vec::new(), ..giver.clone() };
            Arc::make_mut(&mut bare.spec).endpoint.ports.iter_mut().for_each(|port| port.published_port = 0);
            if yields_routes {
                without_endpoint(Arc::make_mut(&mut bare.spec));
            }
            let bare = Arc::new(bare);
            let unchanged = Precondition::Version(ObjectRef::Service(old.id), old.meta.version);
            self.rest.push(txn(self.now, vec![unchanged], vec![Change::Replace(Object::Service(Arc::clone(&bare)))]));
            view = view.with_service(bare);
            self.handover.givers.insert(old.id, Arc::new(giver));
            self.handover.released.extend(released);
        }
        self.store = Store::from_view(view);
    }

    /// The state on which the update of service `name` is decided: its own spec and history are intact there.
    pub(super) fn view_for(&self, name: &str) -> View {
        let view = self.view();
        match view.service_by_name(name).and_then(|service| self.handover.givers.get(&service.id)) {
            Some(giver) => view.with_service(Arc::clone(giver)),
            None => view,
        }
    }
}
