//! Whether a service's routes can be reached: some node runs the proxy, and each host has its certificate.

use super::{Change, Finding, Judged, Verdict};
use crate::dispatch::conditions::proxy_fault;
use crate::model::{Node, NodeState, Service};
use crate::store::View;
use crate::warning::WarningCode;
use crate::{Cause, Reason, WallTime, certificate};
use std::sync::Arc;
use std::time::Duration;

/// How long a node may take to report that its ports are in use: two readings a second apart, and a new session.
const REPORT_TIME: Duration = Duration::from_secs(4);
/// Nodes that get a warning each.
const NAMED_MAX: usize = 5;

/// Whether the cluster's first routes are so new that the nodes cannot have said whether they serve them.
pub fn are_proxies_starting(view: &View, now: WallTime) -> bool {
    let is_new = |service: &Service| {
        let written = service.spec_written.wall;
        now.since(written) < REPORT_TIME
            && written.since(now) < REPORT_TIME
            && service.previous_spec.as_ref().is_none_or(|previous| previous.endpoint.routes.is_empty())
    };
    view.routes().next().is_some() && view.routes().all(|(service, _)| is_new(service))
}

/// The nodes that should serve routes.
pub fn proxy_nodes(view: &View) -> impl Iterator<Item = &Arc<Node>> {
    let settings = view.proxy_settings();
    view.nodes().filter(move |node| node.status.state != NodeState::Down && settings.runs_on(node))
}

/// For each of those, the reason if it does not.
fn proxies(view: &View) -> impl Iterator<Item = Option<String>> {
    proxy_nodes(view).map(|node| proxy_fault(node).map(|fault| format!("node {}: {fault}", node.display_name())))
}

pub(in super::super) fn no_proxy(view: &View) -> Option<Reason> {
    let faults: Vec<String> = proxies(view).collect::<Option<_>>()?;
    let why = faults.first().map_or("no node that is up matches --proxy-nodes", String::as_str);
    Some(Cause::NoProxy.with(format!("no node serves the routes: {why}")))
}

/// For each host that has an error: whether it is served all the same, and the error.
fn certificate_errors(view: &View, service: &Service, now: WallTime) -> impl Iterator<Item = (bool, String)> {
    service.spec.endpoint.routes.iter().filter_map(move |route| {
        let status = certificate::status(view, &route.host, &route.tls, now)?;
        Some((status.state == certificate::State::Valid, format!("certificate of {}: {}", route.host, status.error?)))
    })
}

pub(super) fn fault(view: &View, service: &Service, now: WallTime) -> Option<Reason> {
    service.spec.endpoint.routes.first()?;
    let lacking = || certificate_errors(view, service, now).find(|(is_served, _)| !is_served);
    no_proxy(view).or_else(|| Some(Cause::Certificate.with(lacking()?.1)))
}

/// Adds the verdict on the routes that the change is about. A certificate may take minutes or need a DNS record first, so
/// its error is a warning.
pub(super) fn check(view: &View, services: &[&Service], change: Change, now: WallTime, judged: &mut Judged) {
    let has_new_routes = |service: &Service| {
        let previous = service.previous_spec.as_ref().map_or(&[][..], |spec| &spec.endpoint.routes);
        change.since.is_none_or(|since| service.spec_written.index > since && service.spec.endpoint.routes != previous)
    };
    let is_concerned =
        |service: &&&Service| !service.spec.endpoint.routes.is_empty() && (change.is_deploy || has_new_routes(service));
    let routed: Vec<&&Service> = services.iter().filter(is_concerned).collect();
    if routed.is_empty() {
        return;
    }
    let errors = routed.iter().flat_map(|service| certificate_errors(view, service, now));
    judged.warnings.extend(errors.map(|(_, error)| WarningCode::RouteDown.with(error)));
    if let Some(reason) = no_proxy(view) {
        judged.progress.failures.push(Finding { reason, ..Finding::default() });
        return;
    }
    let faults: Vec<String> = proxies(view).flatten().collect();
    judged.warnings.extend(faults.iter().take(NAMED_MAX).map(|fault| WarningCode::RouteDown.with(fault)));
    if let more @ 1.. = faults.len().saturating_sub(NAMED_MAX) {
        let text = format!("{more} more nodes do not serve routes; see \"swarm status\"");
        judged.warnings.insert(WarningCode::RouteDown.with(text));
    }
    if !change.are_proxies_confirmed && are_proxies_starting(view, now) {
        judged.progress.verdict = Verdict::Pending;
        judged.progress.advance.is_busy = true;
    }
}
