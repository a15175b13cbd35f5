//! An HTTP route, as in `Swarm.Routes` of a service spec.

use crate::error::ApiError;
use crate::json::container::nanos;
use crate::json::fields::{Fields, strings};
use crate::json::object::Object;
use swarm_model::model::*;
use swarm_model::store::View;

/// A port of 0 is left for the caller to fill in. Secrets are looked up by name in `view`.
pub fn read_route(mut object: Object, view: &View) -> Result<Route, ApiError> {
    let port = object.number("Port", "a port, 1 to 65535")?;
    let protocols = [
        ("http", RouteProtocol::Http, false),
        ("h2c", RouteProtocol::H2c, false),
        ("https", RouteProtocol::Http, true),
    ];
    let (protocol, https) =
        object.word("Protocol", &protocols.map(|(name, protocol, https)| (name, (protocol, https))))?;
    let route = Route {
        protocol,
        options: RouteOptions { https, ..read_options(&mut object, view)? },
        tls: read_tls(&mut object, view)?,
        ..Route::at(&object.string("Host")?, &object.string("Path")?, port)
    };
    object.finish()?;
    Ok(route)
}

/// A text field that `parse` reads. Empty is not set.
fn parsed<T>(object: &mut Object, field: &str, parse: fn(&str) -> Result<T, BadOption>) -> Result<Option<T>, ApiError> {
    let text = Some(object.string(field)?).filter(|text| !text.is_empty());
    text.map(|text| parse(&text).map_err(|error| ApiError::bad(format!("{}: {error}", object.path(field))))).transpose()
}

fn subnets(object: &mut Object, field: &str) -> Result<Vec<ipnet::IpNet>, ApiError> {
    let given = object.strings(field)?;
    let bad = |text, error| ApiError::bad(format!("{}: {text:?} {error}", object.path(field)));
    given.iter().map(|text| parse_clients(text).map_err(|error| bad(text, error))).collect()
}

fn read_options(object: &mut Object, view: &View) -> Result<RouteOptions, ApiError> {
    let secret = object.string("BasicAuthSecret")?;
    let bad = |why: &str| ApiError::bad(format!("{}: {why}", object.path("BasicAuthSecret")));
    let basic_auth = match view.secret_by_name(&secret) {
        Some(found) => Some(RouteSecret { id: found.id, name: secret }),
        None if secret.is_empty() => None,
        None if secret.contains([':', '/']) => {
            return Err(bad("must be the name of a secret, not a file or its content"));
        }
        None => return Err(bad(&format!("secret not found: {secret}"))),
    };
    Ok(RouteOptions {
        timeout: object.duration("Timeout")?,
        max_body: object.opt_u64("MaxBody")?,
        sticky: parsed(object, "Sticky", Sticky::parse)?.flatten(),
        basic_auth,
        forward_auth: parsed(object, "ForwardAuth", str::parse)?,
        forward_auth_headers: object.strings("ForwardAuthHeaders")?,
        allow: subnets(object, "Allow")?,
        rate_limit: parsed(object, "RateLimit", str::parse)?,
        request_headers: object.map("RequestHeaders")?,
        response_headers: object.map("ResponseHeaders")?,
        redirect: object.string("Redirect")?,
        strip_prefix: object.bool("StripPrefix")?,
        compress: object.bool("Compress")?,
        https: false,
        check: object.string("Check")?,
        maintenance: object.string("Maintenance")?,
    })
}

fn read_tls(object: &mut Object, view: &View) -> Result<RouteTls, ApiError> {
    let word = object.word("TLS", &["", "acme", "internal", "off", "secret"].map(|word| (word, word)))?;
    let (certificate, key) = (object.string("CertificateSecret")?, object.string("KeySecret")?);
    let bad = |field, why: &str| ApiError::bad(format!("{}: {why}", object.path(field)));
    let secret = |field, name: &str| match view.secret_by_name(name) {
        Some(secret) => Ok(RouteSecret { id: secret.id, name: secret.spec.name.clone() }),
        None if name.is_empty() => Err(bad(field, "name the secret that holds the certificate chain")),
        None if name.contains(['/', '\n', ' ']) => {
            Err(bad(field, "must be the name of a secret, not a file or its content"))
        }
        None => Err(bad(field, &format!("secret not found: {name}"))),
    };
    let has_secrets = !(certificate.is_empty() && key.is_empty());
    match RouteTls::NAMES.into_iter().find(|(name, _)| *name == word) {
        Some(_) if has_secrets => {
            Err(bad("TLS", &format!("{word} cannot be combined with secrets: remove one of them")))
        }
        Some((_, tls)) => Ok(tls),
        None if word.is_empty() && !has_secrets => Ok(RouteTls::default()),
        None => Ok(RouteTls::Secrets(TlsSecrets {
            certificate: secret("CertificateSecret", &certificate)?,
            key: secret("KeySecret", if key.is_empty() { &certificate } else { &key })?,
        })),
    }
}

