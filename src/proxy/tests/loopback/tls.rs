//! Certificates, redirects and challenges.

use std::sync::Arc;

use proxy::Limits;
use proxy::protocol::{Certificate, Route};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, HandshakeKind, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;

use crate::harness::*;

pub fn certificate(names: &[&str]) -> Certificate {
    let names: Vec<_> = names.iter().map(|name| name.to_string()).collect();
    let pair = rcgen::generate_simple_self_signed(names.clone()).unwrap();
    Certificate { names, chain: pair.cert.pem(), key: pair.signing_key.serialize_pem() }
}

#[expect(deprecated, reason = "the ring provider, as in pki::tls")]
fn config(trusted: &Certificate, version: &'static SupportedProtocolVersion) -> ClientConfig {
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(trusted.chain.as_bytes()).unwrap()).unwrap();
    let kx_groups = vec![rustls::crypto::ring::kx_group::X25519];
    let provider = rustls::crypto::CryptoProvider { kx_groups, ..rustls::crypto::ring::default_provider() };
    ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth()
}

async fn connect_with(proxy: &Proxy, name: &str, config: Arc<ClientConfig>) -> std::io::Result<TlsStream<TcpStream>> {
    let stream = TcpStream::connect(proxy.https).await?;
    soon(tokio_rustls::TlsConnector::from(config).connect(name.to_owned().try_into().unwrap(), stream)).await
}

/// Succeeds only if the proxy presents `trusted`.
pub async fn connect(
    proxy: &Proxy,
    name: &str,
    trusted: &Certificate,
    alpn: &str,
) -> std::io::Result<TlsStream<TcpStream>> {
    let mut config = config(trusted, &TLS13);
    config.alpn_protocols = vec![alpn.into()];
    connect_with(proxy, name, Arc::new(config)).await
}

#[tokio::test]
async fn http_redirects_except_for_challenges() {
    let mut proxy = Proxy::start(limits(), vec![Route { tls: true, ..route(&[]) }]).await;
    proxy.set_certificates(Vec::new()).await;
    assert_eq!(proxy.connect().await.request(GET).await.status(), 503, "HTTPS would fail");
    let own = certificate(&["a.test"]);
    proxy.set_certificates(vec![own.clone()]).await;
    let mut secure = Peer::new(connect(&proxy, "a.test", &own, "http/1.1").await.unwrap());
    assert_eq!(
        secure.request(&GET.replacen('/', "/.well-known/acme-challenge/token", 1)).await.body,
        "token.thumbprint"
    );
    let placeholder = connect(&proxy, "new.test", &own, "http/1.1").await.unwrap_err();
    assert!(placeholder.to_string().contains("invalid peer certificate"), "{placeholder}");
    let mut client = proxy.connect().await;
    let mut get = async |path| client.request(&format!("GET {path} HTTP/1.1\r\nHost: A.test:80\r\n\r\n")).await;
    let response = get("//b.test/?x=1").await;
    let location = format!("https://a.test:{}//b.test/?x=1", proxy.https.port());
    assert_eq!((response.status(), response.header("Location")), (308, Some(location.as_str())));
    assert_eq!(get("/.well-known/acme-challenge/token").await.body, "token.thumbprint");
    assert_eq!(get("/.well-known/acme-challenge/other").await.status(), 308);
    assert_eq!(proxy.counters().await.requests["id"], 0);
}

