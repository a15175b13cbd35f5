//! The control socket, shutdown and the log file.

use proxy::Limits;
use proxy::protocol::{Command, Event};

use crate::harness::*;

#[tokio::test]
async fn a_bad_command_changes_nothing_and_is_not_quoted() {
    let mut proxy = Proxy::start(limits(), vec![route(&[Backend::new().await.serve("a")])]).await;
    for line in ["\"secret\"\n", "{\"Routes\":{\"sequence\":1,\"routes\":\"secret\"}}\n", "\n"] {
        proxy.control.send(line).await;
        assert!(matches!(proxy.event().await, Event::Error { message } if !message.contains("secret")));
    }
    assert_eq!(proxy.connect().await.request(GET).await.status(), 200);
}

#[tokio::test]
async fn a_successor_takes_over_while_open_requests_finish() {
    let (mut old, backend) = Proxy::with_backend(limits()).await;
    let mut idle = old.connect().await;
    idle.request("GET / HTTP/1.1\r\nHost: b.test\r\n\r\n").await;
    let mut busy = old.send(GET).await;
    let mut server = backend.accept().await;
    let mut new = Proxy::on(old.http.try_clone().unwrap(), limits()).await;
    old.command(&Command::Shutdown).await;
    assert_eq!(idle.rest().await, "");

    let mut early = new.send(GET).await;
    new.counters().await;
    new.set_routes(vec![route(&[Backend::new().await.serve("new")])]).await;
    assert_eq!(early.message().await.body, "new /");

    server.answer(OK).await;
    let response = busy.message().await;
    assert_eq!((response.body.as_str(), response.header("Connection")), ("ok", Some("close")));
    until(async || old.thread.is_finished()).await;
    old.logged(200).await;
    old.thread.join().unwrap().unwrap();
}

#[tokio::test]
async fn shutdown_does_not_wait_for_ever() {
    let (mut proxy, backend) = Proxy::with_backend(Limits { drain: SHORT, ..limits() }).await;
    let mut client = proxy.send(GET).await;
    let _server = backend.accept().await;
    proxy.command(&Command::Shutdown).await;
    assert_eq!(client.rest().await, "");
    until(async || proxy.thread.is_finished()).await;
}

#[tokio::test]
async fn connections_and_requests_are_limited() {
    let mut proxy = Proxy::start(Limits { connections: 1, ..limits() }, vec![route(&[])]).await;
    let mut first = proxy.connect().await;
    first.request(GET).await;
    let mut second = proxy.send(GET).await;
    for _ in 0..20 {
        first.request(GET).await;
    }
    assert_eq!(proxy.counters().await.requests["id"], 21);
    drop(first);
    second.message().await;

    let (proxy, _backend) = Proxy::with_backend(Limits { requests: 0, ..limits() }).await;
    assert_eq!(proxy.connect().await.request(GET).await.body, "too many requests are in progress\n");
}

#[tokio::test]
async fn the_access_log_is_rotated() {
    let proxy = Proxy::start(Limits { access_log_bytes: 1, ..limits() }, vec![route(&[])]).await;
    let mut client = proxy.connect().await;
    let rotated = proxy.log_path().with_added_extension("1");
    client.request(GET).await;
    proxy.logged(503).await;
    client.request("GET / HTTP/1.1\r\nHost: b.test\r\n\r\n").await;
    proxy.logged(404).await;
    assert!(std::fs::read_to_string(&rotated).unwrap().contains("\"status\":503"));
}
