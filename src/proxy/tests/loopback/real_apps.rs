//! What real clients and servers send, and streams to tasks that stop or are lost.

use proxy::protocol::{Analysis, Command, Outcomes, Route};

use crate::harness::*;

#[tokio::test]
async fn odd_targets_reach_the_task_unchanged() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let targets = ["/?q={\"a\":[1,\"*\"]}", "/a/./b/../*", "/<é>?`#f", "/f/.%2FREADME"];
    let pipelined = targets.map(|target| format!("GET {target} HTTP/1.1\r\nHost: a.test\r\nAccept: */*\r\n\r\n"));
    let mut client = proxy.send(&pipelined.concat()).await;
    let mut task = backend.accept().await;
    for sent in pipelined {
        let request = task.answer(OK).await;
        assert!(request.head.starts_with(sent.trim_end()), "{request:?}");
        assert_eq!(client.message().await.body, "ok");
    }
}

#[tokio::test]
async fn early_hints_and_untidy_responses_are_passed_on() {
    let (proxy, backend) = Proxy::with_backend(limits()).await;
    let mut client = proxy.send(GET).await;
    let mut task = backend.accept().await;
    task.answer("HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n").await;
    assert_eq!(client.head().await.head, "HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n");
    let many: String = (0..200).map(|number| format!("X-{number}: 1\r\n")).collect();
    task.send(&format!("HTTP/1.1 299 Odd\r\nA : 1\r\nB: 2;\r\n 3\r\n{many}Content-Length: 2\r\n\r\nok")).await;
    let response = client.message().await;
    assert!(
        response.head.starts_with("HTTP/1.1 299 Odd\r\nA: 1\r\nB: 2; 3\r\n") && response.body == "ok",
        "{response:?}"
    );
}

#[tokio::test]
async fn streams_outlast_their_tasks_removal_and_end_when_it_is_lost() {
    let (mut proxy, backend) = Proxy::with_backend(limits()).await;
    let mut socket = proxy.send("GET / HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: k\r\n\r\n").await;
    let mut task = backend.accept().await;
    let request = task.answer("HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n").await;
    assert_eq!((request.header("Sec-WebSocket-Key"), socket.head().await.status()), (Some("k"), 101));
    let mut waiting = proxy.send(POST).await;
    // A request that has not been sent yet would be retried, and get 503.
    let mut silent = backend.accept().await;
    silent.head().await;
    let routes =
        |reachable| Command::Routes { sequence: 7, routes: vec![route(&[])], settings: Default::default(), reachable };
    proxy.apply(routes(Some(vec![backend.address.to_string()]))).await;
    task.send("bye").await;
    assert_eq!(socket.exactly(3).await, "bye");
    proxy.apply(routes(Some(Vec::new()))).await;
    assert_eq!((socket.rest().await.as_str(), waiting.message().await.status()), ("", 502));
}

#[tokio::test]
async fn canaries_and_other_tasks_are_counted_apart() {
    let (canary, stable) = (Backend::new().await, Backend::new().await.serve("old"));
    let analysis = Some(Analysis { version: 5, slow_after_us: Some(3_600_000_000) });
    let mut analysed = Route { analysis, ..route(&[canary.address, stable]) };
    analysed.backends[0].canary = 5;
    let mut proxy = Proxy::start(limits(), vec![analysed]).await;
    let mut client = proxy.send(&GET.repeat(4)).await;
    let mut task = canary.accept().await;
    task.answer("HTTP/1.1 500 No\r\nContent-Length: 0\r\n\r\n").await;
    task.answer("HTTP/1.1 404 No\r\nContent-Length: 0\r\n\r\n").await;
    for _ in 0..4 {
        client.message().await;
    }
    let expected = [0, 1].map(|errors| Outcomes { requests: 2, errors, slow: 0, rejected: errors });
    until(async || proxy.counters().await.trials.get("id").is_some_and(|it| [it.stable, it.canary] == expected)).await;
}
