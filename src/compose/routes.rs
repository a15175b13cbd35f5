//! `x-routes` of a service, and `x-canary-analysis`, which judges their requests.

use super::accessors::{count, duration, flag, pairs, text, texts};
use super::context::Context;
use super::interpolate::join;
use super::normal::Normal;
use super::schema::{Kind, TLS_SECRETS};
use super::value::Node;
use swarm_model::SecretId;
use swarm_model::model::*;
use swarm_model::spec::{BadRoute, route_list};
use swarm_model::warning::WarningCode;

/// Brings `tls` into its canonical form: a word, or a mapping of secrets. Tools that read YAML 1.1 turn `off` into
/// `false`.
pub(crate) fn normal_tls(normal: &mut Normal<'_>, node: Node, path: &str) -> Option<Node> {
    if node.as_map().is_some() {
        return normal.object(TLS_SECRETS, node, path);
    }
    let word = match (node.as_bool(), node.as_text()) {
        (Some(true), _) | (_, Some("true")) => "acme",
        (Some(false), _) | (_, Some("false")) => "off",
        (None, Some(word)) => word,
        (None, None) => return normal.wrong(&node, path, "acme, internal, off, or a mapping with certificate and key"),
    };
    normal.value(&Kind::Choice(&["acme", "internal", "off"]), Node::text(node.pos, word), path)
}

/// Adds the routes of `service`, which is at `path`. Their secrets have names, and no IDs yet.
pub(crate) fn add(context: &mut Context<'_>, service: &Node, path: &str, endpoint: &mut EndpointSpec) {
    let items = service.get("x-routes").map_or(&[][..], Node::items);
    let at = |index: usize| join(path, &format!("x-routes[{index}]"));
    let routes: Vec<_> = items.iter().enumerate().map(|(index, item)| route(context, item, &at(index))).collect();
    let Some(routes) = routes.into_iter().collect() else { return };
    endpoint.routes = routes;
    endpoint.default_route_ports(&exposed(service));
    if let Err(BadRoute { index, field, reason }) = route_list(&endpoint.routes) {
        let (item, key) = (&items[index], key_of(field));
        context.report.error(item.get(&key).unwrap_or(item).pos, &join(&at(index), &key), reason);
    }
    for (index, (route, item)) in endpoint.routes.iter().zip(items).enumerate() {
        if let Some(target) = published_as(&endpoint.ports, route.port) {
            let message = format!(
                "{} is the port that is published on the hosts, but a route needs the container's port; did you mean {target}?",
                route.port
            );
            context.report.warn(
                WarningCode::LikelyMistake,
                item.get("port").unwrap_or(item).pos,
                &join(&at(index), "port"),
                message,
            );
        }
    }
}

/// The container's port behind `port`, if `ports` knows that number only as a published one.
fn published_as(ports: &[PortConfig], port: u16) -> Option<u16> {
    let tcp = || ports.iter().filter(|it| it.protocol == Protocol::Tcp);
    let mapping = tcp().find(|it| port != 0 && it.published_port == port)?;
    tcp().all(|it| it.target_port != port).then_some(mapping.target_port)
}

/// `max_body` for `MaxBody`, and `tls` for `TLS`.
fn key_of(field: &str) -> String {
    let starts_word = |(before, c): (char, char)| before.is_lowercase() && c.is_uppercase();
    let pairs = " ".chars().chain(field.chars()).zip(field.chars());
    pairs.flat_map(|pair| starts_word(pair).then_some('_').into_iter().chain(pair.1.to_lowercase())).collect()
}

/// The TCP ports of `expose`; of a range, both ends.
fn exposed(service: &Node) -> Vec<u16> {
    let ports = texts(service, "expose");
    let numbers = ports.iter().filter(|port| !port.ends_with("/udp")).flat_map(|port| port.split(['-', '/']));
    numbers.filter_map(|number| number.parse().ok()).collect()
}

fn route(context: &mut Context<'_>, item: &Node, at: &str) -> Option<Route> {
    let port = match count(Some(item), "port").map(u16::try_from) {
        None => 0,
        Some(Ok(port @ 1..)) => port,
        Some(_) => {
            context.report.error(item.get("port")?.pos, &join(at, "port"), "must be 1 to 65535");
            return None;
        }
    };
    Some(Route {
        protocol: if text(item, "protocol") == "h2c" { RouteProtocol::H2c } else { RouteProtocol::Http },
        options: options(context, item, at)?,
        tls: item.get("tls").map_or(Some(RouteTls::default()), |node| tls(context, node, &join(at, "tls")))?,
        ..Route::at(&text(item, "host"), &text(item, "path"), port)
    })
}

/// The value of `node`, which is at `path`. An error is reported.
fn parsed<T>(context: &mut Context<'_>, node: &Node, path: &str, parse: fn(&str) -> Result<T, BadOption>) -> Option<T> {
    let text = node.as_text().unwrap_or(if node.as_bool() == Some(true) { "true" } else { "" });
    parse(text).inspect_err(|error| context.report.error(node.pos, path, error.to_string())).ok()
}

