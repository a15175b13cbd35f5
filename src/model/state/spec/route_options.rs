//! Validation of a route's options, of the proxy's settings and of a canary analysis.

use super::routes::{path, quoted};
use super::{Refusal, invalid};
use crate::constraint::Constraint;
use crate::model::*;
use crate::warning::{Warning, WarningCode};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(3600);
/// Entries of an allow list, and trusted proxies.
const SUBNETS_MAX: usize = 256;
const HEADERS_MAX: usize = 32;
/// Bytes of one route's headers, and of each other text.
const TEXT_MAX: usize = 8192;
/// They describe the connection or the end of the body, which only the proxy may do.
const FRAMING_HEADERS: [&str; 8] =
    ["connection", "content-length", "expect", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade"];
const USERS_MAX: usize = 1000;
/// One check takes a second at the highest.
const BCRYPT_COSTS: RangeInclusive<u32> = 4..=14;
const STEPS_MAX: usize = 20;
const INTERVALS: RangeInclusive<Duration> = Duration::from_secs(5)..=Duration::from_secs(24 * 3600);

/// The API's name of the field, and the reason.
type Bad = (&'static str, String);

pub(super) fn options(route: &Route) -> Result<(), Bad> {
    let options = &route.options;
    let require = |holds: bool, field, reason: &str| if holds { Ok(()) } else { Err((field, reason.to_owned())) };
    require(options.timeout.is_none_or(|timeout| TIMEOUTS.contains(&timeout)), "Timeout", "must be from 1s to 1h")?;
    require(options.max_body != Some(0), "MaxBody", "must be at least 1 byte; leave it out for no limit")?;
    require(options.allow.len() <= SUBNETS_MAX, "Allow", &format!("can have at most {SUBNETS_MAX} entries"))?;
    require(options.maintenance.len() <= TEXT_MAX, "Maintenance", &format!("can have at most {TEXT_MAX} bytes"))?;
    require(!options.strip_prefix || route.path != "/", "StripPrefix", "the route has no path to strip; give it one")?;
    let has_auth = options.forward_auth.is_some();
    require(has_auth || options.forward_auth_headers.is_empty(), "ForwardAuthHeaders", "requires forward auth")?;
    if let Some(auth) = &options.forward_auth {
        let (start, query) = auth.path.split_once('?').unwrap_or((&auth.path, ""));
        path(&Route::at("", start, 0).path).map_err(|reason| ("ForwardAuth", reason))?;
        require(is_url_text(query), "ForwardAuth", "percent-encode the special characters of the query")?;
    }
    headers(options.forward_auth_headers.iter().map(|name| (name, ""))).map_err(|why| ("ForwardAuthHeaders", why))?;
    for (field, given) in [("RequestHeaders", &options.request_headers), ("ResponseHeaders", &options.response_headers)]
    {
        headers(given.iter().map(|(name, value)| (name, value.as_str()))).map_err(|reason| (field, reason))?;
    }
    check(route).map_err(|reason| ("Check", reason))?;
    redirect(route).map_err(|reason| ("Redirect", reason))
}

fn check(route: &Route) -> Result<(), String> {
    let target = &route.options.check;
    let (start, _) = target.split_once('?').unwrap_or((target, ""));
    if target.is_empty() {
        Ok(())
    } else if !route.options.redirect.is_empty() {
        Err("a route that redirects has no task to check; put the check on the route that it leads to".to_owned())
    } else if !start.starts_with('/') || !is_under_path(start, &route.path) {
        Err(format!("must be a path of route {route}, such as {}/health", route.path.trim_end_matches('/')))
    } else if !is_url_text(target) {
        Err("percent-encode its special characters, and leave out any #fragment".to_owned())
    } else {
        path(&Route::at("", start, 0).path)
    }
}

fn is_url_text(text: &str) -> bool {
    text.len() <= TEXT_MAX && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._~!$&'()*+,;=:@/%?".contains(c))
}

fn headers<'a>(given: impl Iterator<Item = (&'a String, &'a str)>) -> Result<(), String> {
    let (mut seen, mut bytes) = (BTreeSet::new(), 0);
    for (name, value) in given {
        let lower = name.to_ascii_lowercase();
        bytes += name.len() + value.len();
        // The value is not repeated, since it may be a token.
        let reason = if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
            "is not a valid header name; use letters, digits and hyphens".to_owned()
        } else if FRAMING_HEADERS.contains(&lower.as_str()) || lower == "host" && value.is_empty() {
            "is managed by the proxy, and cannot be changed in this way".to_owned()
        } else if value.chars().any(char::is_control) {
            "has a line break or control character in its value; write the value on one line".to_owned()
        } else if !seen.insert(lower) {
            "is given twice".to_owned()
        } else if seen.len() > HEADERS_MAX || bytes > TEXT_MAX {
            format!("exceeds the limit of {HEADERS_MAX} headers and {TEXT_MAX} bytes")
        } else {
            continue;
        };
        return Err(format!("{} {reason}", quoted(name)));
    }
    Ok(())
}

