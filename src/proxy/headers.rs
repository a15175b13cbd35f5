//! Checks and rewrites headers for the next hop.

use std::net::IpAddr;

use bytes::Bytes;
use hyper::header::{self, HeaderMap, HeaderName, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Version};

use crate::client::origin::Origin;
use crate::rejection::Rejection;

pub(crate) const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
pub(crate) const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

pub(crate) fn content_length(value: &[u8]) -> Option<u64> {
    str::from_utf8(value).ok().filter(|text| !text.starts_with('+'))?.parse().ok()
}

/// The elements of a comma-separated header.
pub(crate) fn elements(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &[u8]> {
    let values = headers.get_all(name).into_iter();
    values.flat_map(|value| value.as_bytes().split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

pub(crate) fn has_element(headers: &HeaderMap, name: HeaderName, element: &[u8]) -> bool {
    elements(headers, name).any(|found| found.eq_ignore_ascii_case(element))
}

/// Checks the target of a request and leaves its authority in `Host`. Returns the host name in lower case.
pub(crate) fn check_target(head: &mut Parts) -> Result<String, Rejection> {
    if head.method == Method::CONNECT {
        return Err(Rejection::Connect);
    }
    if !head.uri.path().starts_with('/') {
        return Err(Rejection::Malformed("the request target is not a path"));
    }
    if [header::HOST, header::CONTENT_LENGTH].iter().any(|name| head.headers.get_all(name).iter().nth(1).is_some()) {
        return Err(Rejection::Malformed("more than one Host or Content-Length"));
    }
    let invalid = Rejection::Malformed("the Host header is missing or invalid");
    if let Some(authority) = head.uri.authority() {
        let Ok(value) = HeaderValue::from_str(authority.as_str()) else { return Err(invalid) };
        // The target wins (RFC 9112, section 3.2.2), but over HTTP/2 the two must agree (RFC 9113, section 8.3.1).
        let host = head.headers.insert(header::HOST, value).filter(|_| head.version == Version::HTTP_2);
        if host.is_some_and(|host| !host.as_bytes().eq_ignore_ascii_case(authority.as_str().as_bytes())) {
            return Err(Rejection::Malformed("the Host header differs from the request target"));
        }
    } else if head.version == Version::HTTP_10 && !head.headers.contains_key(header::HOST) {
        return Err(Rejection::NoRoute);
    }
    head.headers.get(header::HOST).and_then(|host| host_name(host.to_str().ok()?)).ok_or(invalid)
}

fn host_name(authority: &str) -> Option<String> {
    let name = match authority.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_alphanumeric()) => name,
        _ => authority,
    };
    let is_valid = match name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => {
            name.bytes().next().is_some_and(|first| first != b'.')
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-' | b'_'))
        }
    };
    is_valid.then(|| crate::tls::normal_name(name))
}

/// Removes the headers that concern one connection (RFC 9110, section 7.6.1), and those for which `also` is true.
fn remove_hop_by_hop(headers: &mut HeaderMap, also: fn(&str) -> bool) {
    let is_standard = |name: &str| {
        matches!(name, "connection" | "keep-alive" | "te" | "transfer-encoding" | "upgrade" | "http2-settings")
            || matches!(name, "proxy-connection" | "proxy-authenticate" | "proxy-authorization")
    };
    let mut names: Vec<_> =
        headers.keys().filter(|name| is_standard(name.as_str()) || also(name.as_str())).cloned().collect();
    if names.is_empty() {
        return;
    }
    let listed = elements(headers, header::CONNECTION).filter(|name| !name.eq_ignore_ascii_case(b"keep-alive"));
    let listed = listed.filter_map(|name| HeaderName::from_bytes(name).ok());
    names.extend(listed.filter(|name| name != header::HOST && name != header::CONTENT_LENGTH));
    for name in names {
        headers.remove(name);
    }
}

