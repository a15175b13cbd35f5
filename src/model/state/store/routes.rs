//! The index of HTTP routes, by host name.

use super::View;
use crate::ServiceId;
use crate::model::{ProxySettings, Route, Service, parent_domain};
use std::sync::Arc;

/// Parent domain, host, service, and position among the service's routes. The parent domain comes first, so that all
/// that a wildcard matches is adjacent.
pub(super) type Key = (String, String, ServiceId, usize);

/// A service that is being removed has given up its routes, as it has its name.
fn routes_of(service: Option<&Arc<Service>>) -> &[Route] {
    service.filter(|service| !service.removing).map_or(&[], |service| &service.spec.endpoint.routes)
}

pub(super) fn reindex(view: &mut View, old: Option<&Arc<Service>>, new: Option<&Arc<Service>>) {
    let (was, is) = (routes_of(old), routes_of(new));
    let Some(service) = old.or(new).filter(|_| was != is) else { return };
    let key =
        |(at, route): (usize, &Route)| (parent_domain(&route.host).to_owned(), route.host.clone(), service.id, at);
    for key in was.iter().enumerate().map(key) {
        view.routes.remove(&key);
    }
    view.routes.extend(is.iter().enumerate().map(key));
}

impl View {
    /// The defaults if there is no cluster.
    pub fn proxy_settings(&self) -> Arc<ProxySettings> {
        self.cluster().map(|cluster| cluster.spec.proxy.clone()).unwrap_or_default()
    }

    /// The routes of all services that are not being removed. Those of one host are adjacent.
    pub fn routes(&self) -> impl Iterator<Item = (&Arc<Service>, &Route)> {
        self.routes.iter().filter_map(|key| self.route_at(key))
    }

    /// The routes whose host is exactly `host`.
    pub fn routes_of_host<'a>(&'a self, host: &str) -> impl Iterator<Item = (&'a Arc<Service>, &'a Route)> + use<'a> {
        let key = |service, at| (parent_domain(host).to_owned(), host.to_owned(), ServiceId(service), at);
        self.routes.range(key(0, 0)..=key(u128::MAX, usize::MAX)).filter_map(|key| self.route_at(key))
    }

    /// The routes that match some host name that `route` matches.
    pub(super) fn routes_sharing_host(&self, route: &Route) -> Vec<(&Arc<Service>, &Route)> {
        let parent = parent_domain(&route.host);
        if route.is_wildcard() {
            let siblings = self.routes.range((parent.to_owned(), String::new(), ServiceId(0), 0)..);
            return siblings.take_while(|key| key.0 == parent).filter_map(|key| self.route_at(key)).collect();
        }
        self.routes_of_host(&route.host).chain(self.routes_of_host(&format!("*.{parent}"))).collect()
    }

    fn route_at(&self, (_, _, service, at): &Key) -> Option<(&Arc<Service>, &Route)> {
        let service = self.service(*service)?;
        Some((service, service.spec.endpoint.routes.get(*at)?))
    }
}
