//! Routing, headers, bodies, upgrades and limits over HTTP/1.

use proxy::Limits;
use proxy::protocol::Route;
use tokio::io::AsyncWriteExt;

use crate::harness::*;

#[tokio::test]
async fn the_exact_host_and_the_longest_path_win() {
    let mut routes = Vec::new();
    for (host, path, name) in
        [("a.test", "/", "root"), ("a.test", "/api", "api"), ("*.test", "/w", "wild"), ("b.test", "/b", "b")]
    {
        routes.push(Route { host: host.into(), path: path.into(), ..route(&[Backend::new().await.serve(name)]) });
    }
    let mut client = Proxy::start(limits(), routes).await.connect().await;
    let missing = "no route matches this host and path\n";
    for (host, target, body) in [
        ("a.test", "/apis", "root /apis"),
        ("A.Test.:80", "/api/a%2Fb?x=/../", "api /api/a%2Fb?x=/../"),
        ("a.test", "http://a.test/%61pi", "api /%61pi"),
        ("a.test", "http://a.test", "root /"),
        ("a.test", "http://a.test?x", "root /?x"),
        ("c.test", "/w", "wild /w"),
        ("b.test", "/w", missing),
        ("x.c.test", "/w", missing),
        ("[::1]:80", "/", missing),
    ] {
        assert_eq!(client.request(&format!("GET {target} HTTP/1.1\r\nHost: {host}\r\n\r\n")).await.body, body);
    }
}

#[tokio::test]
async fn headers_are_rewritten_and_the_request_is_logged() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let mut client = proxy
        .send(
            "GET /a\"b?secret HTTP/1.1\r\nHost: a.test:80\r\nAuthorization: secret\r\nUser-Agent: x\"y\r\n\
             Connection: x-hop, host, x-real-ip, upgrade\r\nX-Hop: 1\r\nKeep-Alive: 1\r\nUpgrade: h2c\r\nProxy: 1\r\n\
             X-Forwarded-For: 1\r\nX_Forwarded_For: 1\r\nX-Forwarded-Port: 1\r\nX-Real-IP: 1\r\nForwarded: 1\r\n\
             X.Forwarded.For: 1\r\nX~Real-IP: 1\r\n\r\n",
        )
        .await;
    let response = "HTTP/1.1 201 Created\r\nConnection: x-hop\r\nX-Hop: 1\r\nSet-Cookie: a\r\nSet-Cookie: b\r\nContent-Length: 2\r\n\r\nok";
    let request = backend.accept().await.answer(response).await;
    let mut lines: Vec<_> = request.head.trim().lines().collect();
    lines.sort_unstable();
    let expected = [
        "Authorization: secret",
        "Forwarded: for=127.0.0.1;host=\"a.test:80\";proto=http",
        "GET /a\"b?secret HTTP/1.1",
        "Host: a.test:80",
        "User-Agent: x\"y",
        "X-Forwarded-For: 127.0.0.1",
        "X-Forwarded-Host: a.test:80",
        "X-Forwarded-Port: 80",
        "X-Forwarded-Proto: http",
        "X-Real-Ip: 127.0.0.1",
    ];
    assert_eq!(lines, expected);
    let response = client.message().await;
    assert!(response.head.contains("Set-Cookie: a\r\nSet-Cookie: b\r\n") && response.header("X-Hop").is_none());

    let mut line = proxy.logged(201).await;
    assert!(line["time"].take().as_str().unwrap().ends_with('Z') && line["duration_ms"].take().is_number());
    let expected = serde_json::json!({
        "time": null, "client": "127.0.0.1", "scheme": "http", "protocol": "HTTP/1.1", "method": "GET", "host": "a.test",
        "path": "/a\"b", "status": 201, "bytes": 2, "duration_ms": null, "service": "web",
        "task": backend.address.to_string(), "user_agent": "x\"y",
    });
    assert_eq!(line, expected);
}

#[tokio::test]
async fn every_kind_of_response_shares_one_backend_connection() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let mut client = proxy.send("HEAD / HTTP/1.1\r\nHost: a.test\r\n\r\n").await;
    let mut server = backend.accept().await;
    server.answer("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n").await;
    assert_eq!(client.head().await.header("Content-Length"), Some("9"));
    for (response, status, body) in [
        ("HTTP/1.1 304 Not Modified\r\nContent-Length: 9\r\n\r\n", 304, ""),
        ("HTTP/1.1 204 No Content\r\nEmpty:\r\n\r\n", 204, ""),
        ("HTTP/1.1 404\r\nContent-Length: 1\r\nContent-Length: 1\r\n\r\na", 404, "a"),
        ("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1;x\r\na\r\n1\r\nb\r\n0\r\n\r\n", 200, "ab"),
    ] {
        client.send(GET).await;
        server.answer(response).await;
        let response = if status == 304 { client.head().await } else { client.message().await };
        assert_eq!((response.status(), response.body.as_str()), (status, body));
    }
    client.send(GET).await;
    server.answer("HTTP/1.0 200 OK\r\n\r\nuntil close").await;
    drop(server);
    assert_eq!(client.message().await.body, "until close");
}

#[tokio::test]
async fn bodies_stream_both_ways_after_100_continue() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let head =
        "PUT / HTTP/1.1\r\nHost: a.test\r\nExpect: 100-continue\r\nTE: trailers\r\nTransfer-Encoding: chunked\r\n\r\n";
    let mut client = proxy.send(head).await;
    assert_eq!(client.head().await.status(), 100);
    let mut server = backend.accept().await;
    assert_eq!(server.head().await.header("Expect"), None);
    server.send("HTTP/1.1 200 OK\r\nTrailer: Sum\r\nTransfer-Encoding: chunked\r\n\r\n").await;
    client.head().await;
    for _ in 0..3 {
        client.send("4\r\nping\r\n").await;
        assert_eq!(server.chunk().await, "ping");
        server.send("4\r\npong\r\n").await;
        assert_eq!(client.chunk().await, "pong");
    }
    client.send("0\r\nX-Real-Ip: 1\r\n\r\n").await;
    assert_eq!(server.chunk().await, "");
    server.send("0\r\nSum: 3\r\n\r\n").await;
    assert_eq!(client.head().await.head, "0\r\nSum: 3\r\n\r\n");
}