pub fn write_route(route: &Route) -> Fields {
    let options = &route.options;
    let mut secrets = route.tls.secrets().map(|secret| secret.name.as_str());
    Fields::new()
        .set("Host", route.host.as_str())
        .set("Path", route.path.as_str())
        .set("Port", u32::from(route.port))
        .set("Protocol", route.protocol_name())
        .set("TLS", route.tls.name())
        .opt("CertificateSecret", secrets.next())
        .opt("KeySecret", secrets.next())
        .opt("Timeout", options.timeout.map(nanos))
        .opt("MaxBody", options.max_body)
        .opt("Sticky", options.sticky.map(Sticky::name))
        .opt("BasicAuthSecret", options.basic_auth.as_ref().map(|secret| secret.name.as_str()))
        .opt("ForwardAuth", options.forward_auth.as_ref().map(ToString::to_string))
        .filled("ForwardAuthHeaders", options.forward_auth_headers.clone())
        .filled("Allow", options.allow.iter().map(ToString::to_string).collect::<Vec<_>>())
        .opt("RateLimit", options.rate_limit.map(|limit| limit.to_string()))
        .filled("RequestHeaders", strings(&options.request_headers))
        .filled("ResponseHeaders", strings(&options.response_headers))
        .filled("Redirect", options.redirect.as_str())
        .filled("StripPrefix", options.strip_prefix)
        .filled("Compress", options.compress)
        .filled("Maintenance", options.maintenance.as_str())
        .filled("Check", options.check.as_str())
}

/// `Swarm.Proxy` of the cluster's settings. An absent field keeps its value, and an empty one is reset.
pub(super) fn merge_proxy(mut object: Object, proxy: &mut ProxySettings) -> Result<(), ApiError> {
    let has = |object: &Object, field| object.peek(field).is_some_and(|value| !value.is_null());
    if has(&object, "TrustedProxies") {
        proxy.trusted_proxies = subnets(&mut object, "TrustedProxies")?;
    }
    if has(&object, "Nodes") {
        proxy.nodes = object.strings("Nodes")?;
    }
    if let Some(path) = object.opt_string("HealthPath")? {
        proxy.health_path = path;
    }
    if let Some(path) = object.opt_string("ReadyPath")? {
        proxy.ready_path = path;
    }
    for (field, port) in [("HTTPPort", &mut proxy.http_port), ("HTTPSPort", &mut proxy.https_port)] {
        if has(&object, field) {
            *port = object.number(field, "a port, 1 to 65535")?;
        }
    }
    object.finish()
}

/// `None` while nothing is set.
pub fn write_proxy(proxy: &ProxySettings) -> Option<Fields> {
    let fields = Fields::new()
        .filled("TrustedProxies", proxy.trusted_proxies.iter().map(ToString::to_string).collect::<Vec<_>>())
        .filled("HealthPath", proxy.health_path.as_str())
        .filled("ReadyPath", proxy.ready_path.as_str())
        .filled("HTTPPort", u32::from(proxy.http_port))
        .filled("HTTPSPort", u32::from(proxy.https_port))
        .filled("Nodes", proxy.nodes.clone());
    (!fields.is_empty()).then_some(fields)
}

/// `Swarm.Canary.Analysis`. Absent fields have their defaults.
pub(super) fn read_analysis(mut object: Object) -> Result<CanaryAnalysis, ApiError> {
    let default = CanaryAnalysis::default();
    let has_rate = object.peek("MaxErrorRate").is_some_and(|rate| !rate.is_null());
    let steps: Option<Vec<u32>> = serde_json::from_value(object.take("Steps")?)
        .map_err(|_| ApiError::bad(format!("{}: must be a list of percentages", object.path("Steps"))))?;
    let analysis = CanaryAnalysis {
        steps: steps.unwrap_or(default.steps),
        interval: object.duration("Interval")?.unwrap_or(default.interval),
        max_error_rate: if has_rate { object.f32("MaxErrorRate")? } else { default.max_error_rate },
        max_latency: object.duration("MaxLatency")?,
    };
    object.finish().map(|()| analysis)
}

pub(super) fn write_analysis(analysis: &CanaryAnalysis) -> Fields {
    Fields::new()
        .set("Steps", analysis.steps.clone())
        .set("Interval", nanos(analysis.interval))
        // By way of its shortest text, or 0.05 would be 0.05000000074505806.
        .set("MaxErrorRate", serde_json::Value::from(analysis.max_error_rate.to_string().parse::<f64>().ok()))
        .opt("MaxLatency", analysis.max_latency.map(nanos))
}