fn redirect(route: &Route) -> Result<(), String> {
    let url = &route.options.redirect;
    if url.is_empty() {
        return Ok(());
    }
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).unwrap_or_default();
    let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    if host.is_empty() || !is_url_text(url) || url.contains('?') || host.contains('@') {
        return Err(format!("{} is not a URL without a query, such as https://shop.example", quoted(url)));
    }
    let target = Route::at(host, path, 0);
    let keeps_scheme = url.starts_with("http://") || route.tls != RouteTls::Off;
    if target.host == route.host && target.path == "/" && !route.options.strip_prefix && keeps_scheme {
        return Err(format!("route {route} would redirect to itself; name another host or path"));
    }
    Ok(())
}

/// Warnings about settings of a service's routes that have no effect.
pub(super) fn warnings(spec: &ServiceSpec) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let analysed = spec.update.as_ref().filter(|update| update.canary_analysis.is_some());
    if let (Some(update), ServiceMode::Replicated { replicas }) = (analysed, &spec.mode)
        && spec.autoscale.as_ref().map_or(*replicas, |autoscale| autoscale.min) <= update.canary
    {
        warnings.push(
            WarningCode::SettingIgnored
                .with("Swarm.Canary.Analysis: it is skipped unless there are more replicas than canaries"),
        );
    }
    warnings
}

/// The users and hashes of an `htpasswd` file. Errors name the line and repeat nothing of it.
pub fn passwords(file: &[u8]) -> Result<BTreeMap<String, String>, String> {
    const REMEDY: &str = "write each line with \"htpasswd -nB USER\"";
    let text = str::from_utf8(file).map_err(|_| "it is not UTF-8 text; save it in that encoding".to_owned())?;
    let lines = (1..).zip(text.trim_start_matches('\u{feff}').split('\n').flat_map(|line| line.trim().split('\r')));
    let mut users = BTreeMap::new();
    for (number, line) in lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
        let mut fields = line.trim().split(':');
        let (user, hash) = (fields.next().unwrap_or_default(), fields.next().unwrap_or_default());
        let is_digits = |text: &str, length| {
            text.len() == length && text.chars().all(|c| c.is_ascii_alphanumeric() || "./".contains(c))
        };
        let is_valid = match hash.split('$').collect::<Vec<_>>()[..] {
            ["", "2a" | "2b" | "2y", cost, rest] => {
                cost.parse().is_ok_and(|cost| BCRYPT_COSTS.contains(&cost)) && is_digits(rest, 53)
            }
            ["", "apr1", salt, rest] => salt.len() <= 8 && is_digits(rest, 22),
            _ => false,
        };
        if hash.starts_with("$$") {
            return Err(format!("line {number} has doubled dollar signs, as a label needs them; write each once"));
        } else if user.is_empty() || !is_valid {
            return Err(format!("line {number} is not USER:HASH with a bcrypt (cost 4 to 14) or apr1 hash; {REMEDY}"));
        } else if users.insert(user.to_owned(), hash.to_owned()).is_some() {
            return Err(format!("line {number} repeats a user; remove one of the lines"));
        }
    }
    match users.len() {
        1..=USERS_MAX => Ok(users),
        _ => Err(format!("it must have 1 to {USERS_MAX} users; {REMEDY}")),
    }
}

