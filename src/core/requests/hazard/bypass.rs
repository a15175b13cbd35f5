//! Finds a new way around a route's guard: another host name, or a port, that leads to the same path of the same service.
//!
//! [`guard::weakened`] compares addresses, so it does not see a changed domain or an added `www`.

use super::{Harm, Hazard, Proposal};
use crate::guard;
use crate::model::{Guard, GuardKind, PortConfig, Route, Service, stack_of};
use crate::store::View;

pub(super) fn hazards(proposal: &Proposal<'_>) -> Vec<Hazard> {
    let harms = |new: &Service| match proposal.before.service(new.id) {
        Some(old) => of_update(proposal, old, new),
        None => of_creation(proposal, new),
    };
    let routed = proposal.written.iter().filter(|new| !is_unreachable(new));
    routed.flat_map(|new| harms(new).into_iter().map(|harm| Hazard::of(&new.spec, harm))).collect()
}

fn is_unreachable(service: &Service) -> bool {
    service.spec.endpoint.routes.is_empty() && service.spec.endpoint.ports.is_empty()
}

/// All routes of the service's stack.
fn table<'a>(view: &'a View, service: &Service) -> Vec<&'a Route> {
    let stack = stack_of(&service.spec.labels);
    let services = view.services().filter(|other| !other.removing && stack_of(&other.spec.labels) == stack);
    services.flat_map(|other| &other.spec.endpoint.routes).collect()
}

fn of_update(proposal: &Proposal<'_>, old: &Service, new: &Service) -> Vec<Harm> {
    let endpoint = &old.spec.endpoint;
    let mut harms = Vec::new();
    for guarded in endpoint.routes.iter().filter(|route| route.options.protects() && *endpoint != new.spec.endpoint) {
        let was_open = guard::way_around(guarded, &endpoint.routes, &table(proposal.before, old)).is_some()
            || open_port(guarded, &endpoint.ports).is_some();
        // At the route's own host, that is the removal of its guard.
        harms.extend(bypass(proposal, guarded, new, |route| route.host != guarded.host).filter(|_| !was_open));
    }
    harms
}

/// Compares a service with the one that was removed under its name, or from one of its hosts.
fn of_creation(proposal: &Proposal<'_>, new: &Service) -> Vec<Harm> {
    let removed = stack_of(&new.spec.labels).and_then(|stack| proposal.before.removed_project(stack));
    let mut harms = Vec::new();
    for old in removed.iter().flat_map(|project| &project.services) {
        let old_table: Vec<&Route> = old.routes.iter().collect();
        for guarded in old.routes.iter().filter(|route| route.options.protects()) {
            let is_successor =
                old.name == new.spec.name || new.spec.endpoint.routes.iter().any(|route| route.host == guarded.host);
            let was_open = guard::way_around(guarded, &old.routes, &old_table).is_some();
            harms.extend(bypass(proposal, guarded, new, |_| true).filter(|_| is_successor && !was_open));
        }
    }
    harms
}

fn bypass(proposal: &Proposal<'_>, guarded: &Route, new: &Service, counts: impl Fn(&Route) -> bool) -> Option<Harm> {
    let endpoint = &new.spec.endpoint;
    let route =
        guard::way_around(guarded, &endpoint.routes, &table(&proposal.after, new)).filter(|route| counts(route));
    // A port beside a protected route has a hazard of its own.
    let port = || open_port(guarded, &endpoint.ports).filter(|port| guard::exposure(&new.spec, port).is_none());
    let through = match route {
        Some(route) => format!("{}{}", route.host, guarded.path),
        None => format!("port {}", port()?.published_port),
    };
    let kind = match &guarded.options {
        options if options.basic_auth.is_some() => GuardKind::Password,
        options if options.forward_auth.is_some() => GuardKind::ForwardAuth,
        _ => GuardKind::AllowList,
    };
    let guard = Guard { service: new.spec.name.clone(), kind, object: guarded.to_string() };
    Some(Harm::GuardBypassed { guard, through })
}

/// A port with an address is a choice.
fn open_port<'a>(guarded: &Route, ports: &'a [PortConfig]) -> Option<&'a PortConfig> {
    ports.iter().find(|port| port.target_port == guarded.port && port.host_ip.is_none())
}
