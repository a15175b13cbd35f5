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
    let back = world.post("/stacks/shop/rollback?to=1&accept=secret-reverted", Value::Null).await;
    assert_eq!(back.status, StatusCode::OK, "{}", back.text());
    world.cluster.settle();
    assert_eq!(image(&world).await, "web:1");
    let again = world.post("/stacks/shop/deploy?accept=secret-reverted", bare.clone()).await;
    assert_eq!(again.status, StatusCode::OK, "{}", again.text());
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

#[tokio::test]
async fn a_hazard_is_refused_until_an_administrator_accepts_it_and_the_audit_log_records_that() {
    use http_body_util::BodyExt as _;
    let world = World::manager();
    let token = world.post("/tokens/create", json!({ "Name": "ci", "Stacks": ["shop"] })).await.json();
    for mut release in [body("web:1", "b25l"), body("web:2", "dHdv")] {
        // No node runs its tasks, so only an update without any completes.
        release["Services"][0]["Mode"] = json!({ "Replicated": { "Replicas": 0 } });
        deploy(&world, release).await;
    }
    for query in ["", "?dryRun=1", "?accept=guard-removed"] {
        let refused = world.post(&format!("/stacks/shop/rollback{query}"), json!({})).await;
        assert_eq!(refused.status, StatusCode::CONFLICT, "{query}");
        assert_eq!(refused.json()["Hazards"][0]["Code"], "secret-reverted");
        assert!(refused.text().contains("--accept secret-reverted") && !refused.text().contains("b25l"));
    }
    assert_eq!(world.post("/stacks/shop/rollback?accept=all", json!({})).await.status, StatusCode::BAD_REQUEST);

    let accepting = "/stacks/shop/rollback?accept=secret-reverted";
    let by_token = world.open_as(token["Token"].as_str(), axum::http::Method::POST, accepting, Vec::new()).await;
    let by_token: Value = serde_json::from_slice(&by_token.into_body().collect().await.unwrap().to_bytes()).unwrap();
    assert_eq!((&by_token["Hazards"][0]["CanAccept"], image(&world).await.as_str()), (&json!(false), "web:2"));

    assert_eq!(world.post(accepting, json!({})).await.status, StatusCode::OK);
    assert_eq!(image(&world).await, "web:1");
    let view = world.cluster.view();
    let accepted: Vec<_> = view.audit().records().filter(|record| record.action == "hazard.accept").collect();
    assert!(matches!(&accepted[..], [one] if one.stack == "shop" && one.detail.starts_with("secret-reverted: ")));
}

#[tokio::test]
async fn a_client_that_reports_no_source_cannot_deploy_a_project_that_has_one() {
    let world = World::manager();
    let mut by_old_client = body("web:1", "b25l");
    by_old_client["Services"][0]["Swarm"] = json!({ "Compose": { "Service": "web" } });
    deploy(&world, by_old_client.clone()).await;
    let mut by_new_client = by_old_client.clone();
    by_new_client["Source"] = json!({ "Project": { "Variables": ["PASSWORD"] } });
    deploy(&world, by_new_client).await;

    let refused = world.post("/stacks/shop/deploy", by_old_client).await;
    assert_eq!(refused.status, StatusCode::BAD_REQUEST);
    assert!(refused.text().contains("upgrade swarm on this machine"), "{}", refused.text());
}

#[tokio::test]
async fn no_route_gives_a_database_a_second_replica() {
    let world = World::manager();
    let db = |name: &str, replicas: u64| {
        let mount = json!({ "Type": "volume", "Source": name, "Target": "/var/lib/mysql" });
        json!({ "Name": name, "Mode": { "Replicated": { "Replicas": replicas } },
            "TaskTemplate": { "ContainerSpec": { "Image": "db:1", "Mounts": [mount] } } })
    };
    world.create("/services/create", db("one", 1)).await;
    let version = world.get("/services/one").await.json()["Version"]["Index"].clone();
    for (path, body) in [
        ("/services/create".to_owned(), db("two", 2)),
        (format!("/services/one/update?version={version}"), db("one", 2)),
        ("/stacks/shop/deploy".to_owned(), json!({ "Services": [db("shop_db", 2)] })),
        ("/rehearsal".to_owned(), json!({ "Services": [db("two", 2)] })),
        ("/services/one/one-off".to_owned(), json!({})),
    ] {
        let refused = world.post(&path, body).await;
        assert_eq!(refused.json()["Hazards"][0]["Code"], "second-server", "{path}: {}", refused.text());
    }
    assert_eq!(world.cluster.view().services().count(), 1);
}
