//! A node's HTTP route table, derived from its network state and from gossip.

use crate::fabric::{Catalog, Member, Routing, receives};
use crate::model::{ForwardAuth, Route, Service, TaskAttachment};
use crate::store::View;
use crate::{NodeId, ServiceId, TaskId};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Keeps the sum of a route's weights small, whatever the number of tasks.
const WEIGHT_MAX: usize = 1_000_000;

/// A route and the tasks that get its requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub route: Route,
    pub service: ServiceId,
    pub service_name: String,
    /// The service scales to zero, and a request starts a task.
    pub wake: bool,
    /// See [`Routing::holds`].
    pub holds: bool,
    pub backends: Vec<Backend>,
    /// The tasks of its forward auth service. Empty in [`stored`].
    pub auth_backends: Vec<Backend>,
    /// It is served over HTTP while its host has no certificate.
    pub plain_until_certified: bool,
    /// Of canaries that are being analysed: their spec version, and `max_latency`.
    pub analysis: Option<(u64, Option<Duration>)>,
}

/// A task that is ready for requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backend {
    pub task: TaskId,
    pub node: NodeId,
    /// On the ingress network.
    pub address: SocketAddr,
    /// Its share of the requests, relative to the route's other backends. At least 1.
    pub weight: u32,
    /// Of a canary, its spec version; otherwise 0.
    pub canary: u64,
}

/// All routes, sorted by host and path.
pub fn table(catalog: &Catalog) -> Vec<Entry> {
    let mut table: Vec<Entry> = catalog.state().services.keys().flat_map(|id| entries(catalog, *id)).collect();
    table.sort_by(|a, b| (&a.route.host, &a.route.path).cmp(&(&b.route.host, &b.route.path)));
    table
}

/// The routes of one service. Its backends are the tasks that are ready and not stopping. A task that gossip suspects
/// is left out unless all the others are suspected too.
pub fn entries(catalog: &Catalog, id: ServiceId) -> Vec<Entry> {
    let state = catalog.state();
    let Some(service) = state.services.get(&id).filter(|service| !service.routing.is_empty()) else {
        return Vec::new();
    };
    let mut entries = weighted(id, &service.name, &service.routing, &ready(catalog, id));
    for entry in &mut entries {
        let auth = entry.route.options.forward_auth.as_ref();
        entry.auth_backends = auth.and_then(|auth| auth_backends(catalog, &service.stack, auth)).unwrap_or_default();
    }
    entries
}

/// O(services). `None` if a route of `stack` cannot ask that service.
fn auth_backends(catalog: &Catalog, stack: &str, auth: &ForwardAuth) -> Option<Vec<Backend>> {
    let mut services = catalog.state().services.iter();
    let (id, asked) = services.find(|(_, service)| service.name == auth.service && !service.routing.is_empty())?;
    let routes: Vec<Route> = asked.routing.revealed().map(|(route, _)| route).collect();
    crate::route_auth::check(stack, auth, &asked.stack, &routes).ok()?;
    let mut backends = weighted(*id, &asked.name, &asked.routing, &ready(catalog, *id)).into_iter().next()?.backends;
    backends.iter_mut().for_each(|backend| backend.address.set_port(auth.port));
    Some(backends)
}

fn ready(catalog: &Catalog, id: ServiceId) -> Vec<Ready> {
    let state = catalog.state();
    let is_ingress = |at: &&TaskAttachment| state.networks.get(&at.network).is_some_and(|network| network.ingress);
    let members: Vec<Member<'_>> = catalog.members(id).into_iter().filter(Member::receives).collect();
    let least = members.iter().map(|member| member.distance).min();
    let ready =
        members.into_iter().filter(|it| Some(it.distance) == least).filter_map(|Member { task, endpoint, .. }| {
            let address = endpoint.attachments.iter().find(is_ingress)?.addr;
            Some(Ready { task, node: endpoint.node, address, spec_version: endpoint.spec_version })
        });
    ready.collect()
}

/// As [`entries`], from a manager's store and so without gossip.
pub fn stored(view: &View, service: &Service) -> Vec<Entry> {
    let ready = view.tasks_of_service(service.id).filter(|task| receives(view, task)).filter_map(|task| {
        // A stack token's view lacks the ingress network. It is the only one that a task joins without naming it.
        let is_ingress = |at: &&TaskAttachment| task.spec.networks.iter().all(|named| named.target != at.network);
        let address = task.attachments.iter().find(is_ingress)?.addr;
        Some(Ready { task: task.id, node: task.node?, address, spec_version: task.spec_version })
    });
    weighted(service.id, &service.spec.name, &Routing::of(service), &ready.collect::<Vec<_>>())
}

/// A task that can take requests, and its address on the ingress network.
struct Ready {
    task: TaskId,
    node: NodeId,
    address: IpAddr,
    spec_version: u64,
}

fn weighted(service: ServiceId, name: &str, routing: &Routing, ready: &[Ready]) -> Vec<Entry> {
    let is_canary = |one: &Ready| one.spec_version == routing.canary_version;
    let canaries = ready.iter().filter(|one| is_canary(one)).count();
    let [canary_weight, stable_weight] = weights(routing.canary_weight, canaries, ready.len() - canaries);
    let entry = |(route, earlier): (Route, Option<u16>)| {
        let backends = ready.iter().map(|one| {
            let earlier = earlier.filter(|_| one.spec_version == routing.earlier_version);
            Backend {
                task: one.task,
                node: one.node,
                address: SocketAddr::new(one.address, earlier.unwrap_or(route.port)),
                weight: if is_canary(one) { canary_weight } else { stable_weight },
                canary: if is_canary(one) { one.spec_version } else { 0 },
            }
        });
        // Passwords and sessions are never taken over HTTP when HTTPS is asked for.
        let has_login = route.options.basic_auth.is_some() || route.options.forward_auth.is_some();
        Entry {
            backends: backends.collect(),
            auth_backends: Vec::new(),
            plain_until_certified: !has_login && routing.were_plain.contains(&route.host),
            analysis: routing.is_analysed.then_some((routing.canary_version, routing.max_latency)),
            route,
            service,
            service_name: name.to_owned(),
            wake: routing.wake,
            holds: routing.holds,
        }
    };
    routing.revealed().map(entry).collect()
}

/// The smallest weights of one canary and of one other task that give all canaries together `percent` of the requests.
fn weights(percent: u32, canaries: usize, others: usize) -> [u32; 2] {
    if !(1..100).contains(&percent) || canaries == 0 || others == 0 {
        return [1, 1];
    }
    let weights = [percent as usize * others, (100 - percent as usize) * canaries];
    let [mut divisor, mut rest] = weights;
    while rest != 0 {
        (divisor, rest) = (rest, divisor % rest);
    }
    weights.map(|weight| (weight / divisor).min(WEIGHT_MAX) as u32)
}
