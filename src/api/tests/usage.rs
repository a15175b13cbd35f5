//! Usage merged over two servers.

use super::carry::{Two, head};
use axum::http::StatusCode;
use serde_json::{Value, json};
use swarm_core::model::NodeState;
use tokio::io::{AsyncWriteExt as _, BufReader};

#[tokio::test]
async fn another_node_s_containers_count_for_their_service() {
    let two = Two::new().await;
    let usage = two.manager.get("/usage?service=web&containers=1").await.json();
    let found = ["/Nodes/0/Name", "/Services/0/Name", "/Services/0/Tasks", "/Containers/0/NodeName", "/Missing"];
    assert_eq!(json!(found.map(|path| usage.pointer(path))), json!(["host3", "web", 1, "host3", []]), "{usage}");
    assert_eq!(two.manager.get("/usage").await.json()["Nodes"].as_array().unwrap().len(), 2);

    let name = usage["Containers"][0]["Name"].as_str().unwrap();
    for path in ["nodes/host3", "services/web", &format!("tasks/{name}"), &format!("containers/{name}")] {
        let series = two.manager.get(&format!("/{path}/usage")).await.json();
        let length = |field: &str| series[field].as_array().map(Vec::len);
        assert_eq!(["Time", "CPU", "Missing"].map(length), [Some(240), Some(240), Some(0)], "{path}: {series}");
    }
    for path in ["/usage?service=none", "/usage?node=none", "/services/none/usage", "/node-usage/current"] {
        assert_eq!(two.manager.get(path).await.status, StatusCode::NOT_FOUND, "{path}");
    }
}

/// Why the worker is missing from a response that has the manager.
async fn reason(two: &Two) -> Value {
    let usage = two.manager.get("/usage").await.json();
    assert_eq!(usage["Missing"][0]["Name"], "host3", "{usage}");
    usage["Missing"][0]["Reason"].clone()
}

#[tokio::test]
async fn a_silent_node_is_missing_and_a_down_one_is_not_asked() {
    let two = Two::new().await;
    let mut connections = two.listen("1.55");
    let (first, second) = tokio::join!(reason(&two), reason(&two));
    assert_eq!([first, second], ["did not respond"; 2]);
    assert!(connections.try_recv().is_ok());
    two.manager.cluster.set_node_state(two.node, NodeState::Down);
    assert_eq!(reason(&two).await, "is down");
    assert!(connections.try_recv().is_err(), "concurrent clients share one request");
}

#[tokio::test]
async fn a_node_of_an_older_release_is_named_as_such() {
    let two = Two::new().await;
    let mut connections = two.listen("1.53");
    let old = async {
        let mut io = BufReader::new(connections.recv().await.unwrap());
        head(&mut io).await;
        io.write_all(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 2\r\n\r\n{}").await.unwrap();
        io
    };
    let (reason, _io) = tokio::join!(reason(&two), old);
    assert_eq!(reason, "runs a version that does not report usage; upgrade it");
}
