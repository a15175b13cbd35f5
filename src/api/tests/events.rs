//! Events of other nodes through a manager.

use super::carry::{Two, WITHIN, filters, head};
use super::client::World;
use crate::backend::Io;
use axum::http::Method;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::{Value, json};
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::time::timeout;

const TASK: (&str, &str) = ("com.docker.swarm.task.id", "t1");

/// A client that listens.
struct Ear {
    body: Incoming,
    heard: Vec<u8>,
}

impl Ear {
    async fn new(world: &World, path: &str) -> Self {
        let body = timeout(WITHIN, world.open(Method::GET, path, Vec::new())).await.unwrap().into_body();
        Self { body, heard: Vec::new() }
    }

    /// The next event; `None` when the stream is over.
    async fn next(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.heard.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.heard.drain(..=end).collect();
                return Some(serde_json::from_slice(&line).unwrap());
            }
            let piece = timeout(WITHIN, self.body.frame()).await.unwrap()?;
            self.heard.extend_from_slice(&piece.unwrap().into_data().unwrap());
        }
    }

    async fn ids(&mut self, count: usize) -> Vec<String> {
        let mut ids = Vec::new();
        for _ in 0..count {
            ids.push(self.next().await.unwrap()["Actor"]["ID"].as_str().unwrap().to_owned());
        }
        ids
    }
}

#[tokio::test]
async fn one_stream_tells_what_happens_on_every_node_and_on_which() {
    let two = Two::new().await;
    let mut ear = Ear::new(&two.manager, "/events").await;
    two.worker.local.tell("container", "start", "c1", &[("name", "web.1"), TASK], 5_000_000_000);
    let event = ear.next().await.unwrap();
    let _: bollard_stubs::models::EventMessage = serde_json::from_value(event.clone()).unwrap();
    assert_eq!(
        (&event["Type"], &event["Action"], &event["scope"]),
        (&json!("container"), &json!("start"), &json!("local"))
    );
    let attributes = json!({
        "name": "web.1", "com.docker.swarm.task.id": "t1",
        "com.docker.swarm.node.id": two.node.to_string(), "com.docker.swarm.node.name": "host3",
    });
    assert_eq!((&event["Actor"], &event["time"]), (&json!({ "ID": "c1", "Attributes": attributes }), &json!(5)));

    // A container that is no task is in no list of the manager's either.
    two.worker.local.tell("container", "start", "plain", &[("name", "mine")], 6);
    two.worker.local.tell("volume", "create", "v1", &[], 7);
    two.manager.local.tell("image", "pull", "redis:7", &[], 8);
    let mut ids = ear.ids(2).await;
    ids.sort();
    assert_eq!(ids, ["redis:7", "v1"]);
    let own = Ear::new(&two.manager, &format!("/events{}&since=0.000000008", filters(&json!({ "type": ["image"] }))))
        .await
        .next()
        .await
        .unwrap();
    assert_eq!(own["Actor"]["Attributes"]["com.docker.swarm.node.name"], "host1");
}

#[tokio::test]
async fn the_past_of_all_nodes_is_told_in_the_order_of_time_and_nothing_twice() {
    let two = Two::new().await;
    let mut ear = Ear::new(&two.manager, "/events").await;
    for (world, id, time_s) in
        [(&two.worker, "b", 20), (&two.manager, "c", 30), (&two.worker, "d", 40), (&two.manager, "a", 10)]
    {
        world.local.tell("volume", "create", id, &[], time_s * 1_000_000_000);
    }
    // By then the two servers know of them.
    ear.ids(4).await;
    let volumes = filters(&json!({ "type": ["volume"] }));
    let mut since = Ear::new(&two.manager, &format!("/events{volumes}&since=20")).await;
    assert_eq!(since.ids(3).await, ["b", "c", "d"]);
    two.worker.local.tell("volume", "create", "e", &[], 50_000_000_000);
    assert_eq!(since.ids(1).await, ["e"]);
    let between = two.manager.ask(Method::GET, &format!("/events{volumes}&since=10&until=30.5"), Vec::new()).await;
    let ids = between
        .text()
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["Actor"]["ID"].clone())
        .collect::<Vec<_>>();
    assert_eq!(ids, ["a", "b", "c"]);
}

#[tokio::test]
async fn a_node_that_went_away_is_asked_for_what_happened_meanwhile() {
    let two = Two::new().await;
    let mut connections = two.listen("1.53");
    let node = async |connections: &mut tokio::sync::mpsc::Receiver<Io>, lines: &str| {
        let mut node = BufReader::new(timeout(WITHIN, connections.recv()).await.unwrap().unwrap());
        let asked = head(&mut node).await;
        let answer = format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{:x}\r\n{lines}\r\n", lines.len());
        node.write_all(answer.as_bytes()).await.unwrap();
        (node, asked.lines().next().unwrap().to_owned())
    };
    let event = |id: &str, time_ns: i64| {
        let actor = json!({ "ID": id, "Attributes": {} });
        format!("{}\n", json!({ "Type": "volume", "Action": "create", "Actor": actor, "timeNano": time_ns }))
    };
    let first = format!("100\n{}", event("before", 3_000_000_000));
    let (mut ear, (gone, asked)) = tokio::join!(Ear::new(&two.manager, "/events"), node(&mut connections, &first));
    assert!(asked.starts_with("GET /v1.53/events?") && !asked.contains("since"), "{asked}");
    assert_eq!(ear.ids(1).await, ["before"]);
    drop(gone);
    let (_node, asked) = node(&mut connections, &event("after", 4_000_000_000)).await;
    assert!(asked.contains("&since=3.000000001 "), "{asked}");
    assert_eq!(ear.ids(1).await, ["after"]);
}

#[tokio::test]
async fn a_node_that_does_not_answer_keeps_nobody_from_listening() {
    let two = Two::new().await;
    let _silent = two.listen("1.53");
    let mut ear = Ear::new(&two.manager, "/events?since=1").await;
    two.manager.local.tell("volume", "create", "v1", &[], 7_000_000_000);
    while ear.next().await.unwrap()["Actor"]["ID"] != "v1" {}
}

#[tokio::test]
async fn a_worker_tells_its_own_events() {
    let two = Two::new().await;
    let mut ear = Ear::new(&two.worker, "/events").await;
    two.worker.local.tell("container", "start", "plain", &[], 6);
    let event = ear.next().await.unwrap();
    assert_eq!(event["Actor"]["Attributes"], json!({ "com.docker.swarm.node.id": two.node.to_string() }));
}

#[tokio::test]
async fn a_client_that_lists_and_then_subscribes_misses_no_task() {
    let two = Two::new().await;
    let stream = tokio::net::UnixStream::connect(&two.manager.socket).await.unwrap();
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(hyper_util::rt::TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    let get = |path| axum::http::Request::get(path).header("Host", "swarm").body(axum::body::Body::empty()).unwrap();
    two.worker.local.tell("container", "start", "listed", &[TASK], 1);
    sender.send_request(get("/containers/json")).await.unwrap().into_body().collect().await.unwrap();
    let mut on_worker = Ear::new(&two.worker, "/events?since=1").await;
    let now = crate::backend::Cluster::now(&*two.manager.cluster);
    two.worker.local.tell("container", "start", "missed", &[TASK], now.0 * 1_000_000);
    assert_eq!(on_worker.ids(1).await, ["missed"]);
    sender.ready().await.unwrap();
    let body = sender.send_request(get("/events")).await.unwrap().into_body();
    assert_eq!(Ear { body, heard: Vec::new() }.ids(1).await, ["missed"]);
}