#[tokio::test]
async fn the_server_name_selects_the_certificate_and_limits_the_hosts() {
    let backend = Backend::new().await.serve("a");
    let route = |host: &str, tls| Route { host: host.into(), tls, ..route(&[backend]) };
    let mut proxy = Proxy::start(limits(), vec![route("*.a.test", true), route("plain.a.test", false)]).await;
    let (wildcard, exact) = (certificate(&["*.a.test"]), certificate(&["own.a.test"]));
    assert!(connect(&proxy, "x.a.test", &wildcard, "http/1.1").await.is_err());
    assert_eq!(proxy.set_certificates(vec![wildcard.clone(), exact.clone()]).await, [""; 0]);
    connect(&proxy, "own.a.test", &exact, "http/1.1").await.unwrap();
    let error = async |name| connect(&proxy, name, &wildcard, "http/1.1").await.unwrap_err().to_string();
    assert!(error("y.x.a.test").await.contains("alert"));
    assert!(error("127.0.0.1").await.contains("invalid peer certificate"));

    let mut client = Peer::new(connect(&proxy, "x.a.test", &wildcard, "http/1.1").await.unwrap());
    for (host, status) in [("x.a.test", 200), ("y.a.test", 200), ("own.a.test", 421), ("plain.a.test", 404)] {
        assert_eq!(client.request(&format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n")).await.status(), status, "{host}");
    }
    let ambiguous =
        "POST / HTTP/1.1\r\nHost: x.a.test\r\nTransfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n";
    assert_eq!(client.request(ambiguous).await.status(), 400);
}

#[tokio::test]
async fn a_bad_certificate_leaves_the_previous_one_in_place() {
    let mut proxy = Proxy::start(limits(), Vec::new()).await;
    let (first, second, other) = (certificate(&["a.test"]), certificate(&["a.test"]), certificate(&["b.test"]));
    proxy.set_certificates(vec![first.clone()]).await;
    for bad in [
        Certificate { key: first.key.clone(), ..second.clone() },
        Certificate { key: "secret".into(), ..second.clone() },
        Certificate { chain: String::new(), ..second.clone() },
    ] {
        let errors = proxy.set_certificates(vec![bad, other.clone()]).await;
        assert!(matches!(&errors[..], [error] if error.contains("a.test") && !error.contains("secret")), "{errors:?}");
        connect(&proxy, "a.test", &first, "h2").await.unwrap();
        connect(&proxy, "b.test", &other, "h2").await.unwrap();
    }
    proxy.set_certificates(vec![second.clone()]).await;
    connect(&proxy, "a.test", &second, "h2").await.unwrap();
    assert!(connect(&proxy, "b.test", &other, "h2").await.is_err());
}

#[tokio::test]
#[expect(deprecated, reason = "the ring provider, as in pki::tls")]
async fn a_client_that_prefers_p384_gets_a_cheaper_key_exchange() {
    use rustls::crypto::ring::{default_provider, kx_group};
    let mut proxy = Proxy::start(limits(), vec![Route { tls: true, ..route(&[]) }]).await;
    let certificate = certificate(&["a.test"]);
    proxy.set_certificates(vec![certificate.clone()]).await;
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(certificate.chain.as_bytes()).unwrap()).unwrap();
    for version in [&TLS12, &TLS13] {
        let kx_groups = vec![kx_group::SECP384R1, kx_group::SECP256R1];
        let provider = Arc::new(rustls::crypto::CryptoProvider { kx_groups, ..default_provider() });
        let config = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[version]).unwrap();
        let config = config.with_root_certificates(roots.clone()).with_no_client_auth();
        let stream = connect_with(&proxy, "a.test", Arc::new(config)).await.unwrap();
        let group = stream.get_ref().1.negotiated_key_exchange_group().map(|group| group.name());
        assert_eq!(group, Some(rustls::NamedGroup::secp256r1));
    }
}

