//! Balancing, retries, removal of backends and held requests.

use proxy::Limits;
use proxy::protocol::{Event, Route};
use tokio::io::AsyncWriteExt;

use crate::harness::*;

#[tokio::test]
async fn a_canary_gets_exactly_its_share_over_all_connections() {
    let mut route = route(&[Backend::new().await.serve("stable"), Backend::new().await.serve("canary")]);
    (route.backends[0].weight, route.backends[1].weight, route.backends[1].local) = (900, 100, true);
    let mut proxy = Proxy::start(limits(), vec![route]).await;
    let mut canary = 0;
    for _ in 0..50 {
        canary += u32::from(proxy.connect().await.request(GET).await.body == "canary /");
    }
    assert_eq!((canary, proxy.counters().await.requests["id"]), (5, 50));
    until(async || proxy.counters().await.responses["id"] == [0, 50, 0, 0, 0]).await;

    // Without the daemon, only the local backend is used.
    proxy.control.0.shutdown().await.unwrap();
    proxy.control.rest().await;
    let mut client = proxy.connect().await;
    until(async || client.request(GET).await.body == "canary /" && client.request(GET).await.body == "canary /").await;
    for _ in 0..10 {
        assert_eq!(client.request(GET).await.body, "canary /");
    }
}

#[tokio::test]
async fn a_refused_request_goes_to_another_backend() {
    let (_socket, closed) = refusing();
    let mut proxy = Proxy::start(limits(), vec![route(&[closed, Backend::new().await.serve("a")])]).await;
    for _ in 0..4 {
        assert_eq!(proxy.connect().await.request(POST).await.body, "a /");
    }
    for (backends, status) in [(&[closed][..], 502), (&[], 503)] {
        proxy.set_routes(vec![route(backends)]).await;
        assert_eq!(proxy.connect().await.request(GET).await.status(), status);
    }
}

#[tokio::test]
async fn only_a_repeatable_request_is_sent_twice() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let mut client = proxy.send(GET).await;
    let mut server = backend.accept().await;
    server.answer(OK).await;
    client.message().await;

    client.send(GET).await;
    server.message().await;
    drop(server);
    let mut server = backend.accept().await;
    server.answer(OK).await;
    assert_eq!(client.message().await.status(), 200);

    // It gets a new connection if this machine was slow.
    client.send("POST / HTTP/1.1\r\nHost: a.test\r\n\r\n").await;
    if server.0.get_ref().peek(&mut [0]).await.unwrap() == 0 {
        server = backend.accept().await;
    }
    assert_eq!(server.message().await.header("Content-Length"), Some("0"));
    drop(server);
    assert_eq!(client.message().await.status(), 502);
}

#[tokio::test]
async fn a_removed_backend_finishes_its_requests_and_gets_no_more() {
    let (mut proxy, old) = Proxy::with_backend(limits()).await;
    let mut waiting = proxy.send(GET).await;
    let mut busy = old.accept().await;
    let mut client = proxy.send(GET).await;
    let mut idle = old.accept().await;
    idle.answer(OK).await;
    client.message().await;

    proxy.set_routes(vec![route(&[Backend::new().await.serve("new")])]).await;
    assert_eq!(idle.rest().await, "");
    assert_eq!(proxy.counters().await.open, [(old.address.to_string(), 1)].into());
    assert_eq!(client.request(GET).await.body, "new /");
    busy.answer(OK).await;
    assert_eq!(waiting.message().await.body, "ok");
    assert_eq!(busy.rest().await, "");
    until(async || proxy.counters().await.open.is_empty()).await;
}

#[tokio::test]
async fn a_request_waits_for_the_replacement_of_the_last_task_and_is_sent_once() {
    let holding = |backends: &[_]| vec![Route { holds: true, ..route(backends) }];
    let mut proxy = Proxy::start(limits(), holding(&[])).await;
    assert_eq!(proxy.connect().await.request(GET).await.status(), 503, "it has never had a task");

    let (old, new) = (Backend::new().await, Backend::new().await);
    proxy.set_routes(holding(&[old.address])).await;
    proxy.set_routes(holding(&[])).await;
    let mut held = proxy.send(POST).await;
    until(async || proxy.counters().await.active["id"] == 1).await;
    proxy.set_routes(holding(&[new.address])).await;
    assert_eq!(new.accept().await.answer(OK).await.body, "hi");
    assert_eq!(held.message().await.body, "ok");

    proxy.set_routes(holding(&[])).await;
    held.send(GET).await;
    until(async || proxy.counters().await.active["id"] == 1).await;
    proxy.set_routes(vec![route(&[])]).await;
    assert_eq!(held.message().await.status(), 503, "the service was stopped");
}

#[tokio::test]
async fn requests_are_held_until_a_task_listens() {
    let asleep = Route { wake: true, ..route(&[]) };
    let mut proxy = Proxy::start(Limits { held: 1, ..limits() }, vec![asleep.clone()]).await;
    let mut held = proxy.send(POST).await;
    for _ in 0..2 {
        assert_eq!(proxy.event().await, Event::Wake { service: "id".into() });
    }
    assert_eq!(proxy.counters().await.active["id"], 1);
    assert!(proxy.connect().await.request(GET).await.body.starts_with("too many requests are waiting"));

    let (socket, address) = refusing();
    proxy.set_routes(vec![Route { wake: true, ..route(&[address]) }]).await;
    assert_eq!(proxy.event().await, Event::Wake { service: "id".into() });
    assert_eq!(Backend::listen(socket).accept().await.answer(OK).await.body, "hi");
    assert_eq!(held.message().await.body, "ok");
    assert_eq!(proxy.counters().await.requests["id"], 2);

    proxy.set_routes(vec![asleep.clone()]).await;
    held.send(GET).await;
    assert_eq!(proxy.event().await, Event::Wake { service: "id".into() });
    proxy.set_routes(vec![Route { unavailable: Some("no quorum".into()), ..asleep.clone() }]).await;
    assert_eq!(held.message().await.body, "the service cannot be started: no quorum\n");

    let proxy = Proxy::start(Limits { hold: SHORT, ..limits() }, vec![asleep]).await;
    let response = proxy.connect().await.request(GET).await;
    assert_eq!((response.status(), response.body.as_str()), (503, "the service did not start in time\n"));
}