fn options(context: &mut Context<'_>, item: &Node, at: &str) -> Option<RouteOptions> {
    // An unset variable must not turn a protection off.
    for key in ["basic_auth", "forward_auth", "allow"] {
        if let Some(node) = item.get(key).filter(|node| node.is_zero()) {
            context.report.error(
                node.pos,
                &join(at, key),
                "is empty; remove it if the route is to be open to everyone",
            );
            return None;
        }
    }
    let allow = item.get("allow").map_or(&[][..], Node::items).iter();
    Some(RouteOptions {
        timeout: duration(Some(item), "timeout"),
        max_body: count(Some(item), "max_body"),
        sticky: item.get("sticky").and_then(|node| parsed(context, node, &join(at, "sticky"), Sticky::parse)?),
        basic_auth: item.get("basic_auth").and_then(|node| secret(context, node, &join(at, "basic_auth"))),
        forward_auth: item.get("forward_auth").and_then(|node| forward_auth(context, node, &join(at, "forward_auth"))),
        forward_auth_headers: texts(item, "forward_auth_headers"),
        allow: allow.filter_map(|node| parsed(context, node, &join(at, "allow"), parse_clients)).collect(),
        rate_limit: item.get("rate_limit").and_then(|node| parsed(context, node, &join(at, "rate_limit"), str::parse)),
        request_headers: pairs(item.get("request_headers")),
        response_headers: pairs(item.get("response_headers")),
        redirect: text(item, "redirect"),
        check: text(item, "check"),
        strip_prefix: flag(item, "strip_prefix"),
        compress: flag(item, "compress"),
        https: text(item, "protocol") == "https",
        maintenance: maintenance_text(if flag(item, "maintenance") {
            "true".to_owned()
        } else {
            text(item, "maintenance")
        }),
    })
}

/// A name that is not a service of this file is a service's full name.
fn forward_auth(context: &mut Context<'_>, node: &Node, at: &str) -> Option<ForwardAuth> {
    let auth: ForwardAuth = parsed(context, node, at, str::parse)?;
    let Some(own) = context.root.get("services").and_then(|services| services.get(&auth.service)) else {
        return Some(auth);
    };
    if own.get("x-routes").is_none_or(Node::is_zero) {
        let message = format!("the proxy reaches only services with routes; give {} a route", auth.service);
        context.report.error(node.pos, at, message);
    }
    Some(ForwardAuth { service: context.service_name(&auth.service), ..auth })
}

pub(crate) fn analysis(context: &mut Context<'_>, node: &Node, at: &str) -> CanaryAnalysis {
    let default = CanaryAnalysis::default();
    let step = |step: &Node| step.as_int().and_then(|step| step.try_into().ok()).unwrap_or(u32::MAX);
    let rate = node.get("max_error_rate").and_then(|rate| {
        let parsed = CanaryAnalysis::parse_rate(rate.as_text().unwrap_or_default());
        if parsed.is_none() {
            context.report.error(
                rate.pos,
                &join(at, "max_error_rate"),
                "must be a share below 100%, such as 5% or 0.05",
            );
        }
        parsed
    });
    CanaryAnalysis {
        steps: node.get("steps").map_or(default.steps, |steps| steps.items().iter().map(step).collect()),
        interval: duration(Some(node), "interval").unwrap_or(default.interval),
        max_error_rate: rate.unwrap_or(default.max_error_rate),
        max_latency: duration(Some(node), "max_latency"),
    }
}

fn tls(context: &mut Context<'_>, node: &Node, at: &str) -> Option<RouteTls> {
    if let Some(word) = node.as_text() {
        return Some(RouteTls::NAMES.into_iter().find(|(name, _)| *name == word).unwrap_or_default().1);
    }
    let Some(certificate) = node.get("certificate") else {
        context.report.error(node.pos, at, "certificate is missing; name the secret with the certificate chain");
        return None;
    };
    let certificate = secret(context, certificate, &join(at, "certificate"))?;
    let key = node.get("key").map_or(Some(certificate.clone()), |key| secret(context, key, &join(at, "key")))?;
    Some(RouteTls::Secrets(TlsSecrets { certificate, key }))
}

fn secret(context: &mut Context<'_>, node: &Node, at: &str) -> Option<RouteSecret> {
    let key = node.as_text().unwrap_or_default();
    // It may be a key that was pasted here, so the error does not repeat it.
    if key.contains(['/', '\n', ' ', ':']) {
        context.report.error(
            node.pos,
            at,
            "must be the name of a secret; declare the file under the top-level secrets:",
        );
        return None;
    }
    context.declared("secrets", key, node, at)?;
    context.used_secrets.insert(key.to_owned());
    Some(RouteSecret { id: SecretId(0), name: context.reference("secrets", key, node.pos, at)? })
}
