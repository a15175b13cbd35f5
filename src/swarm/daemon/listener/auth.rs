//! How a client over TCP shows who it is: by its certificate, or by the access token of its first request.

use super::{Connection, Secured, Settings, browser, tcp::Places};
use api::Caller;
use bytes::{Bytes, BytesMut};
use pki::ClientIdentity;
use std::io;
use swarm_core::trust::{AccessKey, Credential};
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// First byte of whoever speaks TLS: the type of a record, handshake (RFC 8446 section 5.1).
const TLS_HANDSHAKE: u8 = 22;
/// Head of a first request, in bytes: docker sends some hundreds, and hyper takes no more than some hundred thousand.
const HEAD_BYTES_MAX: usize = 16 * 1024;
const HEAD_END: &[u8] = b"\r\n\r\n";

/// Takes a client in, or tells it why not where it would understand.
pub async fn greet(mut stream: TcpStream, settings: &Settings, places: &Places) -> io::Result<(Connection, Caller)> {
    stream.set_nodelay(true)?;
    let mut first = [0; 1];
    if stream.peek(&mut first).await? == 1 && first != [TLS_HANDSHAKE] {
        // Read first: closing over unread bytes would take the answer back.
        stream.read_buf(&mut BytesMut::with_capacity(HEAD_BYTES_MAX)).await?;
        let words = "this port requires TLS: connect with a client certificate (docker --tlsverify, or DOCKER_TLS_VERIFY=1 and DOCKER_CERT_PATH)";
        return refuse(&mut stream, "400 Bad Request", words).await;
    }
    let reception = settings.borrow().clone();
    let reception = reception.ok_or_else(|| io::Error::other("this node has no server certificate for the API"))?;
    let mut stream = TlsAcceptor::from(reception.tls).accept(stream).await?;
    let shown = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let caller = match shown.map(|shown| ClientIdentity::from_der(shown)) {
        Some(ClientIdentity::Token(id)) => Some(Caller::Bearer(Credential::Certificate(id))),
        Some(ClientIdentity::Other) if reception.operators_own => Some(Caller::Administrator),
        Some(ClientIdentity::Other | ClientIdentity::Node) => {
            let words =
                "this certificate is not an API client certificate (create one with: swarm token create --cert)";
            let _ = read_head(&mut stream).await?;
            return refuse(&mut stream, "403 Forbidden", words).await;
        }
        None => None,
    };
    let (caller, ahead) = match caller {
        Some(caller) => (caller, Bytes::new()),
        None => {
            let ahead = read_head(&mut stream).await?;
            let (key, address) = (bearer(&ahead), stream.get_ref().0.peer_addr()?.ip());
            let caller = match (browser::recognize(&ahead, key.is_some(), address, &reception.names), key) {
                (Some(Ok(browser)), _) => browser,
                (Some(Err(message)), _) => return refuse(&mut stream, "403 Forbidden", &message).await,
                (None, Some(key)) => Caller::Bearer(Credential::Key(key)),
                (None, None) => {
                    let words = "authentication required: use a client certificate (docker --tlsverify) or an access token (Authorization: Bearer SWMAPI-...)";
                    return refuse(&mut stream, "401 Unauthorized", words).await;
                }
            };
            (caller, ahead.freeze())
        }
    };
    let is_anonymous = matches!(caller, Caller::Browser { anonymous: true, .. });
    let places = if is_anonymous { &places.anonymous } else { &places.clients };
    let place = places.clone().try_acquire_owned();
    let place = place.map_err(|_| io::Error::other("listener has reached its connection limit"))?;
    Ok((Connection::Tls(Box::new(Secured { stream, ahead, _place: place })), caller))
}

/// All up to the end of the first request's head, and what came with it.
async fn read_head(stream: &mut (impl tokio::io::AsyncRead + Unpin)) -> io::Result<BytesMut> {
    let mut head = BytesMut::with_capacity(HEAD_BYTES_MAX);
    while !head.windows(HEAD_END.len()).any(|window| window == HEAD_END) {
        if head.len() == HEAD_BYTES_MAX {
            return Err(io::Error::other("the headers of the first request are too long"));
        }
        let room = HEAD_BYTES_MAX - head.len();
        if (&mut *stream).take(room as u64).read_buf(&mut head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(head)
}

/// The access token in the head of a request, if there is one that could be. The API looks at it again.
fn bearer(head: &[u8]) -> Option<AccessKey> {
    let head = head.split(|byte| *byte == b'\n').take_while(|line| !line.trim_ascii().is_empty());
    let values = head.filter_map(|line| {
        let (name, value) = std::str::from_utf8(line).ok()?.split_once(':')?;
        name.eq_ignore_ascii_case("authorization").then_some(value.trim())
    });
    let (scheme, token) = values.last()?.split_once(' ')?;
    token.parse().ok().filter(|_| scheme.eq_ignore_ascii_case("bearer"))
}

/// An answer that docker prints.
async fn refuse<T>(stream: &mut (impl AsyncWrite + Unpin), status: &str, words: &str) -> io::Result<T> {
    let body = serde_json::json!({ "message": words }).to_string();
    let length = body.len();
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n");
    stream.write_all(format!("{head}Connection: close\r\n\r\n{body}").as_bytes()).await?;
    stream.shutdown().await?;
    let kind = if status.starts_with("400") { io::ErrorKind::Other } else { io::ErrorKind::PermissionDenied };
    Err(io::Error::new(kind, words.to_owned()))
}

/// For the audit log: why [`greet`] rejected a client, unless it only failed to speak the protocol, as port scans do.
pub fn failed_authentication(error: &io::Error) -> Option<&'static str> {
    use tokio_rustls::rustls::Error;
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(Error::InvalidCertificate(_)) => Some("invalid client certificate"),
        Some(Error::NoCertificatesPresented) => Some("no client certificate"),
        _ => (error.kind() == io::ErrorKind::PermissionDenied).then_some("no valid token, certificate or session"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_found_in_the_head_of_a_request_and_nowhere_else() {
        let key: AccessKey =
            AccessKey { id: swarm_core::AccessId(7), secret: swarm_core::trust::TokenSecret::from_random([3; 16]) };
        let head = |line: &str| format!("GET /_ping HTTP/1.1\r\nHost: a\r\n{line}\r\n\r\n");
        for line in [format!("Authorization: Bearer {key}"), format!("AUTHORIZATION:bearer {key} ")] {
            assert_eq!(bearer(head(&line).as_bytes()), Some(key.clone()), "{line}");
        }
        for line in
            [format!("X: Bearer {key}"), format!("Authorization: Basic {key}"), "Authorization: Bearer x".into()]
        {
            assert_eq!(bearer(head(&line).as_bytes()), None, "{line}");
        }
        let in_the_body = format!("{}Authorization: Bearer {key}\r\n", head("A: b"));
        assert_eq!(bearer(in_the_body.as_bytes()), None);
    }
}
