//! The options of routes, and trusted proxies.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::net::SocketAddr;
use std::sync::Arc;

use proxy::protocol::{self, Command, Configured, ForwardAuth, Options, Passwords, RateLimit, Route, Settings, Sticky};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::harness::*;

fn with(options: Options, backends: &[SocketAddr]) -> Route {
    let configured = Configured { options, backends: route(backends).backends, auth_backends: Vec::new() };
    Route { options: Some(configured.into()), ..route(&[]) }
}

fn options(json: Value) -> Options {
    serde_json::from_value(json).unwrap()
}

async fn get(proxy: &Proxy, target: &str, fields: &str) -> Message {
    proxy.connect().await.request(&format!("GET {target} HTTP/1.1\r\nHost: a.test\r\n{fields}\r\n")).await
}

async fn behind_balancer(routes: Vec<Route>) -> Proxy {
    let mut proxy = Proxy::start(limits(), Vec::new()).await;
    let trusted_proxies = ["127.0.0.0/8", "10.0.0.0/8"].map(|net| net.parse().unwrap()).into();
    let settings = Settings { trusted_proxies, health_path: Some("/up".into()), ..Settings::default() };
    proxy.apply(Command::Routes { sequence: 7, routes, settings, reachable: None }).await;
    proxy
}

#[tokio::test]
async fn a_fenced_node_forwards_no_request_to_an_application_that_fails_over() {
    let backend = Backend::new().await;
    let mut proxy = Proxy::start(limits(), Vec::new()).await;
    for (fails_over, is_fenced) in [(true, false), (false, true), (true, true)] {
        let routes = vec![Route { fails_over, ..route(&[backend.address]) }];
        let settings = Settings { is_fenced, ..Settings::default() };
        proxy.apply(Command::Routes { sequence: 7, routes, settings, reachable: None }).await;
        let mut client = proxy.connect().await;
        if fails_over && is_fenced {
            assert!(client.request(GET).await.body.contains("lost contact"));
        } else {
            client.send(GET).await;
            backend.accept().await.answer("HTTP/1.0 200 OK\r\n\r\n").await;
        }
    }
}

#[tokio::test]
async fn a_trusted_proxy_names_the_client_and_the_scheme() {
    let backend = Backend::new().await;
    let proxy = behind_balancer(vec![Route { tls: true, ..route(&[backend.address]) }]).await;
    assert_eq!(proxy.connect().await.request("OPTIONS /up HTTP/1.0\r\n\r\n").await.body, "ok\n");
    assert_eq!(get(&proxy, "/x", "X-Forwarded-Proto: http\r\n").await.header("Location"), Some("https://a.test/x"));
    let v2 = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0f\x0a\0\0\x07\x01\x01\x01\x01\0\x01\0\x50\x04\0\0";
    for (header, hops, client) in [
        (&b""[..], "6.6.6.6, 192.0.2.7:4711, 10.1.1.1", "192.0.2.7"),
        (b"", "6.6.6.6, unknown", "0.0.0.0"),
        (b"PROXY TCP4 10.0.0.7 1.1.1.1 1 80\r\n", "2001:db8::1", "2001:db8::1"),
        (v2, "10.2.2.2", "10.2.2.2"),
    ] {
        let mut peer = proxy.connect().await;
        peer.0.write_all(header).await.unwrap();
        peer.send(
            &GET.replace("\r\n\r\n", &format!("\r\nX-Forwarded-For: {hops}\r\nX-Forwarded-Proto: https\r\n\r\n")),
        )
        .await;
        let request = backend.accept().await.answer("HTTP/1.0 200 OK\r\n\r\n").await;
        let seen =
            ["X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Port"].map(|name| request.header(name).unwrap());
        assert_eq!(seen, [client, "https", "443"]);
    }
    // Behind a TCP balancer, the headers are the client's own.
    let forged = GET.replace("\r\n\r\n", "\r\nX-Forwarded-For: 10.0.0.1\r\nX-Forwarded-Proto: https\r\n\r\n");
    let response = proxy.connect().await.request(&format!("PROXY TCP4 192.0.2.9 1.1.1.1 1 80\r\n{forged}")).await;
    assert_eq!(response.header("Location"), Some("https://a.test/"));
    let untrusting = Proxy::start(limits(), vec![route(&[])]).await;
    assert_eq!(untrusting.connect().await.request(&format!("PROXY UNKNOWN\r\n{GET}")).await.status(), 400);
}

