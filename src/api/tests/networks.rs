//! Networks of one host, beside those of the cluster.

use super::client::World;
use crate::backend::{ContainerNetwork, ContainerRecord, ContainerState};
use axum::http::StatusCode;
use serde_json::{Value, json};
use std::sync::Arc;
use swarm_core::model::StandaloneSpec;

/// Name and driver of each, in the order of the names.
async fn listed(world: &World, filters: &str) -> Vec<String> {
    let encoded: String = filters.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let answer = world.get(&format!("/networks?filters={encoded}")).await;
    assert_eq!(answer.status, StatusCode::OK, "{filters}: {}", answer.text());
    let all = answer.json();
    let word = |network: &Value, field: &str| network[field].as_str().unwrap_or_default().to_owned();
    let shown = all.as_array().unwrap().iter().map(|one| format!("{} {}", word(one, "Name"), word(one, "Driver")));
    let mut shown: Vec<String> = shown.collect();
    shown.sort();
    shown
}

/// On the network `back`, which is made here.
async fn with_container(world: &World) -> String {
    let id = world.create("/networks/create", json!({ "Name": "back", "Labels": { "a": "b" } })).await;
    let place = |name: &str, last| ContainerNetwork {
        name: name.into(),
        id: if name == "back" { id.clone() } else { "x".into() },
        addr: [172, 18, 0, last].into(),
        prefix_len: 16,
        gateway: None,
        aliases: Vec::new(),
        addr6: None,
        interface: Default::default(),
    };
    let container = ContainerRecord {
        id: "ab".repeat(32),
        name: "web".into(),
        state: ContainerState::Running,
        own: Some(Arc::new(StandaloneSpec::default())),
        networks: vec![place("back", 2)],
        ..ContainerRecord::default()
    };
    world.local.containers.lock().unwrap().push(container);
    id
}

#[tokio::test]
async fn a_network_is_a_bridge_of_the_host_unless_another_driver_is_named() {
    for world in [World::outside(), World::manager()] {
        let id = with_container(&world).await;
        let shown = world.get("/networks/back").await.json();
        let _: bollard_stubs::models::NetworkInspect = serde_json::from_value(shown.clone()).unwrap();
        assert_eq!((&shown["Driver"], &shown["Scope"], &shown["Id"]), (&json!("bridge"), &json!("local"), &json!(id)));
        assert_eq!(shown["IPAM"]["Config"], json!([{ "Subnet": "172.18.0.0/16", "Gateway": "172.18.0.1" }]));
        assert_eq!(shown["Containers"]["ab".repeat(32)]["IPv4Address"], "172.18.0.2/16");
        assert_eq!(shown["Options"], json!({}));
        let again = world.post("/networks/create", json!({ "Name": "back", "Driver": "bridge" })).await;
        assert!(again.message().contains("network with name back already exists"), "{}", again.text());
    }
}

#[tokio::test]
async fn names_are_of_one_network_of_the_host_or_the_cluster() {
    let world = World::manager();
    world.create("/networks/create", json!({ "Name": "front", "Driver": "overlay" })).await;
    world.create("/networks/create", json!({ "Name": "back" })).await;
    for (name, driver) in [("front", "bridge"), ("back", "overlay")] {
        let refused = world.post("/networks/create", json!({ "Name": name, "Driver": driver })).await;
        let words = format!("network with name {name} already exists");
        assert_eq!((refused.status, refused.message()), (StatusCode::CONFLICT, words));
    }
    assert_eq!(listed(&world, r#"{"driver":["bridge"]}"#).await, ["back bridge", "bridge bridge"]);
    assert_eq!(listed(&world, r#"{"scope":["swarm"]}"#).await, ["front overlay", "ingress overlay"]);
    assert_eq!(listed(&world, r#"{"type":["custom"]}"#).await, ["back bridge", "front overlay"]);
    assert_eq!(world.delete("/networks/back").await.status, StatusCode::NO_CONTENT);
    assert_eq!(world.delete("/networks/front").await.status, StatusCode::NO_CONTENT);
    assert_eq!(world.delete("/networks/bridge").await.status, StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn what_no_container_is_on_is_dangling_and_pruned() {
    let world = World::outside();
    with_container(&world).await;
    world.create("/networks/create", json!({ "Name": "idle" })).await;
    assert_eq!(listed(&world, r#"{"dangling":["true"]}"#).await, ["idle bridge"]);
    let pruned = world.post("/networks/prune", Value::Null).await.json();
    assert_eq!(pruned, json!({ "NetworksDeleted": ["idle"] }));
    assert_eq!(listed(&world, "{}").await, ["back bridge", "bridge bridge", "host host", "none null"]);
}

#[tokio::test]
async fn a_container_comes_to_a_network_and_leaves_it() {
    let world = World::outside();
    let id = with_container(&world).await;
    let asked =
        json!({ "Aliases": ["db"], "IPAMConfig": { "IPv4Address": "172.18.0.9" }, "Links": null, "GwPriority": 0 });
    let connect = json!({ "Container": "web", "EndpointConfig": asked });
    assert_eq!(world.post(&format!("/networks/{id}/connect"), connect).await.status, StatusCode::OK);
    let disconnect = json!({ "Container": "web", "Force": true });
    assert_eq!(world.post("/networks/back/disconnect", disconnect).await.status, StatusCode::OK);
    let done = world.local.done.lock().unwrap().clone();
    assert_eq!(done, ["connect ab back [\"db\"] Some(172.18.0.9)", "disconnect ab back"]);
    let refused = async |path: &str, body: Value| world.post(path, body).await;
    let missing = refused("/networks/nope/connect", json!({ "Container": "web" })).await;
    assert_eq!((missing.status, missing.message()), (StatusCode::NOT_FOUND, "network nope not found".to_owned()));
    let missing = refused("/networks/back/connect", json!({ "Container": "nope" })).await;
    assert_eq!(missing.message(), "No such container: nope");
    let alias = json!({ "Container": "web", "EndpointConfig": { "Aliases": ["x"] } });
    assert!(refused("/networks/bridge/connect", alias).await.message().contains("only supported for user-defined"));
    world.local.containers.lock().unwrap()[0].own = None;
    let of_service = refused("/networks/back/connect", json!({ "Container": "web" })).await;
    assert_eq!(of_service.status, StatusCode::FORBIDDEN, "{}", of_service.text());
}
