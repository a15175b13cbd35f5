//! What serving a web browser takes: the dashboard's files, security headers, and the checks of `Origin` and of a
//! session. The daemon and `swarm ui` share it.
//!
//! A session is an `HttpOnly` cookie together with a key that the page keeps in its origin's storage and sends in a
//! header. Neither is enough alone: browsers send a cookie to every port of its host, including published ports and
//! other users' servers on loopback, and scripts can read the key.

mod page;

pub use page::Page;

use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, COOKIE, HOST, ORIGIN, REFERRER_POLICY, SEC_WEBSOCKET_PROTOCOL, UPGRADE,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderName, HeaderValue};

/// Where a browser logs in and out, and asks who it is.
pub const SESSION_PATH: &str = "/ui/session";
/// The header with the session's key.
pub const KEY_HEADER: &str = "x-swarm-session";
/// The subprotocol of the dashboard's WebSockets. Browsers cannot set headers on those, so the page offers a second
/// subprotocol with the key.
pub const SUBPROTOCOL: &str = "swarm";
const KEY_SUBPROTOCOL: &str = "swarm.key.";

/// The name of the session cookie on the TLS listener, before the port. With its prefix, browsers accept it only over
/// HTTPS and only from this host.
pub const TLS_COOKIE: &str = "__Host-swarm-session";

pub fn header(headers: &HeaderMap, name: impl http::header::AsHeaderName) -> Option<&str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// The `Host` header; empty if there is none.
pub fn host(headers: &HeaderMap) -> &str {
    header(headers, HOST).unwrap_or_default()
}

/// The name or address in a `Host` header, without brackets, and its port, which may be empty.
pub fn split_host(host: &str) -> (&str, &str) {
    let split = host.rsplit_once(':').filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
    let (name, port) = split.unwrap_or((host, ""));
    (name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name), port)
}

/// Whether the browser says that a page of another origin caused the request. Another port is another origin.
pub fn is_cross_site(headers: &HeaderMap) -> bool {
    !matches!(header(headers, "sec-fetch-site"), None | Some("same-origin" | "none"))
}

/// Whether the request comes from the origin that it is sent to, or from a client that is not a page.
pub fn is_same_origin(headers: &HeaderMap, scheme: &str) -> bool {
    let own = format!("{scheme}://{}", host(headers));
    !is_cross_site(headers) && header(headers, ORIGIN).is_none_or(|origin| origin.eq_ignore_ascii_case(&own))
}

pub fn is_websocket(headers: &HeaderMap) -> bool {
    header(headers, UPGRADE).is_some_and(|protocol| protocol.eq_ignore_ascii_case("websocket"))
}

pub fn subprotocols(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    header(headers, SEC_WEBSOCKET_PROTOCOL).unwrap_or_default().split(',').map(str::trim)
}

/// The port is part of the name, so that sessions with two servers on one host do not replace each other.
fn cookie_name(name: &str, headers: &HeaderMap) -> String {
    format!("{name}-{}", split_host(host(headers)).1)
}

/// The session cookie and key of a request, if it has both.
pub fn session<'a>(headers: &'a HeaderMap, cookie: &str) -> Option<(&'a str, &'a str)> {
    let name = cookie_name(cookie, headers);
    let lines = headers.get_all(COOKIE).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut pairs = lines.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='));
    let (_, value) = pairs.find(|(found, _)| *found == name)?;
    let offered = || subprotocols(headers).find_map(|protocol| protocol.strip_prefix(KEY_SUBPROTOCOL));
    Some((value, header(headers, KEY_HEADER).or_else(offered)?))
}

/// The value of `Set-Cookie` in response to a request with `headers`. An empty `value` removes the cookie.
pub fn set_cookie(headers: &HeaderMap, cookie: &str, value: &str) -> String {
    let secure = if cookie == TLS_COOKIE { "; Secure" } else { "" };
    let expiry = if value.is_empty() { "; Max-Age=0" } else { "" };
    format!("{}={value}; Path=/; HttpOnly; SameSite=Strict{secure}{expiry}", cookie_name(cookie, headers))
}

/// Adds the security headers of a response to a browser. Unless the response has a policy of its own, as the page does,
/// nothing in it can run or load anything, whatever its type.
pub fn protect(headers: &mut HeaderMap) {
    for (name, value) in [
        (CONTENT_SECURITY_POLICY, "default-src 'none'; frame-ancestors 'none'; sandbox"),
        (CACHE_CONTROL, "no-store"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    ] {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| (HeaderName::from_static(name), value.as_bytes().try_into().unwrap()))
            .collect()
    }

    #[test]
    fn a_host_header_is_split_into_name_and_port() {
        assert_eq!(split_host("a.example:2376"), ("a.example", "2376"));
        assert_eq!(split_host("[::1]:80"), ("::1", "80"));
        assert_eq!(split_host("[::1]"), ("::1", ""));
        assert_eq!(split_host("localhost:1; Domain=x"), ("localhost:1; Domain=x", ""));
    }

    #[test]
    fn another_port_or_scheme_is_another_origin() {
        let from = |name, value| is_same_origin(&headers(&[("host", "a:1"), (name, value)]), "https");
        assert!(from("origin", "https://a:1") && from("sec-fetch-site", "same-origin") && from("accept", "*/*"));
        for origin in ["https://a:2", "http://a:1", "https://a:1.example", "null"] {
            assert!(!from("origin", origin), "{origin}");
        }
        assert!(!from("sec-fetch-site", "same-site") && !from("sec-fetch-site", "cross-site"));
    }

    #[test]
    fn a_session_is_the_cookie_of_this_port_and_a_key() {
        let request = |key| headers(&[("host", "a:1"), ("cookie", "s-2=other; name=Zoë; s-1=mine"), key]);
        assert_eq!(session(&request((KEY_HEADER, "k")), "s"), Some(("mine", "k")));
        assert_eq!(session(&request(("sec-websocket-protocol", "swarm, swarm.key.k")), "s"), Some(("mine", "k")));
        assert_eq!(session(&request(("accept", "*/*")), "s"), None);
    }
}
