//! Validation of a service's HTTP routes. Conflicts with other services are in `store::fits`.

use super::{Refusal, invalid};
use crate::model::*;
use std::net::{Ipv4Addr, Ipv6Addr};

/// Routes of one service.
const ROUTES_MAX: usize = 100;
/// Bytes of a DNS label (RFC 1035).
const LABEL_LEN_MAX: usize = 63;
const PATH_LEN_MAX: usize = 256;
/// Characters of a user's text that an error repeats.
const QUOTED_MAX: usize = 80;

/// Why a list of routes is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadRoute {
    /// Position of the route in the list.
    pub index: usize,
    /// The API's name of the field; its compose key is the same in snake case.
    pub field: &'static str,
    /// Cause and remedy.
    pub reason: String,
}

pub(super) fn routes(spec: &ServiceSpec) -> Result<(), Refusal> {
    let routes = &spec.endpoint.routes;
    super::route_options::analysis(spec)?;
    canary_weight(spec)?;
    if routes.is_empty() {
        return Ok(());
    }
    if let Err(BadRoute { index, field, reason }) = route_list(routes) {
        return invalid(format!("Swarm.Routes[{index}].{field}: {reason}"));
    }
    if spec.mode.is_job() {
        return invalid("Swarm.Routes: a job cannot have routes, because its tasks end: use replicated or global mode");
    }
    if !spec.task.network_of.is_empty() {
        return invalid(format!(
            "Swarm.Routes: set them on {}, whose network namespace this service shares",
            spec.task.network_of
        ));
    }
    Ok(())
}

fn canary_weight(spec: &ServiceSpec) -> Result<(), Refusal> {
    let Some(update) = spec.update.as_ref().filter(|update| update.canary_weight > 0) else { return Ok(()) };
    if update.canary_weight > 99 {
        return invalid("Swarm.Canary.Weight: must be a percentage from 1 to 99");
    }
    if update.canary == 0 {
        return invalid("Swarm.Canary.Weight: requires Swarm.Canary.Tasks to be at least 1");
    }
    if spec.endpoint.routes.is_empty() {
        return invalid("Swarm.Canary.Weight: applies only to HTTP routes: add a route, or remove the weight");
    }
    Ok(())
}

/// Checks each route by itself and against those before it.
pub fn route_list(routes: &[Route]) -> Result<(), BadRoute> {
    for (index, route) in routes.iter().enumerate() {
        let bad = |field, reason| BadRoute { index, field, reason };
        if index == ROUTES_MAX {
            let reason = format!("a service can have at most {ROUTES_MAX} routes: use a wildcard, or several services");
            return Err(bad("Host", reason));
        }
        host(route).map_err(|reason| bad("Host", reason))?;
        path(&route.path).map_err(|reason| bad("Path", reason))?;
        tls(route).map_err(|reason| bad("TLS", reason))?;
        super::route_options::options(route).map_err(|(field, reason)| bad(field, reason))?;
        if route.port == 0 {
            let reason = format!("route {route} needs a port: give the one that the tasks listen on, such as 8080");
            return Err(bad("Port", reason));
        }
        for earlier in routes[..index].iter().filter(|earlier| earlier.host == route.host) {
            if earlier.path == route.path {
                return Err(bad("Host", format!("route {route} is given twice: remove one, or change its path")));
            }
            if earlier.tls != route.tls {
                let reason = format!(
                    "route {route} has \"{}\" and route {earlier} has \"{}\": all routes of a host need the same \
                     setting",
                    route.tls, earlier.tls
                );
                return Err(bad("TLS", reason));
            }
        }
    }
    Ok(())
}

pub(super) fn quoted(text: &str) -> String {
    let end = if text.chars().nth(QUOTED_MAX).is_some() { "..." } else { "" };
    format!("{:?}", format!("{text:.QUOTED_MAX$}{end}"))
}

