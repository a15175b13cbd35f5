//! Metrics: which route has which series, for whom, and what happens without a quorum or a node.

use super::carry::Two;
use super::client::World;
use crate::Ports;
use crate::backend::{ContainerRecord, ContainerState};
use axum::http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

async fn get(world: &World, token: Option<&str>, path: &str) -> (StatusCode, String) {
    let (parts, body) = world.open_as(token, Method::GET, path, Vec::new()).await.into_parts();
    (parts.status, String::from_utf8(body.collect().await.unwrap().to_bytes().into()).unwrap())
}

async fn scrape(world: &World, token: Option<&str>, path: &str) -> String {
    let (status, text) = get(world, token, path).await;
    assert_eq!(status, StatusCode::OK, "{path}: {text}");
    text
}

fn assert_has(text: &str, line: &str) {
    assert!(text.lines().any(|found| found == line), "no {line} in:\n{text}");
}

async fn token(world: &World, name: &str, stacks: &[&str]) -> String {
    let created = world.post("/tokens/create", json!({ "Name": name, "ReadOnly": true, "Stacks": stacks })).await;
    created.json()["Token"].as_str().unwrap().to_owned()
}

/// The stacks `shop` and `blog` have a container on each node. All of them claim to be of `shop`.
async fn two_stacks() -> Two {
    let two = Two::new().await;
    for stack in ["shop", "blog"] {
        let name = format!("{stack}_web");
        let task =
            json!({ "ContainerSpec": { "Image": "redis:7" }, "Placement": { "Constraints": ["node.labels.a==b"] } });
        let spec = json!({ "Name": name, "Labels": { "com.docker.stack.namespace": stack }, "TaskTemplate": task });
        let id = two.manager.create("/services/create", spec).await;
        let labels = [("swarm.service.id", &*id), ("swarm.service.name", &*name), ("stack.namespace", "shop")];
        for (world, slot) in [(&two.manager, 1), (&two.worker, 2)] {
            world.local.containers.lock().unwrap().push(ContainerRecord {
                name: format!("{name}.{slot}"),
                labels: labels.map(|(key, value)| (format!("com.docker.{key}"), value.to_owned())).into(),
                state: ContainerState::Running,
                ..ContainerRecord::default()
            });
        }
    }
    two.manager.cluster.settle();
    two
}

#[tokio::test]
async fn the_targets_cover_every_node_and_have_the_cluster_once_also_without_a_quorum() {
    let two = two_stacks().await;
    let (manager, token) = (&two.manager, token(&two.manager, "all", &[]).await);
    assert_has(&scrape(manager, None, "/metrics").await, "swarm_cluster_quorum 1");
    for quorum in [1, 0] {
        let targets = scrape(manager, Some(&token), "/metrics/targets").await;
        let mut all = String::new();
        for group in serde_json::from_str::<Vec<serde_json::Value>>(&targets).unwrap() {
            assert_eq!(group["targets"], json!(["swarm"]));
            all += &scrape(manager, Some(&token), group["labels"]["__metrics_path__"].as_str().unwrap()).await;
        }
        let count = |start: &str| all.lines().filter(|line| line.starts_with(start)).count();
        assert_eq!((count("swarm_build_info"), count("swarm_cluster_quorum"), count("swarm_node_ready")), (2, 1, 2));
        assert_eq!(count("container_memory_usage_bytes"), 5);
        assert_has(&all, &format!("swarm_cluster_quorum {quorum}"));
        assert_has(&all, r#"swarm_service_tasks_wanted{service="shop_web",stack="shop"} 1"#);
        assert_has(&all, r#"swarm_service_tasks_running{service="shop_web",stack="shop"} 0"#);
        assert_has(&all, r#"swarm_service_tasks_waiting{service="shop_web",stack="shop",reason="constraints"} 1"#);
        assert_has(&all, r#"swarm_tasks_waiting{reason="constraints"} 2"#);
        manager.cluster.cut_off();
    }
    let own = scrape(manager, Some(&token), "/metrics").await;
    assert!(own.contains("swarm_raft_has_leader") && !own.contains("swarm_cluster_quorum"), "{own}");
}

#[tokio::test]
async fn a_stack_token_sees_only_its_stack_until_it_is_removed() {
    let two = two_stacks().await;
    let (shop, other) = (token(&two.manager, "shop", &["shop"]).await, token(&two.manager, "other", &["other"]).await);
    let paths = ["/metrics", "/metrics/cluster", "/nodes/host1/metrics", "/nodes/host3/metrics"];
    for path in paths {
        let text = scrape(&two.manager, Some(&shop), path).await;
        assert!(text.contains("shop_web"), "{path}: {text}");
        for line in text.lines().filter(|line| !line.starts_with('#') && !line.contains("shop_web")) {
            let totals = ["swarm_cluster_quorum", "swarm_tasks_waiting", "swarm_problems{"];
            assert!(totals.iter().any(|name| line.starts_with(name)), "{line}");
        }
        assert!(!scrape(&two.manager, Some(&other), path).await.contains("web"), "{path}");
    }
    assert_has(&scrape(&two.manager, Some(&shop), paths[1]).await, r#"swarm_tasks_waiting{reason="constraints"} 1"#);
    let remote = scrape(&two.manager, Some(&shop), paths[3]).await;
    assert_has(&remote, r#"swarm_route_requests_total{service="shop_web",code="2xx"} 1"#);
    assert_eq!(get(&two.manager, Some(&shop), "/metrics/node").await.0, StatusCode::FORBIDDEN);

    two.manager.delete("/tokens/shop").await;
    for path in paths {
        assert_eq!(get(&two.manager, Some(&shop), path).await.0, StatusCode::UNAUTHORIZED, "{path}");
    }
}

#[tokio::test]
async fn a_node_that_is_unknown_unreachable_or_too_old_is_named() {
    let two = Two::new().await;
    let ask = || get(&two.manager, None, "/nodes/host3/metrics");
    assert_eq!(get(&two.manager, None, "/nodes/absent/metrics").await.0, StatusCode::NOT_FOUND);
    assert_eq!(get(&two.worker, None, "/metrics/targets").await.0, StatusCode::SERVICE_UNAVAILABLE);

    let mut connections = two.listen("1.53");
    let old = async {
        let mut io = connections.recv().await.unwrap();
        io.read_u8().await.unwrap();
        io.write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n").await.unwrap();
        io
    };
    let ((status, message), _io) = tokio::join!(ask(), old);
    assert!(status == StatusCode::NOT_IMPLEMENTED && message.contains("node host3 runs a version"), "{message}");

    two.cut_off();
    let (status, message) = ask().await;
    assert!(status == StatusCode::SERVICE_UNAVAILABLE && message.contains("host3 cannot be reached"), "{message}");
}

#[tokio::test]
async fn the_plain_listener_serves_metrics_and_no_other_route() {
    let world = World::manager();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(crate::serve_metrics(listener, Ports { cluster: world.cluster.clone(), local: world.local.clone() }));
    for (request, expected) in [
        ("GET /metrics", "\n# EOF\n"),
        ("GET /services", "404 Not Found"),
        ("GET /nodes/host1/metrics", "404 Not Found"),
        ("POST /metrics", "404 Not Found"),
    ] {
        let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
        let head = format!("{request} HTTP/1.1\r\nHost: a\r\nAccept: application/openmetrics-text\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.contains(expected), "{request}: {response}");
    }
}
