//! Compares the guards of routes.

use super::Pending;
use crate::model::{ANY_HOST, GuardKind, RateLimit, Route, RouteOptions, RouteSecret, is_under_path, parent_domain};
use crate::spec::passwords;
use ipnet::IpNet;

/// How a route admits requests that it refused before. No variant names a user, since those are part of a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RouteLoss {
    #[error("is no longer protected by a password")]
    Password,
    #[error("accepts {0} new or changed {entries} of its password file", entries = if *.0 == 1 { "entry" } else { "entries" })]
    NewLogins(usize),
    #[error("is no longer protected by an allow list")]
    AllowList,
    #[error("has a wider allow list, which now includes {0}")]
    WiderAllowList(IpNet),
    #[error("is no longer protected by the forward auth of {0}")]
    ForwardAuth(String),
    #[error("is no longer limited to {0} for each client")]
    RateLimit(RateLimit),
}

impl RouteLoss {
    /// The kind of the guard, if the route's `new` options have none of it left.
    pub(super) fn removed(&self, new: &RouteOptions) -> Option<GuardKind> {
        match self {
            Self::Password => Some(GuardKind::Password),
            Self::AllowList => Some(GuardKind::AllowList),
            Self::ForwardAuth(_) => new.forward_auth.is_none().then_some(GuardKind::ForwardAuth),
            Self::RateLimit(_) => new.rate_limit.is_none().then_some(GuardKind::RateLimit),
            Self::NewLogins(_) | Self::WiderAllowList(_) => None,
        }
    }
}

/// The proxy prefers an exact host to a wildcard, and that to any host.
fn host_rank(route: &Route) -> u8 {
    u8::from(route.host != ANY_HOST) + u8::from(!route.host.starts_with('*'))
}

fn matches(route: &Route, host: &str, path: &str) -> bool {
    let has_host = route.host == host
        || route.host == ANY_HOST
        || route.is_wildcard() && parent_domain(&route.host) == parent_domain(host);
    has_host && is_under_path(path, &route.path)
}

/// Whether the proxy chooses `route` out of `table` for this request.
fn serves(route: &Route, table: &[&Route], host: &str, path: &str) -> bool {
    let rank = |route: &Route| (host_rank(route), route.path.len());
    table.iter().all(|other| rank(other) <= rank(route) || !matches(other, host, path))
}

/// The routes of `after` that take over requests from `old`, if that has a guard. Each has the host and path of those requests.
pub(super) fn successors(old: &Route, before: &[&Route], after: &[&Route]) -> Vec<Route> {
    if !old.options.protects() && old.options.rate_limit.is_none() {
        return Vec::new();
    }
    let narrowed = |new: &Route| {
        let Route { host, tls, .. } = if host_rank(old) > host_rank(new) { old } else { new };
        let path = if old.path.len() > new.path.len() { &old.path } else { &new.path };
        let overlaps = matches(old, host, path) && matches(new, host, path);
        (overlaps && serves(old, before, host, path) && serves(new, after, host, path)).then(|| {
            // All routes of a host have the same TLS setting.
            let tls = after.iter().find(|route| route.host == *host).map_or(tls, |route| &route.tls);
            Route { host: host.clone(), path: path.clone(), tls: tls.clone(), ..new.clone() }
        })
    };
    after.iter().copied().filter_map(narrowed).collect()
}

/// The route among `routes` of one service that lets everybody request what `guarded` protects, under any host name.
/// `table` has all routes of its stack.
pub fn way_around<'a>(guarded: &Route, routes: &'a [Route], table: &[&Route]) -> Option<&'a Route> {
    routes.iter().find(|route| {
        // A prefix that is stripped is not the path that the service sees.
        let reaches = match guarded.options.strip_prefix || route.options.strip_prefix {
            true => route.path == guarded.path,
            false => is_under_path(&guarded.path, &route.path),
        };
        let is_answered_by_proxy = !route.options.redirect.is_empty();
        route.port == guarded.port
            && !route.options.protects()
            && !is_answered_by_proxy
            && reaches
            && serves(route, table, &route.host, &guarded.path)
    })
}

