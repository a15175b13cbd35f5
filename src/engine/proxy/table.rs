//! The route table and the certificates in the proxy's terms.

use super::Network;
use api::backend::{Latency, RouteCounters};
use node::certificates::Served;
use proxy::protocol::LATENCY_BOUNDS_MS;
use proxy::protocol::{self, Analysis, Backend, Certificate, Command, Configured, Counters, Options, Route};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_core::canary::{Outcomes, Sample};
use swarm_core::fabric::Catalog;
use swarm_core::model::{RouteOptions, RouteProtocol, RouteTls, Sticky};
use swarm_core::monitor::Traffic;
use swarm_core::readiness::{self, Readiness};
use swarm_core::route::{Entry, entries};
use swarm_core::{NodeId, ServiceId};

const OFFLINE: &str = "this node cannot reach a leader of the cluster";

/// Routes by service. An update costs only the services that changed.
#[derive(Default)]
pub(super) struct Table {
    catalog: Catalog,
    routes: BTreeMap<ServiceId, Vec<Route>>,
    /// All tasks of the services that have or had routes, for as long as the network leads to them.
    reachable: BTreeMap<ServiceId, Vec<String>>,
    /// The services with a route that asks another service.
    asking: BTreeSet<ServiceId>,
    offline: bool,
    readiness: Readiness,
    /// The services with a task on this node whose data fails over, each with its stack.
    failing_over: BTreeMap<ServiceId, String>,
    is_fenced: bool,
}

impl Table {
    /// Returns whether the routes changed.
    pub fn update(&mut self, network: &Network, offline: bool) -> bool {
        let mut touched = BTreeSet::new();
        self.catalog.locate(network.node);
        let mut changed = self.catalog.advance(&network.state, &mut touched).proxy.is_some();
        self.catalog.doubt(network.doubts.clone(), &mut touched);
        let has_other_data = self.note_failing_over(network.node, &touched);
        if std::mem::replace(&mut self.offline, offline) != offline || has_other_data {
            touched.extend(self.routes.keys());
        }
        if !touched.is_empty() {
            touched.extend(&self.asking);
        }
        for service in touched {
            let fails_over = self.fails_over(service);
            let new = entries(&self.catalog, service).into_iter();
            let new = new.map(|entry| Route { fails_over, ..route(entry, network.node, offline) });
            let new: Vec<Route> = new.collect();
            changed |= self.routes.remove(&service).unwrap_or_default() != new;
            let old = self.reachable.remove(&service);
            if old.is_some() || !new.is_empty() {
                let tasks: Vec<_> = self.catalog.members(service).iter().map(|it| it.task.to_string()).collect();
                changed |= old.is_some_and(|old| !BTreeSet::from_iter(&old).is_subset(&tasks.iter().collect()));
                self.reachable.extend((!tasks.is_empty()).then_some((service, tasks)));
            }
            self.asking.remove(&service);
            let mut options = new.iter().filter_map(|route| route.options.as_ref());
            self.asking.extend(options.any(|it| it.options.forward_auth.is_some()).then_some(service));
            self.routes.extend((!new.is_empty()).then_some((service, new)));
        }
        changed
    }

    /// Returns whether that differs for one of the `touched` services.
    fn note_failing_over(&mut self, node: NodeId, touched: &BTreeSet<ServiceId>) -> bool {
        let mut differs = false;
        for service in touched {
            let is_here = self
                .catalog
                .members(*service)
                .iter()
                .any(|member| member.endpoint.fails_over && member.endpoint.node == node);
            let stack =
                self.catalog.state().services.get(service).filter(|_| is_here).map(|service| service.stack.clone());
            differs |= self.failing_over.remove(service) != stack;
            self.failing_over.extend(stack.map(|stack| (*service, stack)));
        }
        differs
    }

    /// Whether a request to the service may write to such data.
    fn fails_over(&self, service: ServiceId) -> bool {
        let stack =
            self.catalog.state().services.get(&service).map(|service| &service.stack).filter(|stack| !stack.is_empty());
        self.failing_over.iter().any(|(writer, its_stack)| *writer == service || Some(its_stack) == stack)
    }

    /// Returns whether the verdict changed. `offline` is for how long this node has had no leader.
    pub fn judge(&mut self, network: &Network, offline: Option<Duration>, has_witness: bool) -> bool {
        let is_fenced = readiness::is_fenced(&network.state, &network.doubts, offline, has_witness)
            && self.routes.values().flatten().any(|route| route.fails_over);
        let has_new_fence = std::mem::replace(&mut self.is_fenced, is_fenced) != is_fenced;
        let new = match is_fenced {
            true => Readiness::CutOff,
            false => readiness::judge(&network.state, &network.doubts, offline.is_none(), has_witness),
        };
        let is_news =
            std::mem::replace(&mut self.readiness, new) != new && !network.state.proxy.settings.ready_path.is_empty();
        if is_news {
            tracing::info!(verdict = new.text(), "the readiness of this node has changed");
        }
        is_news || has_new_fence
    }

    pub fn is_empty(&self) -> bool {
        self.routes.is_empty()
    }

    /// Whether this node has routes to serve.
    pub fn is_served(&self) -> bool {
        !self.is_empty() && !self.catalog.state().proxy.is_excluded
    }