fn host(route: &Route) -> Result<(), String> {
    let host = route.host.as_str();
    let name = host.strip_prefix("*.").unwrap_or(host);
    let is_allowed = |c: &char| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.');
    let reason = if host.is_empty() {
        return Err("a route needs a host name, such as shop.example".to_owned());
    } else if host == ANY_HOST || host.parse::<Ipv4Addr>().is_ok() {
        return Ok(());
    } else if host.trim_matches(['[', ']']).parse::<Ipv6Addr>().is_ok() {
        "IPv6 addresses are not supported; use a DNS name".to_owned()
    } else if host.contains("://") {
        "remove the scheme; routes serve HTTPS unless tls is off".to_owned()
    } else if host.contains('/') {
        "put what follows the name in the route's path".to_owned()
    } else if host.contains(':') {
        "remove the port; clients use 80 and 443, and the route's port is the one that the tasks listen on".to_owned()
    } else if host.contains([',', ' ']) {
        "give one name, without spaces, and add a route for each further name".to_owned()
    } else if name.contains('*') {
        "a wildcard must be the whole first label, as in *.shop.example".to_owned()
    } else if let Some(wrong) = name.chars().find(|c| !is_allowed(c)) {
        format!("{wrong:?} is not allowed; use letters, digits, hyphens and dots")
    } else if host.len() > ROUTE_HOST_LEN_MAX {
        format!("use at most {ROUTE_HOST_LEN_MAX} characters")
    } else if name.split('.').any(|label| !(1..=LABEL_LEN_MAX).contains(&label.len())) {
        format!("each part between dots must have 1 to {LABEL_LEN_MAX} characters")
    } else if name.split('.').any(|label| label.starts_with('-') || label.ends_with('-')) {
        "a part between dots cannot start or end with a hyphen".to_owned()
    } else if name.rsplit('.').take(1).flat_map(str::bytes).all(|byte| byte.is_ascii_digit()) {
        "its last part cannot be a number; use a name such as shop.example".to_owned()
    } else {
        return Ok(());
    };
    Err(format!("{} is not a valid host name: {reason}", quoted(host)))
}

pub(super) fn path(path: &str) -> Result<(), String> {
    let is_allowed = |c: &char| c.is_ascii_alphanumeric() || "/-._~!$&'()+,=:@".contains(*c);
    let reason = if path == "/" {
        return Ok(());
    } else if !path.starts_with('/') {
        "start it with a slash, as in /api".to_owned()
    } else if path.contains('*') {
        "patterns are not supported; /api already matches everything below /api".to_owned()
    } else if path.contains(['?', '#']) {
        "remove the query or fragment; only the path is matched".to_owned()
    } else if let Some(wrong) = path.chars().find(|c| !is_allowed(c)) {
        format!("{wrong:?} is not allowed; use letters, digits and -._~!$&'()+,=:@")
    } else if path.len() > PATH_LEN_MAX {
        format!("use at most {PATH_LEN_MAX} characters")
    } else if path.split('/').skip(1).any(|segment| ["", ".", ".."].contains(&segment)) {
        "remove empty, \".\" and \"..\" segments".to_owned()
    } else {
        return Ok(());
    };
    Err(format!("{} is not a valid path: {reason}", quoted(path)))
}