/// Whether a client must not be able to send this header to a backend.
fn is_reserved(name: &str) -> bool {
    // CGI and its descendants pass `Proxy` on as HTTP_PROXY, and may read any punctuation like `-`.
    let is_like_hyphen = |c: char| !c.is_ascii_alphanumeric() && c != '-';
    if name.contains(is_like_hyphen) {
        let name = name.replace(is_like_hyphen, "-");
        return is_reserved(&name) || matches!(name.as_str(), "content-length" | "transfer-encoding");
    }
    name.starts_with("x-forwarded-") || matches!(name, "forwarded" | "x-real-ip" | "proxy" | "expect")
}

/// Removes the headers `names`, and those that a CGI-like server would take for them.
pub(crate) fn remove_lookalikes<'a>(headers: &mut HeaderMap, names: impl Iterator<Item = &'a HeaderName>) {
    fn folded(name: &HeaderName) -> impl Iterator<Item = u8> {
        name.as_str().bytes().map(|byte| if byte.is_ascii_alphanumeric() { byte } else { b'-' })
    }
    for name in names {
        for alike in headers.keys().filter(|other| folded(other).eq(folded(name))).cloned().collect::<Vec<_>>() {
            headers.remove(alike);
        }
    }
}

fn is_http(protocol: &[u8]) -> bool {
    let protocol = protocol.to_ascii_lowercase();
    protocol.starts_with(b"h2") || protocol.starts_with(b"http/")
}

/// Rewrites the headers of a request that has passed [`check_target`]. `Upgrade` remains only if it may be granted.
pub(crate) fn prepare_request(head: &mut Parts, origin: &Origin, has_body: bool) {
    let headers = &mut head.headers;
    // After an upgrade to HTTP/2, requests would reach the backend without being routed.
    let upgrade = headers.get(header::UPGRADE).cloned().filter(|_| {
        head.version == Version::HTTP_11
            && !has_body
            && has_element(headers, header::CONNECTION, b"upgrade")
            && !elements(headers, header::UPGRADE).any(is_http)
    });
    let takes_trailers = has_element(headers, header::TE, b"trailers");
    remove_hop_by_hop(headers, is_reserved);
    if let Some(protocols) = upgrade {
        headers.insert(header::UPGRADE, protocols);
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    }
    if takes_trailers {
        headers.insert(header::TE, HeaderValue::from_static("trailers"));
    }

    // HTTP/2 clients send each cookie in a field of its own (RFC 9113, section 8.2.3).
    if head.version == Version::HTTP_2 && headers.get_all(header::COOKIE).iter().nth(1).is_some() {
        let cookies: Vec<_> = headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes).collect();
        if let Ok(joined) = HeaderValue::from_bytes(&cookies.join(&b"; "[..])) {
            headers.insert(header::COOKIE, joined);
        }
    }

    let Some(host) = headers.get(header::HOST).cloned() else { return };
    let scheme = origin.scheme();
    let (open, close): (&[u8], &[u8]) = match origin.address {
        IpAddr::V4(_) => (b"for=", b";host=\""),
        IpAddr::V6(_) => (b"for=\"[", b"]\";host=\""),
    };
    let forwarded = [open, origin.text.as_bytes(), close, host.as_bytes(), b"\";proto=", scheme.as_bytes()];
    if let Ok(forwarded) = HeaderValue::from_maybe_shared(Bytes::from(forwarded.concat())) {
        headers.insert(header::FORWARDED, forwarded);
    }
    headers.insert(X_FORWARDED_FOR, origin.text.clone());
    let port = host.to_str().ok().and_then(|host| host.rsplit_once(':')?.1.parse::<u16>().ok());
    let default_port = || HeaderValue::from_static(if origin.https { "443" } else { "80" });
    headers.insert(X_FORWARDED_PORT, port.map_or_else(default_port, HeaderValue::from));
    headers.insert(X_FORWARDED_HOST, host);
    headers.insert(X_FORWARDED_PROTO, HeaderValue::from_static(scheme));
    headers.insert(X_REAL_IP, origin.text.clone());
}

pub(crate) fn prepare_response(headers: &mut HeaderMap) {
    remove_hop_by_hop(headers, |_| false);
}