    /// Whether a route needs a certificate or passwords.
    pub fn needs_secrets(&self) -> bool {
        let has_passwords = |route: &Route| route.options.as_ref().is_some_and(|it| it.options.basic_auth.is_some());
        self.routes.values().flatten().any(|route| route.tls || has_passwords(route))
    }

    pub fn services(&self) -> impl Iterator<Item = ServiceId> {
        self.routes.keys().copied()
    }

    /// The proxy's counters for each service that has routes.
    pub fn traffic(&self, counters: &Counters) -> Vec<RouteCounters> {
        let firsts = self.routes.iter().filter_map(|(service, routes)| Some((*service, routes.first()?)));
        let ejected = |service: ServiceId| {
            let own = counters
                .ejected
                .iter()
                .filter(|task| self.reachable.get(&service).is_some_and(|all| all.contains(task)));
            own.filter_map(|task| task.parse().ok()).collect()
        };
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
            routes: counters
                .routes
                .get(&route.service)
                .into_iter()
                .flatten()
                .map(|(name, it)| (name.clone(), traffic(*it)))
                .collect(),
            ejected: ejected(service),
            in_flight: counters.active.get(&route.service).copied().unwrap_or(0),
            canaries: counters.trials.get(&route.service).map(|trial| {
                let [stable, canary] =
                    [trial.stable, trial.canary].map(|protocol::Outcomes { requests, errors, slow, rejected }| {
                        Outcomes { requests, errors, slow, rejected }
                    });
                Sample { version: trial.version, stable, canary }
            }),
        });
        traffic.collect()
    }

    pub fn command(&self, sequence: u64) -> Command {
        let settings = &self.catalog.state().proxy.settings;
        Command::Routes {
            sequence,
            routes: self.routes.values().flatten().cloned().collect(),
            settings: protocol::Settings {
                trusted_proxies: settings.trusted_proxies.clone(),
                is_fenced: self.is_fenced,
                health_path: filled(settings.health_path.clone()),
                readiness: filled(settings.ready_path.clone()).map(|path| protocol::Readiness {
                    path,
                    passes: self.readiness.passes(),
                    text: self.readiness.text().to_owned(),
                }),
            },
            reachable: Some(self.reachable.values().flatten().cloned().collect()),
        }
    }
}

fn traffic(protocol::RouteOutcomes { served, rejected, failed, unanswered }: protocol::RouteOutcomes) -> Traffic {
    let requests = [rejected, failed, unanswered].into_iter().fold(served, u64::saturating_add);
    Traffic { requests, errors: failed, unanswered, rejected }
}

fn filled(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

fn route(entry: Entry, node: NodeId, offline: bool) -> Route {
    let backend = |backend: swarm_core::route::Backend| Backend {
        task: backend.task.to_string(),
        address: backend.address,
        weight: backend.weight,
        local: backend.node == node,
        canary: backend.canary,
    };
    let [mut backends, auth_backends] =
        [entry.backends, entry.auth_backends].map(|all| all.into_iter().map(backend).collect::<Vec<_>>());
    let configured =
        |given| Configured { options: options(given), backends: std::mem::take(&mut backends), auth_backends };
    Route {
        options: Some(entry.route.options).filter(|given| !given.is_empty()).map(configured).map(Box::new),
        backends,
        host: entry.route.host,
        path: entry.route.path,
        service: entry.service.to_string(),
        service_name: entry.service_name,
        tls: entry.route.tls != RouteTls::Off,
        h2c: entry.route.protocol == RouteProtocol::H2c,
        wake: entry.wake,
        // Without a leader, no replacement comes.
        holds: entry.holds && !offline,
        fails_over: false,
        unavailable: (offline && entry.wake).then(|| OFFLINE.to_owned()),
        plain_until_certified: entry.plain_until_certified,
        analysis: entry.analysis.map(|(version, latency)| Analysis {
            version,
            slow_after_us: latency.map(|latency| latency.as_micros() as u64),
        }),
    }
}

fn options(given: RouteOptions) -> Options {
    Options {
        timeout_ms: given.timeout.map(|timeout| timeout.as_millis() as u64),
        max_body: given.max_body,
        sticky: given.sticky.map(|sticky| match sticky {
            Sticky::Cookie => protocol::Sticky::Cookie,
            Sticky::Address => protocol::Sticky::Address,
        }),
        basic_auth: given.basic_auth.map(|secret| secret.id.to_string()),
        forward_auth: given
            .forward_auth
            .map(|it| protocol::ForwardAuth { path: it.path, headers: given.forward_auth_headers }),
        allow: given.allow,
        rate_limit: given
            .rate_limit
            .map(|it| protocol::RateLimit { requests: it.requests, period_ms: it.period.as_millis() as u64 }),
        request_headers: given.request_headers,
        response_headers: given.response_headers,
        redirect: filled(given.redirect),
        strip_prefix: given.strip_prefix,
        compress: given.compress,
        https: given.https,
        maintenance: filled(given.maintenance),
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
    let passwords = served.hosts.iter().filter_map(|host| host.passwords.as_ref()).filter_map(|passwords| {
        let users = swarm_core::spec::passwords(passwords.file.expose()).ok()?;
        Some((passwords.secret.to_string(), protocol::Passwords(users)))
    });
    Command::Certificates {
        sequence,
        certificates: certificates.collect(),
        challenges: challenges.collect(),
        validating: served.hosts.iter().filter(|host| host.challenge.is_some()).map(|host| host.host.clone()).collect(),
        passwords: passwords.collect(),
    }
}
