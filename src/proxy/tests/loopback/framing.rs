//! Ambiguous messages are rejected in both directions.

use crate::harness::*;

#[tokio::test]
async fn an_ambiguous_request_gets_400_and_ends_its_connection() {
    let root = route(&[Backend::new().await.serve("a")]);
    let proxy = Proxy::start(limits(), vec![proxy::protocol::Route { path: "/y".into(), ..root.clone() }, root]).await;
    let fields = [
        "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n",
        "Transfer-Encoding: chunked\r\nContent-Length: 5\r\n",
        "Transfer-Encoding: chunked\r\nContent-Length: x\r\n",
        "Content-Length: 5\r\nContent-Length: 5\r\n",
        "Content-Length: 5\r\nContent-Length: 6\r\n",
        "Content-Length: 5, 5\r\n",
        "Content-Length: +5\r\n",
        "Content-Length: -5\r\n",
        "Content-Length:\r\n",
        "Content-Length: 99999999999999999999\r\n",
        "Content-Length : 5\r\n",
        "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n",
        "Transfer-Encoding: gzip, chunked\r\n",
        "Transfer-Encoding: identity\r\n",
        "Transfer-Encoding:\x0cchunked\r\n",
        "Transfer-Encoding:\r\n chunked\r\n",
        "X: y\r\n Transfer-Encoding: chunked\r\n",
        "X: y\nTransfer-Encoding: chunked\r\n",
        "X: y\rTransfer-Encoding: chunked\r\n",
        "Host: a.test\r\n",
    ];
    let mut requests: Vec<_> = fields.map(|f| format!("POST / HTTP/1.1\r\nHost: a.test\r\n{f}\r\n0\r\n\r\n")).into();
    requests.extend(
        [
            "GET / HTTP/1.1\nHost: a.test\n\n",
            "GET / HTTP/1.1\r\n\r\n",
            "GET / HTTP/1.1\r\nHost: a.test\"\r\n\r\n",
            "GET / HTTP/1.1\r\nHost: user@a.test\r\n\r\n",
            "GET /x/../y HTTP/1.1\r\nHost: a.test\r\n\r\n",
            "POST / HTTP/1.0\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        ]
        .map(String::from),
    );
    let chunked = "POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n";
    for request in requests {
        for earlier in [&[][..], &[POST, chunked, GET]] {
            let mut client = proxy.send(&format!("{}{request}{GET}", earlier.concat())).await;
            for _ in earlier {
                assert_eq!(client.message().await.status(), 200, "{request:?}");
            }
            assert_eq!(client.message().await.status(), 400, "{request:?}");
            assert_eq!(client.rest().await, "", "{request:?}");
        }
    }
    assert!(proxy.logged(400).await["error"].is_string());
}

#[tokio::test]
async fn a_backend_never_sees_the_end_of_a_broken_body() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    for rest in ["0\n\n", "2\r\nabc\r\n0\r\n\r\n", "0x0\r\n\r\n", "0;a\nb\r\n\r\n", "0\r\nX: y\n\r\n"] {
        let mut client =
            proxy.send("POST / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n").await;
        let mut server = backend.accept().await;
        server.head().await;
        assert_eq!(server.chunk().await, "a");
        assert_eq!(client.request(rest).await.status(), 400, "{rest:?}");
        assert_eq!(client.rest().await, "");
        assert!(!server.rest().await.contains("0\r\n"), "{rest:?}");
    }
}

#[tokio::test]
async fn an_invalid_response_becomes_502() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let large = format!("HTTP/1.1 200 OK\r\nX: {}\r\n\r\n", "a".repeat(66_000));
    for response in [
        "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nok",
        "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 2, 2\r\n\r\nok",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip\r\n\r\nok",
        "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "SSH-2.0\r\n",
        "HTTP/1.1 200",
        &large,
    ] {
        let mut client = proxy.send(GET).await;
        backend.accept().await.answer(response).await;
        assert_eq!(client.message().await.status(), 502, "{response:.60}");
    }
}

#[tokio::test]
async fn a_connection_is_not_reused_after_an_ambiguous_response_or_late_bytes() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let mut client = proxy.send(GET).await;
    let mut first = backend.accept().await;
    first.answer("HTTP/1.1 200 OK\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n").await;
    assert_eq!((client.message().await.status(), first.rest().await), (200, String::new()));

    client.send(GET).await;
    let mut second = backend.accept().await;
    second.answer(OK).await;
    client.message().await;
    second.send("HTTP/1.1 418 Late\r\nContent-Length: 0\r\n\r\n").await;
    client.send(GET).await;
    backend.accept().await.answer(OK).await;
    assert_eq!(client.message().await.status(), 200);
}

#[tokio::test]
async fn a_truncated_response_stays_truncated_and_surplus_bytes_reach_nobody() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let mut client = proxy.send(GET).await;
    let mut first = backend.accept().await;
    first.answer(&format!("{OK}{OK}")).await;
    assert_eq!(client.message().await.body, "ok");
    assert_eq!(first.rest().await, "");

    client.send(GET).await;
    let mut second = backend.accept().await;
    second.answer("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n").await;
    client.head().await;
    assert_eq!(client.chunk().await, "a");
    drop(second);
    assert_eq!(client.rest().await, "");
}
