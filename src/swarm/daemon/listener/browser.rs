//! Recognizes a client of the dashboard by its first request, and checks the name by which it addresses this server.

use api::Caller;
use api::browser::{Page, SESSION_PATH, TLS_COOKIE, split_host};
use pki::client::ServerNames;
use std::net::IpAddr;
use std::sync::Arc;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;

/// The names and addresses for which the server certificate is valid.
#[derive(Clone)]
pub enum Names {
    /// Of a certificate from the cluster's CA.
    Listed(Arc<ServerNames>),
    /// The operator's certificate, followed by its chain.
    Certificate(Arc<[CertificateDer<'static>]>),
}

impl Names {
    fn contain(&self, name: &str) -> bool {
        match self {
            Self::Listed(own) => {
                let wildcard = name.split_once('.').map(|(_, parent)| format!("*.{parent}")).unwrap_or_default();
                name.parse().is_ok_and(|address| own.addresses.contains(&address))
                    || own.names.iter().any(|own| own.eq_ignore_ascii_case(name) || own.eq_ignore_ascii_case(&wildcard))
            }
            Self::Certificate(chain) => {
                match (chain.first().map(ParsedCertificate::try_from), ServerName::try_from(name)) {
                    (Some(Ok(certificate)), Ok(name)) => verify_server_name(&certificate, &name).is_ok(),
                    _ => false,
                }
            }
        }
    }
}

/// `None` if the request is not the dashboard's; an error message if its `Host` is not this server.
pub fn recognize(head: &[u8], has_token: bool, address: IpAddr, names: &Names) -> Option<Result<Caller, String>> {
    let head = String::from_utf8_lossy(head);
    let mut lines = head.lines().take_while(|line| !line.is_empty());
    let (method, target) = lines.next()?.split_once(' ')?;
    let path = target.split([' ', '?']).next()?;
    let header = |name: &str| {
        let mut headers = lines.clone().filter_map(|line| line.split_once(':'));
        headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map_or("", |(_, value)| value.trim())
    };
    let anonymous = Page::covers(path, header("accept")) || (path == SESSION_PATH && (method == "POST" || !has_token));
    if !anonymous && (has_token || !header("cookie").contains(TLS_COOKIE)) {
        return None;
    }
    let host = header("host");
    Some(match names.contain(split_host(host).0) {
        true => Ok(Caller::Browser { host: host.to_owned(), address, anonymous }),
        false => Err(format!(
            "the server certificate is not valid for the host {host:?}: use one of its names, or start the daemon with \
             --tls-san NAME"
        )),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the client is anonymous.
    fn first(names: &Names, request: &str, host: &str, header: &str) -> Option<Result<bool, String>> {
        let head = format!("{request} HTTP/1.1\r\nHost: {host}\r\n{header}\r\n\r\n");
        let caller = recognize(head.as_bytes(), header.starts_with("Authorization"), [192, 0, 2, 9].into(), names)?;
        Some(caller.map(|caller| matches!(caller, Caller::Browser { anonymous: true, .. })))
    }

    #[test]
    fn only_the_page_a_login_and_a_session_cookie_make_a_browser() {
        let names = Names::Listed(Arc::new(ServerNames { names: vec!["m1".into()], addresses: Vec::new() }));
        for (request, header, expected) in [
            ("GET /ui/nodes?a=b", "", Some(true)),
            ("GET /", "Accept: text/html", Some(true)),
            ("GET /ui/session", "", Some(true)),
            ("POST /ui/session", "Authorization: Bearer x", Some(true)),
            ("GET /services", "Cookie: __Host-swarm-session-2376=x", Some(false)),
            ("GET /ui/session", "Authorization: Bearer x", None),
            ("GET /services", "Cookie: a=b", None),
            ("GET /", "", None),
        ] {
            assert_eq!(first(&names, request, "m1:2376", header), expected.map(Ok), "{request} {header}");
        }
    }

    #[test]
    fn the_host_must_be_in_the_certificate() {
        let listed = ServerNames { names: vec!["m1.example".into()], addresses: vec!["fd00::1".parse().unwrap()] };
        let made = rcgen::generate_simple_self_signed(["m1.example".to_owned(), "fd00::1".to_owned()]).unwrap();
        for names in [Names::Listed(Arc::new(listed)), Names::Certificate([made.cert.der().clone()].into())] {
            let is_accepted = |host| first(&names, "GET /ui/", host, "").unwrap().is_ok();
            assert!(["m1.example", "M1.example:2376", "[fd00::1]:2376"].into_iter().all(is_accepted));
            assert!(!["", "other.example", "m1.example.org:2376", "192.0.2.1"].into_iter().any(is_accepted));
        }
    }
}