/// Each side comes with the state that holds its password file.
pub(super) fn losses(
    (old, before): (&RouteOptions, &Pending),
    (new, after): (&RouteOptions, &Pending),
) -> Vec<RouteLoss> {
    let password = old.basic_auth.as_ref().and_then(|old| match &new.basic_auth {
        None => Some(RouteLoss::Password),
        Some(new) => Some(new_logins((old, before), (new, after))).filter(|count| *count > 0).map(RouteLoss::NewLogins),
    });
    let allow = match (&old.allow[..], &new.allow[..]) {
        ([], _) => None,
        (_, []) => Some(RouteLoss::AllowList),
        (_, new) => {
            let allowed = IpNet::aggregate(&old.allow);
            new.iter().find(|net| !is_within(net, &allowed)).copied().map(RouteLoss::WiderAllowList)
        }
    };
    let auth = old.forward_auth.as_ref().filter(|auth| new.forward_auth.as_ref() != Some(auth));
    let auth = auth.map(|auth| RouteLoss::ForwardAuth(auth.service.clone()));
    let rate = old.rate_limit.filter(|limit| new.rate_limit.is_none_or(|new| admits_more(new, *limit)));
    [password, allow, auth, rate.map(RouteLoss::RateLimit)].into_iter().flatten().collect()
}

fn new_logins((old, before): (&RouteSecret, &Pending), (new, after): (&RouteSecret, &Pending)) -> usize {
    let (old, new) = (before.secret(old.id), after.secret(new.id));
    if old == new {
        return 0;
    }
    // With a missing or invalid file, the proxy admits nobody.
    let [old, new] = [old, new].map(|file| file.and_then(|file| passwords(file).ok()).unwrap_or_default());
    new.iter().filter(|(user, hash)| old.get(*user) != Some(hash)).count()
}

fn is_within(net: &IpNet, list: &[IpNet]) -> bool {
    list.iter().any(|wider| wider.contains(net))
}

/// Whether `new` has a larger burst or a higher rate.
fn admits_more(new: RateLimit, old: RateLimit) -> bool {
    let scaled = |limit: RateLimit, other: RateLimit| u128::from(limit.requests) * other.period.as_millis();
    new.requests > old.requests || scaled(new, old) > scaled(old, new)
}

pub(super) fn keep_stronger(state: &Pending, failed: &[Route], previous: &[Route]) -> Vec<Route> {
    let (before, after): (Vec<_>, Vec<_>) = (failed.iter().collect(), previous.iter().collect());
    let mut routes = previous.to_vec();
    // Requests that need no other guard still get a route of their own if a changed one would take them.
    let mut hidden = Vec::new();
    for old in failed {
        for mut new in successors(old, &before, &after) {
            let lost = losses((&old.options, state), (&new.options, state));
            lost.iter().for_each(|loss| restore(loss, &old.options, &mut new.options));
            match routes.iter_mut().find(|route| (&route.host, &route.path) == (&new.host, &new.path)) {
                Some(route) => *route = new,
                None if lost.is_empty() => hidden.push(new),
                None => routes.push(new),
            }
        }
    }
    hidden.retain(|route| {
        routes.iter().any(|changed| !previous.contains(changed) && matches(changed, &route.host, &route.path))
    });
    [routes, hidden].concat()
}

fn restore(loss: &RouteLoss, old: &RouteOptions, new: &mut RouteOptions) {
    match loss {
        RouteLoss::Password | RouteLoss::NewLogins(_) => new.basic_auth.clone_from(&old.basic_auth),
        RouteLoss::AllowList | RouteLoss::WiderAllowList(_) => {
            let both = old
                .allow
                .iter()
                .chain(&new.allow)
                .filter(|net| is_within(net, &old.allow) && is_within(net, &new.allow));
            let both = IpNet::aggregate(&both.copied().collect());
            // An empty list would admit everyone.
            new.allow = if both.is_empty() { old.allow.clone() } else { both };
        }
        RouteLoss::ForwardAuth(_) => {
            new.forward_auth.clone_from(&old.forward_auth);
            new.forward_auth_headers.clone_from(&old.forward_auth_headers);
        }
        RouteLoss::RateLimit(limit) => new.rate_limit = Some(*limit),
    }
}