/// Whether the host can get a certificate in the way that the route asks for.
fn tls(route: &Route) -> Result<(), String> {
    let host = &route.host;
    match route.tls {
        RouteTls::Off => Ok(()),
        _ if host.parse::<Ipv4Addr>().is_ok() => {
            Err(format!("{host} is an IP address, and HTTPS needs a host name: use a DNS name, or set tls to off"))
        }
        _ if host == ANY_HOST => Err("no certificate covers every host: set tls to off".to_owned()),
        RouteTls::Acme | RouteTls::Internal | RouteTls::Secrets(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(routes: Vec<Route>) -> String {
        let bad = route_list(&routes).expect_err("it is invalid");
        format!("{}.{}: {}", bad.index, bad.field, bad.reason)
    }

    #[test]
    fn spellings_of_a_route_are_made_canonical() {
        for (host, path, canonical) in [
            ("Shop.EXAMPLE.", "", "shop.example"),
            ("shop.example", "/API/v1/", "shop.example/API/v1"),
            ("Bücher.example", "/", "xn--bcher-kva.example"),
            ("*.bücher.example", "/.well-known", "*.xn--bcher-kva.example/.well-known"),
            ("192.0.2.1", "/", "192.0.2.1"),
            ("localhost", "/", "localhost"),
        ] {
            let route = Route { tls: RouteTls::Off, ..Route::at(host, path, 80) };
            assert_eq!((route.to_string().as_str(), route_list(&[route])), (canonical, Ok(())));
        }
    }

    #[test]
    fn an_invalid_host_or_path_gets_its_remedy() {
        let (long_label, long_name) = (format!("{}.example", "a".repeat(64)), "abc.".repeat(70) + "example");
        for (host, path, remedy) in [
            ("", "/", "Host: a route needs a host name"),
            ("https://shop.example/", "/", "remove the scheme"),
            ("shop.example:8080", "/", "remove the port"),
            ("shop.example/api", "/", "in the route's path"),
            ("a.example,b.example", "/", "a route for each"),
            ("[2001:db8::1]", "/", "IPv6"),
            ("*", "/", "TLS: no certificate covers every host"),
            ("a.*.example", "/", "whole first label"),
            ("my_shop.example", "/", "'_' is not allowed"),
            ("a\u{1b}.example", "/", r#""a\u{1b}.example" is not"#),
            ("shop.example..", "/", "1 to 63"),
            (".example", "/", "1 to 63"),
            ("**", "/", "whole first label"),
            (&long_label, "/", "1 to 63"),
            (&long_name, "/", "...\" is not a valid host name: use at most 253"),
            ("-a.example", "/", "hyphen"),
            ("10.0.0.256", "/", "cannot be a number"),
            ("192.0.2.1", "/", "TLS: 192.0.2.1 is an IP address"),
            ("a.example", "api", "Path: \"api\" is not a valid path: start it with a slash"),
            ("a.example", "/api/*", "patterns"),
            ("a.example", "/a?b", "query"),
            ("a.example", "/a%20b", "'%' is not allowed"),
            ("a.example", "//", "segments"),
            ("a.example", "/a/../b", "segments"),
            ("a.example", &"/a".repeat(129), "at most 256"),
        ] {
            let error = error(vec![Route::at(host, path, 80)]);
            assert!(error.contains(remedy), "{host} {path}: {error}");
        }
    }

    #[test]
    fn routes_of_one_service_must_agree() {
        let (root, api) = (Route::new("a.example", 80), Route::at("a.example", "/api", 81));
        assert_eq!(route_list(&[root.clone(), api.clone()]), Ok(()));
        assert!(
            error(vec![root.clone(), Route::new("A.example.", 81)]).starts_with("1.Host: route a.example is given")
        );
        assert!(error(vec![root, Route { tls: RouteTls::Off, ..api }]).starts_with("1.TLS: "));
        assert!(error((0..101).map(|n| Route::new(&format!("{n}.example"), 80)).collect()).starts_with("100.Host"));
    }

    #[test]
    fn the_port_is_filled_in_only_when_there_is_one_candidate() {
        let filled = |targets: &[(u16, Protocol)], exposed: &[u16]| {
            let port =
                |&(target_port, protocol): &(u16, Protocol)| PortConfig { target_port, protocol, ..Default::default() };
            let (ports, routes) = (targets.iter().map(port).collect(), vec![Route::new("a.example", 0)]);
            let mut endpoint = EndpointSpec { ports, routes, ..EndpointSpec::default() };
            endpoint.default_route_ports(exposed);
            endpoint.routes[0].port
        };
        assert_eq!(filled(&[(3000, Protocol::Tcp), (53, Protocol::Udp)], &[3000]), 3000);
        assert_eq!((filled(&[(3000, Protocol::Tcp)], &[9000]), filled(&[], &[])), (0, 0));
        assert!(error(vec![Route::new("a.example", 0)]).contains("needs a port"));
    }
}
