//! Invariants of HTTP routes, checked without the store's index.

use crate::model::{PortConfig, stack_of};
use crate::store::View;

pub(super) fn one_owner_per_host(view: &View, found: &mut Vec<String>) {
    let services = || view.services().filter(|service| !service.removing);
    let routes = services().flat_map(|service| service.spec.endpoint.routes.iter().map(move |route| (service, route)));
    let routes: Vec<_> = routes.collect();
    for (at, (service, route)) in routes.iter().enumerate() {
        for (other, theirs) in routes[..at].iter().filter(|(_, theirs)| theirs.shares_host(route)) {
            let clash = route.host == theirs.host && (route.path == theirs.path || route.tls != theirs.tls);
            if clash || stack_of(&service.spec.labels) != stack_of(&other.spec.labels) {
                found.push(format!("{route} of service {} and {theirs} of service {}", service.id, other.id));
            }
        }
    }
    let is_taken = |port: &PortConfig| view.proxy_settings().excludes(port);
    let publishers = services().filter(|service| service.spec.endpoint.ports.iter().any(is_taken));
    found.extend(
        publishers.filter(|_| !routes.is_empty()).map(|service| format!("{} has the proxy's port", service.id)),
    );
}
