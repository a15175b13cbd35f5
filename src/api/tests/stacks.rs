//! Stacks as objects: deployed, read and brought back as a whole.

use super::client::World;
use axum::http::StatusCode;
use serde_json::{Value, json};

const LABEL: &str = "com.docker.stack.namespace";

fn body(image: &str, data: &str) -> Value {
    let labels = json!({ LABEL: "shop" });
    json!({
        "Author": "ann@host",
        "Networks": [{ "Name": "shop_back", "Driver": "overlay", "Labels": labels }],
        "Secrets": [{ "Name": "shop_key", "Labels": labels, "Data": data }],
        "Services": [{ "Name": "shop_web", "Labels": labels, "TaskTemplate": {
            "Networks": [{ "Target": "shop_back" }],
            "ContainerSpec": { "Image": image, "Secrets": [{ "SecretName": "shop_key",
                "File": { "Name": "key", "UID": "0", "GID": "0", "Mode": 292 } }] } } }],
    })
}

async fn deploy(world: &World, body: Value) -> Value {
    let answer = world.post("/stacks/shop/deploy", body).await;
    assert_eq!(answer.status, StatusCode::OK, "{}", answer.text());
    world.cluster.settle();
    answer.json()
}

fn actions(told: &Value) -> Vec<(String, String)> {
    let word = |object: &Value, field: &str| object[field].as_str().unwrap_or_default().to_owned();
    let objects = told["Objects"].as_array().unwrap().iter();
    objects.map(|object| (word(object, "Action"), word(object, "Name"))).collect()
}

fn pairs(expected: &[(&str, &str)]) -> Vec<(String, String)> {
    expected.iter().map(|(action, name)| (action.to_string(), name.to_string())).collect()
}

async fn image(world: &World) -> String {
    let service = world.get("/services/shop_web").await.json();
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn a_stack_is_deployed_and_brought_back_as_a_whole() {
    let world = World::manager();
    let told = deploy(&world, body("web:1", "b25l")).await;
    let made = [("create", "shop_back"), ("create", "shop_key"), ("create", "shop_web")];
    assert_eq!((told["Revision"].as_u64(), actions(&told)), (Some(1), pairs(&made)));
    let told = deploy(&world, body("web:2", "dHdv")).await;
    assert_eq!(actions(&told), pairs(&[("keep", "shop_back"), ("update", "shop_key"), ("update", "shop_web")]));
    let stack = world.get("/stacks/shop").await;
    assert!(!stack.text().contains("b25l") && !stack.text().contains("dHdv"), "contents are not told");
    let numbers: Vec<_> = stack.json()["Revisions"].as_array().unwrap().iter().map(|r| r["Revision"].clone()).collect();
    assert_eq!(numbers, [2, 1]);

    let tried = world.post("/stacks/shop/rollback?dryRun=1", Value::Null).await.json();
    assert_eq!(actions(&tried), pairs(&[("update", "shop_key"), ("update", "shop_web")]));
    assert_eq!(image(&world).await, "web:2");
    let told = world.post("/stacks/shop/rollback", json!({ "Author": "bob" })).await.json();
    assert_eq!((told["Revision"].as_u64(), told["Restores"].as_u64()), (Some(3), Some(1)));
    world.cluster.settle();
    assert_eq!(image(&world).await, "web:1");
    let secret = world.cluster.view().secret_by_name("shop_key").unwrap().clone();
    assert_eq!(secret.spec.data.expose(), b"one");

    assert_eq!(world.delete("/stacks/shop").await.status, StatusCode::NO_CONTENT);
    assert_eq!(world.get("/stacks/shop").await.status, StatusCode::NOT_FOUND);
    assert_eq!(image(&world).await, "web:1", "what belongs to it stays");
}

#[tokio::test]
async fn what_is_wrong_or_late_changes_nothing() {
    let world = World::manager();
    let objects = || swarm_core::store::Store::from_view(world.cluster.view()).objects();
    let before = objects();
    let mut wrong = body("web:1", "b25l");
    let bad = json!({ "Name": "shop_api", "Labels": { LABEL: "shop" },
        "TaskTemplate": { "ContainerSpec": { "Image": "No Image" } } });
    wrong["Services"].as_array_mut().unwrap().push(bad);
    let refused = world.post("/stacks/shop/deploy", wrong).await;
    assert_eq!(refused.status, StatusCode::BAD_REQUEST);
    assert!(refused.message().starts_with("failed to create service shop_api: "), "{}", refused.message());
    assert_eq!(objects(), before);

    let seen = |version: u64| {
        let mut body = body("web:2", "b25l");
        body["Version"] = version.into();
        body
    };
    deploy(&world, seen(0)).await;
    let late = world.post("/stacks/shop/deploy", seen(0)).await;
    assert_eq!(late.status, StatusCode::CONFLICT);
    assert!(late.message().contains("revision 1 was deployed by ann@host"), "{}", late.message());
    let version = world.version("/stacks/shop").await;
    deploy(&world, seen(version)).await;
}

#[tokio::test]
async fn a_stack_that_docker_s_client_removes_is_forgotten() {
    let world = World::manager();
    deploy(&world, body("web:1", "b25l")).await;
    for path in ["/services/shop_web", "/secrets/shop_key", "/networks/shop_back"] {
        assert_eq!(world.get("/stacks/shop").await.status, StatusCode::OK, "before {path} goes");
        assert!(world.delete(path).await.status.is_success());
        world.cluster.settle();
    }
    assert_eq!(world.get("/stacks/shop").await.status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn a_content_is_kept_for_as_long_as_a_revision_needs_it_and_no_longer() {
    let world = World::manager();
    let kept = || {
        let view = world.cluster.view();
        let secret = view.secret_by_name("shop_key").unwrap();
        secret.older.iter().map(|older| older.version).collect::<Vec<u64>>()
    };
    deploy(&world, body("web:1", "b25l")).await;
    let mut bare = body("", "dHdv");
    bare["Services"] = json!([]);
    bare["Prune"] = true.into();
    deploy(&world, bare.clone()).await;
    assert!(world.cluster.view().services().next().is_none(), "no service remembers it");
    assert_eq!(kept(), [1]);
    let back = world.post("/stacks/shop/rollback?to=1", Value::Null).await;
    assert_eq!(back.status, StatusCode::OK, "{}", back.text());
    world.cluster.settle();
    assert_eq!(image(&world).await, "web:1");
    deploy(&world, bare.clone()).await;
    for at in 0..20 {
        bare["Networks"][0]["Name"] = format!("shop_{at}").into();
        deploy(&world, bare.clone()).await;
    }
    assert_eq!(kept(), [0u64; 0]);
}

#[tokio::test]
async fn a_service_without_a_replica_count_keeps_the_one_it_has() {
    let world = World::manager();
    for (mode, wanted) in [(json!({}), 1), (json!({ "Replicas": 3 }), 3), (json!({}), 3), (json!({ "Replicas": 1 }), 1)]
    {
        let mut body = body("web:1", "b25l");
        body["Services"][0]["Mode"] = json!({ "Replicated": mode });
        deploy(&world, body).await;
        assert_eq!(world.get("/services/shop_web").await.json()["Spec"]["Mode"]["Replicated"]["Replicas"], wanted);
    }
}