#[tokio::test]
async fn large_bodies_arrive_intact_and_an_early_response_is_not_lost() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let body: String = (0..1_000_000).map(|number| format!("{number:08}")).collect();
    let request = format!("PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let response = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let mut client = proxy.connect().await;
    let (response, seen) =
        tokio::join!(client.request(&request), async { backend.accept().await.answer(&response).await });
    assert!(response.body == body && seen.body == body);

    client.send(&request[..1000]).await;
    let mut server = backend.accept().await;
    server.head().await;
    server.send("HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n").await;
    assert_eq!(client.message().await.status(), 413);
    assert!(server.rest().await.len() < 1000);
}

#[tokio::test]
async fn a_get_keeps_its_chunked_body_and_host_comes_first() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let _client = proxy
        .send("GET / HTTP/1.1\r\nX: y\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n")
        .await;
    let request = backend.accept().await.message().await;
    assert!(request.head.starts_with("GET / HTTP/1.1\r\nHost: a.test\r\n"), "{}", request.head);
    assert_eq!(request.body, "hi");
}

#[tokio::test]
async fn a_response_survives_the_reset_of_a_running_upload() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let piece = vec![b'a'; 1 << 20];
    for _ in 0..20 {
        let mut client = proxy.send("PUT / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1000000000\r\n\r\n").await;
        let mut server = backend.accept().await;
        server.head().await;
        let upload = async {
            loop {
                if client.0.write_all(&piece).await.is_err() {
                    return std::future::pending::<()>().await;
                }
            }
        };
        let reject = async {
            server.exactly(100_000).await;
            server.send("HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\n\r\n").await;
            drop(server);
        };
        tokio::select! {
            () = upload => {}
            () = reject => {}
        }
        assert_eq!(client.message().await.status(), 413);
    }
}

#[tokio::test]
async fn a_websocket_carries_any_bytes_and_counts_as_open() {
    let (mut proxy, backend) = Proxy::with_backend(limits()).await;
    let upgrade = "Connection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n\r\n";
    let mut client = proxy.send(&format!("GET / HTTP/1.1\r\nHost: a.test\r\n{upgrade}early\n")).await;
    let mut server = backend.accept().await;
    let request = server.answer(&format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}hello\n")).await;
    let response = client.head().await;
    for message in [request, response] {
        assert_eq!((message.header("Connection"), message.header("Upgrade")), (Some("Upgrade"), Some("websocket")));
    }
    assert_eq!((client.line().await, server.line().await), ("hello\n".into(), "early\n".into()));
    proxy.set_routes(vec![route(&[])]).await;
    client.send("\n\0").await;
    assert_eq!(server.exactly(2).await, "\n\0");
    let counters = proxy.counters().await;
    assert_eq!((counters.active["id"], counters.open[&backend.address.to_string()]), (1, 1));

    client.0.shutdown().await.unwrap();
    assert_eq!(server.rest().await, "");
    server.send("bye").await;
    drop(server);
    assert_eq!(client.rest().await, "bye");
    assert_eq!(proxy.logged(101).await["bytes"], 9);
    assert!(proxy.counters().await.open.is_empty());
}

#[tokio::test]
async fn a_client_that_leaves_cancels_its_request() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let client = proxy.send(GET).await;
    let mut server = backend.accept().await;
    server.message().await;
    drop(client);
    assert_eq!(server.rest().await, "");
    proxy.logged(499).await;
}

#[tokio::test]
async fn large_headers_get_431() {
    let proxy = Proxy::start(limits(), vec![route(&[Backend::new().await.serve("a")])]).await;
    let field = |length| format!("X: {}\r\n", "a".repeat(length));
    for (fields, status) in
        [(field(65_000), 200), (field(66_000), 431), (field(1).repeat(999), 200), (field(1).repeat(1000), 431)]
    {
        let mut client = proxy.send(&format!("GET / HTTP/1.1\r\nHost: a.test\r\n{fields}\r\n")).await;
        assert_eq!(client.message().await.status(), status);
    }
}

#[tokio::test]
async fn slow_peers_time_out() {
    let silent = async |limits| assert_eq!(Proxy::start(limits, Vec::new()).await.connect().await.rest().await, "");
    let rest_after = async |limits, request| {
        let (proxy, _backend) = Proxy::with_backend(limits).await;
        proxy.send(request).await.rest().await
    };
    let ((), head, idle, response, body, stalled) = tokio::join!(
        silent(Limits { handshake: SHORT, ..limits() }),
        rest_after(Limits { header: SHORT, ..limits() }, "GET / HTTP/1.1\r\nHost"),
        rest_after(Limits { idle: SHORT, ..limits() }, "GET / HTTP/1.1\r\nHost: b.test\r\n\r\n"),
        rest_after(Limits { response: SHORT, ..limits() }, "GET / HTTP/1.0\r\nHost: a.test\r\n\r\n"),
        rest_after(Limits { response: SHORT, ..limits() }, &POST[..POST.len() - 1]),
        rest_after(Limits { silence: SHORT, ..limits() }, GET),
    );
    assert_eq!([head, idle, response, body].map(|text| text[9..12].to_owned()), ["408", "404", "504", "408"]);
    assert_eq!(stalled, "");
}
