//! The route table: from a host name and a path to a route.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use hyper::header::HeaderValue;

use crate::balance::{Backend, Balancer};
use crate::options::Rules;
use crate::outcomes::Tally;
use crate::path::Prefix;
use crate::protocol::{Configured, Settings};
use crate::rejection::Rejection;
use crate::state::{Registry, Service};
use crate::trial::Trial;
use crate::{path, protocol};

/// Values by host name. `*.example` matches one label, and an exact name takes precedence. `*` matches all others.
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
        self.0.get(host).or_else(|| self.0.get(&host[host.find('.')?..])).or_else(|| self.0.get(""))
    }
}

pub(crate) struct Route {
    pub prefix: Prefix,
    /// `None` for the root.
    pub path: Option<HeaderValue>,
    pub service: Arc<Service>,
    pub service_name: String,
    pub tls: bool,
    pub h2c: bool,
    pub wake: bool,
    pub holds: bool,
    pub fails_over: bool,
    /// Since when it has had no backend, if it had one before.
    pub vacant_since: Option<Instant>,
    pub unavailable: Option<String>,
    pub plain_until_certified: bool,
    pub balancer: Balancer,
    pub tally: Arc<Tally>,
    pub trial: Option<Arc<Trial>>,
    pub rules: Option<Arc<Rules>>,
    /// The tasks of the forward auth service.
    pub auth: Balancer,
}

impl Route {
    /// `siblings` are the host's routes in the previous table.
    fn new(route: protocol::Route, siblings: &[Arc<Route>], registry: &mut Registry) -> Self {
        let tally = registry.tally(&route);
        let previous = siblings.iter().find(|sibling| sibling.prefix.is(&route.path));
        let (options, backends, auth_backends) = match route.options.map(|configured| *configured) {
            Some(Configured { options, backends, auth_backends }) => (Some(options), backends, auth_backends),
            None => (None, route.backends, Vec::new()),
        };
        let was_served = previous.filter(|previous| !previous.balancer.is_empty()).map(|_| Instant::now());
        let vacant_since =
            was_served.or(previous.and_then(|previous| previous.vacant_since)).filter(|_| backends.is_empty());
        let is_https = options.as_ref().is_some_and(|options| options.https);
        let rules = options.map(|options| {
            let same = previous.and_then(|previous| previous.rules.clone()).filter(|rules| rules.options == options);
            same.unwrap_or_else(|| Arc::new(Rules::new(options, registry.serial())))
        });
        let mut balancer = |backends: Vec<protocol::Backend>, tls, previous| {
            let backend = |it: &protocol::Backend| Backend {
                task: registry.task(it, tls),
                weight: it.weight.into(),
                local: it.local,
            };
            Balancer::new(backends.iter().map(backend).collect(), previous)
        };
        Self {
            balancer: balancer(backends, is_https, previous.map(|previous| &previous.balancer)),
            auth: balancer(auth_backends, false, previous.map(|previous| &previous.auth)),
            // Many servers ignore the case of a path, so another spelling must not get around a protection.
            prefix: Prefix::new(&route.path)
                .ignoring_case(rules.as_ref().is_some_and(|rules| rules.protects() || rules.limits_rate())),
            path: route.path.parse().ok().filter(|path| path != "/"),
            trial: route.analysis.map(|analysis| registry.trial(&route.service, analysis)),
            service: registry.service(route.service),
            service_name: route.service_name,
            tls: route.tls,
            h2c: route.h2c,
            wake: route.wake,
            holds: route.holds,
            fails_over: route.fails_over,
            vacant_since,
            unavailable: route.unavailable,
            plain_until_certified: route.plain_until_certified,
            tally,
            rules,
        }
    }
}

#[derive(Default)]
pub(crate) struct Table {
    /// The routes of each host, longest path first.
    hosts: Hosts<Vec<Arc<Route>>>,
    pub settings: Settings,
}

impl Table {
    pub fn new(routes: Vec<protocol::Route>, settings: Settings, previous: &Table, registry: &mut Registry) -> Self {
        let mut hosts: HashMap<_, Vec<_>> = HashMap::new();
        for route in routes {
            let (key, siblings) = (Hosts::<()>::key(&route.host), previous.hosts.get(&route.host));
            let route = Route::new(route, siblings.map_or(&[], Vec::as_slice), registry);
            hosts.entry(key).or_default().push(Arc::new(route));
        }
        // Of two paths that differ only in case, the protected one wins.
        let rank = |route: &Arc<Route>| {
            let protects = route.rules.as_ref().is_some_and(|rules| rules.protects());
            Reverse((route.prefix.depth(), protects, route.prefix.ignores_case))
        };
        hosts.values_mut().for_each(|routes| routes.sort_by_key(rank));
        Self { hosts: Hosts(hosts), settings }
    }

    /// The route that was configured with exactly this host and path.
    pub fn get(&self, host: &str, path: &str) -> Option<&Arc<Route>> {
        self.hosts.get(host)?.iter().find(|route| route.prefix.is(path))
    }

    pub fn find(&self, host: &str, path: &str) -> Result<&Arc<Route>, Rejection> {
        let routes = self.hosts.find(host).ok_or(Rejection::NoRoute)?;
        match &routes[..] {
            // No reading of the path leads elsewhere. An auth service may have rules for paths of its own.
            [only] if only.prefix.depth() == 0 && !only.rules.as_ref().is_some_and(|rules| rules.protects()) => {
                Ok(only)
            }
            _ => {
                let index = path::first_match(path, routes.iter().map(|route| &route.prefix))?;
                index.map(|index| &routes[index]).ok_or(Rejection::NoRoute)
            }
        }
    }
}