pub(super) fn settings(settings: &ProxySettings) -> Result<(), Refusal> {
    if settings.trusted_proxies.len() > SUBNETS_MAX {
        return invalid(format!("Swarm.Proxy.TrustedProxies: can have at most {SUBNETS_MAX} entries"));
    }
    for (field, given) in [("HealthPath", &settings.health_path), ("ReadyPath", &settings.ready_path)] {
        if given == "/" {
            return invalid(format!(
                "Swarm.Proxy.{field}: it applies to every host, so use a path that no application has"
            ));
        }
        if !given.is_empty() {
            path(given).or_else(|reason| invalid(format!("Swarm.Proxy.{field}: {reason}")))?;
        }
    }
    if !settings.ready_path.is_empty() && settings.ready_path == settings.health_path {
        return invalid("Swarm.Proxy.ReadyPath: it is the health path too; choose another, or reset that");
    }
    let [http, https] = settings.ports();
    if http == https {
        return invalid(format!("Swarm.Proxy: HTTP and HTTPS cannot both use port {http}"));
    }
    if let Some(port) = [http, https].iter().find(|port| DYNAMIC_PORTS.contains(port)) {
        return invalid(format!(
            "Swarm.Proxy: port {port} is among those that services get automatically; use another"
        ));
    }
    Constraint::parse_all(&settings.nodes).map(drop).or_else(|error| invalid(format!("Swarm.Proxy.Nodes: {error}")))
}

pub(super) fn analysis(spec: &ServiceSpec) -> Result<(), Refusal> {
    let Some((update, analysis)) = spec.update.as_ref().and_then(|it| Some((it, it.canary_analysis.as_ref()?))) else {
        return Ok(());
    };
    let steps = &analysis.steps;
    let reason = if update.canary == 0 {
        ": requires Swarm.Canary.Tasks to be at least 1".to_owned()
    } else if spec.endpoint.routes.is_empty() {
        ": it judges the requests of HTTP routes: add a route, or remove the analysis".to_owned()
    } else if update.canary_weight > 0 || update.canary_promote_after.is_some() {
        ": it sets the weight and promotes by itself: remove the canary's weight and promote-after".to_owned()
    } else if !(1..=STEPS_MAX).contains(&steps.len())
        || !steps.is_sorted()
        || steps.iter().any(|step| !(1..=99).contains(step))
    {
        format!(".Steps: must be 1 to {STEPS_MAX} rising percentages from 1 to 99; the promotion follows the last")
    } else if !INTERVALS.contains(&analysis.interval) {
        ".Interval: must be from 5s to 24h".to_owned()
    } else if !(0.0..1.0).contains(&analysis.max_error_rate) {
        ".MaxErrorRate: must be at least 0 and below 1".to_owned()
    } else if analysis.max_latency.is_some_and(|latency| latency < Duration::from_millis(1)) {
        ".MaxLatency: must be at least 1ms".to_owned()
    } else {
        return Ok(());
    };
    invalid(format!("Swarm.Canary.Analysis{reason}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_is_a_path_of_its_route() {
        let is_valid = |target: &str| {
            let given = RouteOptions { check: target.into(), ..RouteOptions::default() };
            options(&Route { options: given, ..Route::at("a.test", "/api", 80) }).is_ok()
        };
        assert_eq!(["/api", "/api/up/", "/api/up?db=1"].map(is_valid), [true; 3]);
        assert_eq!(
            ["/up", "api", "?a", "http://a.test/api", "/api/../x", "/api/a b", "/api?a\r\n"].map(is_valid),
            [false; 7]
        );
    }
}
