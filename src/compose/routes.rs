//! `x-routes` of a service.

use super::accessors::{count, text, texts, word};
use super::context::Context;
use super::interpolate::join;
use super::normal::Normal;
use super::schema::{Kind, TLS_SECRETS};
use super::value::Node;
use swarm_core::SecretId;
use swarm_core::model::{EndpointSpec, Route, RouteProtocol, RouteSecret, RouteTls, TlsSecrets};
use swarm_core::spec::{BadRoute, route_list};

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
        let (item, key) = (&items[index], field.to_ascii_lowercase());
        context.report.error(item.get(&key).unwrap_or(item).pos, &join(&at(index), &key), reason);
    }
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
        protocol: word(context, item.get("protocol"), &join(at, "protocol"), &RouteProtocol::NAMES),
        tls: item.get("tls").map_or(Some(RouteTls::default()), |node| tls(context, node, &join(at, "tls")))?,
        ..Route::at(&text(item, "host"), &text(item, "path"), port)
    })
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
    if key.contains(['/', '\n', ' ']) {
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
