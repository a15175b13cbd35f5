//! The route table: from a host name and a path to a route.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use crate::balance::{Backend, Balancer};
use crate::path::Prefix;
use crate::rejection::Rejection;
use crate::state::{Registry, Service};
use crate::{path, protocol};

/// Values by host name. `*.example` matches one label, and an exact name takes precedence.
pub(crate) struct Hosts<T>(HashMap<String, T>);

impl<T> Default for Hosts<T> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<T> Hosts<T> {
    /// A wildcard is stored with its leading dot, which no host name has.
    fn key(pattern: &str) -> String {
        pattern.strip_prefix('*').unwrap_or(pattern).to_ascii_lowercase()
    }

    pub fn insert(&mut self, pattern: &str, value: T) {
        self.0.insert(Self::key(pattern), value);
    }

    pub fn get(&self, pattern: &str) -> Option<&T> {
        self.0.get(&Self::key(pattern))
    }

    /// `host` must be in lower case.
    pub fn find(&self, host: &str) -> Option<&T> {
        self.0.get(host).or_else(|| self.0.get(&host[host.find('.')?..]))
    }
}

pub(crate) struct Route {
    prefix: Prefix,
    pub service: Arc<Service>,
    pub service_name: String,
    pub tls: bool,
    pub h2c: bool,
    pub wake: bool,
    pub unavailable: Option<String>,
    pub balancer: Balancer,
}

/// The routes of each host, longest path first.
#[derive(Default)]
pub(crate) struct Table(Hosts<Vec<Arc<Route>>>);

impl Table {
    pub fn new(routes: Vec<protocol::Route>, previous: &Table, registry: &mut Registry) -> Self {
        let mut hosts: HashMap<_, Vec<_>> = HashMap::new();
        for route in routes {
            let protocol::Route { host, path, service, service_name, tls, h2c, wake, unavailable, backends } = route;
            let prefix = Prefix::new(&path);
            let previous = previous.0.get(&host).into_iter().flatten().find(|route| route.prefix == prefix);
            let backends = backends.into_iter().map(|backend| Backend {
                task: registry.task(backend.task, backend.address),
                weight: backend.weight.into(),
                local: backend.local,
            });
            let balancer = Balancer::new(backends.collect(), previous.map(|route| &route.balancer));
            let service = registry.service(service);
            let route = Route { prefix, service, service_name, tls, h2c, wake, unavailable, balancer };
            hosts.entry(Hosts::<()>::key(&host)).or_default().push(Arc::new(route));
        }
        hosts.values_mut().for_each(|routes| routes.sort_by_key(|route| Reverse(route.prefix.depth())));
        Self(Hosts(hosts))
    }

    pub fn find(&self, host: &str, path: &str) -> Result<&Arc<Route>, Rejection> {
        let routes = self.0.find(host).ok_or(Rejection::NoRoute)?;
        let index = path::first_match(path, routes.iter().map(|route| &route.prefix))?;
        index.map(|index| &routes[index]).ok_or(Rejection::NoRoute)
    }
}