#[tokio::test]
async fn both_versions_carry_large_bodies_and_resume_and_close_cleanly() {
    let backend = Backend::new().await;
    let mut proxy = Proxy::start(limits(), vec![Route { tls: true, ..route(&[backend.address]) }]).await;
    let certificate = certificate(&["a.test"]);
    proxy.set_certificates(vec![certificate.clone()]).await;
    // The smallest fragments split even the handshake messages.
    for (version, fragment, numbers) in [(&TLS12, None, 500_000), (&TLS13, None, 500_000), (&TLS13, Some(32), 2000)] {
        let body: String = (0..numbers).map(|number| format!("{number:08}")).collect();
        let fields = format!("Host: a.test\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let (request, response) = (format!("PUT / HTTP/1.1\r\n{fields}"), format!("HTTP/1.1 200 OK\r\n{fields}"));
        let mut config = config(&certificate, version);
        config.max_fragment_size = fragment;
        let config = Arc::new(config);
        for kind in [HandshakeKind::Full, HandshakeKind::Resumed] {
            let mut stream = connect_with(&proxy, "a.test", config.clone()).await.unwrap();
            assert_eq!(stream.get_ref().1.handshake_kind(), Some(kind));
            assert_eq!(stream.get_mut().1.refresh_traffic_keys().is_ok(), version == &TLS13);
            let mut client = Peer::new(stream);
            let (received, seen) =
                tokio::join!(client.request(&request), async { backend.accept().await.answer(&response).await });
            assert!(received.body == body && seen.body == body);
            // Without close_notify, this is an error.
            assert_eq!(soon(client.0.read(&mut [0])).await.unwrap(), 0);
        }
    }
}

#[tokio::test]
async fn bytes_that_are_not_tls_end_the_connection_with_an_alert() {
    let mut proxy = Proxy::start(limits(), Vec::new()).await;
    let certificate = certificate(&["a.test"]);
    proxy.set_certificates(vec![certificate.clone()]).await;
    let mut plain = Peer::new(TcpStream::connect(proxy.https).await.unwrap());
    plain.send(GET).await;
    assert!(plain.rest().await.starts_with('\x15'));

    let mut stream = connect(&proxy, "a.test", &certificate, "http/1.1").await.unwrap();
    stream.get_mut().0.write_all(&[&[23, 3, 3, 0, 32][..], &[0; 32]].concat()).await.unwrap();
    assert!(soon(stream.read(&mut [0])).await.unwrap_err().to_string().contains("BadRecordMac"));
}

/// Sends `request` over TLS. Returns the client and the backend's connection, from which the head has been read.
async fn forwarded(request: &str) -> (Proxy, Peer<TlsStream<TcpStream>>, Peer) {
    let backend = Backend::new().await;
    let mut proxy = Proxy::start(limits(), vec![Route { tls: true, ..route(&[backend.address]) }]).await;
    let certificate = certificate(&["a.test"]);
    proxy.set_certificates(vec![certificate.clone()]).await;
    let mut client = Peer::new(connect(&proxy, "a.test", &certificate, "http/1.1").await.unwrap());
    client.send(request).await;
    let mut server = backend.accept().await;
    server.head().await;
    (proxy, client, server)
}

#[tokio::test]
async fn a_tunnel_can_be_half_closed_without_close_notify() {
    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    let (_proxy, mut client, mut server) = forwarded(&format!("GET / HTTP/1.1\r\nHost: a.test\r\n{upgrade}")).await;
    server.send(&format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}")).await;
    assert_eq!(client.head().await.status(), 101);
    client.0.get_mut().get_mut().0.shutdown().await.unwrap();
    assert_eq!(server.rest().await, "");
    server.send("bye").await;
    drop(server);
    assert_eq!(client.rest().await, "bye");
}

#[tokio::test]
async fn nothing_follows_a_fatal_alert() {
    let (_proxy, mut client, mut server) = forwarded(&POST[..POST.len() - 1]).await;
    let (tcp, _) = client.0.get_mut().get_mut();
    tcp.write_all(&[&[23, 3, 3, 0, 32][..], &[0; 32]].concat()).await.unwrap();
    let mut records = Vec::new();
    soon(tcp.read_to_end(&mut records)).await.unwrap();
    let (mut rest, mut lengths) = (&records[..], Vec::new());
    while let [_, _, _, high, low, tail @ ..] = rest {
        let length = usize::from(u16::from_be_bytes([*high, *low]));
        lengths.push(length);
        rest = &tail[length..];
    }
    // An encrypted alert has two bytes, a content type and a 16-byte tag. Session tickets come before it.
    assert_eq!(lengths.into_iter().skip_while(|length| *length != 19).collect::<Vec<_>>(), [19]);
    assert_eq!(server.rest().await, "h");
}

#[tokio::test]
async fn a_tls_client_that_leaves_cancels_its_request() {
    let (proxy, client, mut server) = forwarded(GET).await;
    drop(client);
    assert_eq!(server.rest().await, "");
    proxy.logged(499).await;
}

#[tokio::test]
async fn a_handshake_is_limited_in_time_and_size() {
    let reply = async |limits, hello| {
        let proxy = Proxy::start(limits, Vec::new()).await;
        let mut client = Peer::new(TcpStream::connect(proxy.https).await.unwrap());
        client.send(hello).await;
        client.rest().await
    };
    // Each record starts a ClientHello: one of 256 bytes, and one of 128 KiB.
    assert_eq!(reply(Limits { handshake: SHORT, ..limits() }, "\x16\x03\x01\0\x04\x01\0\x01\0").await, "");
    let rejected = reply(limits(), "\x16\x03\x01\0\x04\x01\x02\0\0").await;
    assert!(rejected.is_empty() || rejected.starts_with('\x15'), "{rejected:?}");
}