#[tokio::test]
async fn no_spelling_of_a_path_gets_around_an_allow_list_and_each_client_has_its_own_rate() {
    let backend = Backend::new().await.serve("app");
    let limited = Options { rate_limit: Some(RateLimit { requests: 2, period_ms: 3_600_000 }), ..Options::default() };
    let admin = Route { path: "/admin".into(), ..with(options(json!({"allow": ["192.0.2.0/24"]})), &[backend]) };
    let routes = vec![route(&[backend]), admin, Route { path: "/api".into(), ..with(limited, &[backend]) }];
    let mut proxy = behind_balancer(routes).await;
    let from = async |client, path| get(&proxy, path, &format!("X-Forwarded-For: {client}\r\n")).await;
    for path in ["/admin", "/ADMIN/x", "//%41dmin", "/x/../admin", "/admin;x", "/Admin%2Fx", "/admin#x", "/admin?\""] {
        assert!([400, 403].contains(&from("198.51.100.1", path).await.status()), "{path}");
    }
    assert_eq!(from("192.0.2.1", "/admin").await.body, "app /admin");
    for (client, status) in [("192.0.2.1", 200), ("192.0.2.1", 200), ("192.0.2.1", 429), ("192.0.2.2", 200)] {
        let response = from(client, "/api").await;
        assert_eq!((response.status(), response.header("Retry-After").is_some()), (status, status == 429));
    }
    for path in ["/API", "//%41pi/x"] {
        assert_eq!(from("192.0.2.1", path).await.status(), 429, "{path}");
    }
    assert_eq!(proxy.logged(403).await["client"], "198.51.100.1");
    assert_eq!(proxy.counters().await.requests["id"], 4, "refused requests neither count nor wake the service");
}

#[tokio::test]
async fn basic_auth_takes_the_hashes_of_htpasswd_and_is_closed_without_them() {
    let backend = Backend::new().await.serve("app");
    let mut proxy = Proxy::start(limits(), vec![with(options(json!({"basic_auth": "id"})), &[backend])]).await;
    let status = async |proxy: &Proxy, credentials: &str| {
        let encoded = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, credentials);
        get(proxy, "/", &format!("Authorization: basic {encoded}\r\n")).await.status()
    };
    let set = async |proxy: &mut Proxy, users: &[(&str, &str)]| {
        let users = Passwords(users.iter().map(|(user, hash)| (user.to_string(), hash.to_string())).collect());
        let (certificates, challenges, validating) = Default::default();
        let passwords = BTreeMap::from([("id".into(), users)]);
        proxy.apply(Command::Certificates { sequence: 7, certificates, challenges, validating, passwords }).await;
    };
    assert_eq!(status(&proxy, "a:secret").await, 503);
    let users = [
        ("a", "$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/"),
        ("b", "$apr1$x$U.nrz9/5pouSJDZi75bq71"),
        ("c", "$2y$04$jwlB22Jpz6cfl/Mg.rQbF.3IlIhCkWpuId593qfMpmGN7L7S6BUXW"),
    ];
    set(&mut proxy, &users).await;
    for right in ["a:secret", "b:a very long password, of 35 letters", "c:hunter2", "a:secret"] {
        assert_eq!(status(&proxy, right).await, 200, "{right}");
    }
    for wrong in ["a:Secret", "a:", "a", "c:secret", "nobody:secret", ":secret"] {
        assert_eq!(status(&proxy, wrong).await, 401, "{wrong}");
    }
    assert_eq!(
        get(&proxy, "/", "").await.header("Www-Authenticate"),
        Some("Basic realm=\"a.test\", charset=\"UTF-8\"")
    );
    set(&mut proxy, &users[1..]).await;
    assert_eq!(status(&proxy, "a:secret").await, 401);
}

