//! What the proxy finds out about the health of routes and tasks.

use proxy::protocol::{Check, Command, Configured, Event, Options, Route, RouteOutcomes};

use crate::harness::*;

#[tokio::test]
async fn each_route_counts_its_own_outcomes_whichever_part_failed() {
    let backend = Backend::new().await;
    let uncertified = Route { host: "b.test".into(), path: "/api".into(), tls: true, ..route(&[backend.address]) };
    let mut proxy = Proxy::start(limits(), vec![route(&[backend.address]), uncertified]).await;
    proxy.set_certificates(Vec::new()).await;
    for (status, length) in [(200, 2), (404, 2), (501, 2), (500, 2), (200, 99)] {
        let mut client = proxy.send("GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n").await;
        let response = format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {length}\r\n\r\nok");
        backend.accept().await.answer(&response).await;
        client.rest().await;
    }
    assert_eq!(proxy.connect().await.request("GET /api HTTP/1.1\r\nHost: b.test\r\n\r\n").await.status(), 503);
    let of = |served, rejected, failed| RouteOutcomes { served, rejected, failed, unanswered: 0 };
    let expected = [("a.test".to_owned(), of(1, 2, 2)), ("b.test/api".to_owned(), of(0, 0, 1))].into();
    until(async || proxy.counters().await.routes["id"] == expected).await;
}

#[tokio::test]
async fn a_task_that_fails_beside_a_working_one_is_ejected_unless_it_is_the_last() {
    let broken = Backend::new().await;
    let addresses = [broken.address, Backend::new().await.serve("good")];
    tokio::spawn(async move {
        loop {
            broken.accept().await.answer("HTTP/1.1 500 X\r\nConnection: close\r\nContent-Length: 0\r\n\r\n").await;
        }
    });
    let mut proxy = Proxy::start(limits(), vec![route(&addresses)]).await;
    let (mut client, mut failed) = (proxy.connect().await, 0);
    for _ in 0..100 {
        failed += u32::from(client.request(GET).await.status() == 500);
    }
    assert!((5..10).contains(&failed), "{failed}");
    assert_eq!(proxy.counters().await.ejected, [addresses[0].to_string()]);
    proxy.set_routes(vec![route(&addresses[..1])]).await;
    assert_eq!(client.request(GET).await.status(), 500);
}

#[tokio::test]
async fn a_check_is_rewritten_like_a_request_but_passes_the_login_and_wakes_nothing() {
    let backend = Backend::new().await;
    let options = Options { strip_prefix: true, basic_auth: Some("staff".into()), ..Options::default() };
    let configured = Configured { options, backends: route(&[backend.address]).backends, ..Configured::default() };
    let asleep = Route { path: "/api".into(), wake: true, ..route(&[]) };
    let mut proxy = Proxy::start(limits(), vec![Route { options: Some(configured.into()), ..asleep.clone() }]).await;
    let (host, task) = ("a.test".to_owned(), backend.address.to_string());
    let check = Check { host, path: "/api".into(), target: "/api/up?db".into(), task, timeout_ms: 60_000 };
    for (response, expected) in [
        (OK, Ok(())),
        ("HTTP/1.1 404 X\r\n\r\n", Err("the status is 404 Not Found")),
        (&OK[..OK.len() - 1], Err("the service closed the connection before the end of its response")),
    ] {
        proxy.command(&Command::Check(check.clone())).await;
        let request = backend.accept().await.answer(response).await;
        assert!(request.head.starts_with("GET /up?db ") && request.header("Host") == Some("a.test"), "{request:?}");
        assert_eq!(proxy.event().await, Event::Checked(Some(expected.map_err(str::to_owned))));
    }
    proxy.command(&Command::Check(Check { timeout_ms: 50, ..check.clone() })).await;
    assert_eq!(proxy.event().await, Event::Checked(Some(Err("no complete response within 50ms".into()))));
    proxy.set_routes(vec![asleep]).await;
    proxy.command(&Command::Check(check)).await;
    assert_eq!((proxy.event().await, proxy.counters().await.requests["id"]), (Event::Checked(None), 0));
}

#[tokio::test]
async fn a_check_follows_the_redirects_that_stay_on_its_route() {
    let (mut proxy, backend) = Proxy::with_backend(limits()).await;
    let (host, task) = ("a.test".to_owned(), backend.address.to_string());
    let check = Check { host, path: "/".into(), target: "/".into(), task, timeout_ms: 60_000 };
    for (location, requests) in
        [("/", 6), ("http://A.test", 6), ("https://a.test/", 1), ("//b.test/", 1), ("http://b.test/", 1)]
    {
        proxy.command(&Command::Check(check.clone())).await;
        let redirect = format!("HTTP/1.1 302 X\r\nLocation: {location}\r\nSet-Cookie: a=1; Path=/\r\n\r\n");
        for at in 0..requests {
            assert_eq!(backend.accept().await.answer(&redirect).await.header("Cookie"), (at > 0).then_some("a=1"));
        }
        assert!(matches!(proxy.event().await, Event::Checked(Some(it)) if it.is_ok() == (requests == 1)), "{location}");
    }
}
