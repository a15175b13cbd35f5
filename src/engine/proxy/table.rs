//! The route table and the certificates in the proxy's terms.

use super::Network;
use api::backend::{Latency, RouteCounters};
use node::certificates::Served;
use proxy::protocol::LATENCY_BOUNDS_MS;
use proxy::protocol::{Backend, Certificate, Command, Counters, Route};
use std::collections::{BTreeMap, BTreeSet};
use swarm_core::fabric::Catalog;
use swarm_core::model::{RouteProtocol, RouteTls};
use swarm_core::route::{Entry, entries};
use swarm_core::{NodeId, ServiceId};

const OFFLINE: &str = "this node cannot reach a leader of the cluster";

/// Routes by service. An update costs only the services that changed.
#[derive(Default)]
pub(super) struct Table {
    catalog: Catalog,
    routes: BTreeMap<ServiceId, Vec<Route>>,
    offline: bool,
}

impl Table {
    /// Returns whether the routes changed.
    pub fn update(&mut self, network: &Network, offline: bool) -> bool {
        let mut touched = BTreeSet::new();
        self.catalog.advance(&network.state, &mut touched);
        self.catalog.doubt(network.doubts.clone(), &mut touched);
        if std::mem::replace(&mut self.offline, offline) != offline {
            touched.extend(self.routes.keys());
        }
        let mut changed = false;
        for service in touched {
            let new = entries(&self.catalog, service).into_iter().map(|entry| route(entry, network.node, offline));
            let new: Vec<Route> = new.collect();
            changed |= self.routes.remove(&service).unwrap_or_default() != new;
            self.routes.extend((!new.is_empty()).then_some((service, new)));
        }
        changed
    }

    pub fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    pub fn has_tls(&self) -> bool {
        self.routes.values().flatten().any(|route| route.tls)
    }

    pub fn services(&self) -> impl Iterator<Item = ServiceId> {
        self.routes.keys().copied()
    }

    /// The proxy's counters for each service that has routes.
    pub fn traffic(&self, counters: &Counters) -> Vec<RouteCounters> {
        let firsts = self.routes.iter().filter_map(|(service, routes)| Some((*service, routes.first()?)));
        let traffic = firsts.map(|(service, route)| RouteCounters {
            service,
            service_name: route.service_name.clone(),
            responses: counters.responses.get(&route.service).copied().unwrap_or_default(),
            unanswered: counters.unanswered.get(&route.service).copied().unwrap_or(0),
            latency: counters.latency.get(&route.service).map_or_else(Latency::default, |latency| Latency {
                buckets: LATENCY_BOUNDS_MS
                    .iter()
                    .map(|bound| *bound as f64 / 1e3)
                    .chain([f64::INFINITY])
                    .zip(latency.counts.clone())
                    .collect(),
                seconds: latency.micros as f64 / 1e6,
            }),
            in_flight: counters.active.get(&route.service).copied().unwrap_or(0),
        });
        traffic.collect()
    }

    pub fn command(&self, sequence: u64) -> Command {
        Command::Routes { sequence, routes: self.routes.values().flatten().cloned().collect() }
    }
}

fn route(entry: Entry, node: NodeId, offline: bool) -> Route {
    let backends = entry.backends.iter().map(|backend| Backend {
        task: backend.task.to_string(),
        address: backend.address,
        weight: backend.weight,
        local: backend.node == node,
    });
    Route {
        backends: backends.collect(),
        host: entry.route.host,
        path: entry.route.path,
        service: entry.service.to_string(),
        service_name: entry.service_name,
        tls: entry.route.tls != RouteTls::Off,
        h2c: entry.route.protocol == RouteProtocol::H2c,
        wake: entry.wake,
        unavailable: (offline && entry.wake).then(|| OFFLINE.to_owned()),
    }
}

pub(super) fn certificates(served: &Served, sequence: u64) -> Command {
    let certificates = served.hosts.iter().filter(|host| !host.chain.is_empty()).map(|host| Certificate {
        names: vec![host.host.clone()],
        chain: host.chain.clone(),
        key: host.key.expose().clone(),
    });
    let challenges = served.hosts.iter().filter_map(|host| host.challenge.as_ref());
    let challenges = challenges.map(|challenge| (challenge.token.clone(), challenge.key_authorization.clone()));
    Command::Certificates { sequence, certificates: certificates.collect(), challenges: challenges.collect() }
}