#[tokio::test]
async fn forward_auth_decides_each_request_and_is_closed_without_its_service() {
    let (app, auth) = (Backend::new().await, Backend::new().await);
    let forward_auth = Some(ForwardAuth { path: "/check?a=b".into(), headers: vec!["X-User".into()] });
    let mut guarded = with(Options { forward_auth, ..Options::default() }, &[app.address]);
    let mut proxy = Proxy::start(limits(), vec![guarded.clone()]).await;
    assert_eq!(get(&proxy, "/", "").await.status(), 503);
    guarded.options.as_mut().unwrap().auth_backends = route(&[auth.address]).backends;
    proxy.set_routes(vec![guarded]).await;

    let mut client = proxy
        .send("POST /x?y HTTP/1.1\r\nHost: a.test\r\nX-User: root\r\nX_User: root\r\nContent-Length: 2\r\n\r\nhi")
        .await;
    let mut asked = auth.accept().await;
    let check = asked
        .answer("HTTP/1.1 202 OK\r\nX-User: ann\r\nX-Other: 1\r\nSet-Cookie: s=2\r\nContent-Length: 2\r\n\r\nok")
        .await;
    assert!(check.head.starts_with("GET /check?a=b ") && !check.head.contains("root") && check.body.is_empty());
    assert_eq!([check.header("X-Forwarded-Method"), check.header("X-Forwarded-Uri")], [Some("POST"), Some("/x?y")]);
    let request = app.accept().await.answer(OK).await;
    assert!(request.body == "hi" && !request.head.contains("root") && !request.head.contains("X-Other"), "{request:?}");
    assert_eq!((request.header("X-User"), client.message().await.header("Set-Cookie")), (Some("ann"), Some("s=2")));

    client.send(GET).await;
    asked.answer("HTTP/1.1 302 Found\r\nLocation: /login\r\nContent-Length: 0\r\n\r\n").await;
    assert_eq!(client.message().await.header("Location"), Some("/login"));
    drop((asked, auth));
    assert_eq!(client.request(GET).await.status(), 503);
    assert_eq!(proxy.counters().await.responses["id"], [0, 1, 0, 0, 2]);
}

#[tokio::test]
async fn a_held_request_is_not_served_once_its_route_is_protected() {
    let backend = Backend::new().await.serve("app");
    let mut proxy = Proxy::start(limits(), vec![Route { wake: true, ..route(&[]) }]).await;
    let mut client = proxy.send(GET).await;
    assert!(matches!(proxy.event().await, protocol::Event::Wake { .. }));
    proxy.set_routes(vec![with(options(json!({"allow": ["192.0.2.0/24"]})), &[backend])]).await;
    assert_eq!(client.message().await.status(), 503);
}

#[tokio::test]
async fn a_cookie_holds_a_client_to_its_task_and_then_to_its_side_of_a_canary() {
    let mut tasks = Vec::new();
    for name in ["new", "old", "other"] {
        tasks.push(Backend::new().await.serve(name));
    }
    let sticky = |tasks: &[SocketAddr]| {
        let mut route = with(Options { sticky: Some(Sticky::Cookie), ..Options::default() }, tasks);
        route.options.as_mut().unwrap().backends[0].canary = 5;
        vec![route]
    };
    let mut proxy = Proxy::start(limits(), sticky(&tasks)).await;
    let mut cookies = BTreeMap::new();
    for _ in &tasks {
        let response = get(&proxy, "/", "").await;
        let cookie = response.header("Set-Cookie").unwrap().split(';').next().unwrap();
        cookies.insert(response.body.clone(), format!("Cookie: a=b; {cookie}\r\n"));
    }
    assert_eq!(cookies.len(), 3);
    for (task, cookie) in cookies.iter().chain(&cookies).rev() {
        let response = get(&proxy, "/", cookie).await;
        assert_eq!((&response.body, response.header("Set-Cookie")), (task, None));
    }
    proxy.set_routes(sticky(&[tasks[0], tasks[2]])).await;
    for _ in 0..4 {
        let response = get(&proxy, "/", &cookies["old /"]).await;
        assert!(response.body == "other /" && response.header("Set-Cookie").is_some(), "{response:?}");
    }
}

#[tokio::test]
async fn requests_are_redirected_rewritten_or_refused_as_the_route_says() {
    let backend = Backend::new().await;
    let at = |path: &str, json| Route { path: path.into(), ..with(options(json), &[backend.address]) };
    let rewriting = json!({"strip_prefix": true, "max_body": 4, "timeout_ms": 200,
        "request_headers": {"X-Env": "livé", "X-Drop": ""}, "response_headers": {"Server": "", "X-Frame-Options": "DENY"}});
    let routes = vec![
        at("/old", json!({"redirect": "https://b.test/new/", "strip_prefix": true})),
        at("/shop", json!({"maintenance": "Back <b>soon</b>"})),
        at("/v1/api", rewriting),
        Route { host: "*".into(), ..with(options(json!({"redirect": "https://a.test"})), &[]) },
    ];
    let proxy = Proxy::start(limits(), routes).await;
    assert_eq!(get(&proxy, "/old//x?q=\"*\"", "").await.header("Location"), Some("https://b.test/new/x?q=%22*%22"));
    let stray = proxy.connect().await.request("GET /x HTTP/1.1\r\nHost: 192.0.2.1\r\n\r\n").await;
    assert_eq!((stray.status(), stray.header("Location")), (308, Some("https://a.test/x")));
    let page = get(&proxy, "/shop", "").await;
    assert!(page.status() == 503 && page.body.contains("Back &lt;b&gt;soon"), "{page:?}");

    for (target, stripped) in [("/v1/api", "/"), ("/v1//%61pi//b.test/?q", "/b.test/?q")] {
        let mut client =
            proxy.send(&format!("GET {target} HTTP/1.1\r\nHost: a.test\r\nX_Env: 1\r\nX-Drop: 1\r\n\r\n")).await;
        let request = backend.accept().await.answer("HTTP/1.0 200 OK\r\nServer: x\r\nContent-Length: 0\r\n\r\n").await;
        assert!(
            request.head.starts_with(&format!("GET {stripped} ")) && !request.head.contains(": 1\r"),
            "{request:?}"
        );
        assert_eq!([request.header("X-Env"), request.header("X-Forwarded-Prefix")], [Some("livé"), Some("/v1/api")]);
        let response = client.message().await;
        assert_eq!([response.header("Server"), response.header("X-Frame-Options")], [None, Some("DENY")]);
    }
    for body in ["Content-Length: 5\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n4\r\nabcd\r\n1\r\ne\r\n"] {
        let response = proxy.connect().await.request(&format!("PUT /v1/api HTTP/1.1\r\nHost: a.test\r\n{body}")).await;
        assert_eq!(response.status(), 413);
    }
    assert_eq!(get(&proxy, "/v1/api", "").await.status(), 504);
}

#[tokio::test]
async fn text_is_compressed_as_it_arrives() {
    let backend = Backend::new().await;
    let proxy = Proxy::start(limits(), vec![with(options(json!({"compress": true})), &[backend.address])]).await;
    let request = |codings: &str| format!("GET / HTTP/1.1\r\nHost: a.test\r\nAccept-Encoding: {codings}\r\n\r\n");
    let text = "text ".repeat(400);
    let head = |fields: &str| format!("HTTP/1.1 200 OK\r\nETag: \"1\"\r\nContent-Length: 2000\r\n{fields}\r\n\r\n");
    let mut client = proxy.send(&request("br, GZIP;q=0.5")).await;
    let mut task = backend.accept().await;
    task.answer(&(head("Content-Type: text/html; charset=utf-8") + &text[..10])).await;
    let response = client.head().await;
    let fields = ["Content-Encoding", "Etag", "Vary", "Content-Length"].map(|name| response.header(name));
    assert_eq!(fields, [Some("gzip"), Some("W/\"1\""), Some("Accept-Encoding"), None]);
    let (mut compressed, mut rest) = (Vec::new(), Some(&text[10..]));
    while let length @ 1.. = usize::from_str_radix(client.line().await.trim(), 16).unwrap() {
        let mut chunk = vec![0; length + 2];
        client.0.read_exact(&mut chunk).await.unwrap();
        compressed.extend(&chunk[..length]);
        let is_readable = flate2::read::GzDecoder::new(&compressed[..]).read_exact(&mut [0; 10]).is_ok();
        if let Some(rest) = rest.take_if(|_| is_readable) {
            task.send(rest).await;
        }
    }
    assert_eq!(client.line().await, "\r\n");
    assert!(
        compressed.len() < 100
            && std::io::read_to_string(flate2::read::GzDecoder::new(&compressed[..])).unwrap() == text
    );
    for (codings, fields) in [
        ("gzip;q=0", "Content-Type: text/html"),
        ("gzip", "Content-Type: image/png"),
        ("gzip", "Content-Type: text/event-stream"),
        ("gzip", "Content-Type: text/html\r\nContent-Encoding: br"),
    ] {
        client.send(&request(codings)).await;
        task.answer(&(head(fields) + &text)).await;
        assert_eq!(client.message().await.body, text, "{fields}");
    }
}

#[tokio::test]
#[expect(deprecated, reason = "the ring provider, as in pki::tls")]
async fn a_task_may_speak_https_with_any_certificate() {
    let (backend, own) = (Backend::new().await, crate::tls::certificate(&["localhost"]));
    let proxy = Proxy::start(limits(), vec![with(options(json!({"https": true})), &[backend.address])]).await;
    let chain = vec![CertificateDer::from_pem_slice(own.chain.as_bytes()).unwrap()];
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = config.with_single_cert(chain, PrivateKeyDer::from_pem_slice(own.key.as_bytes()).unwrap()).unwrap();
    let mut client = proxy.send(POST).await;
    let accepting = tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(backend.accept().await.0.into_inner());
    assert_eq!(Peer::new(soon(accepting).await.unwrap()).answer("HTTP/1.0 200 OK\r\n\r\nok").await.body, "hi");
    assert_eq!(client.message().await.body, "ok");
}
